//! `MONITOR`.

use causeway_testkit::redis::{Client, RedisNode, encode};

/// Returns the next line without its time and address.
fn next_command(monitor: &mut Client) -> String {
    let line = monitor.reply();
    let (head, words) = line.as_str().unwrap().split_once("] ").unwrap();
    let (time, sender) = head.split_once(" [").unwrap();
    assert!(time.parse::<f64>().is_ok(), "{line}");
    format!("{} {words}", sender.split_once(" 127.0.0.1:").unwrap().0)
}

#[tokio::test]
async fn commands_are_shown_escaped_with_their_database_and_without_passwords() {
    let tokens = ["all --scope read,write", "shop --scope read --prefix shop/", "writer --scope write"];
    let (node, [all, shop, writer]) = RedisNode::with_tokens(tokens).await;
    for refused in [shop, writer] {
        node.client_with(&refused).expect_error("MONITOR", "-NOPERM");
    }
    let mut monitor = node.client_with(&all);
    monitor.call("MONITOR");
    let mut client = node.client_with(&all);
    client.pipeline(&format!("HELLO 2 AUTH default {0}; HELLO AUTH {0}", all.token));
    client.call("SELECT 1; GET a; MULTI; INCR n; EXEC");
    client.ask(&[b"SET", b"a\r\n\"", b"\xff"]);
    client.call(&format!("SET a {}", "v".repeat(20_000)));
    let long = format!(r#"1 "SET" "a" "{}" "... (3620 more bytes)""#, "v".repeat(16_380));
    for expected in [
        r#"0 "AUTH" "(redacted)""#,
        r#"0 "HELLO" "2" "(redacted)" "(redacted)" "(redacted)""#,
        r#"0 "HELLO" "(redacted)" "(redacted)""#,
        r#"0 "SELECT" "1""#,
        r#"1 "GET" "a""#,
        r#"1 "MULTI""#,
        r#"1 "INCR" "n""#,
        r#"1 "EXEC""#,
        r#"1 "SET" "a\r\n\"" "\xff""#,
        &long,
    ] {
        assert_eq!(next_command(&mut monitor), expected);
    }
}

#[tokio::test]
async fn a_monitor_that_does_not_read_is_dropped_and_others_go_on() {
    const COMMANDS: usize = 2_000;
    let node = RedisNode::start(&[("CAUSEWAY_MAX_PUBSUB_BYTES", "1MiB")]).await;
    let [mut stalled, mut reading, mut client] = [(); 3].map(|()| node.client());
    stalled.call("MONITOR");
    reading.call("MONITOR");
    let command = format!("EXISTS{}", format!(" {}", "k".repeat(4_000)).repeat(3));
    for _ in 0..COMMANDS {
        assert_eq!(client.call(&command), 0);
        assert!(next_command(&mut reading).starts_with(r#"0 "EXISTS""#));
    }
    node.process.until_logged("a client of MONITOR was disconnected").await;
    assert!(stalled.last_replies().len() < COMMANDS);
}

#[tokio::test]
async fn monitor_ends_with_a_token_that_may_not_read_all_keys() {
    let tokens = ["all --scope read,write", "reader --scope read", "shop --scope read --prefix shop/"];
    let (node, [all, reader, shop]) = RedisNode::with_tokens(tokens).await;
    let [mut monitor, mut client] = [(); 2].map(|()| node.client_with(&all));
    monitor.call("MONITOR");
    let mut authenticate = |token: &str| {
        monitor.send(&encode(&format!("AUTH {token}")));
        assert_eq!(next_command(&mut monitor), r#"0 "AUTH" "(redacted)""#);
        assert_eq!(monitor.reply(), "+OK");
    };
    // The second line shows that the first token has kept the monitor.
    authenticate(&reader.token);
    authenticate(&shop.token);
    client.call("SET private 1");
    assert_eq!(monitor.call("PING"), "+PONG");
}
