//! `causeway members`. The tests of `cluster::members` cover lists that differ.

use causeway_testkit::{Launch, ask, free_ports};
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread")]
async fn members_fails_for_a_node_that_never_answered() {
    let directory = TempDir::new().unwrap();
    let [port, absent] = free_ports();
    let _node = Launch::by_environment(directory.path(), 0, port, &[(0, port), (1, absent)]).start_ready().await;
    let run = ask(port, &["members"]);
    assert_eq!((run.code, &*run.err), (Some(1), "causeway: node 1 has never answered\n"), "{run:?}");
}
