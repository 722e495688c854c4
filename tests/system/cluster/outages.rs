//! Nodes that return with an old state. Node 2 stays up, and renews what the others believe to have expired.

mod events;
mod sessions;
mod waits;

use std::time::{Duration, SystemTime};

use causeway_testkit::redis::caches::{self, CACHE};
use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, split, until_primary_among};
use causeway_testkit::redis::{
    Client, cluster_with, expect_catching_up, expect_everywhere, expect_role, start_with_full_disk, with_all,
};
use causeway_testkit::{
    Clocks, Cluster, Link, back_up, cluster_time, restore, until, until_answers, until_cluster_time, until_reaping_ran,
};
use itertools::Itertools;
use rustix::process::Signal;
use serde_json::json;

const DAY: i64 = 86_400;
const RETURNING: [usize; 2] = [0, 1];

const LOG_IN: &str = "SET string ann EX 60; INCRBY counter 5; EXPIRE counter 60; HSET hash name ann; EXPIRE hash 60; \
                      SET abandoned bob EX 60";
const RENEW: &str = "EXPIRE string 3000000; EXPIRE counter 3000000; EXPIRE hash 3000000";
/// On a low disk, expired values wait for a member for only so long. After the same time, a finding names that member.
const SHORT_WAIT: (&str, &str) = ("CAUSEWAY_EXPIRY_WAIT_MS", "3000");

struct Outage {
    cluster: Cluster,
    ports: [u16; 3],
    clocks: Clocks,
}

