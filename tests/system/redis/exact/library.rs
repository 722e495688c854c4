//! What the group assumes of `openraft`.

use std::fs;
use std::io::Write;

use causeway_protocol::format::group::journal::{self, JournalRecord};
use causeway_protocol::format::group::{GroupEntry, GroupEntryId, GroupPayload};
use causeway_testkit::ask;
use causeway_testkit::redis::number;
use serde_json::json;

use super::network::http_port;
use super::testbed::Testbed;
use super::{EXACT, THREE, without};

fn last_entry(record: &JournalRecord) -> GroupEntryId {
    record.entries.last().map(|entry| entry.id).max(record.applied.last).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn journal_that_raft_refuses_stays_and_its_node_serves_the_rest() {
    const ADVICE: &str = "rename the file 'group' in its data directory to 'group.removed'";
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    assert_eq!(bed.client(0).call("INCR id"), 1);
    bed.stop(0).await;
    let path = bed.volume(0).data().join("group");
    let mut record = journal::decode(&fs::read(&path).unwrap()).unwrap();
    // An entry of an earlier term follows the applied ones.
    record.first = record.applied.last.unwrap().index + 1;
    record.entries =
        vec![GroupEntry { id: GroupEntryId { term: 0, index: record.first }, payload: GroupPayload::Blank }];
    let refused = journal::encode(&record).concat();
    fs::write(&path, &refused).unwrap();

    bed.run(&[0]).await;
    bed.until_strictly_ready(0).await;
    assert!(fs::read(&path).unwrap() == refused, "the journal has changed");
    assert_eq!(bed.times_logged(ADVICE), 1);
    assert!(ask(http_port(0), &["status"]).out.contains(ADVICE));
    bed.until_partitioned(0).await;
    bed.api(0).set("by-http", "value").await;
    bed.client(0).expect("SELECT 1; INCR local", json!(["+OK", 1]));
    assert_eq!(bed.client(1).call("INCR id"), 2);

    bed.stop(0).await;
    fs::rename(&path, path.with_file_name("group.removed")).unwrap();
    bed.run(&[0]).await;
    bed.settle().await;
    assert_eq!(bed.client(0).call("INCR id"), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn follower_syncs_the_journal_that_it_finds() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let follower = (bed.primary_among(&THREE).await + 1) % 3;
    let path = bed.volume(follower).data().join("group");
    let earlier = fs::read(&path).unwrap();
    bed.client(follower).call("INCR id");
    bed.client(follower).call("INCR id");
    bed.stop(follower).await;
    let whole = fs::read(&path).unwrap();
    // As after a kill between a write and its sync, only the kernel's cache has the last entries.
    let open = || fs::File::options().write(true).open(&path).unwrap();
    open().write_all(&earlier).unwrap();
    open().sync_all().unwrap();
    open().write_all(&whole).unwrap();

    bed.run(&[follower]).await;
    bed.until_strictly_ready(follower).await;
    bed.kill(&[follower]);
    bed.volume(follower).lose_cache();
    let [earlier, found, kept] =
        [earlier, whole, fs::read(&path).unwrap()].map(|file| last_entry(&journal::decode(&file).unwrap()));
    assert!(earlier < found && found <= kept, "the follower has confirmed {found:?}, and kept {kept:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn follower_at_its_disk_reserve_counts_for_thousands_of_entries() {
    const IDS: u64 = 5_000;
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let primary = bed.primary_among(&THREE).await;
    let followers = without(&THREE, &[primary]);
    // The reserve is larger than the disk, which still has free space for the journal.
    bed.settings.push(("CAUSEWAY_MIN_FREE_BYTES", "4Gi"));
    bed.stop(followers[0]).await;
    bed.run_unready(&followers[..1]).await;
    bed.primary_among(&THREE).await;
    bed.kill(&followers[1..]);
    let mut client = bed.client(primary);
    for id in 1..=IDS {
        assert_eq!(client.call("INCR id"), id);
    }
    assert_eq!(bed.client(followers[0]).call("GET id"), json!(null), "the follower has applied no entry");

    bed.settings.pop();
    bed.roll(&followers[..1]).await;
    bed.until_reply(followers[0], "GET id", |id| number(id) == IDS).await;
}
