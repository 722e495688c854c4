//! Three nodes on small disks that are full up to their reserve. Deletes still work, and the nodes become writable again
//! by themselves.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use causeway_testkit::namespace::{SmallDisk, enter_mounts};
use causeway_testkit::redis::{
    Client, SESSIONS, SHORT_LOG_BYTES, cluster_with, encode, is_error, until_sessions_are_protected, with_all,
};
use causeway_testkit::{
    Clocks, Cluster, Launch, Link, incompressible, send, send_ok, until, until_cluster_time, until_reaping_ran,
    until_within,
};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

const MIB: u64 = 1 << 20;
const HOUR: i64 = 3_600;
const VALUE_BYTES: u64 = 4_000;
/// The values of one `MULTI`.
const BATCH: u64 = 64;

struct SmallCluster {
    cluster: Cluster,
    ports: [u16; 3],
    disks: [SmallDisk; 3],
    directory: TempDir,
    /// How many batches were written.
    batches: u64,
}

impl SmallCluster {
    /// Starts nodes whose disks have so many MiB above a reserve.
    async fn start(usable_mib: [u64; 3], reserve_mib: u64, change: impl Fn(u32, Launch) -> Launch) -> Self {
        let directory = TempDir::new().unwrap();
        let mounted_at = |node: usize| directory.path().join(node.to_string());
        let disks = [0, 1, 2].map(|node| SmallDisk::mount(&mounted_at(node), (usable_mib[node] + reserve_mib) * MIB));
        let on_small_disk = |id: u32, launch: Launch| {
            change(id, launch)
                .with_path("CAUSEWAY_DATA_DIR", &mounted_at(id as usize).join("data"))
                .with("CAUSEWAY_MIN_FREE_BYTES", &(reserve_mib * MIB).to_string())
        };
        let (cluster, ports) = cluster_with(on_small_disk).await;
        Self { cluster, ports, disks, directory, batches: 0 }
    }

    fn client(&self, node: usize) -> Client {
        Client::connect(self.ports[node])
    }

    fn ballast(&self, node: usize) -> PathBuf {
        self.directory.path().join(format!("{node}/ballast"))
    }

    /// Fills the disk of a node with a foreign file, and waits until the node has noticed.
    async fn leave(&self, node: usize, free_mib: u64) {
        self.disks[node].leave(&self.ballast(node), free_mib * MIB);
        let api = self.cluster.api(node);
        let has_noticed = async || {
            let answer = Some(api.get("/readyz").await).filter(|answer| answer.status == 507)?;
            // The node may give some space back meanwhile.
            answer.json()["free"].as_u64().filter(|free| *free <= self.disks[node].free())
        };
        until(has_noticed, async || api.get("/readyz").await.body).await;
    }

    /// Writes a batch of new keys with these options of `SET`. Returns `false` if the disk has no free space.
    fn write(&mut self, client: &mut Client, options: &str) -> bool {
        let first = self.batches * BATCH;
        let set = |key| format!("SET {key:07} {}{options}; ", incompressible(key, VALUE_BYTES as usize));
        let sets: String = (first..first + BATCH).map(set).collect();
        let reply = client.pipeline(&format!("MULTI; {sets}EXEC")).pop().unwrap();
        assert!(!is_error(&reply) || reply.to_string().contains("insufficient disk space"), "{reply}");
        self.batches += u64::from(!is_error(&reply));
        !is_error(&reply)
    }

    /// Writes to these nodes in turn, until they have taken at least `mib` and all refuse more.
    async fn fill(&mut self, nodes: &[usize], mib: u64, options: &str) {
        let (first, mut clients) = (self.batches, Vec::from_iter(nodes.iter().map(|node| self.client(*node))));
        let is_full = async || {
            while clients.iter_mut().map(|client| self.write(client, options)).filter(|taken| *taken).count() > 0 {}
            ((self.batches - first) * BATCH * VALUE_BYTES >= mib * MIB).then_some(())
        };
        until_within(Duration::from_secs(120), is_full, async || format!("{mib} MiB don't fit")).await;
    }

