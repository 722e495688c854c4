//! Causeway itself: the release binary, started as an operator would start it, and its HTTP requests.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use causeway_testkit::free_port;
use causeway_testkit::usage::{Memory, memory};
use serde_json::json;

use super::{Shape, System};
use crate::client::{self, Answer};
use crate::load::{Keys, Outcome, Protocol, Request, Workload};
use crate::process::{Process, output_of};
use crate::usage::disk_bytes;

/// The secret of all clusters that use one.
const SECRET: &str = "not a secret: every bench has it, and so has who reads this";

/// The configuration of a node, which can be started several times.
#[derive(Clone)]
pub struct Launch {
    /// The name in the tables.
    pub name: &'static str,
    pub binary: PathBuf,
    pub id: usize,
    /// The HTTP ports of all nodes, as this one reaches them.
    pub ports: Vec<u16>,
    pub redis_port: u16,
    has_redis: bool,
    /// The node's own directory.
    pub directory: PathBuf,
    settings: Vec<(&'static str, String)>,
    /// A command that runs the node, such as valgrind; may be empty.
    pub under: Vec<String>,
}

impl Launch {
    /// A cluster of one node.
    pub fn alone(name: &'static str, binary: &Path, directory: &Path) -> Result<Self> {
        Ok(Self {
            name,
            binary: fs::canonicalize(binary)?,
            id: 0,
            ports: vec![free_port()],
            redis_port: free_port(),
            has_redis: false,
            directory: directory.to_owned(),
            settings: Vec::new(),
            under: Vec::new(),
        })
    }

    /// All nodes of a cluster with these settings, each with its own directory below this one.
    pub fn cluster(&self, nodes: usize) -> Vec<Self> {
        let ports = Vec::from_iter((0..nodes).map(|_| free_port()));
        let launch = |id| {
            let directory = self.directory.join(format!("node{id}"));
            Self { id, ports: ports.clone(), redis_port: free_port(), directory, ..self.clone() }
        };
        (0..nodes).map(launch).collect()
    }

    pub fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Adds a setting.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.settings.push((name, value.to_string()));
        self
    }

    /// Turns the Redis protocol on.
    pub fn with_redis(self) -> Self {
        Self { has_redis: true, ..self }
    }

    /// Sends traces of this share of all requests to a port.
    pub fn with_traces(self, port: u16, share: f64) -> Self {
        self.with("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://127.0.0.1:{port}"))
            .with("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
            .with("OTEL_TRACES_SAMPLER_ARG", share)
    }

    pub fn with_secret(self) -> Result<Self> {
        self.with_file("CAUSEWAY_SECRET_FILE", SECRET)
    }

    /// Requires tokens from clients. Also returns a header line with a token for all keys, with its line end.
    pub fn with_token(self) -> Result<(Self, String)> {
        let printed = output_of(Command::new(&self.binary).args(["token", "bench", "--scope", "read,write,status"]))?;
        let (token, line) = printed.split_once('\n').context("a token and its line")?;
        Ok((self.with_file("CAUSEWAY_TOKENS_FILE", line)?, format!("Authorization: Bearer {token}\r\n")))
    }

    /// Adds a setting that names a file with this text.
    fn with_file(self, name: &'static str, text: &str) -> Result<Self> {
        let file = self.directory.join(name);
        fs::write(&file, text)?;
        Ok(self.with(name, file.display()))
    }

    fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Returns all settings, as environment variables.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let mut all = self.settings.clone();
        all.push(("CAUSEWAY_DATA_DIR", self.data().display().to_string()));
        all.extend(self.has_redis.then(|| ("CAUSEWAY_REDIS_LISTEN", format!("127.0.0.1:{}", self.redis_port))));
        all
    }

    /// Starts the node and waits until it takes requests.
    pub fn start(&self) -> Result<Node> {
        let port = self.ports[self.id];
        let ports = Vec::from_iter(self.ports.iter().map(u16::to_string));
        let words = Vec::from_iter(self.under.iter().map(Path::new).chain([&*self.binary]));
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args([self.id.to_string(), port.to_string(), ports.join(",")]);
        let mut process = Process::start("causeway", &self.directory, command.envs(self.environment()))?;
        process.until("ready", || client::get(port, "/readyz").and_then(Answer::ok).is_ok())?;
        Ok(Node { process, port, redis_port: self.redis_port, launch: self.clone() })
    }

    /// Starts the node, and writes all keys of a shape.
    pub fn start_filled(&self, shape: Shape) -> Result<Node> {
        let node = self.start()?;
        node.fill(shape)?;
        Ok(node)
    }
}

/// The bytes that a node's data directory takes.
pub struct DiskUsage {
    /// Everything but the log.
    pub keys: u64,
    pub log: u64,
    pub all: u64,
}

