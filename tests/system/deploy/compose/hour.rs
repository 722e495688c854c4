//! An hour in the shape of production. Applications at three sites work at a fixed rate, in an active-active and an ordered database.
//! They keep their own record of what was acknowledged, and in the end every node must agree with it.
//!
//! Each quarter has the same faults, so the last can be compared with the second; in the first, caches fill. Node 0 is never
//! restarted, because that would hide a leak. `CAUSEWAY_TEST_PERCENT` shortens the run.
//!
//! The run also fails if a node refuses a command or ends by itself, or if its mean memory or disk is more than a tenth higher in
//! the last quarter than in the second. A shortened run does not judge growth.

mod applications;
mod faults;
mod queues;
mod site;
mod usage;

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_testkit::{Random, scaled};

use self::applications::{Application, Cache, Leaderboard, Limiters, Sessions};
use self::queues::{ListQueue, StreamQueue};
use self::site::Site;
use super::cluster::{ALL, Cluster, assert_never_crashed};

/// This leaves the rest of an hour for the start and the audits.
const LOAD_SECONDS: usize = 3_200;
const LOCAL: u8 = 0;
const CACHE: u8 = 1;
const ORDERED: u8 = 2;
/// At this load, caches of the default size still fill in the third quarter, which would look like a leak.
const SMALL_CACHES: (&str, &str) = ("CAUSEWAY_CACHE_BYTES", "64MiB");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn applications_lose_nothing_and_resources_stay_flat() {
    let seconds = scaled(LOAD_SECONDS);
    let quarter = Duration::from_secs(seconds as u64) / 4;
    let cluster = Cluster::fresh(&[("CAUSEWAY_REDIS_ORDERED", &ORDERED.to_string()), SMALL_CACHES]);
    let mut seeds = Random::new(Random::seed("compose::hour"));
    let applications = applications();
    let sites = ALL.map(|node| Arc::new(Site::new(node)));
    for (database, application) in &applications {
        application.prepare(&mut sites[0].connect(*database).unwrap()).unwrap();
    }
    cluster.until_equal().await;

    let mut clients = Vec::new();
    for (site, (database, application)) in itertools::iproduct!(&sites, &applications) {
        clients.push(site.spawn(*database, application.clone(), seeds.number()));
    }
    let mut quarters = Vec::new();
    for index in 0..4 {
        assert!(!clients.iter().any(|client| client.is_finished()), "a client has failed");
        let start = Instant::now();
        let sampler = tokio::spawn(usage::measure(sites.clone(), start + quarter));
        faults::inject_all(&cluster, &sites, start, quarter).await;
        let used = sampler.await.unwrap();
        eprintln!("quarter {}: {used}", index + 1);
        quarters.push(used);
    }
    sites.iter().for_each(|site| site.close());
    clients.into_iter().for_each(|client| client.join().unwrap());

    for site in &sites {
        faults::until_peers_have_all(&cluster, site.node).await;
    }
    for site in &sites {
        assert_never_crashed(site.node);
        for (database, application) in &applications {
            application.audit(&mut site.connect(*database).unwrap()).unwrap();
        }
    }
    let grown = usage::compare(&quarters[1], &quarters[3]);
    // In a shorter run, caches and logs still fill.
    assert!(grown.is_empty() || seconds < LOAD_SECONDS, "more than a tenth higher in the last quarter: {grown:?}");
}

/// Returns each application with its database. All sites share it.
fn applications() -> Vec<(u8, Arc<dyn Application>)> {
    let mut all: Vec<(u8, Arc<dyn Application>)> = vec![(CACHE, Arc::new(Cache))];
    for database in [LOCAL, ORDERED] {
        all.push((database, Arc::new(Sessions::default())));
        all.push((database, Arc::new(Limiters::default())));
        all.push((database, Arc::new(Leaderboard::default())));
        all.push((database, Arc::new(ListQueue::default())));
        all.push((database, Arc::new(StreamQueue::default())));
    }
    all
}
