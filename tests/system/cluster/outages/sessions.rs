//! Reaping an expired session is a delete, so it waits for all members. Node 2 renews the sessions, and nobody may be logged out.

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::{SESSIONS, expect_everywhere, until_sessions_are_protected};
use causeway_testkit::usage::memory;
use causeway_testkit::{
    Link, WORK_TIMEOUT, back_up, restore, until_cluster_time, until_done, until_reaping_ran, until_within,
};
use itertools::Itertools;
use serde_json::json;

use super::{DAY, LOG_IN, Outage, RENEW, RETURNING, SHORT_WAIT};

const MONTH: i64 = 30 * DAY;

impl Outage {
    async fn with_sessions(settings: &[(&str, &str)]) -> Self {
        let outage = Self::start(&[settings, &[SESSIONS]].concat()).await;
        until_sessions_are_protected(&outage.cluster).await;
        outage.client(0).call(LOG_IN);
        outage.cluster.until_converged().await;
        outage
    }

    async fn expect_sessions_to_wait(&self) {
        self.until_majority_has_acted().await;
        assert_eq!(self.cluster.api(0).metric("causeway_keys").await, Some(4.0));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn sessions_survive_a_partition_of_a_month() {
    let outage = Outage::with_sessions(&[SHORT_WAIT]).await;
    outage.cluster.isolate(2);
    outage.client(2).call(RENEW);
    outage.clocks.set_all(MONTH);
    outage.expect_sessions_to_wait().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn sessions_survive_a_majority_that_returns_after_a_month_with_a_full_disk() {
    let mut outage = Outage::with_sessions(&[]).await;
    outage.crash_majority();
    outage.cluster.isolate(2);
    outage.client(2).call(RENEW);
    outage.clocks.set_all(MONTH);
    outage.fill_disk(0).await;
    outage.fill_disk(1).await;
    outage.expect_sessions_to_wait().await;
    outage.restart_majority().await;
    outage.expect_sessions_to_wait().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn sessions_survive_an_old_backup_that_meets_a_wiped_node() {
    let mut outage = Outage::with_sessions(&[SHORT_WAIT]).await;
    let backup = outage.cluster.directory.path().join("backup");
    back_up(outage.cluster.launches[0].port, &backup);
    outage.client(2).expect(&format!("{RENEW}; WAIT 2 0"), json!([1, 1, 1, 2]));
    RETURNING.into_iter().for_each(|node| outage.cluster.wipe(node));
    restore(&backup, &outage.cluster.launches[0].data_dir(0), 0).printed();
    outage.links_from(2).chain(outage.links_to(2)).for_each(Link::cut);
    outage.clocks.set_all(MONTH);
    outage.restart_majority().await;
    outage.expect_sessions_to_wait().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn expired_sessions_go_when_the_absent_member_is_removed() {
    let mut outage = Outage::with_sessions(&[SHORT_WAIT]).await;
    outage.cluster.nodes[2].crash();
    outage.clocks.set_all(MONTH);
    outage.expect_sessions_to_wait().await;
    let peers =
        RETURNING.map(|node| format!("{node}=http://127.0.0.1:{}", outage.cluster.launches[node].port)).join(",");
    for node in RETURNING {
        let launch = outage.cluster.launches[node].clone();
        outage.cluster.launches[node] = launch.with("CAUSEWAY_PEERS", &peers).with("CAUSEWAY_REMOVED", "2");
    }
    outage.restart_majority().await;
    outage.cluster.api(1).until_metric("causeway_keys", |keys| keys == 0.0).await;
}

/// If node 0 reaped the sessions, its op would reach the others only after the repair, and end the sessions that have begun since.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn node_that_cannot_call_logs_out_no_user_who_has_returned() {
    let outage = Outage::with_sessions(&[SHORT_WAIT]).await;
    // The time of a node that reaches no peer can't jump.
    // The sessions are due after 120 s, and node 0 is the first that may reap them.
    let (api, now) = (outage.cluster.api(0), SystemTime::now());
    outage.clocks.set_all(105);
    until_cluster_time(api, now + Duration::from_secs(105)).await;
    outage.links_from(0).for_each(Link::cut);
    until_cluster_time(api, now + Duration::from_secs(125)).await;
    api.until_finding_says("expiry-waits", "wait for node 1 and node 2").await;
    until_reaping_ran(api).await;
    outage.client(1).call("SET string bob EX 3600; HSET hash name bob; EXPIRE hash 3600");
    expect_everywhere(&outage.cluster, outage.ports, "GET string; HGET hash name", json!(["bob", "bob"])).await;
    api.until_no_finding("expiry-waits").await;
}

/// The records of ended sessions stay for longer than other values, and are too many to reap in one batch.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn ended_sessions_hold_back_no_other_reaping() {
    let mut outage = Outage::with_sessions(&[SHORT_WAIT]).await;
    let mut client = outage.client(0);
    client.call_in_batches("MSET", (0..300).map(|user| format!("user{user} ann")));
    client.call_in_batches("DEL", (0..300).map(|user| format!("user{user}")));
    client.call("SELECT 1; SET other 1 EX 600; WAIT 2 0");
    outage.cluster.nodes[2].crash();
    outage.clocks.set_all(DAY);
    outage.fill_disk(0).await;
    outage.cluster.api(1).until_metric("causeway_keys", |keys| keys == 0.0).await;
}

/// Each round logs 100,000 users in. Half of them log out, a twentieth of these with a stale write, and the rest expire.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime; takes long"]
async fn endurance_log_ins_log_outs_and_expiries_leave_disk_and_memory_flat() {
    const ROUNDS: i64 = 10;
    const USERS: usize = 100_000;
    let outage =
        Outage::start(&[SESSIONS, ("CAUSEWAY_MEMORY_BYTES", "256Mi"), ("CAUSEWAY_LOG_MAX_BYTES", "16Mi")]).await;
    until_sessions_are_protected(&outage.cluster).await;
    let api = outage.cluster.api(0);
    let run = |node, command: &str, users: std::ops::Range<usize>, round: i64| {
        let mut client = outage.client(node);
        for batch in &users.chunks(500) {
            client.call(&batch.map(|user| command.replace('#', &format!("{round}:{user}"))).join("; "));
        }
    };
    let mut usage = Vec::new();
    for round in 1..=ROUNDS {
        run(0, &format!("SET # {} EX 3600", "v".repeat(200)), 0..USERS * 9 / 10, round);
        run(0, "HSET # user ann views 1; EXPIRE # 3600", USERS * 9 / 10..USERS, round);
        outage.cluster.until_converged().await;
        outage.cluster.isolate(2);
        run(1, "DEL #", 0..USERS / 2, round);
        run(2, "SET # page", 0..USERS / 40, round);
        outage.heal();
        outage.cluster.until_converged().await;
        outage.clocks.set_all(round * DAY);
        until_done(async || api.metric("causeway_keys").await, |keys| *keys == Some(0.0)).await;
        let resident = memory(outage.cluster.nodes[0].id()).unwrap().resident;
        usage.push([api.metric("causeway_disk_bytes").await.unwrap() as u64, resident]);
    }
    println!("disk and memory after each round: {usage:?}");
    // A backlog on a busy machine raises single rounds, but a leak raises all later ones. The first two rounds fill the caches.
    for part in 0..2 {
        let least = |rounds: &[[u64; 2]]| rounds.iter().map(|round| round[part]).min().unwrap();
        assert!(least(&usage[6..]) < least(&usage[2..6]) * 5 / 4, "{usage:?}");
    }
    // The ended keys go, too. They wait for up to two minutes of real time, in which nothing changes.
    let backup = outage.cluster.directory.path().join("backup");
    let backup_bytes = async || {
        _ = std::fs::remove_file(&backup);
        back_up(outage.cluster.launches[0].port, &backup);
        backup.metadata().unwrap().len()
    };
    let is_empty = async || (backup_bytes().await < 1 << 10).then_some(());
    until_within(WORK_TIMEOUT, is_empty, async || format!("the backup has {} bytes", backup_bytes().await)).await;
}
