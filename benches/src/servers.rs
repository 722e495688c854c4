//! The measured servers, as the test kit starts them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, RealRedis, RedisNode, with_all, with_port};
use causeway_testkit::{Cluster, Launch, Link, Process, free_port, free_ports};
use tempfile::TempDir;

use crate::bench::Bench;
use crate::load::{Keys, Pace, Shape, Target};
use crate::waiting::{block_on, until_replicated};

pub(crate) const NODES: usize = 3;
pub(crate) const VALKEY: &str = "valkey-server";
/// With these options, Valkey syncs each write before it answers, and never rewrites its log.
pub(crate) const DURABLE: [&str; 6] =
    ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"];
pub(crate) const KVROCKS: &str = "kvrocks";
pub(crate) const DURABLE_KVROCKS: [&str; 4] = ["--dir", ".", "--rocksdb.write_options.sync", "yes"];

pub(crate) fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

/// A binary of Causeway.
pub(crate) struct Build {
    /// The name in the tables.
    pub(crate) name: &'static str,
    pub(crate) binary: PathBuf,
}

impl Build {
    pub(crate) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Makes a launch run this binary as users run it.
    pub(crate) fn configure(&self, launch: Launch) -> Launch {
        launch.of(Some(&self.binary)).untuned()
    }

    /// Configures the only node of a new cluster.
    pub(crate) fn launch(&self) -> Launch {
        self.configure(Launch::temporary())
    }
}

pub(crate) fn http_target(name: &'static str, node: &Process) -> Target {
    Target { name, processes: vec![node.id()], ports: vec![node.port] }
}

pub(crate) fn redis_target(name: &'static str, node: &RedisNode) -> Target {
    Target { name, processes: vec![node.process.id()], ports: vec![node.port] }
}

pub(crate) fn valkey_target(valkey: &RealRedis) -> Target {
    Target { name: "valkey", processes: vec![valkey.id()], ports: vec![valkey.port] }
}

pub(crate) fn durable_valkey() -> RealRedis {
    block_on(RealRedis::start_program(VALKEY, &DURABLE))
}

/// Valkey with two replicas. All three servers sync each write.
pub(crate) struct ReplicatedValkey {
    /// The first server is the primary.
    servers: [RealRedis; NODES],
    _link: Option<Link>,
}

impl ReplicatedValkey {
    /// Runs each server under `wrapper`. `delay` applies each way between the primary and a replica.
    pub(crate) fn start(wrapper: &[String], delay: Duration) -> Self {
        let servers: [_; NODES] = std::array::from_fn(|_| block_on(RealRedis::start_under(wrapper, VALKEY, &DURABLE)));
        let [primary, replicas @ ..] = &servers;
        let link = (!delay.is_zero()).then(|| block_on(Link::distant(primary.port, delay)));
        let port = link.as_ref().map_or(primary.port, |link| link.port);
        primary.client().call("CONFIG SET repl-diskless-sync-delay 0");
        for replica in replicas {
            replica.client().call(&format!("REPLICAOF 127.0.0.1 {port}"));
        }
        let valkey = Self { servers, _link: link };
        valkey.until_replicated();
        valkey
    }

    /// Has only the primary's port, because a replica takes no writes.
    pub(crate) fn target(&self) -> Target {
        Target { processes: self.servers.iter().map(RealRedis::id).collect(), ..valkey_target(&self.servers[0]) }
    }

    /// Waits until all servers have all writes on their disks.
    pub(crate) fn until_replicated(&self) {
        let [primary, replicas @ ..] = &self.servers;
        // `WAITAOF` concerns the last write of its connection.
        let mut client = primary.client();
        client.call("INCR mark");
        assert_eq!(client.call(&format!("WAITAOF 1 {} 0", replicas.len()))[1], replicas.len());
    }
}

/// Writes all keys of a shape over HTTP. Returns the seconds that this took.
pub(crate) fn fill_node(node: &Process, shape: Shape) -> f64 {
    const KEYS_PER_WRITE: usize = 100;
    let writes = http_target("the node", node).load([shape.http_write(KEYS_PER_WRITE, Keys::fresh())]);
    let outcome = writes.run(8, Pace::Times(shape.keys.div_ceil(KEYS_PER_WRITE as u64)));
    assert_eq!(block_on(node.api.status())["keys"], shape.keys);
    outcome.seconds
}

