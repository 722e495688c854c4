//! A node as a process of the real binary.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::api::Api;
use crate::command::succeed;
use crate::{HANG_TIMEOUT, build_directory, free_port, until, usage};

/// What a node of a test gets, unless the test sets something else.
const TUNING: &[(&str, &str)] = &[
    // The tests may run in a container with any limit.
    ("CAUSEWAY_MEMORY_BYTES", "1Gi"),
    // On a busy machine, a large script or transaction can outlast the default.
    ("CAUSEWAY_MAX_SCRIPT_MS", "60000"),
];

/// How to start a node; can be used repeatedly.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// The port for clients.
    pub port: u16,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    /// A command that runs the node, such as `strace` with its options.
    wrapper: Vec<String>,
    /// The program, if it is not the binary under test.
    program: Option<PathBuf>,
    /// Whether the node does without the variables that tests set by default.
    is_untuned: bool,
    /// If the node uses TLS: the authorities that its clients trust.
    authorities: Vec<String>,
    /// The node's working directory, with `causeway-data/ID` and the node's log.
    pub directory: PathBuf,
    temporary: Option<Arc<TempDir>>,
}

impl Launch {
    /// Configures the node by arguments: `causeway ID PORT PEER_PORTS`.
    pub fn by_arguments(directory: &Path, id: u32, port: u16, peer_ports: &[u16]) -> Self {
        let peer_ports = peer_ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        let arguments = vec![id.to_string(), port.to_string(), peer_ports];
        Self { port, arguments, directory: directory.to_owned(), ..Self::default() }
    }

    /// Configures node 0 as the only node of its cluster, at a free port.
    pub fn alone(directory: &Path) -> Self {
        let port = free_port();
        Self::by_arguments(directory, 0, port, &[port])
    }

    /// Like [`Self::alone`], in a temporary directory, which clones of the launch and its processes keep alive.
    pub fn temporary() -> Self {
        let directory = Arc::new(TempDir::new().unwrap());
        Self { temporary: Some(directory.clone()), ..Self::alone(directory.path()) }
    }

    /// Configures nodes 0 and 1, which know each other by id, in one temporary directory.
    pub fn pair() -> [Self; 2] {
        let directory = Arc::new(TempDir::new().unwrap());
        let peers = [(0, free_port()), (1, free_port())];
        let launches = peers.map(|(id, port)| Self::by_environment(directory.path(), id, port, &peers));
        launches.map(|launch| Self { temporary: Some(directory.clone()), ..launch })
    }

    /// Configures the node by environment variables. `peers` has all nodes, and the ports where this one reaches them.
    pub fn by_environment(directory: &Path, id: u32, port: u16, peers: &[(u32, u16)]) -> Self {
        Self::by_urls(directory, id, port, peers, "http")
    }

    /// Like [`Self::by_environment`], with this URL scheme for the peers.
    pub fn by_urls(directory: &Path, id: u32, port: u16, peers: &[(u32, u16)], scheme: &str) -> Self {
        let peers = peers.iter().map(|(id, port)| format!("{id}={scheme}://127.0.0.1:{port}"));
        Self { port, directory: directory.to_owned(), ..Self::default() }
            .with("CAUSEWAY_NODE_ID", &id.to_string())
            .with("CAUSEWAY_LISTEN", &format!("127.0.0.1:{port}"))
            .with("CAUSEWAY_PEERS", &peers.collect::<Vec<_>>().join(","))
    }

    /// Configures the node by a file, in which `port` is the port for clients.
    pub fn by_file(directory: &Path, file: &str, port: u16) -> Self {
        Self { port, directory: directory.to_owned(), ..Self::default() }.with("CAUSEWAY_CONFIG", file)
    }

    /// Runs the node under a command that must `exec` it, so that the process id is the node's.
    pub fn under(mut self, wrapper: Vec<String>) -> Self {
        self.wrapper = wrapper;
        self
    }

    /// Runs another program; `None` is the binary under test.
    pub fn of(mut self, program: Option<&Path>) -> Self {
        self.program = program.map(Path::to_owned);
        self
    }

    /// Leaves all settings at their defaults, so that the node runs as it does for users.
    pub fn untuned(mut self) -> Self {
        self.is_untuned = true;
        self
    }

