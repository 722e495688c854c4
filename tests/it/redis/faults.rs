//! A server in this process: a store that fails, memory that runs out, and damaged commands.

use std::future::pending;
use std::sync::atomic::Ordering::SeqCst;

use causeway_net::listen::WireProtocol;
use causeway_redis::RedisServer;
use causeway_testkit::redis::{Generator, encode};
use causeway_testkit::{HANG_TIMEOUT, Random, sized, until};
use causeway_util::budget::Budget;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};
use tokio::time::timeout;

use crate::local::{Node, Setup};
use crate::repo::corpus::redis::{IN_MEMORY, WIDE, exchange, redis, server, server_with};

/// Opens a connection that buffers only a few bytes, so a finished write means that the server has read them.
pub(super) fn connect(server: &RedisServer) -> BufReader<DuplexStream> {
    let (server, (near, far)) = (server.clone(), duplex(1 << 10));
    tokio::spawn(async move { server.serve(far, IN_MEMORY, pending()).await });
    BufReader::new(near)
}

pub(super) async fn line(connection: &mut BufReader<DuplexStream>) -> String {
    timeout(HANG_TIMEOUT, connection.lines().next_line()).await.unwrap().unwrap().unwrap()
}

#[tokio::test]
async fn no_reply_shows_a_write_whose_commit_failed() {
    let (node, storage) = Node::with_faults(Setup::default()).await;
    let server = server(node.handle.clone(), WIDE);
    assert_eq!(exchange(&server, &b"SET a 1\n"[..]).await, "+OK\r\n");
    storage.hold_commits.store(true, SeqCst);
    let (mut writer, mut loser) = (connect(&server), connect(&server));
    writer.write_all(b"SET b 2\nGET b\n").await.unwrap();
    let waiting = async || (node.get("/status").await.json()["waiting_requests"] == 1).then_some(());
    until(waiting, async || node.get("/status").await.body).await;
    // This command changes nothing, but its reply depends on the waiting write.
    loser.write_all(b"SETNX b 3\n").await.unwrap();
    assert_eq!(exchange(&server, &b"DBSIZE\n"[..]).await, ":1\r\n");
    storage.fail_commits.store(true, SeqCst);
    storage.hold_commits.store(false, SeqCst);
    for reply in [line(&mut writer).await, line(&mut writer).await, line(&mut loser).await] {
        assert!(reply.starts_with('-'), "{reply}");
    }
    let replies = exchange(&server, &b"SET a 2\nMGET a b\n"[..]).await;
    assert!(replies.starts_with("-READONLY") && replies.ends_with("*2\r\n$1\r\n1\r\n$-1\r\n"), "{replies}");
}

#[tokio::test]
async fn pipeline_resumes_when_memory_is_freed() {
    let (node, _) = Node::with_faults(Setup::default()).await;
    let server = server_with(node.handle.clone(), WIDE, Budget::new(300_000), Budget::new(0));
    let (mut holder, mut writer) = (connect(&server), connect(&server));
    holder.write_all(&encode(&format!("ECHO {}", "x".repeat(250_000)))[..240_000]).await.unwrap();
    let commands = encode(&format!("ECHO {}", "x".repeat(1_000))).repeat(100);
    let written = tokio::spawn(async move { writer.write_all(&commands).await });
    // All tasks share this thread, and each yield moves a buffer of bytes.
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    assert!(!written.is_finished(), "the server reads ahead without room");
    drop(holder);
    timeout(HANG_TIMEOUT, written).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn watched_keys_need_capacity_in_memory() {
    let (node, _) = Node::with_faults(Setup::default()).await;
    let server = server_with(node.handle.clone(), WIDE, Budget::new(200_000), Budget::new(1 << 20));
    // The command is within a connection's allowance, but its keys take ten times as much.
    let command = (0..1_500).fold("WATCH".to_owned(), |command, key| format!("{command} {key}")) + "\n";
    let mut holder = connect(&server);
    holder.write_all(command.as_bytes()).await.unwrap();
    assert_eq!(line(&mut holder).await, "+OK");
    let refusal = exchange(&server, command.as_bytes()).await;
    assert!(refusal.starts_with("-OOM"), "{refusal}");
    holder.write_all(b"UNWATCH\n").await.unwrap();
    assert_eq!(line(&mut holder).await, "+OK");
    assert_eq!(exchange(&server, command.as_bytes()).await, "+OK\r\n");
}

#[test]
fn the_fuzz_target_passes_with_shuffled_words_and_damaged_bytes() {
    let mut random = Random::new(Random::seed("redis fuzz"));
    let mut generator = Generator::new(random.number());
    for _ in 0..sized(30, 300) {
        let commands = (0..10).flat_map(|_| generator.commands()).collect::<Vec<_>>().join(" ; ");
        let mut words: Vec<_> = commands.split(' ').collect();
        for _ in 0..words.len() / 10 {
            let [one, other] = [(); 2].map(|()| random.below(words.len() as u64) as usize);
            words.swap(one, other);
        }
        let commands = words.join(" ").replace(" ;", ";");
        let mut input = if random.percent(50) { encode(&commands) } else { commands.replace(';', "\n").into() };
        let damaged = random.below(input.len() as u64) as usize;
        input[damaged] = random.number() as u8;
        input.insert(0, random.number() as u8);
        redis(&input);
    }
}
