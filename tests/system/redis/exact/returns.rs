//! Lost hosts that return with their old group, and removals that are undone.

use std::fs;

use serde_json::json;

use super::testbed::Testbed;
use super::{EXACT, FIVE, ORDERED, THREE};

const LOST: [u32; 2] = [1, 2];
const RECOVERED: [u32; 3] = [0, 3, 4];
const BOTH_HAVE_WRITTEN: &str = "concurrent-ordered-writes";

fn configure(bed: &mut Testbed, list: &[u32], removed: &[u32]) {
    bed.list = list.to_vec();
    bed.removed = removed.to_vec();
}

/// Returns a cluster that has lost two of three hosts, and has formed a new group. The last id is 6.
async fn recovered(settings: &[(&'static str, &'static str)]) -> Option<Testbed> {
    let mut bed = Testbed::start(&THREE, settings).await?;
    assert_eq!(bed.client(0).call("INCRBY id 5"), 5);
    bed.kill(&THREE);
    configure(&mut bed, &RECOVERED, &LOST);
    bed.run(&RECOVERED).await;
    bed.settle().await;
    bed.client(3).expect("INCR id; SET lock new NX", json!([6, "+OK"]));
    Some(bed)
}

async fn assert_one_group(bed: &Testbed, next_id: u32) {
    bed.until_all_vote().await;
    bed.settle().await;
    for (node, id) in bed.list.iter().zip(next_id..) {
        assert_eq!(bed.client(*node).call("INCR id"), id);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn superseded_group_joins_its_successor() {
    let Some(mut bed) = recovered(&EXACT).await else { return };
    configure(&mut bed, &FIVE, &[]);
    bed.roll(&RECOVERED).await;
    bed.run(&LOST).await;
    assert_one_group(&bed, 7).await;
    assert_eq!(bed.client(1).call("SET lock old NX"), json!(null));
    assert_eq!(bed.times_logged("two primaries have written"), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn writes_of_a_superseded_group_merge_and_are_reported() {
    let Some(mut bed) = recovered(&EXACT).await else { return };
    bed.kill(&RECOVERED);
    configure(&mut bed, &THREE, &[]);
    bed.run(&LOST).await;
    bed.primary_among(&LOST).await;
    assert_eq!(bed.client(1).call("INCR id"), 6);
    bed.kill(&LOST);

    configure(&mut bed, &FIVE, &[]);
    bed.run(&FIVE).await;
    bed.api(0).until_finding(BOTH_HAVE_WRITTEN).await;
    assert_one_group(&bed, 8).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn group_that_is_not_superseded_waits_for_the_operator() {
    dissolve_blocked_group(&EXACT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn blocked_group_rejects_writes_even_if_no_quorum_is_required() {
    dissolve_blocked_group(&[ORDERED]).await;
}

async fn dissolve_blocked_group(settings: &[(&'static str, &'static str)]) {
    let Some(mut bed) = recovered(settings).await else { return };
    // Only node 0 could tell which group is the later one.
    bed.stop(0).await;
    configure(&mut bed, &[1, 2, 3, 4], &[0]);
    bed.roll(&[3, 4]).await;
    bed.primary_among(&[3, 4]).await;
    bed.run(&LOST).await;
    for id in LOST {
        bed.client(id).expect_error("INCR id", "NOREPLICAS there are two Raft groups");
        bed.until_strictly_ready(id).await;
    }
    assert_eq!(bed.client(3).call("INCR id"), 7);
    bed.api(3).until_finding_says("group-blocked", "to 'group.removed'").await;

    bed.kill(&LOST);
    for id in LOST {
        let data = bed.volume(id).data();
        fs::rename(data.join("group"), data.join("group.removed")).unwrap();
    }
    bed.run(&LOST).await;
    assert_one_group(&bed, 8).await;
    bed.api(3).until_no_finding("group-blocked").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn removal_that_is_undone_loses_no_acknowledged_write() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    // Below its disk reserve, node 2 stores entries in its journal, and applies none.
    bed.stop(2).await;
    bed.settings.push(("CAUSEWAY_MIN_FREE_BYTES", "1000Gi"));
    bed.run_unready(&[2]).await;
    bed.settings.pop();
    bed.stop(1).await;
    bed.primary_among(&[0]).await;
    assert_eq!(bed.client(0).call("INCR id"), 1);
    assert_eq!(bed.client(2).call("GET id"), json!(null));
    bed.kill(&[0, 2]);

    // The operator means to replace node 0, but names node 2 as removed by mistake.
    configure(&mut bed, &[0, 1, 3], &[2]);
    bed.run(&[1, 3]).await;
    bed.node(1).until_logged("most nodes list node 2 as removed").await;
    configure(&mut bed, &THREE, &[]);
    bed.run_unready(&[2]).await;
    bed.node(2).until_logged("is not a member of their Raft group").await;
    bed.api(2).until_status(|status| status["ordered"]["group"]["voters"] == json!([])).await;

    configure(&mut bed, &[1, 2, 3], &[0]);
    bed.kill(&[1, 2, 3]);
    bed.run(&[1, 2, 3]).await;
    assert_one_group(&bed, 2).await;
}
