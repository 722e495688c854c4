//! `deploy/up` where images can't be pulled: the node's image has a binary of this machine, and a stand-in replaces
//! Jaeger.

use super::cluster::{ALL, Cluster, until_jaeger_has};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn deploy_up_needs_no_registry() {
    let cluster = Cluster::without_registry();
    cluster.apis[0].set("offline", "value").await;
    for node in ALL {
        cluster.apis[node].until_reads("offline", "value").await;
    }
    until_jaeger_has("/", "<title>Jaeger UI</title>").await;
    until_jaeger_has("/api/traces?service=node0&operation=PATCH%20%2Fset&limit=20", "\"replicate node1\"").await;
}