    /// Loads a library into the node. A static binary would ignore it, so cargo's binary replaces `CAUSEWAY_TEST_BINARY`.
    pub fn preloading(mut self, library: &Path) -> Self {
        self.program.get_or_insert_with(built_binary);
        let earlier = self.environment.iter().rfind(|(name, _)| name == "LD_PRELOAD");
        let libraries = format!("{} {}", earlier.map_or("", |(_, libraries)| libraries), library.display());
        self.with("LD_PRELOAD", libraries.trim_start())
    }

    /// Adds an environment variable.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn without(mut self, name: &str) -> Self {
        self.environment.retain(|(other, _)| other != name);
        self
    }

    pub fn with_path(self, name: &str, path: &Path) -> Self {
        self.with(name, path.to_str().unwrap())
    }

    /// Makes the test's client use TLS and trust these authorities.
    pub fn called_over_tls(mut self, authorities: &[String]) -> Self {
        self.authorities = authorities.to_vec();
        self
    }

    pub fn data_dir(&self, id: u32) -> PathBuf {
        self.directory.join("causeway-data").join(id.to_string())
    }

    /// Deletes the data directory of a node that runs. Tries again if the node has created a file meanwhile.
    pub async fn delete_data_in_use(&self, id: u32) {
        let data = self.data_dir(id);
        until(async || fs::remove_dir_all(&data).ok(), async || format!("{:?}", fs::remove_dir_all(&data))).await;
    }

    /// Starts the node without waiting for it.
    pub fn start(&self) -> Process {
        fs::create_dir_all(&self.directory).unwrap();
        let log_path = self.directory.join(format!("{}.log", self.port));
        let log = OpenOptions::new().create(true).append(true).open(&log_path).unwrap();
        let earlier_log_bytes = log.metadata().unwrap().len() as usize;
        let program = self.program.as_ref().map_or_else(under_test, |program| program.into());
        // Another program does not get these settings, because earlier releases don't know all of them.
        let tuning = if self.program.is_none() && !self.is_untuned { TUNING } else { &[] };
        let are_reads_slow = !tuning.is_empty() && std::env::var_os("CAUSEWAY_TEST_SLOW_READS").is_some();
        let child = command_under(program, &self.wrapper)
            .envs(tuning.iter().copied())
            .envs(are_reads_slow.then_some(("CAUSEWAY_SLOW_READS", "1")))
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .current_dir(&self.directory)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let api = match &self.authorities[..] {
            [] => Api::new(self.port),
            authorities => Api::over_tls(self.port, authorities),
        };
        Process { child, log_path, earlier_log_bytes, api, port: self.port, _temporary: self.temporary.clone() }
    }

    pub async fn start_ready(&self) -> Process {
        let mut process = self.start();
        process.until_ready().await;
        process
    }

    /// Returns the log of a start that must end with exit code 1.
    pub async fn failed_start(&self) -> String {
        let mut process = self.start();
        assert_eq!(process.ended().await.code(), Some(1));
        process.log_of_this_start()
    }
}

/// Prepares to run the binary under test, or `CAUSEWAY_TEST_BINARY`, without settings in the environment.
pub fn causeway() -> Command {
    command_under(under_test(), &[])
}

fn under_test() -> OsString {
    std::env::var_os("CAUSEWAY_TEST_BINARY").unwrap_or_else(|| built_binary().into())
}

fn built_binary() -> PathBuf {
    let binary = build_directory().join("causeway");
    assert!(binary.exists(), "{} is missing: run cargo build, or set CAUSEWAY_TEST_BINARY", binary.display());
    binary
}

