//! The flush of a large database does not rewrite its records again and again, and frees the space by itself.

use causeway_testkit::redis::{RedisNode, write_sessions};
use causeway_testkit::usage::written_bytes;
use causeway_testkit::{WORK_TIMEOUT, until_done};
use serde_json::json;

const SESSIONS: usize = 3_000_000;
/// What docs/operating/limits.md allows for the keys of an empty node.
const EMPTY_BYTES: u64 = 64 << 20;

#[tokio::test]
#[ignore = "takes long"]
async fn long_flush_writes_little_and_frees_the_space() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.stream.set_read_timeout(Some(WORK_TIMEOUT)).unwrap();
    write_sessions(&mut client, SESSIONS);
    let tables = node.launch.data_dir(0).join("store/keys/tables");
    let table_bytes = || tables.read_dir().unwrap().filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
    let written = || written_bytes(node.process.id()).unwrap();

    let deleted: u64 = table_bytes();
    let before = written();
    client.expect("FLUSHDB; DBSIZE", json!(["+OK", 0]));
    until_done(async || table_bytes(), |bytes| *bytes < EMPTY_BYTES).await;
    let by_flush = written() - before;
    println!("the flush has written {by_flush} bytes, and deleted {deleted}");
    // The ops, and the tombstones of keys that expire and of their indexes, are about as large as these values. Each compaction of
    // the whole tree would add as much again.
    assert!(by_flush < 2 * deleted);
}
