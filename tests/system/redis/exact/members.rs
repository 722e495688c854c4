//! Operators only edit lists and settings, replace disks, and restart nodes. The group follows, and loses no write.
//!
//! A list of fewer than three nodes can't have the majority setting.

use std::fs;

use causeway_testkit::redis::ACTIVE_ACTIVE;
use causeway_testkit::{Random, back_up, restore};
use serde_json::json;

use super::network::{http_port, redis_port};
use super::testbed::Testbed;
use super::workload::Workload;
use super::{EXACT, ORDERED, THREE, WROTE_WITHOUT_QUORUM, without};

/// Starts clients at these nodes, and waits until the listed ones serve them.
async fn under_load(bed: &Testbed, ids: &[u32]) -> Workload {
    let workload = Workload::start(bed, ids, Random::seed("members"));
    workload.until_progress(&bed.list).await;
    workload
}

/// Shows that the two other nodes are voters.
async fn write_without(bed: &mut Testbed, workload: &Workload, id: u32) {
    bed.kill(&[id]);
    workload.until_progress(&without(&bed.list, &[id])).await;
    bed.run(&[id]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn wiped_follower_and_wiped_primary_are_replaced() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let workload = under_load(&bed, &THREE).await;
    let follower = (bed.primary_among(&THREE).await + 1) % 3;
    bed.wipe(&[follower]);
    bed.run(&[follower]).await;
    bed.settle().await;

    let primary = bed.primary_among(&THREE).await;
    bed.wipe(&[primary]);
    bed.run(&[primary]).await;
    bed.settle().await;
    write_without(&mut bed, &workload, without(&THREE, &[follower, primary])[0]).await;
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn restored_nodes_form_a_new_group_with_the_data() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let (backup, history) = (bed.path("backup"), bed.histories.begin());
    bed.histories.client(redis_port(0)).take_ids(history, 10).await;
    back_up(http_port(0), &backup);
    bed.client(0).call("SET later lost");

    bed.wipe(&THREE);
    for id in THREE {
        restore(&backup, &bed.volume(id).data(), id).printed();
    }
    bed.run(&THREE).await;
    bed.settle().await;
    let workload = under_load(&bed, &THREE).await;
    for id in THREE {
        bed.histories.client(redis_port(id)).take_ids(history, 1).await;
        bed.client(id).expect(&format!("GET {history}:id; GET later"), json!([(11 + id).to_string(), null]));
    }
    let primary = bed.primary_among(&THREE).await;
    write_without(&mut bed, &workload, primary).await;
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn last_disk_of_three_founds_a_new_group() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    // The primary's log has each acknowledged write.
    let workload = under_load(&bed, &THREE).await;
    let followers = without(&THREE, &[bed.primary_among(&THREE).await]);
    bed.disturb(&THREE);
    bed.wipe(&followers);
    bed.run(&followers).await;
    workload.assert_exact(&bed).await;

    // A follower has them all only at rest.
    let history = bed.histories.begin();
    bed.histories.client(redis_port(0)).take_ids(history, 10).await;
    bed.until_converged().await;
    let survivor = (bed.primary_among(&THREE).await + 1) % 3;
    let lost = without(&THREE, &[survivor]);
    bed.wipe(&lost);
    bed.run(&lost).await;
    bed.histories.client(redis_port(lost[0])).take_ids(history, 10).await;
    bed.settle().await;
    bed.assert_linearizable().await;
}

/// Follows "Half of the nodes or more are lost" in docs/redis/recovery.md.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn two_lost_hosts_are_replaced_under_new_ids() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let history = bed.histories.begin();
    bed.histories.client(redis_port(0)).take_ids(history, 10).await;
    bed.client(0).call("SET lock holder NX");
    bed.until_converged().await;
    let survivor = (bed.primary_among(&THREE).await + 1) % 3;
    let lost = without(&THREE, &[survivor]);
    bed.wipe(&lost);
    bed.until_partitioned(survivor).await;

    lost.iter().for_each(|id| bed.remove(*id));
    bed.list.extend([3, 4]);
    bed.restart(survivor).await;
    bed.run(&[3, 4]).await;
    bed.until_all_vote().await;
    bed.settle().await;
    assert!(bed.node(survivor).log_of_this_start().contains("creates a Raft group"));
    bed.client(3).expect("SET lock other NX; GET lock", json!([null, "holder"]));
    bed.histories.client(redis_port(4)).take_ids(history, 10).await;
    bed.assert_linearizable().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn three_nodes_shrink_to_two_without_their_primary() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let (history, primary) = (bed.histories.begin(), bed.primary_among(&THREE).await);
    bed.histories.client(redis_port(primary)).take_ids(history, 5).await;
    bed.stop(primary).await;
    bed.remove(primary);
    bed.settings = vec![ORDERED];
    // Under load, a slow restart would let the other node write without a quorum.
    for id in bed.list.clone() {
        bed.roll(&[id]).await;
        bed.histories.client(redis_port(id)).take_ids(history, 5).await;
    }
    bed.until_all_vote().await;
    bed.settle().await;
    under_load(&bed, &bed.list).await.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn three_nodes_shrink_to_one() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let workload = under_load(&bed, &THREE).await;
    let primary = bed.primary_among(&THREE).await;
    let followers = without(&THREE, &[primary]);
    bed.disturb(&THREE);
    bed.kill(&followers);
    followers.iter().for_each(|id| bed.remove(*id));
    bed.settings = vec![ORDERED];
    bed.roll(&[primary]).await;
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn one_node_needs_no_group_and_grows_to_three() {
    let Some(mut bed) = Testbed::start(&[1], &[ORDERED]).await else { return };
    let workload = under_load(&bed, &THREE).await;
    bed.kill(&[1]);
    bed.volume(1).lose_cache();
    bed.run(&[1]).await;
    workload.until_progress(&[1]).await;
    assert!(!bed.volume(1).data().join("group").exists());

    // Two new nodes are a majority of their list, while the old one still writes alone.
    (bed.list, bed.settings) = (THREE.to_vec(), EXACT.to_vec());
    bed.run(&[0, 2]).await;
    bed.until_reply(0, "DEL nothing", |reply| reply.to_string().contains("can't catch up")).await;
    workload.until_progress_at_any(&[1]).await;
    bed.roll(&[1]).await;
    bed.until_all_vote().await;
    bed.settle().await;
    write_without(&mut bed, &workload, 1).await;
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn one_node_of_two_writes_without_quorum_until_the_other_has_a_new_disk() {
    let Some(mut bed) = Testbed::start(&[0, 1], &[ORDERED]).await else { return };
    under_load(&bed, &[0, 1]).await.assert_exact(&bed).await;
    assert_eq!(bed.times_logged(WROTE_WITHOUT_QUORUM), 0);

    let (history, primary) = (bed.histories.begin(), bed.primary_among(&[0, 1]).await);
    bed.histories.client(redis_port(primary)).take_ids(history, 5).await;
    // A node that writes without a quorum repeats an id of whose commit it has not heard.
    bed.until_converged().await;
    bed.wipe(&[primary]);
    bed.histories.client(redis_port(1 - primary)).take_ids(history, 5).await;
    bed.node(1 - primary).until_logged(WROTE_WITHOUT_QUORUM).await;
    bed.run(&[primary]).await;
    bed.until_all_vote().await;
    bed.settle().await;
    bed.histories.client(redis_port(primary)).take_ids(history, 5).await;
    bed.assert_linearizable().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn setting_goes_on_node_by_node_without_a_refusal() {
    let Some(mut bed) = Testbed::start(&THREE, &[ACTIVE_ACTIVE]).await else { return };
    let unordered = under_load(&bed, &THREE).await;
    bed.settings = EXACT.to_vec();
    for id in THREE {
        bed.restart(id).await;
        bed.histories.calm();
        bed.until_strictly_ready(id).await;
        unordered.until_progress(&THREE).await;
    }
    let side_effects = unordered.stop(&bed).await;
    assert!(side_effects.refusals.is_empty() && side_effects.closings.is_empty(), "{side_effects:?}");
    assert!(bed.times_logged("writes to ordered databases are not ordered, because") >= 2);

    bed.histories.skip();
    bed.until_all_vote().await;
    under_load(&bed, &THREE).await.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn setting_goes_off_and_keeps_the_data() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let journal = |bed: &Testbed, id| bed.volume(id).data().join("group");
    bed.settings = vec![ACTIVE_ACTIVE];
    assert_eq!(bed.client(0).call("INCR id"), 1);
    for id in THREE {
        assert!(journal(&bed, id).exists());
        bed.roll(&[id]).await;
        assert!(!journal(&bed, id).exists());
    }
    bed.cut(&[0]).await;
    assert_eq!(bed.client(0).call("INCR id"), 2);
    bed.settle().await;

    bed.settings = EXACT.to_vec();
    bed.roll(&THREE).await;
    bed.until_all_vote().await;
    assert_eq!(bed.client(2).call("INCR id"), 3);
}

/// Returns the last record of a journal, and where it ends. A record has 8 bytes of header, which begin with the length
/// of the rest. Zeros follow the last one.
fn last_record(journal: &[u8]) -> (Vec<u8>, usize) {
    let end_of_record = |start: &usize| {
        let length = u32::from_le_bytes(*journal[*start..].first_chunk()?) as usize;
        (length > 0 && start + 8 + length <= journal.len()).then_some(start + 8 + length)
    };
    let [.., start, end] = Vec::from_iter(std::iter::successors(Some(0), end_of_record))[..] else {
        panic!("no record")
    };
    (journal[start..end].to_vec(), end)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn torn_journal_keeps_its_voter_and_damaged_one_is_replaced() {
    const DAMAGED: &str = "the journal of the ordered databases is DAMAGED";
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let workload = under_load(&bed, &THREE).await;
    let path = bed.volume(0).data().join("group");

    // With node 1 down, only the same voter can give node 2 a majority.
    bed.disturb(&THREE);
    bed.kill(&[0, 1]);
    let journal = fs::read(&path).unwrap();
    let (record, end) = last_record(&journal);
    fs::write(&path, [&journal[..end], &record[..record.len() / 2], &[0; 4_096]].concat()).unwrap();
    bed.run(&[0]).await;
    workload.until_progress(&[0, 2]).await;
    assert_eq!(bed.times_logged(DAMAGED), 0);
    bed.run(&[1]).await;
    bed.settle().await;

    bed.kill(&[0]);
    let mut journal = fs::read(&path).unwrap();
    journal[20] ^= 1;
    fs::write(&path, journal).unwrap();
    bed.run(&[0]).await;
    assert_eq!(bed.times_logged(DAMAGED), 1);
    bed.settle().await;
    write_without(&mut bed, &workload, 1).await;
    workload.assert_exact(&bed).await;
}