/// Prepares to run a program under a wrapper, which may be empty, without settings of a node in the environment.
pub(crate) fn command_under(program: OsString, wrapper: &[String]) -> Command {
    let mut command = match wrapper {
        [] => Command::new(program),
        [first, options @ ..] => {
            let mut command = Command::new(first);
            command.args(options).arg(program);
            command
        }
    };
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAUSEWAY_") || name.to_string_lossy().starts_with("OTEL_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// A running node, killed on drop.
pub struct Process {
    child: Child,
    log_path: PathBuf,
    earlier_log_bytes: usize,
    pub api: Api,
    /// The port for clients.
    pub port: u16,
    _temporary: Option<Arc<TempDir>>,
}

impl Process {
    /// Waits until the node is ready; panics if it exits.
    pub async fn until_ready(&mut self) {
        if let Some(status) = self.until_ready_or_ended().await {
            panic!("the node ended with {status}:\n{}", self.log());
        }
    }

    /// Waits until the node is ready or has exited; returns the exit status in the second case.
    pub async fn until_ready_or_ended(&mut self) -> Option<ExitStatus> {
        let api = self.api.clone();
        let (child, log_path) = (&mut self.child, &self.log_path);
        let ready = async || match child.try_wait().unwrap() {
            Some(status) => Some(Some(status)),
            None => api.is_ready().await.then_some(None),
        };
        until(ready, async || format!("not ready:\n{}", fs::read_to_string(log_path).unwrap())).await
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the peak memory use in bytes.
    pub fn most_memory(&self) -> usize {
        usage::memory(self.id()).unwrap().peak as usize
    }

    /// Returns the CPU time of all threads so far, with a resolution of 10 ms.
    pub fn cpu_time(&self) -> Duration {
        usage::cpu_time(self.id()).unwrap()
    }

    pub fn kill(mut self) {
        self.crash();
    }

    /// Kills the node, but keeps its place in a cluster.
    pub fn crash(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Makes the node refuse writes, and waits until its peers have all its data.
    pub fn drain(&self) {
        succeed(causeway().args(["drain", "--node", &self.api.url("")]));
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Stops the node until it gets `SIGCONT`. Waits until all its threads have stopped, which takes a while on a busy machine.
    pub async fn freeze(&self) {
        self.signal(Signal::STOP);
        let is_stopped = |thread: fs::DirEntry| {
            fs::read_to_string(thread.path().join("status")).is_ok_and(|status| status.contains("State:\tT"))
        };
        let threads = || fs::read_dir(format!("/proc/{}/task", self.id())).unwrap().flatten();
        until(async || threads().all(is_stopped).then_some(()), async || "the node does not stop".into()).await;
    }

    /// Waits until the node has exited.
    pub async fn ended(&mut self) -> ExitStatus {
        let child = &mut self.child;
        let log_path = &self.log_path;
        let describe = async || format!("still running:\n{}", fs::read_to_string(log_path).unwrap());
        until(async || child.try_wait().unwrap(), describe).await
    }

    pub fn log_path(&self) -> PathBuf {
        self.log_path.clone()
    }

    /// Sends SIGTERM and waits for the exit.
    pub async fn terminate(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        let status = self.ended().await;
        if !status.success() {
            // The log is gone when the caller's assertion fails.
            eprintln!("{}", self.log_of_this_start());
        }
        status
    }

    pub fn log_of_this_start(&self) -> String {
        self.log().split_off(self.earlier_log_bytes)
    }

    pub fn times_logged(&self, text: &str) -> usize {
        self.log().matches(text).count()
    }

    pub async fn until_logged(&self, text: &str) {
        until(async || self.log().contains(text).then_some(()), async || format!("'{text}' is not logged")).await;
    }

    /// Returns the log of all starts so far.
    pub fn log(&self) -> String {
        self.wait_for_queued_lines();
        fs::read_to_string(&self.log_path).unwrap()
    }

    /// Waits until the node's thread `log` sleeps, and so has written all queued lines. A node can answer a request before the
    /// lines about the request are written.
    fn wait_for_queued_lines(&self) {
        let Some(thread) = self.threads("log").pop() else { return };
        let is_busy =
            |status: String| ["State:\tR", "State:\tD", "State:\tt"].iter().any(|state| status.contains(state));
        let began = Instant::now();
        while fs::read_to_string(thread.join("status")).is_ok_and(is_busy) && began.elapsed() < HANG_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns the folders in `/proc` of the threads whose names begin with `prefix`.
    pub fn threads(&self, prefix: &str) -> Vec<PathBuf> {
        let all = fs::read_dir(format!("/proc/{}/task", self.id())).into_iter().flatten().flatten();
        let is_wanted =
            |thread: &PathBuf| fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.starts_with(prefix));
        all.map(|entry| entry.path()).filter(is_wanted).collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            // The directory may be gone already, and a second panic would end all tests.
            eprintln!("--- {}\n{}", self.log_path.display(), fs::read_to_string(&self.log_path).unwrap_or_default());
        }
    }
}