    /// Waits until all nodes store so many keys and take writes, and checks that no commit has failed.
    async fn until_recovered(&mut self, keys: u64) {
        for node in 0..3 {
            let api = self.cluster.api(node).clone();
            let has_recovered =
                async || (api.metric("causeway_keys").await == Some(keys as f64) && api.is_ready().await).then_some(());
            let describe = async || format!("{}\n{}", api.status().await, self.cluster.nodes[node].log());
            // With real clocks, the grace period takes a minute.
            until_within(Duration::from_secs(120), has_recovered, describe).await;
            assert!(!self.cluster.nodes[node].log().contains("ERROR"), "{}", self.cluster.nodes[node].log());
        }
        self.cluster.until_converged().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn full_nodes_take_expiries_and_sentinel_clients() {
    if !enter_mounts() {
        return;
    }
    let advertising = |id, launch: Launch| launch.with("CAUSEWAY_REDIS_ADVERTISE", &format!("node{id}:6379"));
    let small = SmallCluster::start([32; 3], 64, advertising).await;
    small.client(0).call("SET string v; HSET hash a 1; INCR counter; RPUSH list a");
    small.cluster.until_converged().await;
    // Too little for a peer's other writes. The peers have too little for a state, too.
    for (node, free_mib) in [(0, 46), (1, 28), (2, 28)] {
        small.leave(node, free_mib).await;
    }
    let mut client = small.client(0);
    client.expect_error("SET new v", "insufficient disk space");
    client.expect("EXPIRE string 900; EXPIRE hash 900; EXPIRE counter 900; PEXPIRE list 900000", json!([1, 1, 1, 1]));
    small.cluster.until_converged().await;
    assert!(small.client(1).call("TTL hash").as_i64() > Some(0));

    // The node closes connections while the role moves.
    let ask = |command: &str| {
        let mut client = small.client(0);
        client.send(&encode(command));
        client.next_reply()
    };
    let is_found = async || {
        let masters = ask("SENTINEL masters")?;
        let are_up = masters[0][9] == "master" && masters[1][9] == "master";
        (are_up && masters[0][3] == "node0" && ask("ROLE")?[0] == "master").then_some(())
    };
    until(is_found, async || format!("{:?}", ask("SENTINEL masters"))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn every_kind_of_delete_may_use_the_reserve() {
    if !enter_mounts() {
        return;
    }
    let small = SmallCluster::start([32; 3], 64, |_, launch| launch).await;
    let [mut full, mut peer] = [0, 1].map(|node| small.client(node));
    for side in ["own", "peer"] {
        let keys = ["del", "unlink", "getdel", "expire", "past", "http", "null", "prefix/1"];
        full.call(&format!("MSET {}", keys.map(|key| format!("{side}/{key} v")).join(" ")));
        full.call(&format!("HSET {side}/hash a 1 b 2; HINCRBY {side}/hash n 1; SADD {side}/set a b c"));
        full.call_in_batches(&format!("SADD {side}/large"), (0..10_000).map(|member| member.to_string()));
        full.call(&format!("INCR {side}/counter"));
    }
    small.cluster.until_converged().await;
    // Too little for a peer's other writes, and for its state.
    small.leave(0, 28).await;
    for write in ["SET k v", "INCR own/counter", "EXPIRE own/del 9", "MULTI; HDEL own/hash a; HSET own/hash c 1; EXEC"]
    {
        full.expect_error(write, "insufficient disk space");
    }

    for (node, side, client) in [(0, "own", &mut full), (1, "peer", &mut peer)] {
        let deletes =
            "DEL @/del @/counter; UNLINK @/unlink @/large; GETDEL @/getdel; EXPIRE @/expire -1; PEXPIREAT @/past 1";
        client.expect(&deletes.replace('@', side), json!([2, 2, "v", 1, 1]));
        client.call(&"HDEL @/hash a; HDEL @/hash n; SREM @/set a; SPOP @/set".replace('@', side));
        let api = small.cluster.api(node);
        let by_path = [format!("/keys/{side}/http"), format!("/keys?prefix={side}/prefix/")];
        let by_null = api.patch("", &json!({ format!("{side}/null"): null }));
        for request in by_path.iter().map(|path| api.request(Method::DELETE, path)).chain([by_null]) {
            send_ok(request).await;
        }
    }
    small.cluster.until_converged().await;
    full.expect("DBSIZE; HLEN peer/hash; SCARD peer/set", json!([4, 1, 1]));
    full.call("FLUSHALL");
    // The elements of the large sets go last.
    let api = small.cluster.api(0);
    api.until_metric("causeway_keys", |keys| keys == 0.0).await;
    small.cluster.until_converged().await;

    // The last quarter is for flushes and compactions.
    small.leave(0, 8).await;
    let answer = send(api.request(Method::DELETE, "/keys/k")).await.unwrap();
    assert_eq!((answer.status, &answer.json()["limit"]), (507, &json!(16 * MIB)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn exempt_writes_reach_full_peers_and_leave_capacity_for_deletes() {
    if !enter_mounts() {
        return;
    }
    let small = SmallCluster::start([32; 3], 64, |_, launch| launch).await;
    let [mut client, mut peer, mut subscriber] = [0, 1, 1].map(|node| small.client(node));
    client.call("MSET lock v old v job v later v; SADD from m");
    subscriber.call("SUBSCRIBE unlocked");
    small.cluster.until_converged().await;
    // Too little for a peer's other writes, and for its state.
    for node in 0..3 {
        small.leave(node, 31).await;
    }
    client.call("EVAL redis.call('DEL','lock')redis.call('PUBLISH','unlocked','lock') 0");
    assert_eq!(subscriber.reply()[2], "lock");
    client.call("RENAME old new; SMOVE from to m; EVAL redis.call('DEL','job')redis.call('SET','done',1) 0; DEL later");
    small.cluster.until_converged().await;
    peer.expect("KEYS *", json!([["done", "new", "to"]]));

    // A sixteenth of the reserve is enough for four of these.
    let grow = |key| format!("EVAL redis.call('DEL','none')redis.call('SET',{key},('v'):rep(9e5)) 0");
    for key in 0..4 {
        client.call(&grow(key));
    }
    client.expect_error(&grow(4), "insufficient disk space");
    client.call("PUBLISH unlocked again; RENAME new newer");

    small.leave(0, 19).await;
    for write in ["PUBLISH unlocked never", "RENAME newer newest"] {
        client.expect_error(write, "insufficient disk space");
    }
    client.expect("DEL done", json!([1]));
}

/// The values that stay don't fit into the free space a second time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn node_survives_a_disk_that_another_program_fills_completely() {
    if !enter_mounts() {
        return;
    }
    let mut small = SmallCluster::start([50; 3], 50, |_, launch| launch).await;
    let mut client = small.client(0);
    while small.batches * BATCH * VALUE_BYTES < 8 * MIB {
        assert!(small.write(&mut client, ""));
    }
    small.cluster.until_acknowledged().await;
    small.leave(0, 0).await;
    // The node looks for space to free once a second. That work must not need space.
    let noticed = client.time_ms();
    client.until_after(noticed + 4_000).await;
    std::fs::remove_file(small.ballast(0)).unwrap();
    small.until_recovered(small.batches * BATCH).await;
    client.call("SET after v");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn deleting_a_part_frees_capacity_also_after_a_restart() {
    if !enter_mounts() {
        return;
    }
    let short_log = |_, launch: Launch| launch.with("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string());
    let mut small = SmallCluster::start([100; 3], 100, short_log).await;
    small.cluster.nodes.drain(1..).for_each(|peer| peer.kill());
    small.fill(&[0], 90, "").await;
    small.cluster.api(0).until_trimmed(SHORT_LOG_BYTES).await;
    small.cluster.nodes.remove(0).kill();
    small.disks[0].leave(&small.ballast(0), 85 * MIB);
    let node = small.cluster.launches[0].start();
    let is_full = async || {
        let answer = node.api.probe("/readyz").await?;
        // If the kill has interrupted a compaction, the start has freed the space of its files.
        if answer.status != 507 {
            small.disks[0].leave(&small.ballast(0), 85 * MIB);
        }
        (answer.status == 507).then_some(())
    };
    until(is_full, async || node.log()).await;

    let (mut client, keys) = (small.client(0), small.batches * BATCH);
    client.call_in_batches("DEL", (0..keys).step_by(3).map(|key| format!("{key:07}")));
    until(async || node.api.is_ready().await.then_some(()), async || node.log()).await;
    client.expect("DBSIZE; STRLEN 0000001", json!([keys - keys.div_ceil(3), VALUE_BYTES]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace and libfaketime"]
async fn session_store_recovers_each_time_that_it_is_full() {
    if !enter_mounts() {
        return;
    }
    let clocks = Clocks::install();
    let mut small = SmallCluster::start([24; 3], 150, |node, launch| clocks.attach(node, launch)).await;
    for round in 1..=3 {
        small.fill(&[0, 1, 2], 18, " EX 3600").await;
        clocks.set_all(round * 3 * HOUR);
        small.until_recovered(0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace, and takes minutes"]
async fn long_session_store_recovers_each_time_with_real_clocks() {
    if !enter_mounts() {
        return;
    }
    let mut small = SmallCluster::start([100; 3], 150, |_, launch| launch).await;
    for _ in 0..3 {
        small.fill(&[0, 1, 2], 75, " EX 2").await;
        small.until_recovered(0).await;
    }
}

fn with_short_wait(launch: Launch) -> Launch {
    launch.with("CAUSEWAY_EXPIRY_WAIT_MS", "1000")
}

/// All nodes write sessions during a partition, and the `full` ones then have no free space for the writes of another.
async fn sites_recover_after_their_sessions_expire(full: &[usize]) {
    let clocks = Clocks::install();
    let with_sessions = |node, launch| with_short_wait(clocks.attach(node, with_all(launch, &[SESSIONS])));
    let mut small = SmallCluster::start([100; 3], 64, with_sessions).await;
    until_sessions_are_protected(&small.cluster).await;
    small.cluster.cut_all();
    for node in 0..3 {
        let mut client = small.client(node);
        assert!((0..40).all(|_| small.write(&mut client, " EX 3600")));
    }
    // Only deletes fit, both after a flush and without the log.
    for node in full {
        small.leave(*node, 31).await;
    }
    clocks.set_all(3 * HOUR);
    small.cluster.heal();
    for node in 0..3 {
        let api = small.cluster.api(node);
        let is_empty = async || (api.metric("causeway_keys").await == Some(0.0)).then_some(());
        until_within(Duration::from_secs(120), is_empty, async || small.cluster.nodes[node].log()).await;
    }
    small.cluster.until_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace and libfaketime"]
async fn full_nodes_do_not_block_each_other() {
    if enter_mounts() {
        sites_recover_after_their_sessions_expire(&[0, 1, 2]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace and libfaketime"]
async fn one_full_node_blocks_no_reaping() {
    if enter_mounts() {
        sites_recover_after_their_sessions_expire(&[0]).await;
    }
}

/// The delete comes after more writes than fit on the disk of one node.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn node_without_capacity_for_a_backlog_takes_the_state_after_it() {
    if !enter_mounts() {
        return;
    }
    let mut small = SmallCluster::start([8, 200, 200], 48, |_, launch| launch).await;
    // The node then asks its disk several times during a state transfer, and must remember what is still in memory.
    small.cluster.links.values().for_each(Link::slow_down);
    let mut peer = small.client(1);
    while small.batches * BATCH * VALUE_BYTES < 30 * MIB {
        assert!(small.write(&mut peer, ""));
    }
    // The state does not fit either, though a write buffer could hold all of it.
    let full = &small.cluster.nodes[0];
    let has_dropped = async || full.log().contains("a state transfer was aborted").then_some(());
    until_within(Duration::from_secs(120), has_dropped, async || full.log()).await;
    peer.call("FLUSHALL; SET stays v");
    small.until_recovered(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace and libfaketime"]
async fn wait_for_a_member_ends_below_twice_the_reserve() {
    if !enter_mounts() {
        return;
    }
    let clocks = Clocks::install();
    let mut small =
        SmallCluster::start([160; 3], 32, |node, launch| with_short_wait(clocks.attach(node, launch))).await;
    let mut client = small.client(0);
    while small.batches * BATCH * VALUE_BYTES < 40 * MIB {
        assert!(small.write(&mut client, " EX 3600"));
    }
    small.cluster.until_converged().await;
    // The time of a node that reaches no peer can't jump. So the cut comes shortly before the last keys are due.
    let (api, due) = (small.cluster.api(0), SystemTime::now() + Duration::from_secs(2 * HOUR as u64));
    clocks.set_all(2 * HOUR - 20);
    until_cluster_time(api, due - Duration::from_secs(20)).await;
    small.cluster.cut_all();
    small.disks[0].leave(&small.ballast(0), 72 * MIB);
    api.until_finding_says("expiry-waits", "wait for node 1 and node 2").await;
    until_cluster_time(api, due + Duration::from_secs(2)).await;
    until_reaping_ran(api).await;
    assert!(
        api.metric("causeway_keys").await > Some(0.0) && !small.cluster.nodes[0].log().contains("disk space is low")
    );

    // The log has less than the missing space.
    small.disks[0].leave(&small.ballast(0), 20 * MIB);
    api.until_finding("expiry-forced").await;
    let has_capacity = async || (small.disks[0].free() >= 48 * MIB).then_some(());
    until_within(Duration::from_secs(120), has_capacity, async || small.cluster.nodes[0].log()).await;
    api.until_no_finding("disk-full").await;
    assert_eq!(client.call("SET after v"), "+OK");
}
