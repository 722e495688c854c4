//! The previous release takes no compressed pushes.

use std::time::Duration;

use causeway_testkit::redis::{Client, distant_cluster, write_sessions};

use super::previous;

const SESSIONS: usize = 30_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn peer_goes_back_in_the_middle_of_a_backlog() {
    let (mut cluster, ports) = distant_cluster(Duration::from_millis(20), |_, launch| launch).await;
    let mut client = Client::connect(ports[0]);
    (0..5).for_each(|_| drop(client.call("INCR hello; WAIT 2 0")));
    cluster.cut_all();
    write_sessions(&mut client, SESSIONS);
    let link = &cluster.links[&(0, 2)];
    link.narrow(4_000_000);
    link.heal();
    cluster.api(2).until_metric("causeway_keys", |keys| keys > SESSIONS as f64 / 4.0).await;
    link.cut();
    let keys = cluster.api(2).metric("causeway_keys").await.unwrap() as usize;
    assert!(keys < SESSIONS && link.request_bytes() < 200 * keys, "{keys} keys in {} bytes", link.request_bytes());

    link.narrow(100_000_000);
    cluster.launches[2] = cluster.launches[2].clone().of(Some(&previous()));
    cluster.restart(2).await;
    cluster.heal();
    cluster.until_converged().await;
    assert_eq!(Client::connect(ports[2]).call("DBSIZE"), SESSIONS + 1);
}
