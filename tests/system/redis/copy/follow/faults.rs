//! The oracle of `causeway copy --follow`: moves with random writes and random faults. It checks three rules.
//!
//! - If the command exits with 0 and does not warn of a clock, the target equals the master.
//! - The target keeps a key that the source has lost.
//! - After only harmless faults, the command exits with 0.

use std::fs;

use causeway_testkit::redis::copy::{follow, until_copied, url};
use causeway_testkit::redis::{Client, RealRedis, RedisNode, contents_of, fill};
use causeway_testkit::{Clocks, Link, Random, RunningCommand, scaled};
use rustix::process::Signal;

use crate::redis::copy::servers::{FREQUENT_PINGS, ReplicatedRedis, RoundRobin};

const KEYS: u64 = 300;
const DATABASES: usize = 3;

#[derive(Clone, Copy, Debug)]
enum MoveFault {
    SourceClosesConnections,
    Failover,
    /// The source's address goes to the master or to the replica.
    AddressMoves,
    TargetClosesConnections,
    /// A Redis loads a snapshot. A node starts empty.
    TargetLosesData,
    MasterLosesData,
    ReplicationFallsSilent,
    AddressServesLateReplica,
    /// Only a node's clock can be set.
    TargetClockJumps,
}

const HARMLESS: [MoveFault; 5] = [
    MoveFault::SourceClosesConnections,
    MoveFault::Failover,
    MoveFault::AddressMoves,
    MoveFault::TargetClosesConnections,
    MoveFault::TargetLosesData,
];
/// The command may fail after these, so each is the last of its move.
const HARMFUL: [MoveFault; 4] = [
    MoveFault::MasterLosesData,
    MoveFault::ReplicationFallsSilent,
    MoveFault::AddressServesLateReplica,
    MoveFault::TargetClockJumps,
];

enum MoveTarget {
    Redis(Box<RealRedis>),
    Node(Box<RedisNode>, Clocks),
}

impl MoveTarget {
    async fn start(is_node: bool) -> Self {
        if !is_node {
            return Self::Redis(Box::new(RealRedis::start(&[]).await));
        }
        let clocks = Clocks::install();
        Self::Node(Box::new(RedisNode::start_with(|launch| clocks.attach(0, launch)).await), clocks)
    }

    fn port(&self) -> u16 {
        match self {
            Self::Redis(redis) => redis.port,
            Self::Node(node, _) => node.port,
        }
    }

    async fn lose_data(&mut self) {
        match self {
            Self::Redis(redis) => redis.restart().await,
            Self::Node(node, _) => {
                node.process.crash();
                fs::remove_dir_all(node.launch.data_dir(0)).unwrap();
                node.process = node.launch.start_ready().await;
            }
        }
    }
}

struct FaultyMove {
    random: Random,
    from: ReplicatedRedis,
    address: Link,
    balancer: Option<RoundRobin>,
    to: MoveTarget,
    command: RunningCommand,
    marks: usize,
    has_failed_over: bool,
    /// A key that the target had when the source lost it.
    lost_key: Option<String>,
}

impl FaultyMove {
    async fn start(mut random: Random, is_to_node: bool) -> Self {
        let (from, to) = tokio::join!(ReplicatedRedis::start(&FREQUENT_PINGS), MoveTarget::start(is_to_node));
        // The ending compares the first hundred keys in any case. No later write touches these.
        fill(&mut from.master.client(), "MSET", "first# v", 100);
        from.until_synced().await;
        let address = Link::to(*random.pick(&[from.master.port, from.replica.port]).unwrap()).await;
        let command = follow(&[&url(address.port), &url(to.port())]).await;
        Self { random, from, address, balancer: None, to, command, marks: 0, has_failed_over: false, lost_key: None }
    }

    /// All keys get an expiry, because the ending counts the others.
    fn write(&mut self) {
        let mut client = self.from.master.client();
        client.call(&format!("SELECT {}", self.random.below(DATABASES as u64)));
        for _ in 0..self.random.below(30) {
            let [key, value] = [(); 2].map(|()| self.random.below(KEYS));
            client.call(&match self.random.below(4) {
                0 => format!("DEL k{key} h{key} l{key}"),
                1 => format!("SET k{key} {value} EX 3600"),
                2 => format!("HSET h{key} {value} v; EXPIRE h{key} 3600"),
                _ => format!("RPUSH l{key} {value}; EXPIRE l{key} 3600"),
            });
        }
    }

