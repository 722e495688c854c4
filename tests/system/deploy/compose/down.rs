//! The volumes that `deploy/down` removes and keeps.

use std::process::Command;

use causeway_testkit::{docker, succeed};

use super::cluster::{Cluster, compose, volume_at};

/// An image with a volume at this path, like Prometheus' own. Its program is never started.
const IMAGE: &str = "causeway-test:with-a-volume";
const DATA: &str = "/prometheus";

#[test]
#[ignore = "needs Docker"]
fn down_deletes_prometheus_data_and_keeps_node_data() {
    let _alone = Cluster::down();
    let build = format!("printf 'FROM scratch\\nVOLUME {DATA}\\nCMD [\"/none\"]\\n' | docker build --tag {IMAGE} -");
    succeed(Command::new("bash").args(["-c", &build]));
    let environment = [("COMPOSE_PROFILES", "prometheus"), ("CAUSEWAY_PROMETHEUS_IMAGE", IMAGE)];
    compose(&["up", "--no-start", "prometheus"], &environment);
    let of_prometheus = volume_at("prometheus", DATA);

    succeed(Command::new("deploy/down").current_dir(env!("CARGO_MANIFEST_DIR")));
    let left = docker(&["volume", "ls", "--format", "{{.Name}}"]);
    assert!(!left.lines().any(|volume| volume == of_prometheus), "{left}");
    assert!(left.lines().any(|volume| volume.ends_with("_node0-data")), "{left}");
}
