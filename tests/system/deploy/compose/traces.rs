//! Each write has one trace, as a collector outside the cluster sees it.

use std::process::Command;
use std::time::{Duration, Instant};

use causeway_observability::telemetry::MAX_FAILED_PUSHES_A_MINUTE;
use causeway_testkit::otlp::{Collector, Span, WHOLE};
use causeway_testkit::redis::ACTIVE_ACTIVE;
use causeway_testkit::{HANG_TIMEOUT, docker, succeed};
use serde_json::Value;

use super::cluster::{Cluster, NODES, compose, until_jaeger_has};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_write_made_during_a_cut_is_one_trace_even_after_a_restart() {
    whole_trace("0af7651916cd43dd8448eb211c80319c", false).await;
    whole_trace("1af7651916cd43dd8448eb211c80319c", true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn jaeger_shows_a_redis_write_made_during_a_cut() {
    const TRACES: &str = "/api/traces?service=node0&operation=SET&limit=20";
    let cluster = Cluster::fresh(&[ACTIVE_ACTIVE]);
    compose(&["up", "-d"], &[ACTIVE_ACTIVE]);
    until_jaeger_has("/", "<title>Jaeger UI</title>").await;
    cluster.until_equal().await;
    cluster.disconnect(0);
    assert_eq!(succeed(Command::new("redis-cli").args(["-p", "6390", "SET", "traced", "value"])).stdout, b"OK\n");
    let (_, dot) = cluster.apis[0].siblings("traced").await.pop_first().unwrap();
    until_jaeger_has(TRACES, &dot).await;
    until_unreachable(&cluster, 0).await;
    cluster.connect(0);
    for name in ["replicate node1", "replicate node2", "try failed", "apply"] {
        until_jaeger_has(TRACES, &format!("\"{name}\"")).await;
    }
}

async fn whole_trace(trace_id: &str, restart: bool) {
    println!("with a restart: {restart}");
    let collector = Collector::bind("0.0.0.0:0").await;
    let cluster = Cluster::exporting_to(collector.address.port());
    cluster.until_equal().await;
    cluster.disconnect(0);
    cluster.apis[0].set_traced(trace_id, "value", trace_id).await;
    let cut = Instant::now();
    if restart {
        // A restart does not undo the cut.
        docker(&["restart", "node0"]);
    }
    until_unreachable(&cluster, 0).await;
    let lasted = cut.elapsed();
    cluster.connect(0);
    let trace = collector.until_trace_has(HANG_TIMEOUT, trace_id, &WHOLE).await;
    let one = |service: &str, name: &str| -> &Span {
        let found: Vec<&Span> = trace.iter().filter(|span| span.service == service && span.name == name).collect();
        assert_eq!(found.len(), 1, "{service} {name} in {trace:#?}");
        found[0]
    };
    let write = one("node0", "PATCH /set");
    for (service, name) in &WHOLE[1..] {
        assert_eq!(one(service, name).parent_id, write.span_id, "{name} on {service} hangs below the write");
    }
    for name in ["replicate node1", "replicate node2"] {
        let span = one("node0", name);
        assert!(span.duration() + Duration::from_millis(10) >= lasted, "{name} covers the cut: {span:#?}");
        let failed = span.events.iter().filter(|event| event.name == "try failed");
        assert!(failed.clone().count() > 0 && failed.clone().all(|event| event.attributes.contains_key("error.type")));
    }
}

/// A long cut under steady writes: the number of exported spans of failed pushes stays below the limit in
/// docs/internals/limits-details.md, and every write still gets its spans.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn long_partition_exports_bounded_spans() {
    let collector = Collector::bind("0.0.0.0:0").await;
    let cluster = Cluster::exporting_to(collector.address.port());
    cluster.until_equal().await;
    let seconds = std::env::var("CAUSEWAY_TEST_CUT_SECONDS").map_or(30, |seconds| seconds.parse().unwrap());
    cluster.disconnect(0);
    let (began, mut writes) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(seconds) {
        cluster.apis[1].set(&format!("steady-{writes}"), "v").await;
        writes += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.connect(0);
    let replicated = |spans: &[Span]| {
        let to_node0 = |span: &&Span| span.service == "node1" && span.name == "replicate node0";
        (spans.iter().filter(to_node0).count() >= writes).then_some(())
    };
    collector.until(HANG_TIMEOUT + Duration::from_secs(seconds / 10), replicated).await;
    let spans = collector.spans();
    let failed = spans.iter().filter(|span| span.service == "node1" && span.name == "push node0" && span.is_error);
    let failed = failed.count();
    println!("a cut of {seconds} s with {writes} writes: {failed} failed tries exported, {writes} × replicate node0");
    let minutes = seconds as usize / 60 + 1;
    assert!(failed >= 1 && failed <= minutes * MAX_FAILED_PUSHES_A_MINUTE, "{failed} in {seconds} s");
}

/// Waits until a node says that it can't reach any peer.
async fn until_unreachable(cluster: &Cluster, node: usize) {
    let api = &cluster.apis[node];
    api.until_ready().await;
    let is_unreachable = |peer: &Value| peer["away_since"].is_string();
    let are_unreachable = |peers: &Vec<Value>| peers.len() == NODES.len() - 1 && peers.iter().all(is_unreachable);
    api.until_status(|status| status["peers"].as_array().is_some_and(are_unreachable)).await;
}