/// Returns a wrapper under which each of the system calls in `delayed` takes longer. `traced` must include them.
///
/// A seccomp filter lets the other calls pass. But `strace` relies on that filter for a thread only after the thread has
/// made a traced call. Until then, it stops the thread at every call.
pub(crate) fn strace(traced: &str, delayed: &str, delay: Duration) -> Vec<String> {
    let injection = format!("inject={delayed}:delay_exit={}", delay.as_micros());
    let command = format!("strace -D -f -qq --seccomp-bpf -o /dev/null -e trace={traced} -e {injection}");
    command.split(' ').map(str::to_owned).collect()
}

/// A single node of each build with a Redis port, and maybe Valkey.
pub(crate) struct RespServers {
    /// The measured build is the first.
    pub(crate) targets: Vec<Target>,
    pub(crate) nodes: Vec<RedisNode>,
    _valkey: Option<RealRedis>,
}

impl RespServers {
    pub(crate) fn start(bench: &Bench, change: impl Fn(Launch) -> Launch, valkey: Option<RealRedis>) -> Self {
        let mut targets = Vec::new();
        let mut nodes = Vec::new();
        for build in bench.builds() {
            let node = block_on(RedisNode::launched(change(build.launch())));
            targets.push(redis_target(build.name, &node));
            nodes.push(node);
        }
        targets.extend(valkey.as_ref().map(valkey_target));
        Self { targets, nodes, _valkey: valkey }
    }
}

/// Nodes with Redis ports.
pub(crate) struct RespCluster {
    pub(crate) cluster: Cluster,
    /// Has the ports of all nodes.
    pub(crate) target: Target,
}

impl RespCluster {
    /// Starts three nodes, and writes at each, so that each has heard from the others. `delay` applies each way between two
    /// nodes, but not to clients. If it is zero, no link lies between the nodes. The databases are active-active, unless
    /// `settings` name ordered ones.
    pub(crate) fn start(build: &Build, delay: Duration, settings: &[(&str, &str)]) -> Self {
        Self::start_with(build, delay, |launch| with_all(launch, settings))
    }

    pub(crate) fn start_with(build: &Build, delay: Duration, change: impl Fn(Launch) -> Launch) -> Self {
        let ports: [u16; NODES] = free_ports();
        let change = |id: u32, launch| {
            change(with_all(with_port(build.configure(launch), ports[id as usize]), &[ACTIVE_ACTIVE]))
        };
        let cluster = if delay.is_zero() {
            block_on(Cluster::mesh_with(change))
        } else {
            block_on(Cluster::distant_with(delay, change))
        };
        for port in ports {
            Client::connect(port).call("INCR hello");
        }
        until_replicated(&cluster.nodes);
        let processes = cluster.nodes.iter().map(Process::id).collect();
        Self { cluster, target: Target { name: build.name, processes, ports: ports.into() } }
    }

    /// Starts a cluster of one node.
    pub(crate) fn single(build: &Build, change: impl Fn(Launch) -> Launch) -> Self {
        let directory = TempDir::new().unwrap();
        let port = free_port();
        let launch = change(with_port(build.configure(Launch::alone(directory.path())), port));
        let cluster = block_on(Cluster::start(directory, vec![launch], BTreeMap::new()));
        let target = Target { name: build.name, processes: vec![cluster.nodes[0].id()], ports: vec![port] };
        Self { cluster, target }
    }

    pub(crate) fn restart(&mut self, node: usize) {
        assert!(block_on(self.cluster.nodes.remove(node).terminate()).success());
        block_on(self.cluster.put_back(node));
        self.target.processes[node] = self.cluster.nodes[node].id();
    }

    /// Returns the cluster as the clients of one node reach it.
    pub(crate) fn at(&self, node: usize) -> Target {
        Target { ports: vec![self.target.ports[node]], ..self.target.clone() }
    }

    /// Waits until all nodes name the same primary, and returns it.
    pub(crate) fn primary(&self) -> usize {
        block_on(until_primary_among(&self.cluster, &[0, 1, 2]))
    }
}
