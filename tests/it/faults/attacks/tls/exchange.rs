//! Peers with separate ports that authenticate with certificates alone.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use causeway_replication::CALL;
use causeway_testkit::{Api, Authority, Cluster, Issued, Launch, TlsFiles, client, free_ports, send, until};
use rcgen::date_time_ymd;
use reqwest::{Identity, Method};
use tempfile::TempDir;

use super::super::{Writers, spread};

struct World {
    cluster: Cluster,
    files: [TlsFiles; 3],
    ports: [u16; 3],
    peer_ports: [u16; 3],
}

impl World {
    /// The nodes trust `trusted`; the clients of the tests trust `callers_trust`.
    async fn start(issued: [Issued; 3], trusted: &Authority, callers_trust: &[String]) -> Self {
        let directory = TempDir::new().unwrap();
        let (ports, peer_ports) = (free_ports::<3>(), free_ports::<3>());
        let files = [0, 1, 2].map(|id| TlsFiles::new(directory.path(), &id.to_string(), &issued[id], &[trusted]));
        let peers = [0, 1, 2].map(|id| (id as u32, peer_ports[id]));
        let launch = |id: usize| {
            let launch = Launch::by_urls(&directory.path().join(id.to_string()), id as u32, ports[id], &peers, "https");
            let launch = launch.with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{}", peer_ports[id]));
            files[id].of(launch, callers_trust)
        };
        let launches = [0, 1, 2].map(launch).to_vec();
        let cluster = Cluster::start(directory, launches, BTreeMap::new()).await;
        Self { cluster, files, ports, peer_ports }
    }

    /// Sends a request with this client certificate to node 0's peer port. Returns the status, or the connection's
    /// error.
    async fn asks(&self, shown: Option<&Issued>, trusted: &Authority) -> Result<u16, reqwest::Error> {
        let client = client(&[trusted.pem()]);
        let client = shown.into_iter().fold(client, |client, Issued { certificate, key }| {
            client.identity(Identity::from_pem(format!("{key}{certificate}").as_bytes()).unwrap())
        });
        let api = Api::at(format!("https://127.0.0.1:{}", self.peer_ports[0]), client);
        send(api.request(Method::POST, CALL)).await.map(|answer| answer.status)
    }

    /// Waits until all nodes have read their TLS files this many times.
    async fn until_read(&self, times: usize) {
        for node in &self.cluster.nodes {
            let read = async || (node.times_logged("files for TLS were reloaded") >= times).then_some(());
            until(read, async || format!("not {times} times: {}", node.log())).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_without_a_valid_certificate_is_refused() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let issued = [ours.issue(), ours.issue(), ours.issue()];
    let world = World::start(issued, &ours, &[ours.pem()]).await;
    assert_eq!(world.asks(Some(&ours.issue()), &ours).await.unwrap(), 415, "nothing is wrong but what is asked");
    for (who, shown) in [("nobody", None), ("theirs", Some(theirs.issue())), ("expired", Some(ours.issue_until(2020)))]
    {
        let refused = world.asks(shown.as_ref(), &ours).await;
        assert!(refused.is_err(), "{who}: {refused:?}");
    }
    let plain = Api::new(world.peer_ports[0]);
    assert_eq!(plain.get("/").await.status, 400);
}

/// Its peers neither accept its writes nor send it any.
#[tokio::test(flavor = "multi_thread")]
async fn expired_peer_certificate_is_refused_until_replaced() {
    let ours = Authority::new("ours");
    let world = World::start([ours.issue(), ours.issue(), ours.issue()], &ours, &[ours.pem()]).await;
    spread(&world.cluster, 0).await;
    // This client uses a connection that exists already.
    let node2 = world.cluster.api(2);
    // The node reads the file within two seconds. It would not take a certificate that has expired by then.
    let soon = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(6);
    world.files[2].show(&ours.issue_with(|params| params.not_after = soon));
    world.cluster.nodes[2].until_logged("this node's certificate has EXPIRED").await;
    // A connection outlasts its certificate, but not a change of the files.
    world.files[2].show(&ours.issue_until(2020));
    world.cluster.nodes[2].until_logged("this node's certificate has EXPIRED, at 2020").await;
    node2.set("late", "value").await;
    node2.until_peer(0, |peer| peer["why"].to_string().to_lowercase().contains("expired")).await;
    assert_eq!(world.cluster.api(0).read("late").await, None);

    world.files[2].show(&ours.issue());
    world.cluster.api(0).until_reads("late", "value").await;
    spread(&world.cluster, 1).await;
}

/// Certificates, and then their authority, are replaced under load in the order that docs/operating/security.md gives.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn certificate_and_authority_rotation_fails_no_request() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let both = [old.pem(), new.pem()];
    let before = old.issue();
    let world = World::start([before.clone(), old.issue(), old.issue()], &old, &both).await;
    let cluster = &world.cluster;
    spread(cluster, 0).await;
    assert_eq!(world.asks(Some(&before), &old).await.unwrap(), 415);
    let kept = [0, 1, 2].map(|node| cluster.api(node).clone());
    let each_new =
        world.ports.map(|port| Api::at(format!("https://127.0.0.1:{port}"), client(&both).pool_max_idle_per_host(0)));
    let writers = Writers::start(&[kept, each_new].concat());
    let trusts = async |trusted: &[&Authority], times: usize| {
        world.files.iter().for_each(|files| files.trust(trusted));
        world.until_read(times).await;
        writers.go_on().await;
        spread(cluster, times).await;
    };
    writers.go_on().await;
    trusts(&[&old, &new], 1).await;
    for (times, files) in (2..).zip(&world.files) {
        files.show(&new.issue());
        let node = &cluster.nodes[times - 2];
        let read = async || (node.times_logged("files for TLS were reloaded") == 2).then_some(());
        until(read, async || node.log()).await;
        writers.go_on().await;
    }
    spread(cluster, 2).await;
    trusts(&[&new], 3).await;

    let written = writers.stop().await;
    cluster.until_equal(written).await;
    for node in &cluster.nodes {
        assert!(!node.log().contains(" ERROR ") && !node.log().contains("not one that"), "{}", node.log());
    }
    // New connections get the new certificate, and peers with the old one are refused.
    let url = format!("https://127.0.0.1:{}", world.ports[0]);
    assert!(Api::at(url.clone(), client(&[old.pem()])).request(Method::GET, "/livez").send().await.is_err());
    assert_eq!(Api::at(url, client(&[new.pem()])).get("/livez").await.status, 200);
    assert!(world.asks(Some(&before), &new).await.is_err());
    assert_eq!(world.asks(Some(&new.issue()), &new).await.unwrap(), 415);
}
