//! Values of every kind pass between this version and the release before it: in its directories and in its ops.

use causeway_testkit::redis::Client;
use serde_json::json;

use super::{NODES, old_cluster, switch};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of a release"]
async fn values_of_every_kind_survive_an_upgrade() {
    let (mut cluster, ports) = old_cluster(&[]).await;
    for node in 0..NODES {
        cluster.until_acknowledged().await;
        // Each version writes, and then each version reads.
        for (writer, port) in ports.into_iter().enumerate() {
            let body = json!({"base64": {format!("bytes{node}{writer}"): "/wD+"}, "add": {"visits": 1}, "ttl": 3_600});
            cluster.api(writer).write(body).await;
            let mut client = Client::connect(port);
            assert_eq!(client.call(&format!("HSET cart kept{node}{writer} tea gone{node}{writer} jam")), 2);
            assert_eq!(client.call(&format!("HDEL cart gone{node}{writer}")), 1);
            assert_eq!(client.call(&format!("EXPIRE bytes{node}{writer} 7200")), 1);
        }
        switch(&mut cluster, node, None).await;
        cluster.until_converged().await;
        let writes = (node + 1) * NODES;
        for mut client in ports.map(Client::connect) {
            assert_eq!(client.call("GET visits"), writes.to_string());
            assert_eq!(client.call("HLEN cart"), writes);
            assert_eq!(client.call("HGET cart kept00"), "tea");
            assert_eq!(client.call("STRLEN bytes00"), 3);
            assert!(client.call("TTL bytes00").as_i64().unwrap() > 3_600);
        }
    }
}
