//! Scripts get the same bytes from a node and from Redis, in both versions of the protocol.

use std::io::Read;

use causeway_testkit::redis::{Client, encode, encode_words};

use super::Servers;

/// One script a line. Each gets the key `k` and the arguments `a` and `1.5`.
const SCRIPTS: &str = include_str!("scripts.txt");

const COMMANDS: [&str; 16] = [
    "EVAL return(1) -1",
    "EVAL return(1) 2 k",
    "EVAL return(1) x",
    "EVAL return(1)",
    "EVALSHA 0123456789012345678901234567890123456789 0",
    "EVALSHA short 0",
    "SCRIPT LOAD return(1); EVALSHA 930269F31393D0BE681588B6AB08DCCEE7D6BB67 0",
    "SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67 none",
    "SCRIPT FLUSH ASYNC; SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67",
    "SCRIPT FLUSH soon",
    "SCRIPT LOAD",
    "SCRIPT EXISTS",
    "SCRIPT KILL",
    "MULTI; SCRIPT LOAD return(1); EVALSHA_RO 930269f31393d0be681588b6ab08dccee7d6bb67 0; EVAL error('x') 0; EXEC",
    "EVAL redis.call('SELECT',2)redis.call('SET','s',1) 0; GET s; SELECT 2; GET s; SELECT 0",
    "EVAL_RO return(redis.pcall('PUBLISH','c','m')) 0",
];

/// Returns all bytes that the request gets.
fn exchange(client: &mut Client, request: &[u8]) -> String {
    const END: &[u8] = b"$7\r\nthe-end\r\n";
    client.send(&[request, &encode("ECHO the-end")].concat());
    let (mut replies, mut chunk) = (Vec::new(), [0; 4_096]);
    while !replies.ends_with(END) {
        let length = client.stream.read(&mut chunk).unwrap();
        assert!(length > 0, "the server closed the connection");
        replies.extend(&chunk[..length]);
    }
    replies[..replies.len() - END.len()].escape_ascii().to_string()
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn scripts_answer_as_in_redis() {
    let servers = Servers::start().await;
    compare(servers.clients());
}

pub(super) fn compare(mut clients: [Client; 2]) {
    let mut differences = Vec::new();
    let eval = |command: &str, script: &str| {
        let script = script.replace("<newline>", "\n");
        encode_words([command, &script, "1", "k", "a", "1.5"].into_iter().map(Vec::from))
    };
    let scripts = SCRIPTS.lines().flat_map(|script| ["EVAL", "EVAL_RO"].map(|command| eval(command, script)));
    let requests: Vec<_> = scripts.chain(COMMANDS.map(encode)).collect();
    for hello in ["HELLO 2", "HELLO 3"] {
        for client in &mut clients {
            client.call(hello);
        }
        for request in &requests {
            let request = [&encode("FLUSHALL; SET text abc; HSET hash f v; SADD set m")[..], request].concat();
            let [ours, theirs] = clients.each_mut().map(|client| exchange(client, &request));
            if ours != theirs {
                let request = String::from_utf8_lossy(&request).replace("\r\n", " ");
                differences.push(format!("{hello}: {}\n  node:  {ours}\n  Redis: {theirs}", &request[110..]));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
