//! Commands with collections.

use causeway_testkit::redis::RedisNode;
use causeway_testkit::{ask, causeway};

use super::follow::{Following, rows};

#[tokio::test(flavor = "multi_thread")]
async fn commands_print_elements() {
    let node = RedisNode::start(&[]).await;
    let (port, mut client) = (node.process.port, node.client());
    client.call(&format!("HSET h a x\ty b {}; SADD s m n", r#""\xff\x00\r\n""#));
    assert_eq!(ask(port, &["get", "h", "--elements"]).printed(), "a\tx\\ty\nb\t\\xff\\x00\\r\\n\n");
    assert_eq!(ask(port, &["get", "s", "--elements"]).printed(), "m\nn\n");
    let raw = causeway().args(["get", "s", "--node", &port.to_string()]).output().unwrap();
    assert_eq!(raw.stdout, b"\x92\xa1m\xa1n");

    let listed = rows(&ask(port, &["keys", "--values"]).printed(), "KEY");
    assert_eq!(listed, [["h", "1", "never", "hash", r"a=x\ty, b=\xff\x00\r\n"], ["s", "1", "never", "set", "m, n"]]);
    let watch = Following::start(port, &["watch", "--key", "s", "--after", "0"]);
    watch.until(|lines| lines.iter().any(|line| line.ends_with("s (set) = m, n"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_print_sorted_sets_and_lists_in_order() {
    let node = RedisNode::start(&[]).await;
    let (port, mut client) = (node.process.port, node.client());
    client.call(r#"ZADD z 1e300 a 100 b 0.1 c -inf d; RPUSH q y "\xff\x00\r\n" "" y"#);
    assert_eq!(ask(port, &["get", "z", "--elements"]).printed(), "d\t-inf\nc\t0.1\nb\t100\na\t1e300\n");
    assert_eq!(ask(port, &["get", "q", "--elements"]).printed(), "y\n\\xff\\x00\\r\\n\n\ny\n");

    let (list, zset) = (r"y, \xff\x00\r\n, , y", "d=-inf, c=0.1, b=100, a=1e300");
    let listed = rows(&ask(port, &["keys", "--values"]).printed(), "KEY");
    assert_eq!(listed, [["q", "1", "never", "list", list], ["z", "1", "never", "zset", zset]]);
    assert_eq!(rows(&ask(port, &["get", "z", "--all"]).printed(), "WRITTEN AT")[0][4..], ["zset", zset]);
    let watch = Following::start(port, &["watch", "--after", "0"]);
    for change in [format!("z (zset) = {zset}"), format!("q (list) = {list}")] {
        watch.until(|lines| lines.iter().any(|line| line.ends_with(&change))).await;
    }

    client.call_in_batches("LPUSH long", (0..1_050).map(|job| job.to_string()));
    let expected: String = (0..1_050).rev().map(|job| format!("{job}\n")).collect();
    assert!(ask(port, &["get", "long", "--elements"]).printed() == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_prints_a_collection_of_any_size() {
    let node = RedisNode::start(&[]).await;
    let (port, mut client) = (node.process.port, node.client());
    let value = "v".repeat(1_000_000);
    for field in 0..9 {
        client.call(&format!("HSET large {field} {value}"));
    }
    let expected: String = (0..9).map(|field| format!("{field}\t{value}\n")).collect();
    assert!(ask(port, &["get", "large", "--elements"]).printed() == expected);
    assert!(ask(port, &["get", "large"]).failed(3).contains("page by page"));
    assert!(ask(port, &["keys", "--values"]).printed().contains("too large"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_print_the_entries_of_a_stream() {
    let node = RedisNode::start(&[]).await;
    let port = node.process.port;
    node.client().call(r#"XADD s 1 a x b y; XADD s 2 a "\xff\x00\r\n"; XGROUP CREATE s g 0"#);
    assert_eq!(ask(port, &["get", "s", "--elements"]).printed(), "1-0\ta\tx\tb\ty\n2-0\ta\t\\xff\\x00\\r\\n\n");
    let preview = r"1-0 a x b y, 2-0 a \xff\x00\r\n";
    assert_eq!(rows(&ask(port, &["keys", "--values"]).printed(), "KEY"), [["s", "1", "never", "stream", preview]]);
    let watch = Following::start(port, &["watch", "--after", "0"]);
    watch.until(|lines| lines.iter().any(|line| line.ends_with(&format!("s (stream) = {preview}")))).await;
}
