//! The undo of a flush in a session database.

use causeway_testkit::redis::{Client, SESSIONS, cluster, expect_everywhere, until_sessions_are_protected};
use serde_json::json;

use super::agent_of;

#[tokio::test(flavor = "multi_thread")]
async fn flushed_sessions_come_back_with_their_stale_writes_unless_their_users_logged_out() {
    let (cluster, ports) = cluster(&[SESSIONS]).await;
    until_sessions_are_protected(&cluster).await;
    let agent = agent_of(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call(
        "MSET idle ann viewed ann removed ann left ann ended ann anew ann; HSET hash user ann; HSET emptied user ann",
    );
    cluster.until_converged().await;
    cluster.isolate(2);
    here.call("DEL ended");
    there.call("SET ended page");
    expect_everywhere(&cluster, ports, "EXISTS ended", json!([0])).await;

    cluster.isolate(2);
    here.call("FLUSHDB");
    there.call("SET viewed page; SET removed page; HSET hash page 1; SET left page");
    there.call("DEL left; HDEL emptied user");
    expect_everywhere(&cluster, ports, "DBSIZE", json!([0])).await;
    // The delete of an ended key is the op with which a node reaps it.
    here.call("DEL removed; SET anew bob");
    cluster.until_converged().await;
    agent.undo(&[&agent.last_flush().await]).printed();
    let reads = "MGET idle viewed removed left ended anew; HMGET hash user page; EXISTS emptied";
    expect_everywhere(&cluster, ports, reads, json!([["ann", "page", "page", null, null, "bob"], ["ann", "1"], 0]))
        .await;

    cluster.isolate(2);
    here.call("DEL idle hash");
    there.call("SET idle page; HSET hash page 2");
    expect_everywhere(&cluster, ports, "EXISTS idle hash", json!([0])).await;
}
