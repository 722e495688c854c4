//! Kills before syncs, and then a power cut, on a [`FragileDisk`]. The node starts, and has each write that it has acknowledged.
//!
//! A peer on an ordinary disk gives the node a Raft journal and state transfers. It is frozen during each check, so it repairs nothing.

use std::collections::BTreeMap;

use causeway_testkit::redis::{SHORT_LOG, with_all, with_port};
use causeway_testkit::{Api, FatalSync, FragileDisk, Launch, Process, Random, free_port, scaled, send, send_ok, until};
use rustix::process::Signal;
use serde_json::{Map, json};

const KEYS: u64 = 400;
/// A write has about 100 KB, so every tenth one begins a file of the log. Values of the last size get files of their own.
const SHAPES: [(u64, usize); 3] = [(100, 1_000), (10, 10_000), (4, 25_000)];
/// A start syncs about ten directories, and as many files.
const MAX_FATAL_SYNC: u64 = 36;
const MAX_WRITES: u64 = 30;

struct FragileNode {
    disk: FragileDisk,
    launch: Launch,
    peer: Process,
    random: Random,
    writes: u64,
    /// For each key, the number of its last acknowledged write.
    acknowledged: BTreeMap<String, u64>,
    _peer_launch: Launch,
}

impl FragileNode {
    async fn new(seed: u64, change: impl Fn(Launch) -> Launch) -> Self {
        let settings = [SHORT_LOG, ("CAUSEWAY_MEMORY_BYTES", "256Mi")];
        let [launch, of_peer] = Launch::pair().map(|launch| with_all(with_port(launch, free_port()), &settings));
        let disk = FragileDisk::install();
        let (launch, peer) = (disk.attach(change(launch)), of_peer.start_ready().await);
        Self {
            disk,
            launch,
            peer,
            random: Random::new(seed),
            writes: 0,
            acknowledged: BTreeMap::new(),
            _peer_launch: of_peer,
        }
    }

    /// Writes until the node has been killed, or has taken so many writes.
    async fn write(&mut self, api: &Api, count: u64) {
        for _ in 0..count {
            self.writes += 1;
            let (keys, bytes) = *self.random.pick(&SHAPES).unwrap();
            let first = self.random.below(KEYS - keys);
            let keys = Vec::from_iter((first..first + keys).map(|key| format!("key{key}")));
            let value = format!("{}:{}", self.writes, "v".repeat(bytes));
            let values = Map::from_iter(keys.iter().map(|key| (key.clone(), value.clone().into())));
            let Ok(answer) = send(api.patch("", &values.into())).await else { return };
            assert_eq!(answer.status, 200, "{}", answer.body);
            self.acknowledged.extend(keys.into_iter().map(|key| (key, self.writes)));
        }
    }

    /// Starts the node, lets it work, and kills it.
    async fn live(&mut self, fatal: Option<FatalSync>, writes: u64) -> Result<(), String> {
        let mut node = fatal.into_iter().fold(self.launch.clone(), FragileDisk::killing_before).start();
        match node.until_ready_or_ended().await {
            Some(status) if status.code().is_some() => {
                return Err(format!("the node does not start:\n{}", node.log_of_this_start()));
            }
            Some(_) => return Ok(()),
            None => self.write(&node.api, writes).await,
        }
        node.crash();
        Ok(())
    }

    /// Lets the peer's log drop ops that the node lacks.
    async fn fall_behind(&self) {
        // An open transfer keeps the log for a minute or two.
        if !self.peer.api.until_peer(0, |_| true).await["state_transfer"].is_null() {
            return;
        }
        for _ in 0..6 {
            self.peer.api.set("of-peer", &"v".repeat(1 << 20)).await;
        }
        self.peer.api.until_trimmed(4 << 20).await;
    }

    async fn crash_and_cut_power(&mut self) -> Result<(), String> {
        if self.random.percent(4) {
            self.fall_behind().await;
        }
        for _ in 0..=self.random.below(2) {
            let number = 1 + self.random.below(MAX_FATAL_SYNC);
            let fatal =
                if self.random.percent(75) { FatalSync::OfDirectory(number) } else { FatalSync::OfFile(number) };
            self.live(Some(fatal), MAX_WRITES).await?;
        }
        let writes = self.random.below(3);
        self.live(None, writes).await?;
        self.disk.cut_power(&mut self.random);
        self.peer.freeze().await;
        let checked = self.check().await;
        self.peer.signal(Signal::CONT);
        checked
    }

    async fn check(&self) -> Result<(), String> {
        let mut node = self.launch.start();
        if node.until_ready_or_ended().await.is_some() {
            return Err(format!("the node does not start:\n{}", node.log_of_this_start()));
        }
        // The node may not have met its peer yet.
        if node.api.status().await["loading"] == true {
            node.api.bootstrap().await;
        }
        let keys = Vec::from_iter(self.acknowledged.keys());
        for keys in keys.chunks(100) {
            let found = send_ok(node.api.read_many("", json!(keys))).await.json();
            for key in keys {
                let number =
                    found["values"][key].as_str().and_then(|value| value.split(':').next()?.parse::<u64>().ok());
                if number < Some(self.acknowledged[*key]) {
                    return Err(format!(
                        "write {} is lost: {key} has {number:?}\n{}",
                        self.acknowledged[*key],
                        node.log()
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Each node takes up to 25 power cuts, so that many first starts are among them. Returns the first fault.
async fn cut_power(times: usize, change: impl Fn(Launch) -> Launch) -> Result<(), String> {
    let mut seeds = Random::new(Random::seed("power cuts"));
    let mut transfers = 0;
    for first in (0..times).step_by(25) {
        let mut node = FragileNode::new(seeds.number(), &change).await;
        for cut in first..times.min(first + 25) {
            node.crash_and_cut_power().await.map_err(|fault| format!("after power cut {cut}, {fault}"))?;
        }
        // The node still catches up.
        let last = node.launch.start_ready().await;
        node.peer.api.set("last", "1").await;
        let reads = async || (last.api.get("/read?key=last").await.body == "1").then_some(());
        until(reads, async || last.log()).await;
        transfers += last.log().matches("a state transfer begins").count();
    }
    println!("{times} power cuts, and {transfers} state transfers that began");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn kills_and_then_a_power_cut_lose_nothing() {
    assert_eq!(cut_power(25, |launch| launch).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler; takes long"]
async fn endurance_thousands_of_power_cuts_lose_nothing() {
    assert_eq!(cut_power(scaled(2_000), |launch| launch).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a C compiler"]
async fn power_cuts_find_each_missing_sync_of_a_directory() {
    for directory in ["/volume", "/data", "/log"] {
        let fault =
            cut_power(100, |launch| FragileDisk::without_syncs_of(launch, directory)).await.expect_err(directory);
        assert!(fault.contains("is lost") || fault.contains("does not start"), "{fault}");
    }
}
