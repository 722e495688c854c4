//! Shards of one node each, Redis Clusters, and a client that routes by slot.

use std::collections::BTreeMap;

use redis_protocol::redis_keyslot;
use serde_json::Value;

use super::{Client, RealRedis, RedisNode, contents_of, with_all, with_port};
use crate::{Launch, free_port, until};

pub const SHARDS: &str = "CAUSEWAY_REDIS_SHARDS";
const SLOTS: usize = 16_384;

/// Returns the first and the last slot of one of `count` equal shards.
pub fn even_slots(index: usize, count: usize) -> [usize; 2] {
    [index * SLOTS / count, (index + 1) * SLOTS / count - 1]
}

/// Returns which of `count` equal shards owns a key.
pub fn owner_of(key: &[u8], count: usize) -> usize {
    (0..count).find(|index| usize::from(redis_keyslot(key)) <= even_slots(*index, count)[1]).unwrap()
}

/// Returns the map of equal shards with these ports, and the names `shard0`, `shard1` and so on.
pub fn even_map(ports: &[u16]) -> String {
    let entry = |(index, port)| {
        let [first, last] = even_slots(index, ports.len());
        format!("shard{index}=127.0.0.1:{port}/{first}-{last}")
    };
    Vec::from_iter(ports.iter().enumerate().map(entry)).join(",")
}

/// Makes a node a member of one of the shards of [`even_map`].
pub fn as_shard(launch: Launch, index: usize, ports: &[u16]) -> Launch {
    launch.with("CAUSEWAY_CLUSTER", &format!("shard{index}")).with(SHARDS, &even_map(ports))
}

pub struct ShardSet {
    pub nodes: Vec<RedisNode>,
    pub ports: Vec<u16>,
}

impl ShardSet {
    pub async fn start(count: usize, settings: &[(&str, &str)]) -> Self {
        Self::start_with(count, || with_all(Launch::temporary(), settings)).await
    }

    pub async fn start_with(count: usize, launch: impl Fn() -> Launch) -> Self {
        let ports = Vec::from_iter((0..count).map(|_| free_port()));
        let mut nodes = Vec::new();
        for (index, &port) in ports.iter().enumerate() {
            let launch = with_port(as_shard(launch(), index, &ports), port);
            nodes.push(RedisNode { process: launch.start_ready().await, launch, port });
        }
        Self { nodes, ports }
    }
}

/// A real Redis Cluster without replicas, whose masters have the slots of [`even_map`].
pub struct RedisCluster {
    pub masters: Vec<RealRedis>,
    pub ports: Vec<u16>,
}

impl RedisCluster {
    pub async fn start(count: usize) -> Self {
        let buses = Vec::from_iter((0..count).map(|_| free_port().to_string()));
        let mut masters: Vec<RealRedis> = Vec::new();
        for (index, bus) in buses.iter().enumerate() {
            let master = RealRedis::start(&["--cluster-enabled", "yes", "--cluster-port", bus]).await;
            let [first, last] = even_slots(index, count);
            master
                .client()
                .call(&format!("CLUSTER ADDSLOTSRANGE {first} {last}; CLUSTER SET-CONFIG-EPOCH {}", index + 1));
            for (earlier, bus) in masters.iter().zip(&buses) {
                master.client().call(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", earlier.port));
            }
            masters.push(master);
        }
        for master in &masters {
            let info = || master.client().call("CLUSTER INFO").to_string();
            until(async || info().contains("cluster_state:ok").then_some(()), async || info()).await;
        }
        Self { ports: masters.iter().map(|master| master.port).collect(), masters }
    }
}

/// A connection to each of several equal shards.
pub struct RoutingClient(Vec<Client>);

impl RoutingClient {
    pub fn connect(ports: &[u16]) -> Self {
        Self(ports.iter().copied().map(Client::connect).collect())
    }

    pub fn at_owner_of(&mut self, key: &str) -> &mut Client {
        let owner = owner_of(key.as_bytes(), self.0.len());
        &mut self.0[owner]
    }

    /// Sends commands that must succeed, in which `@` stands for the key.
    pub fn call(&mut self, key: &str, commands: &str) -> Value {
        self.at_owner_of(key).call(&commands.replace('@', key))
    }
}

/// Returns the [contents](contents_of) of a database of all these equal shards. Each must have only its own keys.
pub fn contents_of_all(ports: &[u16], database: usize) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for (index, port) in ports.iter().enumerate() {
        for (key, content) in contents_of(*port, database) {
            assert_eq!(owner_of(key.as_bytes(), ports.len()), index, "the shard of {key}");
            all.insert(key, content);
        }
    }
    all
}
