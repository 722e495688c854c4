//! The ordered databases of release 0.4.0 pass from its tenures to a consensus group, while clients take ids, locks and jobs.

use std::time::Duration;

use causeway_testkit::Random;
use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::{ALL, MAJORITY, until_primary_among};

use super::{NEWEST_FORMAT, NODES, expect_refused_downgrade, format_of, old_cluster, until_led};

const FORMAT_WITH_GROUP: u32 = 10;

async fn upgrade_under_load(settings: &[(&str, &str)]) {
    let (mut cluster, ports) = old_cluster(settings).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let histories = Histories::default();
    // While a node of 0.4.0 waits for a primary, it answers a blocking pop with a null, even if the queue has jobs.
    histories.avoid_blocking_pops(&ports);
    let clients = RandomClients::paced(&histories, &ports, Random::seed("tenures"), Duration::from_millis(30));
    for node in 0..NODES {
        histories.until_more(10, &ports).await;
        assert!(cluster.nodes.remove(node).terminate().await.success());
        histories.avoid_blocking_pops(&ports[node + 1..]);
        cluster.launches[node] = cluster.launches[node].clone().of(None);
        cluster.nodes.insert(node, cluster.launches[node].start_ready().await);
    }
    until_led(&cluster).await;
    histories.until_more(10, &ports).await;
    clients.stop();
    cluster.until_converged().await;
    assert_eq!(histories.finish(&ports).await, []);

    cluster.nodes[0].crash();
    assert_eq!(format_of(&cluster.launches[0], 0), FORMAT_WITH_GROUP);
    expect_refused_downgrade(&cluster.launches[0], FORMAT_WITH_GROUP, NEWEST_FORMAT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.4.0"]
async fn writes_stay_linearizable_with_the_majority_setting() {
    upgrade_under_load(&[ALL, MAJORITY]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.4.0"]
async fn writes_stay_linearizable_without_it() {
    upgrade_under_load(&[ALL]).await;
}
