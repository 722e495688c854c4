//! Causeway itself: the release binary, started as an operator would start it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Shape;
use crate::client;
use crate::load::{Keys, Protocol, Request, Right, Template, Workload};
use crate::process::{Process, disk_bytes, free_ports};
use crate::references::Canned;

/// A version vector from `/status`: origin → counter.
pub type Vector = BTreeMap<String, u64>;

/// The configuration of a node, which can be started several times.
#[derive(Clone, Debug)]
pub struct Launch {
    pub id: usize,
    /// The ports of all nodes.
    pub ports: Vec<u16>,
    /// The node's own directory.
    pub directory: PathBuf,
    /// The settings, as environment variables.
    pub environment: Vec<(String, String)>,
    /// A command that runs the node, such as valgrind; may be empty.
    pub under: Vec<String>,
}

impl Launch {
    /// A cluster of one node.
    pub fn alone(directory: &Path) -> Result<Self> {
        let mut nodes = Self::cluster(directory, 1)?;
        nodes[0].directory = directory.to_owned();
        Ok(nodes.remove(0))
    }

    /// All nodes of a cluster, each with its own directory below this one.
    pub fn cluster(directory: &Path, nodes: usize) -> Result<Vec<Self>> {
        let ports = free_ports(nodes)?;
        let launch = |id| {
            let directory = directory.join(format!("node{id}"));
            Self { id, ports: ports.clone(), directory, environment: Vec::new(), under: Vec::new() }
        };
        Ok((0..nodes).map(launch).collect())
    }

    /// Adds a setting.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds settings.
    pub fn with_all(self, settings: &[(&str, &str)]) -> Self {
        settings.iter().fold(self, |launch, (name, value)| launch.with(name, value))
    }

    /// Turns the Redis protocol on, and also returns its port.
    pub fn with_redis_port(self) -> Result<(Self, u16)> {
        // The node's other ports are still free, too.
        let ports = free_ports(self.ports.len() + 1)?;
        let port = ports.into_iter().find(|port| !self.ports.contains(port)).context("no free port")?;
        Ok((self.with("CAUSEWAY_REDIS_LISTEN", &format!("127.0.0.1:{port}")), port))
    }

    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Starts the node and waits until it takes requests.
    pub fn start(&self, binary: &Path) -> Result<Node> {
        let port = self.ports[self.id];
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let binary = fs::canonicalize(binary)?;
        let mut command = match self.under.split_first() {
            None => Command::new(binary),
            Some((program, arguments)) => {
                let mut command = Command::new(program);
                command.args(arguments).arg(binary);
                command
            }
        };
        command.args([self.id.to_string(), port.to_string(), ports.join(",")]);
        command.env("CAUSEWAY_DATA_DIR", self.data()).envs(self.environment.iter().cloned());
        let mut process = Process::start("causeway", &self.directory, &command)?;
        process.until("ready", || client::get(port, "/readyz").is_ok_and(|answer| answer.status == 200))?;
        Ok(Node { process, port })
    }
}

/// The bytes that a node's data directory takes.
pub struct DiskUsage {
    /// Everything but the log.
    pub keys: u64,
    pub log: u64,
}

impl DiskUsage {
    pub fn of(data: &Path) -> Result<Self> {
        let log = disk_bytes(&data.join("store/log"))?;
        Ok(Self { keys: disk_bytes(data)?.saturating_sub(log), log })
    }
}

pub struct Node {
    pub process: Process,
    pub port: u16,
}

impl Node {
    pub fn vector(&self) -> Result<Vector> {
        let status = client::json(self.port, "/status")?;
        Ok(serde_json::from_value(status["vector"].clone())?)
    }

    /// How many ops are visible on the node. Correct only if no node was ever restarted.
    pub fn ops(&self) -> Result<u64> {
        Ok(self.vector()?.values().sum())
    }

    /// How many ops it has received from other nodes, and in how many pushes.
    pub fn received(&self) -> Result<(u64, u64)> {
        let received = client::json(self.port, "/status")?["received_ops"].take();
        let count = |name: &str| received[name].as_u64().context("a status without what was received");
        Ok((count("total")?, count("pushes")?))
    }

    /// How many keys it holds.
    pub fn keys(&self) -> Result<u64> {
        client::json(self.port, "/status")?["keys"].as_u64().context("a status without keys")
    }

    /// The value of a metric without labels.
    pub fn metric(&self, name: &str) -> Result<f64> {
        let metrics = String::from_utf8(client::get(self.port, "/metrics")?.body)?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("there is no metric {name}"))?.parse()?)
    }

    /// Sends a write and returns the answer.
    pub fn write(&self, key: &str, value: &str, headers: &[(&str, &str)]) -> Result<client::Answer> {
        let body = serde_json::json!({ "values": { key: value } }).to_string();
        let headers = [&[("Content-Type", "application/json")], headers].concat();
        let answer = client::send(self.port, "PATCH", "/set", &headers, &body)?;
        ensure!(answer.status == 200, "a write is answered {}: {:?}", answer.status, String::from_utf8(answer.body));
        Ok(answer)
    }
}

/// Converts an answer to one that a reference server can give.
pub fn canned(answer: client::Answer) -> Result<Canned> {
    // Every server adds these headers itself.
    let own = ["content-length", "date", "connection"];
    let headers = answer.headers.into_iter().filter(|(name, _)| !own.contains(&name.as_str())).collect();
    Ok(Canned { status: answer.status, headers, body: String::from_utf8(answer.body)? })
}

/// Reads existing keys.
pub fn reads(ports: &[u16], shape: Shape, keys: Keys) -> Workload {
    workload(ports, vec![read_with("", shape, keys)])
}

/// Reads existing keys, with additional header lines, each with its line end.
pub fn read_with(headers: &str, shape: Shape, keys: Keys) -> Request {
    let right = Right { status: 200, body: Some(shape.value_bytes) };
    let template = Template::http_with("GET", &format!("/read?key={}", shape.key()), headers, "");
    Request { share: 1, template, keys, right }
}

/// Reads one path.
pub fn read(path: &str, keys: Keys, right: Right) -> Request {
    Request { share: 1, template: Template::http("GET", path, ""), keys, right }
}

/// Writes this many keys in each request.
pub fn writes(ports: &[u16], shape: Shape, keys: usize, choice: Keys) -> Workload {
    workload(ports, vec![write(shape, keys, choice)])
}

/// A write of this many keys.
pub fn write(shape: Shape, keys: usize, choice: Keys) -> Request {
    write_with("", shape, keys, choice)
}

/// Like `write`, with additional header lines, each with its line end.
pub fn write_with(headers: &str, shape: Shape, keys: usize, choice: Keys) -> Request {
    let template = Template::http_with("PATCH", "/set", headers, &body(shape, keys));
    Request { share: 1, template, keys: choice, right: Right { status: 200, body: None } }
}

/// A load of one or several kinds of requests.
pub fn workload(ports: &[u16], requests: Vec<Request>) -> Workload {
    Workload { protocol: Protocol::Http, ports: ports.to_vec(), requests }
}

fn body(shape: Shape, keys: usize) -> String {
    let value = Value::from(shape.value());
    let entries: Vec<String> = (0..keys).map(|_| format!("\"{}\":{value}", shape.key())).collect();
    format!("{{\"values\":{{{}}}}}", entries.join(","))
}
