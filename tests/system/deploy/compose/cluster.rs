//! The cluster of docker-compose.yml, started by Compose, and everything that the tests do to it.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use causeway_testkit::{Api, HANG_TIMEOUT, docker, setting, succeed, until, until_equal};
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

pub(super) const NODES: [&str; 3] = ["node0", "node1", "node2"];
pub(super) const ALL: [usize; 3] = [0, 1, 2];
pub(super) const PORTS: [u16; 3] = [8000, 8001, 8002];
pub(super) const REDIS_PORTS: [u16; 3] = [6390, 6391, 6392];

/// Makes Compose start nodes with the shortest possible logs.
pub(super) const SHORT_LOGS: (&str, &str) =
    ("COMPOSE_FILE", "docker-compose.yml:tests/system/deploy/compose/short-logs.yml");

/// Waits until no other test uses the cluster. A machine can have only one cluster, because its names and ports are fixed.
fn alone() -> MutexGuard<'static, ()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    // Only `tests/run` sets these. With their defaults, the tests would delete the data of a user's cluster.
    for name in ["CAUSEWAY_IMAGE", "COMPOSE_PROJECT_NAME"] {
        setting(name);
    }
    ONE_AT_A_TIME.lock()
}

/// The running cluster. Every node is connected when a test starts and ends.
pub(super) struct Cluster {
    pub(super) apis: [Api; 3],
    /// The variables with which Compose has started the nodes.
    environment: Vec<(String, String)>,
    _alone: MutexGuard<'static, ()>,
}

impl Cluster {
    /// Starts the nodes, or finds them running. They need no Jaeger.
    pub(super) fn up() -> Self {
        Self::start(alone(), &[])
    }

    /// Like `up`, with empty volumes, and with these variables for Compose.
    pub(super) fn fresh(environment: &[(&str, &str)]) -> Self {
        let alone = alone();
        compose(&["down", "--volumes"], &[]);
        Self::start(alone, environment)
    }

    /// Kills and removes a node's container, and its volume if `with_volume`.
    pub(super) fn remove(&self, node: usize, with_volume: bool) {
        let volume = volume_at(NODES[node], "/data");
        docker(&["rm", "-f", NODES[node]]);
        if with_volume {
            docker(&["volume", "rm", &volume]);
        }
    }

    /// Creates the container of a node again, and its volume if that is missing. Connects the container
    /// without starting it.
    pub(super) fn create(&self, node: usize) {
        let environment = Vec::from_iter(self.environment.iter().map(|(name, value)| (&**name, &**value)));
        compose(&["up", "--no-start", NODES[node]], &environment);
        // Compose 1.29 connects only the first network before the start.
        let networks = docker(&["inspect", "-f", "{{json .NetworkSettings.Networks}}", NODES[node]]);
        let networks: BTreeMap<String, Value> = serde_json::from_str(&networks).unwrap();
        for network in ["edge", "replication"] {
            if !networks.contains_key(network) {
                docker(&["network", "connect", network, NODES[node]]);
            }
        }
    }

    /// Like `up`, but the nodes export spans to this port of the host.
    pub(super) fn exporting_to(port: u16) -> Self {
        let alone = alone();
        // Creates the networks: they have the address at which containers reach the host.
        compose(&["up", "-d", "node0"], &[]);
        let host = docker(&["network", "inspect", "edge", "-f", "{{(index .IPAM.Config 0).Gateway}}"]);
        Self::start(alone, &[("CAUSEWAY_OTLP_ENDPOINT", &format!("http://{host}:{port}"))])
    }

    /// Like `up`, but started by `deploy/up` as on a machine that can't pull images.
    pub(super) fn without_registry() -> Self {
        let alone = alone();
        let mut up = Command::new("deploy/up");
        up.env_remove("CAUSEWAY_JAEGER_IMAGE").env("CAUSEWAY_IMAGE", "causeway-test:without-registry");
        succeed(up.env("CAUSEWAY_IMAGES", "local").current_dir(env!("CARGO_MANIFEST_DIR")));
        Self::connected(alone, &[])
    }

