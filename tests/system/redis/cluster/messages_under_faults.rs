//! Writers announce each of their writes with a message, while links are cut and nodes are killed.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, cluster, encode, is_error, number};
use causeway_testkit::{HANG_TIMEOUT, until};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

const WRITERS: usize = 5;
const PHASES: usize = 10;
const WRITES_A_PHASE: usize = 1_000;

/// The node that is never killed, and whose subscriber so must hear everything.
const STEADY: usize = 1;

/// A writer, and a version of its row.
type RowVersion = (usize, u64);

/// Connects to a node, which may be starting.
fn connect(port: u16) -> Client {
    let began = Instant::now();
    loop {
        match TcpStream::connect(("127.0.0.1", port)) {
            Ok(stream) => return Client::over(stream.set_read_timeout(Some(HANG_TIMEOUT)).map(|()| stream).unwrap()),
            Err(error) => assert!(began.elapsed() < HANG_TIMEOUT, "{error}"),
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the reply to one command; `None` if the node was killed.
fn try_call(client: &mut Client, command: &str) -> Option<Value> {
    client.stream.write_all(&encode(command)).ok()?;
    client.next_reply().inspect(|reply| assert!(!is_error(reply), "{command}: {reply}"))
}

/// Writes a row, and then publishes its version with the version of another node's row that it has read.
fn write_and_announce(client: &mut Client, (writer, version): RowVersion) -> Option<Value> {
    let other = (writer + 1) % WRITERS;
    try_call(client, &format!("SET row{writer} {version}"))?;
    let seen = number(&try_call(client, &format!("GET row{other}"))?);
    try_call(client, &format!("PUBLISH changed {}", json!([[writer, version], [other, seen]])))
}

/// Does a writer's share of a phase, and returns the messages that were acknowledged. It never repeats a version.
fn write_phase(port: u16, writer: usize, phase: usize, progress: &AtomicUsize) -> Vec<RowVersion> {
    let mut client = connect(port);
    let versions = (1..=WRITES_A_PHASE).map(|number| (writer, (phase * WRITES_A_PHASE + number) as u64));
    let acknowledged = versions.filter(|version| {
        let is_acknowledged = write_and_announce(&mut client, *version).is_some();
        progress.fetch_add(1, Ordering::Relaxed);
        if !is_acknowledged {
            client = connect(port);
        }
        is_acknowledged
    });
    acknowledged.take(WRITES_A_PHASE / WRITERS).collect()
}

/// Checks messages until the last one, and adds them to `heard`. Returns `None` if the node was killed.
fn listen(port: u16, heard: &mut BTreeSet<RowVersion>) -> Option<()> {
    let (mut reader, mut subscriber) = (connect(port), connect(port));
    try_call(&mut subscriber, "SUBSCRIBE changed")?;
    loop {
        let message = subscriber.next_reply()?;
        let Ok(rows) = serde_json::from_str::<[RowVersion; 2]>(message[2].as_str().unwrap()) else { return Some(()) };
        let newer = heard.range(rows[0]..(rows[0].0 + 1, 0)).next();
        assert_eq!(newer, None, "{message} came twice, or out of order");
        heard.insert(rows[0]);
        let read = try_call(&mut reader, &format!("MGET row{} row{}", rows[0].0, rows[1].0))?;
        assert!([0, 1].iter().all(|at| number(&read[at]) >= rows[*at].1), "heard {message}, but read {read}");
    }
}

async fn until_subscribed(ports: [u16; 3]) {
    for mut client in ports.map(Client::connect) {
        let listens = async || (client.call("PUBSUB NUMSUB changed")[1] == 1).then_some(());
        until(listens, async || "a subscriber has ended".into()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it makes 20,000 commits"]
async fn no_subscriber_hears_twice_or_before_it_can_read() {
    let (mut cluster, ports) = cluster(&[("CAUSEWAY_MAX_MESSAGE_AGE_MS", "3600000")]).await;
    let subscribers = ports.map(|port| {
        thread::spawn(move || {
            let mut heard = BTreeSet::new();
            (0..100).find_map(|_| listen(port, &mut heard)).expect("the subscriber is disconnected all the time");
            heard
        })
    });
    let mut acknowledged = BTreeSet::new();
    for phase in 0..PHASES {
        until_subscribed(ports).await;
        match phase % 3 {
            0 => cluster.isolate(phase / 3 % 3),
            // The messages of node 1 now reach node 2 sooner than the writes of node 0 that precede them.
            1 => cluster.links[&(0, 2)].cut(),
            _ => {}
        }
        let progress = Arc::new(AtomicUsize::new(0));
        let writers = Vec::from_iter((0..WRITERS).map(|writer| {
            let progress = progress.clone();
            spawn_blocking(move || write_phase(ports[writer % 3], writer, phase, &progress))
        }));
        let is_under_way = async || (progress.load(Ordering::Relaxed) > WRITES_A_PHASE / 4).then_some(());
        until(is_under_way, async || "the writers are stuck".into()).await;
        if phase % 2 == 1 {
            cluster.restart([0, 2][phase / 2 % 2]).await;
        }
        for writer in writers {
            acknowledged.extend(writer.await.unwrap());
        }
        cluster.heal();
    }
    cluster.until_converged().await;
    until_subscribed(ports).await;
    Client::connect(ports[0]).call("PUBLISH changed end");
    let heard = subscribers.map(|subscriber| subscriber.join().unwrap());
    assert_eq!(acknowledged.len(), PHASES * WRITES_A_PHASE);
    assert_eq!(acknowledged.difference(&heard[STEADY]).next(), None);
    assert!(heard.iter().all(|heard| heard.len() > WRITES_A_PHASE), "{:?}", heard.map(|heard| heard.len()));
}
