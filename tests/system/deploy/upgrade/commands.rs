//! The commands that the previous release lacks, in a cluster of both releases.

use causeway_protocol::format::frame;
use causeway_testkit::corpus::inputs;
use causeway_testkit::redis::ordered::{ORDERED, until_primary_among};
use causeway_testkit::redis::{Client, assert_same_contents, contents_of, is_error};

use super::{old_cluster, switch};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn new_commands_fail_at_an_old_primary_and_old_peers_apply_their_ops() {
    const WRITES: &str = "SET a 2 IFEQ 1; SET b 2 IFNE 0; DELEX a; DELIFEQ b 2; HGETDEL h FIELDS 1 f; MSETEX 1 c 1 EX 9000; \
        EVAL return(server.call('INCR','n')) 0";
    let write = |port, database| {
        let mut client = Client::connect(port);
        client.call(&format!("SELECT {database}; MSET a 1 b 1; HSET h f v"));
        let mut replies = client.pipeline(WRITES);
        for (key, items) in (b'p'..).zip(inputs("restore")) {
            let payload = frame::seal(1, |bytes| bytes.extend(items));
            replies.push(client.ask(&[b"RESTORE", &[key], b"9000000", &payload]));
        }
        replies
    };
    let (mut cluster, ports) = old_cluster(&[ORDERED]).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let new = (primary + 1) % 3;
    Client::connect(ports[primary]).call("MSET a 1 b 1; HSET h f v; WAIT 2 0");
    let before = contents_of(ports[primary], 0);
    switch(&mut cluster, new, None).await;
    assert_eq!(until_primary_among(&cluster, &[0, 1, 2]).await, primary);
    let replies = write(ports[new], 0);
    assert!(replies.iter().all(is_error), "{replies:?}");
    cluster.until_converged().await;
    assert_same_contents(&contents_of(ports[new], 0), &before);

    // A write to an active-active database runs at the client's node.
    let replies = write(ports[new], 1);
    assert!(!replies.iter().any(is_error), "{replies:?}");
    cluster.until_converged().await;
    assert_same_contents(&contents_of(ports[primary], 1), &contents_of(ports[new], 1));
}
