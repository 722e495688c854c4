//! The times of an archive beside wrong clocks. The oracle is the test's own clock.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::{Client, RedisNode, cluster_with, strings};
use causeway_testkit::{Api, BackupAgent, Clocks, Cluster, Launch, Random, cluster_time, until};
use serde_json::json;

const HOUR: i64 = 3_600;

fn text(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// Lets this much time pass between two writes, because the times of the writes are the subject.
async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

async fn until_time_is_off_by(api: &Api, seconds: i64) {
    let has_moved = async || {
        let expected = SystemTime::now() + Duration::from_secs(2 * HOUR as u64);
        let shifted = cluster_time(api).await + Duration::from_secs((2 * HOUR - seconds) as u64);
        let error = shifted.duration_since(expected).unwrap_or_else(|early| early.duration());
        (error < Duration::from_secs(60)).then_some(())
    };
    until(has_moved, async || api.status().await.to_string()).await;
}

/// Moves the clock of a single node, and waits until the archive has a delete with that time.
async fn jump(clocks: &Clocks, node: &RedisNode, agent: &BackupAgent, seconds: i64) {
    clocks.set(0, seconds);
    until_time_is_off_by(&node.process.api, seconds).await;
    let key = format!("jump{seconds}");
    node.process.api.set(&key, "v").await;
    node.process.api.delete(&key).await;
    until(async || agent.listed("deletes", &["--deleted", &key]).pop(), async || agent.command.notes()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn clock_that_jumps_changes_no_time_outside_the_jump() {
    for seconds in [2 * HOUR, -2 * HOUR] {
        let clocks = Clocks::install();
        let node = RedisNode::launched(clocks.attach(0, Launch::temporary())).await;
        let agent = BackupAgent::start(&[node.launch.port], &[]).await;
        let mut moments = Vec::new();
        for step in ["before", "after"] {
            node.client().call(&format!("SET k {step}"));
            agent.until_current().await;
            moments.push((step, text(SystemTime::now())));
            agent.until_current().await;
            if step == "before" {
                jump(&clocks, &node, &agent, seconds).await;
                jump(&clocks, &node, &agent, 0).await;
            }
        }
        node.client().call("SET k last");
        agent.until_current().await;
        for (step, moment) in moments {
            assert_eq!(agent.restored(&["--until", &moment]).await.client().call("GET k"), step, "{seconds}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn agent_that_dies_during_a_jump_ages() {
    for seconds in [2 * HOUR, 50] {
        let clocks = Clocks::install();
        let node = RedisNode::launched(clocks.attach(0, Launch::temporary())).await;
        let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
        jump(&clocks, &node, &agent, seconds).await;
        agent.command.kill();
        let is_old = async || (agent.run("backup", &["--max-age", "1s"]).code == Some(1)).then_some(());
        until(is_old, async || format!("the archive stays young after a jump of {seconds} s")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn flush_at_a_node_whose_clock_is_ahead_is_listed_at_its_true_time() {
    let clocks = Clocks::install();
    clocks.set(1, 30);
    let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
    let agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
    Client::connect(ports[0]).call("SET k v; WAIT 2 0");
    agent.until_current().await;
    pass(Duration::from_secs(2)).await;
    Client::connect(ports[1]).call("FLUSHDB; WAIT 2 0");
    agent.until_current().await;
    let listed = humantime::parse_rfc3339(agent.listed("deletes", &[])[0]["at"].as_str().unwrap()).unwrap();
    assert!(listed < SystemTime::now());
    assert_eq!(agent.restored(&["--until", &text(listed - Duration::from_secs(1))]).await.client().call("GET k"), "v");
    assert_eq!(agent.restored(&["--until", &text(listed)]).await.client().call("DBSIZE"), 0);
}

/// The backup agent is not running, so the archive can't tell on which side of the moment a write with a wrong time lies.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn restore_warns_if_a_wrong_clock_has_written_in_the_window_of_its_moment() {
    for seconds in [-30, 30] {
        let clocks = Clocks::install();
        clocks.set(1, seconds);
        let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
        let mut agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
        Client::connect(ports[1]).call("SET first v; WAIT 2 0");
        agent.until_current().await;
        agent.command.kill();
        Client::connect(ports[0]).call("SET k v; WAIT 2 0");
        let moment = text(SystemTime::now());
        pass(Duration::from_millis(3_500)).await;
        Client::connect(ports[1]).call("FLUSHDB; WAIT 2 0");
        agent.restart();
        agent.until_current().await;
        let restore = agent.restore_to(&cluster.directory.path().join("restored"), &["--until", &moment]);
        assert!(restore.err.contains("a clock was wrong"), "{seconds} s: {restore:?}");
    }
}

/// A write, with the true times between which it was made and reached a majority.
struct TimedWrite {
    key: String,
    sent: SystemTime,
    confirmed: SystemTime,
}

/// Three nodes and their backup agent, through random faults.
struct FaultyRun {
    cluster: Cluster,
    ports: [u16; 3],
    clocks: Clocks,
    agent: BackupAgent,
    random: Random,
    writes: Vec<TimedWrite>,
    moments: Vec<SystemTime>,
}

impl FaultyRun {
    async fn write(&mut self, nodes: &[usize], count: usize) {
        for _ in 0..count {
            pass(Duration::from_millis(self.random.below(1_500))).await;
            self.moments.extend(self.random.percent(40).then(SystemTime::now));
            let key = self.writes.len().to_string();
            let sent = SystemTime::now();
            let mut client = Client::connect(self.ports[*self.random.pick(nodes).unwrap()]);
            assert!(client.call(&format!("SET {key} v; WAIT 1 0")).as_u64() >= Some(1));
            self.writes.push(TimedWrite { key, sent, confirmed: SystemTime::now() });
        }
    }

    async fn move_most_clocks(&self, seconds: i64) {
        [0, 1].into_iter().for_each(|node| self.clocks.set(node, seconds));
        until_time_is_off_by(self.cluster.api(0), seconds).await;
    }

    async fn play_fault(&mut self) {
        let mut nodes = vec![0, 1, 2];
        match self.random.below(6) {
            0 => self.agent.command.kill(),
            1 => self.cluster.isolate(nodes.remove(self.random.below(3) as usize)),
            2 => self.clocks.set(2, *self.random.pick(&[0, 30, -30, 2 * HOUR, -2 * HOUR]).unwrap()),
            3 => {
                let seconds = *self.random.pick(&[2 * HOUR, -2 * HOUR]).unwrap();
                self.move_most_clocks(seconds).await;
                self.write(&nodes, 3).await;
                self.move_most_clocks(0).await;
            }
            4 => {
                self.write(&nodes, 1).await;
                if self.agent.command.stop().await.code == Some(0) {
                    assert_eq!(self.agent.restored(&[]).await.client().call("DBSIZE"), self.writes.len());
                }
            }
            _ => {}
        }
        self.write(&nodes, 8).await;
        self.cluster.heal();
        self.agent.restart();
        self.agent.until_current().await;
    }

    /// Returns whether the restore had no warning.
    async fn check(&self, moment: SystemTime) -> bool {
        /// A wrong clock can move a date within the window of its batch.
        const PRECISION: Duration = Duration::from_secs(3);
        let launch = Launch::temporary();
        let data = launch.directory.join("data");
        let restore = self.agent.restore_to(&data, &["--until", &text(moment)]);
        assert_eq!(restore.code, Some(0), "{restore:?}");
        if !restore.err.is_empty() {
            return false;
        }
        let node = RedisNode::launched(launch.with_path("CAUSEWAY_DATA_DIR", &data)).await;
        let keys = strings(&node.client().call("KEYS *"));
        for TimedWrite { key, sent, confirmed } in &self.writes {
            let is_right =
                if keys.contains(key) { *sent < moment + PRECISION } else { *confirmed + PRECISION > moment };
            assert!(is_right, "{key} of {} at {}: {keys:?}", text(*sent), text(moment));
        }
        true
    }
}

/// A restore without a warning must have each write that a majority had before its moment, and none that was made after it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime, and takes two minutes"]
async fn restore_without_a_warning_has_the_writes_of_its_moment() {
    let random = Random::new(Random::seed("times of an archive"));
    let clocks = Clocks::install();
    let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
    let agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
    let mut run = FaultyRun { cluster, ports, clocks, agent, random, writes: Vec::new(), moments: Vec::new() };
    run.moments.push(SystemTime::now());
    run.agent.until_current().await;
    // No node dates a write before one that it has seen. So no later fault can cast doubt on the first moment.
    run.write(&[0, 1, 2], 2).await;
    run.cluster.until_converged().await;
    run.agent.until_current().await;
    for _ in 0..12 {
        run.play_fault().await;
    }
    let mut silent_restores = 0;
    for moment in &run.moments {
        silent_restores += usize::from(run.check(*moment).await);
    }
    println!("{silent_restores} of {} restores had no warning", run.moments.len());
    assert!(silent_restores > 0);
}

/// A minute after the flush, a node reaps what the other site's writes have left of the keys.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn late_undo_brings_back_what_another_site_has_changed_during_the_flush() {
    let clocks = Clocks::install();
    let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, launch)).await;
    let agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("RPUSH jobs a b c; INCRBY id 41; WAIT 2 0");
    cluster.isolate(2);
    here.call("FLUSHDB; WAIT 1 0");
    there.call("LPOP jobs; EXPIRE id 3000000");
    let flush = agent.last_flush().await;
    cluster.heal();
    cluster.until_converged().await;
    clocks.set_all(HOUR);
    let is_removed = async || agent.listed("deletes", &["--deleted", "jobs"]).get(1).map(drop);
    until(is_removed, async || "no node removes the head".into()).await;
    cluster.api(0).until_peer(2, |peer| peer["away_since"].is_null()).await;
    assert_eq!(agent.undo(&[&flush]).printed(), "restored 2 keys; 0 changed since, 0 expired\n");
    here.expect("LRANGE jobs 0 -1; GET id", json!([["b", "c"], "41"]));
}