    /// Writes a new key, and waits until the target has it.
    async fn mark(&mut self) -> String {
        self.marks += 1;
        let key = format!("mark{}", self.marks);
        self.from.master.client().call(&format!("SET {key} v EX 3600"));
        until_copied(self.to.port(), &key, &self.command).await;
        key
    }

    async fn inject(&mut self, fault: MoveFault) {
        let mut servers = [self.from.master.port, self.from.replica.port];
        servers.rotate_left(self.random.below(2) as usize);
        match fault {
            MoveFault::SourceClosesConnections => {
                drop(Client::connect(self.address.port).call("CLIENT KILL TYPE normal"))
            }
            MoveFault::Failover => {
                // `INFO` names only the replication id from before the last failover.
                // So the command must see each failover, or it can't rule out a loss.
                if std::mem::replace(&mut self.has_failed_over, true) {
                    self.mark().await;
                }
                self.from.fail_over().await;
            }
            MoveFault::AddressMoves => self.address.lead_to(servers[0]),
            MoveFault::TargetClosesConnections => drop(Client::connect(self.to.port()).call("CLIENT KILL TYPE normal")),
            MoveFault::TargetLosesData => {
                if let MoveTarget::Redis(redis) = &self.to {
                    redis.client().call("SAVE");
                }
                self.write();
                self.mark().await;
                self.to.lose_data().await;
            }
            MoveFault::MasterLosesData => {
                if self.random.percent(50) {
                    self.from.master.client().call("SAVE");
                }
                self.lost_key = Some(self.mark().await);
                self.from.master.restart().await;
                self.from.until_synced().await;
            }
            MoveFault::ReplicationFallsSilent => self.from.link.cut(),
            MoveFault::AddressServesLateReplica => {
                self.from.link.cut();
                self.address.lead_to(self.balancer.insert(RoundRobin::start(servers).await).port);
            }
            MoveFault::TargetClockJumps => {
                self.mark().await;
                let MoveTarget::Node(node, clocks) = &self.to else { unreachable!("this fault needs a node") };
                clocks.set(0, 7_200);
                node.client().until_after(self.from.master.client().time_ms() + 3_600_000).await;
            }
        }
    }
}

async fn check_move(seed: u64) {
    let mut random = Random::new(seed);
    let mut faults = Vec::from_iter((0..=random.below(3)).map(|_| *random.pick(&HARMLESS).unwrap()));
    let harm = random.percent(70).then(|| *random.pick(&HARMFUL).unwrap());
    faults.extend(harm);
    let is_to_node = matches!(harm, Some(MoveFault::TargetClockJumps)) || random.percent(30);
    let mut test = FaultyMove::start(random, is_to_node).await;
    for &fault in &faults {
        test.write();
        test.inject(fault).await;
    }
    test.write();
    // A replica can't tell how late it is, so a move from one waits for it.
    if harm.is_none() {
        test.from.until_synced().await;
    }
    if test.random.percent(50) {
        test.command.signal(Signal::INT);
    }
    let run = test.command.stop().await;
    let story = format!("seed {seed}, {faults:?}: {run:?}");
    println!("{faults:?}: {:?} {}", run.code, run.out.lines().next().or(run.err.lines().last()).unwrap());
    assert!(run.code == Some(0) || harm.is_some(), "{story}");
    if let Some(key) = &test.lost_key {
        assert_eq!(Client::connect(test.to.port()).call(&format!("EXISTS {key}")), 1, "{story}");
    }
    if run.code == Some(0) && !run.err.contains("the clock of TO") {
        for database in 0..DATABASES {
            let [found, expected] = [test.to.port(), test.from.master.port].map(|port| contents_of(port, database));
            let differing = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key));
            assert_eq!(differing, None, "database {database}, {story}");
        }
    }
}

/// The moves mostly wait, so four run at a time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2, haproxy and libfaketime"]
async fn success_after_random_faults_means_equal_data() {
    let seed = Random::seed("copy --follow");
    let lane = async |lane: u64| {
        for round in 0..scaled(4) as u64 {
            check_move(seed.wrapping_add(4 * round + lane)).await;
        }
    };
    tokio::join!(lane(0), lane(1), lane(2), lane(3));
}
