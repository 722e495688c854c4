//! Checks a trace in the real Jaeger, whose binary must lie next to the project.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use causeway_testkit::namespace::enter;
use causeway_testkit::otlp::WHOLE;
use causeway_testkit::{Api, Cluster, KillOnDrop, setting, succeed, until};
use serde_json::Value;
use tempfile::TempDir;

/// The traces of the test's only write.
const TRACES: &str = "/api/traces?service=node0&operation=PATCH%20%2Fset";

/// Starts Jaeger on its default ports, which are free in this namespace.
fn start_jaeger(directory: &Path) -> KillOnDrop {
    let program = directory.join("jaeger");
    let packed = setting("CAUSEWAY_TEST_SHARED") + "/bin/jaeger-v2.12.0-linux-amd64.xz";
    succeed(Command::new("xz").args(["-dc", &packed]).stdout(File::create(&program).unwrap()));
    succeed(Command::new("chmod").arg("+x").arg(&program));
    let log = File::create(directory.join("log")).unwrap();
    let mut command = Command::new(program);
    command.env("JAEGER_LISTEN_HOST", "127.0.0.1").stdout(Stdio::null()).stderr(log);
    KillOnDrop(command.spawn().unwrap())
}

/// Returns (service, span, Jaeger's warnings) for each span that the trace has so far.
async fn shown(jaeger: &Api) -> Option<Vec<(String, String, Value)>> {
    let answer = jaeger.probe(TRACES).await?;
    // There is no trace until the first span arrives.
    let trace = serde_json::from_str::<Value>(&answer.body).ok()?["data"].get(0)?.clone();
    let spans = trace["spans"].as_array()?.iter().map(|span| {
        let service = &trace["processes"][span["processID"].as_str().unwrap()]["serviceName"];
        let name = span["operationName"].as_str().unwrap();
        (service.as_str().unwrap().to_owned(), name.to_owned(), span["warnings"].clone())
    });
    Some(spans.collect())
}

/// One node is down during the write and receives it after its return.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger and a network namespace"]
async fn jaeger_shows_a_whole_trace_without_writer_warnings() {
    if !enter() {
        return;
    }
    let directory = TempDir::new().unwrap();
    let _process = start_jaeger(directory.path());
    let (health, jaeger) = (Api::new(13133), Api::new(16686));
    let ready = async || health.probe("/status").await.filter(|answer| answer.status == 200);
    until(ready, async || fs::read_to_string(directory.path().join("log")).unwrap()).await;
    let mut cluster = Cluster::mesh_with(|id, launch| {
        launch
            .with("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4317")
            .with("OTEL_SERVICE_NAME", &format!("node{id}"))
            .with("OTEL_BSP_SCHEDULE_DELAY", "50")
    })
    .await;
    cluster.until_equal(0).await;
    cluster.nodes.remove(2).kill();
    cluster.api(0).set("key", "value").await;
    cluster.put_back(2).await;
    let is_there = |spans: &[(String, String, Value)], (service, name): &(&str, &str)| {
        spans.iter().any(|span| (&*span.0, &*span.1) == (*service, *name))
    };
    let whole = async || shown(&jaeger).await.filter(|spans| WHOLE.iter().all(|wanted| is_there(spans, wanted)));
    let spans = until(whole, async || format!("{:#?}", shown(&jaeger).await)).await;
    let odd: Vec<_> = spans.iter().filter(|span| span.0 == "node0" && !span.2.is_null()).collect();
    assert!(odd.is_empty(), "{odd:#?}");
}