impl Outage {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let clocks = Clocks::install();
        let (cluster, ports) = cluster_with(|node, launch| clocks.attach(node, with_all(launch, settings))).await;
        Self { cluster, ports, clocks }
    }

    async fn logged_in() -> Self {
        let outage = Self::start(&[]).await;
        outage.client(0).call(LOG_IN);
        outage.cluster.until_converged().await;
        outage
    }

    fn client(&self, node: usize) -> Client {
        Client::connect(self.ports[node])
    }

    fn links_from(&self, node: usize) -> impl Iterator<Item = &Link> {
        self.cluster.links.iter().filter(move |((from, _), _)| *from == node).map(|(_, link)| link)
    }

    fn links_to(&self, node: usize) -> impl Iterator<Item = &Link> {
        self.cluster.links.iter().filter(move |((_, to), _)| *to == node).map(|(_, link)| link)
    }

    fn crash_majority(&mut self) {
        RETURNING.into_iter().for_each(|node| self.cluster.nodes[node].crash());
    }

    async fn restart_majority(&mut self) {
        for node in RETURNING {
            self.cluster.restart(node).await;
        }
    }

    /// Restarts a node, which then finds its disk full.
    async fn fill_disk(&mut self, node: usize) {
        self.cluster.nodes[node].crash();
        self.cluster.nodes[node] = start_with_full_disk(&self.cluster.launches[node]).await;
    }

    /// Writes 8 MB that can't be compressed, and narrows all links so that they would take minutes.
    fn write_backlog(&self, node: usize) {
        let mut client = self.client(node);
        for _ in 0..200 {
            let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(40_000));
            assert_eq!(client.ask(&[b"SET", b"filler", &value]), "+OK");
        }
        self.cluster.links.values().for_each(|link| link.narrow(400_000));
    }

    fn heal(&self) {
        self.cluster.links.values().for_each(|link| link.narrow(u32::MAX));
        self.cluster.heal();
    }

    /// Waits until the returned nodes know the time, and have looked for expired values to reap.
    async fn until_majority_has_acted(&self) {
        for node in RETURNING {
            let api = self.cluster.api(node);
            api.until_metric("causeway_clock_offset_seconds", |offset| offset.abs() < 60.0).await;
            api.until_peer(1 - node as u32, |peer| peer["up_to_date"] == true).await;
            api.until_status(|status| status["clocks_agreed"] == true).await;
        }
        until_reaping_ran(self.cluster.api(0)).await;
    }

    /// Heals all links, and checks that the nodes reap the abandoned key, and no other.
    async fn expect_renewed_keys(&self) {
        self.heal();
        self.cluster.until_converged().await;
        self.client(2).call("DEL filler");
        for node in &self.cluster.nodes {
            node.api.until_metric("causeway_keys", |keys| keys <= 3.0).await;
        }
        let read = "GET string; GET counter; HGET hash name; DBSIZE";
        expect_everywhere(&self.cluster, self.ports, read, json!(["ann", "5", "ann", 3])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_behind_a_backlog_survive_the_return_of_a_majority() {
    let mut outage = Outage::logged_in().await;
    outage.crash_majority();
    outage.write_backlog(2);
    outage.client(2).call(RENEW);
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes over a minute"]
async fn renewals_survive_a_frozen_majority_that_meets_first() {
    let outage = Outage::start(&[]).await;
    outage.client(0).call(&LOG_IN.replace("60", "10"));
    outage.cluster.until_converged().await;
    outage.cluster.isolate(2);
    outage.client(2).expect(RENEW, json!([1, 1, 1]));
    for node in RETURNING {
        outage.cluster.nodes[node].freeze().await;
    }
    let frozen = cluster_time(outage.cluster.api(2)).await;
    for seconds in [25, 50, 75] {
        until_cluster_time(outage.cluster.api(2), frozen + Duration::from_secs(seconds)).await;
    }
    RETURNING.into_iter().for_each(|node| outage.cluster.nodes[node].signal(Signal::CONT));
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

/// The monotonic clocks don't jump, as on hosts that were suspended.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_survive_two_nodes_that_were_alone_and_meet_first() {
    let outage = Outage::logged_in().await;
    outage.cluster.cut_all();
    outage.client(2).call(RENEW);
    outage.clocks.set_all(2 * DAY);
    [(0, 1), (1, 0)].iter().for_each(|pair| outage.cluster.links[pair].heal());
    until_cluster_time(outage.cluster.api(0), SystemTime::now() + Duration::from_secs(DAY as u64)).await;
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_survive_a_restart_of_their_node_during_its_backlog() {
    let mut outage = Outage::logged_in().await;
    outage.crash_majority();
    outage.write_backlog(2);
    outage.client(2).call(RENEW);
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    outage.cluster.nodes[2].crash();
    outage.cluster.api(0).until_peer(2, |peer| peer["away_since"].is_string()).await;
    outage.until_majority_has_acted().await;
    outage.cluster.restart(2).await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_survive_at_a_node_that_calls_but_cannot_be_called() {
    let mut outage = Outage::logged_in().await;
    outage.crash_majority();
    outage.write_backlog(2);
    outage.client(2).call(RENEW);
    outage.links_to(2).for_each(Link::cut);
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn confirmed_renewals_survive_two_restored_nodes() {
    let mut outage = Outage::logged_in().await;
    let backup = outage.cluster.directory.path().join("backup");
    back_up(outage.cluster.launches[0].port, &backup);
    outage.client(2).expect(&format!("{RENEW}; WAIT 2 0"), json!([1, 1, 1, 2]));
    for node in RETURNING {
        outage.cluster.wipe(node);
        restore(&backup, &outage.cluster.launches[node].data_dir(node as u32), node as u32).printed();
    }
    outage.links_from(2).for_each(Link::cut);
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn confirmed_renewals_survive_two_empty_nodes_that_are_halfway() {
    let mut outage = Outage::start(&[]).await;
    outage.client(2).call(LOG_IN);
    outage.write_backlog(2);
    outage.heal();
    outage.client(2).expect(&format!("{RENEW}; WAIT 2 0"), json!([1, 1, 1, 2]));
    RETURNING.into_iter().for_each(|node| outage.cluster.wipe(node));
    outage.links_from(2).for_each(|link| link.narrow(4_000_000));
    outage.restart_majority().await;
    outage.cluster.api(0).until_metric("causeway_keys", |keys| keys >= 4.0).await;
    outage.links_from(2).for_each(Link::cut);
    let expires =
        outage.cluster.api(0).get("/read?key=string").await.header("causeway-expires").map(humantime::parse_rfc3339);
    assert!(expires.unwrap().unwrap() < SystemTime::now() + Duration::from_secs(61), "node 0 has the renewal already");
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    outage.until_majority_has_acted().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn renewals_of_a_healthy_node_survive_two_full_disks() {
    let mut outage = Outage::logged_in().await;
    outage.crash_majority();
    outage.client(2).call("SET filler for-which-there-is-no-room");
    outage.client(2).call(RENEW);
    outage.clocks.set_all(2 * DAY);
    for node in RETURNING {
        outage.fill_disk(node).await;
    }
    outage.until_majority_has_acted().await;
    outage.restart_majority().await;
    outage.expect_renewed_keys().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn lock_that_was_renewed_without_quorum_survives_a_new_primary() {
    let mut outage = Outage::start(&[ORDERED]).await;
    outage.cluster.until_healthy().await;
    outage.client(0).call("SET lock ann NX EX 600");
    outage.cluster.until_converged().await;
    split(&outage.cluster).await;
    outage.crash_majority();
    outage.client(2).expect("EXPIRE lock 3000000", json!([1]));
    outage.clocks.set_all(2 * DAY);
    outage.restart_majority().await;
    until_primary_among(&outage.cluster, &RETURNING).await;
    outage.until_majority_has_acted().await;
    expect_everywhere(&outage.cluster, outage.ports, "GET lock", json!(["ann"])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn deleted_increments_stay_away_after_an_outage_of_eight_days() {
    let mut outage = Outage::start(&[]).await;
    outage.client(2).call("INCRBY idle 100; INCRBY written 100");
    outage.cluster.until_converged().await;
    outage.cluster.isolate(2);
    outage.client(0).call("DEL idle written; WAIT 1 0");
    outage.crash_majority();
    outage.client(2).call("INCR idle; INCR written");
    outage.clocks.set_all(8 * DAY);
    outage.restart_majority().await;
    outage.until_majority_has_acted().await;
    outage.client(0).expect("INCR written", json!([1]));
    expect_everywhere(&outage.cluster, outage.ports, "GET idle; GET written", json!(["1", "2"])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn returning_node_evicts_no_hot_keys_by_its_old_state() {
    const LIMIT: usize = 4 << 20;
    let mut outage = Outage::start(&[CACHE, ("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "4MiB")]).await;
    let mut client = caches::connect(outage.ports[2]);
    let value = "v".repeat(1_000);
    let hot_keys = || (0..1_000).map(|key| format!("hot{key}"));
    client.call(&hot_keys().map(|key| format!("SET {key} {value} EX 600")).join("; "));
    client.call(&(0..2_900).map(|key| format!("SET cold{key} {value}")).join("; "));
    outage.cluster.until_converged().await;
    // Node 2 evicts only at 104 % while it reaches node 1, which can't evict. So the backlog takes node 0 over the limit.
    outage.cluster.nodes[1].drain();
    outage.cluster.nodes[0].crash();
    for key in (0..1_000).take_while(|_| caches::size(&mut caches::connect(outage.ports[2])) < LIMIT + LIMIT / 50) {
        client.call(&format!("SET new{key} {value}"));
    }
    outage.write_backlog(2);
    outage.cluster.links[&(2, 1)].narrow(u32::MAX);
    client.call(&hot_keys().map(|key| format!("EXPIRE {key} 3000000")).join("; "));
    outage.cluster.links[&(2, 0)].narrow(4_000_000);
    outage.cluster.links[&(1, 0)].cut();
    outage.clocks.set_all(3_600);
    outage.cluster.restart(0).await;
    let mut returned = caches::connect(outage.ports[0]);
    until(async || (returned.call("EXISTS new0") == 1).then_some(()), async || "the backlog does not begin".into())
        .await;
    until_reaping_ran(outage.cluster.api(0)).await;
    outage.heal();
    outage.cluster.until_converged().await;
    for port in outage.ports {
        caches::until_size(port, |bytes| bytes <= LIMIT).await;
        assert_eq!(caches::connect(port).call(&format!("EXISTS {}", hot_keys().join(" "))), 1_000);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn nodes_catch_up_with_a_member_that_answers_late() {
    let mut outage = Outage::start(&[]).await;
    outage.crash_majority();
    outage.write_backlog(2);
    outage.client(2).call("SET session ann");
    outage.cluster.isolate(2);
    outage.restart_majority().await;
    let api = outage.cluster.api(0);
    until_answers(200, async || api.get("/readyz/strict").await).await;
    outage.cluster.heal();
    until_answers(503, async || api.get("/readyz/strict").await).await;
    // One push takes longer than a node waits for a peer that sends nothing.
    for _ in 0..4 {
        until_reaping_ran(api).await;
        expect_catching_up(api, outage.cluster.launches[0].port, true).await;
        assert_eq!(api.get("/readyz/strict?stand_in=1").await.status, 503);
        expect_role(outage.client(0), "catching-up", Some("sync"));
        outage.client(0).expect_error("SENTINEL get-master-addr-by-name nearest", "-IDONTKNOW");
    }
    outage.heal();
    until_answers(200, async || api.get("/readyz/strict").await).await;
    assert_eq!(api.read("session").await.as_deref(), Some("ann"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn primary_stays_while_it_catches_up_with_a_member_that_answers_late() {
    let mut outage = Outage::start(&[("CAUSEWAY_REDIS_ORDERED", "2"), MAJORITY]).await;
    let first_primary = until_primary_among(&outage.cluster, &[0, 1, 2]).await;
    assert_eq!(outage.client(first_primary).call("SELECT 2; SET k v; WAIT 2 0"), 2);
    outage.crash_majority();
    outage.write_backlog(2);
    outage.cluster.isolate(2);
    outage.restart_majority().await;
    let api = outage.cluster.api(until_primary_among(&outage.cluster, &RETURNING).await);
    until_answers(200, async || api.get("/readyz/strict").await).await;
    let term = api.metric("causeway_ordered_term").await;
    outage.cluster.heal();
    until_answers(503, async || api.get("/readyz/strict").await).await;
    for _ in 0..4 {
        until_reaping_ran(api).await;
    }
    assert_eq!(api.metric("causeway_ordered_term").await, term);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn nodes_stand_in_if_all_catch_up_after_a_partition() {
    let mut outage = Outage::start(&[]).await;
    outage.cluster.until_healthy().await;
    outage.cluster.nodes[2].crash();
    outage.write_backlog(0);
    outage.heal();
    assert_eq!(outage.client(0).call("SET last 1; WAIT 1 0"), 1);
    outage.crash_majority();
    outage.cluster.isolate(2);
    outage.cluster.restart(2).await;
    outage.write_backlog(2);
    outage.restart_majority().await;
    for node in RETURNING {
        until_answers(200, async || outage.cluster.api(node).get("/readyz/strict").await).await;
    }
    let api = outage.cluster.api(0);
    outage.cluster.heal();
    until_answers(503, async || api.get("/readyz/strict").await).await;
    until_answers(200, async || api.get("/readyz/strict?stand_in=1").await).await;
    assert_eq!(api.get("/readyz/strict").await.status, 503);
}