    /// Stops the cluster. No other test starts it as long as the guard lives.
    pub(super) fn down() -> MutexGuard<'static, ()> {
        let alone = alone();
        compose(&["down"], &[]);
        alone
    }

    fn start(alone: MutexGuard<'static, ()>, environment: &[(&str, &str)]) -> Self {
        compose(&[&["up", "-d"], &NODES[..]].concat(), environment);
        until_healthy();
        Self::connected(alone, environment)
    }

    fn connected(alone: MutexGuard<'static, ()>, environment: &[(&str, &str)]) -> Self {
        let environment = environment.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let cluster = Self { apis: PORTS.map(Api::new), environment, _alone: alone };
        cluster.connect_all();
        cluster
    }

    /// Runs `docker kill`, `stop` or `pause`. With version 1 of control groups, Docker soon gives a pause up if a thread does not
    /// freeze, as on a busy disk. The container then runs on, so the pause is repeated.
    pub(super) async fn interrupt(&self, node: usize, command: &str) {
        let is_interrupted = async || {
            let output = Command::new("docker").args([command, NODES[node]]).output().unwrap();
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() || error.contains("unable to freeze"), "docker {command}: {error}");
            output.status.success().then_some(())
        };
        until(is_interrupted, async || format!("Docker can't freeze {}", NODES[node])).await;
    }

    pub(super) fn disconnect(&self, node: usize) {
        docker(&["network", "disconnect", "replication", NODES[node]]);
    }

    pub(super) fn connect(&self, node: usize) {
        docker(&["network", "connect", "replication", NODES[node]]);
    }

    fn connect_all(&self) {
        for node in ALL {
            if address(NODES[node]).is_empty() {
                self.connect(node);
            }
        }
    }

    /// Reads a key. Returns the value (`None` for 404), and the number of siblings in the header.
    pub(super) async fn read(&self, node: usize, key: &str) -> (Option<String>, u64) {
        let answer = self.apis[node].get(&format!("/read?key={key}")).await;
        match answer.status {
            200 => (Some(answer.body.clone()), answer.header("causeway-siblings").unwrap().parse().unwrap()),
            404 => (None, 0),
            other => panic!("GET /read?key={key} on {}: {other} {}", NODES[node], answer.body),
        }
    }

    /// Waits until all nodes have the same version vector.
    pub(super) async fn until_equal(&self) {
        until_equal(&self.apis.each_ref(), 0).await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.connect_all();
        }
    }
}

/// Runs the version of Compose that `deploy/up` would use.
pub(super) fn compose(arguments: &[&str], environment: &[(&str, &str)]) {
    let mut bash = Command::new("bash");
    bash.args(["-c", "set -euo pipefail; source deploy/common.sh; need_compose; \"${compose[@]}\" \"$@\"", "compose"]);
    succeed(bash.args(arguments).envs(environment.iter().copied()).current_dir(env!("CARGO_MANIFEST_DIR")));
}

pub(super) fn assert_never_crashed(node: usize) {
    let state = docker(&["inspect", "-f", "{{.RestartCount}} {{.State.OOMKilled}}", NODES[node]]);
    assert_eq!(state, "0 false", "node{node} ended by itself");
}

pub(super) fn log(container: &str) -> String {
    let output = succeed(Command::new("docker").args(["logs", container]));
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

pub(super) fn until_healthy() {
    let began = Instant::now();
    loop {
        let health = docker(&[&["inspect", "-f", "{{.State.Health.Status}}"], &NODES[..]].concat());
        if health.lines().all(|status| status == "healthy") {
            return;
        }
        assert!(began.elapsed() < HANG_TIMEOUT, "{NODES:?} are {health:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until Jaeger's answer for this path contains `wanted`.
pub(super) async fn until_jaeger_has(path: &str, wanted: &str) {
    let jaeger = Api::new(16686);
    let url = jaeger.url(path);
    let ask = async || jaeger.probe(path).await.map(|answer| answer.body);
    let answers = async || ask().await.filter(|text| text.contains(wanted)).map(drop);
    until(answers, async || format!("{url} has no {wanted}: {:.500}", ask().await.unwrap_or_default())).await;
}

/// The volume that is mounted at this path of a container.
pub(super) fn volume_at(container: &str, path: &str) -> String {
    let format = format!("{{{{range .Mounts}}}}{{{{if eq .Destination {path:?}}}}}{{{{.Name}}}}{{{{end}}}}{{{{end}}}}");
    docker(&["inspect", "-f", &format, container])
}

/// A container's address on the replication network; empty if the container is disconnected from it.
pub(super) fn address(container: &str) -> String {
    let format = "{{with .NetworkSettings.Networks.replication}}{{.IPAddress}}{{end}}";
    docker(&["inspect", "-f", format, container])
}

/// Runs `iptables` inside a container's network namespace.
pub(super) fn iptables(container: &str, arguments: &[&str]) {
    let pid = docker(&["inspect", "-f", "{{.State.Pid}}", container]);
    succeed(Command::new("nsenter").args(["-t", &pid, "-n", "iptables"]).args(arguments));
}

pub(super) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}