pub struct Node {
    pub process: Process,
    pub port: u16,
    pub redis_port: u16,
    pub launch: Launch,
}

impl Node {
    pub fn http(&self, requests: impl Into<Vec<Request>>) -> Workload {
        Workload::new(self.launch.name, vec![self.process.id()], Protocol::Http, vec![self.port], requests)
    }

    pub fn resp(&self, requests: impl Into<Vec<Request>>) -> Workload {
        Workload::new(self.launch.name, vec![self.process.id()], Protocol::Resp, vec![self.redis_port], requests)
    }

    /// Returns the node as one of several servers of the Redis protocol.
    pub fn into_redis(self) -> System {
        let ports = vec![self.redis_port];
        System { name: self.launch.name, processes: vec![self.process], protocol: Protocol::Resp, ports }
    }

    pub fn memory(&self) -> Result<Memory> {
        Ok(memory(self.process.id())?)
    }

    pub fn disk(&self) -> Result<DiskUsage> {
        let log = disk_bytes(&self.launch.data().join("store/log"))?;
        let all = disk_bytes(&self.launch.data())?;
        Ok(DiskUsage { keys: all.saturating_sub(log), log, all })
    }

    /// Returns the version vector: origin → counter.
    pub fn vector(&self) -> Result<BTreeMap<String, u64>> {
        Ok(serde_json::from_value(client::json(self.port, "/status")?["vector"].take())?)
    }

    /// How many ops are visible on the node. Correct only if no node was ever restarted.
    pub fn ops(&self) -> Result<u64> {
        Ok(self.vector()?.values().sum())
    }

    /// Returns the number in `/status` that a JSON pointer names.
    pub fn status(&self, pointer: &str) -> Result<u64> {
        let number = client::json(self.port, "/status")?.pointer(pointer).and_then(|value| value.as_u64());
        number.with_context(|| format!("a status without {pointer}"))
    }

    /// How many keys it holds.
    pub fn keys(&self) -> Result<u64> {
        self.status("/keys")
    }

    pub fn expect_keys(&self, expected: u64) -> Result<()> {
        ensure!(self.keys()? == expected, "{} keys instead of {expected}", self.keys()?);
        Ok(())
    }

    /// Returns the series of a metric: the text of their labels, and their values.
    pub fn series(&self, name: &str) -> Result<Vec<(String, f64)>> {
        let parse = |line: &str| {
            let (labels, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
            (labels.is_empty() || labels.starts_with('{')).then_some((labels.to_owned(), value.parse().ok()?))
        };
        Ok(client::get(self.port, "/metrics")?.body.lines().filter_map(parse).collect())
    }

    /// The value of a metric without labels.
    pub fn metric(&self, name: &str) -> Result<f64> {
        Ok(self.series(name)?.first().with_context(|| format!("there is no metric {name}"))?.1)
    }

    /// Returns the context of all that the node has.
    pub fn context(&self) -> Result<String> {
        let answer = client::get(self.port, "/read?key=nothing")?;
        Ok(answer.header("causal-context").context("a read without a context")?.to_owned())
    }

    /// Sends a write and returns the answer. Each line of `headers` has its line end.
    pub fn write(&self, key: &str, value: &str, headers: &str) -> Result<Answer> {
        client::send(self.port, "PATCH", "/set", headers, &json!({ "values": { key: value } }).to_string())?.ok()
    }

    /// Writes all keys of a shape, as many in each request as fit.
    pub fn fill(&self, shape: Shape) -> Result<Outcome> {
        let keys = shape.keys_a_request();
        let outcome = self.http([write(shape, keys, Keys::fresh(0))]).run_times(8, shape.keys.div_ceil(keys as u64))?;
        self.expect_keys(shape.keys)?;
        Ok(outcome)
    }
}

/// A read of an existing key.
pub fn read(shape: Shape, keys: Keys) -> Request {
    read_with("", shape, keys)
}

/// Like `read`, with additional header lines, each with its line end.
pub fn read_with(headers: &str, shape: Shape, keys: Keys) -> Request {
    let text = client::request("GET", &format!("/read?key={}", shape.key()), headers, "");
    Request::new(&text, keys).expecting(200, shape.value_bytes)
}

/// A write of this many keys.
pub fn write(shape: Shape, keys: usize, choice: Keys) -> Request {
    write_with("", shape, keys, choice)
}

/// Like `write`, with additional header lines, each with its line end.
pub fn write_with(headers: &str, shape: Shape, keys: usize, choice: Keys) -> Request {
    let entries = vec![format!(r#""{}":"{}""#, shape.key(), shape.value()); keys].join(",");
    Request::new(&client::request("PATCH", "/set", headers, &format!(r#"{{"values":{{{entries}}}}}"#)), choice)
}
