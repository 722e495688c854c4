//! The largest commands that a node allows fit its container, also at all nodes at once, and beside floods and slow readers.
//! The waits of small reads are only printed.

use std::io::{Read, Write};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, encode, fill, read_long_array};
use causeway_testkit::scaled;

use crate::redis::capped_node::{CappedNode, check_nodes_survive};

const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;

/// Freed memory that the allocator may still have. How much it is depends on the speed of the machine.
const UNRETURNED_BYTES: usize = 40 * MIB;

/// At each node.
const WRITERS: usize = 34;
const SLOW_READERS: usize = 5;
/// A state transfer replays all that its receiver has written meanwhile. On a busy machine, that can take longer than the storm.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Three nodes with the data for their largest commands.
struct LoadedNodes {
    nodes: [CappedNode; 3],
    /// The default of `CAUSEWAY_MAX_RESULT_BYTES`.
    result_bytes: usize,
    members: usize,
}

impl LoadedNodes {
    async fn start(memory_bytes: usize) -> Self {
        let nodes = CappedNode::cluster_with(memory_bytes).await;
        let result_bytes = memory_bytes / 64 * 5;
        // A member has 77 bytes, and its score 8.
        let members = (result_bytes - 400) / (192 + 77 + 8);
        let mut client = nodes[0].client();
        fill(&mut client, "ZADD set", &format!("1# #{}", "m".repeat(65)), members);
        client.call(&format!("MSET large {} small v; WAIT 2 0", "v".repeat(MIB)));
        Self { nodes, result_bytes, members }
    }

    fn copy(&self, node: usize) {
        assert_eq!(self.nodes[node].client().call(&format!("COPY set copy{node} REPLACE")), 1);
    }

    /// Writes the most elements, the most bytes and the longest value, and reads the longest reply.
    fn run_largest_commands(&self, node: usize) {
        self.copy(node);
        let (mut client, values) = (self.nodes[node].client(), self.result_bytes / MIB - 1);
        let push = format!("redis.call('RPUSH', 'list{node}', redis.call('GET', 'large'))");
        let script = format!("redis.call('DEL', 'list{node}') for _ = 1, {values} do {push} end return 1");
        assert_eq!(client.script(&script), 1);
        client.call(&format!("SET longest{node} {}", "v".repeat(8 * MIB)));
        client.send(&encode(&format!("LRANGE list{node} 0 -1")));
        assert_eq!(read_long_array(&mut client), values);
    }

    fn flood(&self, node: usize, key: &str, goes_on: impl Fn() -> bool) {
        let (mut client, command) = (self.nodes[node].client(), encode(&format!("SET {key} {}", "v".repeat(MIB))));
        while goes_on() {
            client.send(&command);
            assert_eq!(client.reply(), "+OK");
        }
    }

    /// Reads replies of 15 MiB at 400 KB/s. Connects again if the node closes the connection.
    fn read_slowly(&self, node: usize, goes_on: impl Fn() -> bool) {
        let (command, mut piece) = (encode(&format!("MGET{}", " large".repeat(15))).repeat(100), vec![0; 40_000]);
        while goes_on() {
            let mut stream = self.nodes[node].client().stream;
            stream.write_all(&command).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            let is_open = |read: std::io::Result<usize>| {
                read.map_or_else(|error| error.kind() == std::io::ErrorKind::WouldBlock, |bytes| bytes > 0)
            };
            while goes_on() && is_open(stream.read(&mut piece)) {
                thread::sleep(Duration::from_millis(100));
            }
        }
    }

    async fn check_survival(&self) {
        for node in &self.nodes {
            eprintln!("peak {} MiB", node.peak_bytes() / MIB);
            let mut client = node.client();
            client.stream.set_read_timeout(Some(CATCH_UP_TIMEOUT)).unwrap();
            client.call("SET last 1; WAIT 2 0");
        }
        check_nodes_survive(&self.nodes, "ZCARD copy0", self.members).await;
    }
}

fn print_waits(mut client: Client, goes_on: impl Fn() -> bool) {
    let mut waits = Vec::new();
    while waits.is_empty() || goes_on() {
        let began = Instant::now();
        assert_eq!(client.call("GET small"), "v");
        waits.push(began.elapsed());
        // An ordinary client is not a flood itself.
        thread::sleep(Duration::from_millis(10));
    }
    waits.sort();
    let [median, most, longest] = [500, 999, 1_000].map(|permille| waits[(waits.len() - 1) * permille / 1_000]);
    eprintln!("{} small reads: median {median:.1?}, 99.9 % {most:.1?}, longest {longest:.1?}", waits.len());
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_largest_copy_takes_about_five_times_its_weight_at_each_node() {
    let loaded = LoadedNodes::start(GIB).await;
    let before = loaded.nodes.each_ref().map(CappedNode::peak_bytes);
    loaded.copy(0);
    loaded.nodes[0].client().call("SET last 1; WAIT 2 0");
    for (node, before) in loaded.nodes.iter().zip(before) {
        let growth = node.peak_bytes() - before;
        eprintln!("the peak grew by {} MiB, from {}", growth / MIB, before / MIB);
        assert!(growth <= 5 * loaded.result_bytes + UNRETURNED_BYTES);
    }
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_three_nodes_run_their_largest_copy_at_once() {
    let loaded = &LoadedNodes::start(GIB).await;
    thread::scope(|scope| (0..3).for_each(|node| drop(scope.spawn(move || loaded.copy(node)))));
    loaded.check_survival().await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_largest_commands_run_beside_a_hundred_writers() {
    let loaded = &LoadedNodes::start(GIB).await;
    thread::scope(|scope| {
        let commands = std::sync::Arc::new(scope.spawn(|| (0..3).for_each(|_| loaded.run_largest_commands(0))));
        for writer in 0..100 {
            let commands = commands.clone();
            scope.spawn(move || loaded.flood(0, &writer.to_string(), || !commands.is_finished()));
        }
    });
    loaded.check_survival().await;
}

async fn storm(memory_bytes: usize, seconds: usize) {
    let loaded = &LoadedNodes::start(memory_bytes).await;
    let end = Instant::now() + Duration::from_secs(seconds as u64);
    let goes_on = || Instant::now() < end;
    thread::scope(|scope| {
        for node in 0..3 {
            scope.spawn(move || print_waits(loaded.nodes[node].client(), goes_on));
            scope.spawn(move || {
                let mut rounds = 0;
                while rounds == 0 || goes_on() {
                    loaded.run_largest_commands(node);
                    rounds += 1;
                }
                eprintln!("{rounds} rounds of the largest commands");
            });
            for writer in 0..WRITERS {
                scope.spawn(move || loaded.flood(node, &format!("{node}:{writer}"), goes_on));
            }
            for _ in 0..SLOW_READERS {
                scope.spawn(move || loaded.read_slowly(node, goes_on));
            }
        }
    });
    loaded.check_survival().await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_nodes_with_512_mib_survive_a_minute_of_everything() {
    storm(512 * MIB, scaled(60)).await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn endurance_nodes_with_512_mib_survive_ten_minutes_of_everything() {
    storm(512 * MIB, scaled(600)).await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn endurance_nodes_with_1_gib_survive_ten_minutes_of_everything() {
    storm(GIB, scaled(600)).await;
}
