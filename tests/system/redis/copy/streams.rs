//! Streams, with their groups.

use causeway_testkit::Run;
use causeway_testkit::redis::copy::{add_entries, copy, linked_cluster, until_info};
use causeway_testkit::redis::{
    BINARY, Client, EMPTY, HOUR_MS, RealRedis, RedisNode, describe_stream, reply_field, strings, until_newer,
};

use super::END;

fn fill(client: &mut Client) {
    let max = u64::MAX;
    client.call(&format!(
        "XADD short 0-1 f 1 f 2; XADD short 5-9007199254740991 {BINARY} {EMPTY}; XADD short 6-0 f v; XDEL short 6-0; \
         PEXPIREAT short {END}; XADD full {max}-{max} f v; XADD emptied MAXLEN 0 7-7 f v; \
         XGROUP CREATE unused g $ MKSTREAM; XGROUP DESTROY unused g; XGROUP CREATE waiting g 9-9 MKSTREAM"
    ));
    for count in [255, 256, 257] {
        add_entries(client, &format!("plain{count}"), count);
    }
    for key in ["trimmed", "holes", "drained"] {
        add_entries(client, key, 900);
        client.call(&format!(
            "XGROUP CREATE {key} all 0; XREADGROUP GROUP all a COUNT 400 STREAMS {key} >; \
             XREADGROUP GROUP all {BINARY} STREAMS {key} >; XACK {key} all 2-1 600-1; \
             XCLAIM {key} all b 0 3-1 500-1 700-1 IDLE {} RETRYCOUNT 7; XGROUP CREATECONSUMER {key} all idle; \
             XGROUP CREATE {key} some 0; XREADGROUP GROUP some a COUNT 5 STREAMS {key} >; XGROUP CREATE {key} new $",
            5 * HOUR_MS + 60_000
        ));
    }
    client.call(&format!(
        "XTRIM trimmed MAXLEN 600; XDEL holes 1-1 256-1 500-1 600-1 900-1; PEXPIREAT holes {END}; XTRIM drained MAXLEN 0"
    ));
}

fn copy_and_compare(from: u16, to: u16) {
    copy(from, to).printed();
    let [mut source, mut target] = [from, to].map(Client::connect);
    for key in strings(&source.call("KEYS *")) {
        let [original, copied] = [&mut source, &mut target].map(|client| describe_stream(client, &key));
        assert_eq!(original.iter().zip(&copied).find(|(original, copied)| original != copied), None, "{key}");
        assert_eq!(original.len(), copied.len(), "{key}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn streams_go_there_and_back_twice() {
    let (from, node, back) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await, RealRedis::start(&[]).await);
    fill(&mut from.client());
    node.client().call("SET short other; XADD holes * f v; XGROUP CREATE holes other 0");
    for _ in 0..2 {
        copy_and_compare(from.port, node.port);
        copy_and_compare(node.port, back.port);
    }
    let reads = "XREADGROUP GROUP all c STREAMS holes >; XREADGROUP GROUP some c COUNT 2 STREAMS holes trimmed > >";
    node.client().expect(reads, from.client().pipeline(reads).into());
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn group_that_has_read_what_a_cap_left_is_copied_without_a_lag() {
    let (node, redis) = (RedisNode::start(&[]).await, RealRedis::start(&[]).await);
    let mut client = node.client();
    client.call("XGROUP CREATE s g 0 MKSTREAM; XADD s * f v; XREADGROUP GROUP g c STREAMS s >");
    client.call(&["XADD s MAXLEN 100 * f v"; 999].join("; "));
    client.call("XREADGROUP GROUP g c STREAMS s >");
    copy_and_compare(node.port, redis.port);
    assert_eq!(reply_field(&redis.client().call("XINFO GROUPS s")[0], "lag"), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn group_that_awaits_late_entries_is_named() {
    let (cluster, ports) = linked_cluster().await;
    let redis = RealRedis::start(&[]).await;
    let [mut here, mut there] = [ports[1], ports[2]].map(Client::connect);
    here.call("XGROUP CREATE s behind 0 MKSTREAM; XGROUP CREATE s unread 0; WAIT 2 0");
    cluster.isolate(2);
    there.call("XADD s * n late");
    until_newer(&mut here, &mut there).await;
    here.call("XADD s * n read; XREADGROUP GROUP behind c STREAMS s >; XADD s * n ahead");
    let last = here.call("XADD s * n last");
    cluster.heal();
    there.call("WAIT 2 0");
    until_info(ports[1], "causeway_sync", |sync| sync == "ok").await;

    // After the delete, Redis would not know the lag.
    for change in ["PING".to_owned(), format!("XDEL s {}", last.as_str().unwrap())] {
        here.call(&change);
        let Run { code, out, err } = copy(ports[1], redis.port);
        assert!(out.starts_with("left out deliveries to the group 'behind' of 's' in database 0: "), "{change}: {out}");
        assert!(code == Some(1) && err.ends_with("1 omission\n"), "{err}");
        assert_eq!(redis.client().call("XRANGE s - +"), here.call("XRANGE s - +"));
    }
    here.call("XREADGROUP GROUP behind c STREAMS s >");
    copy(ports[1], redis.port).printed();
}
