//! A system at three sites: how it starts, and when it has recovered from a fault.

use std::fs;
use std::process::{Command, Stdio};

use causeway_testkit::network::{Network, SITES, site_address};
use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, with_all};
use causeway_testkit::{HANG_TIMEOUT, KillOnDrop, Launch, Process, free_port};
use serde_json::Value;
use tempfile::TempDir;

use super::writer::{Acknowledgement, Sentinels, VALUE};
use crate::servers::{Build, VALKEY};
use crate::waiting::{block_on, until};

const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const PEER_PORT: u16 = 7000;

/// With its default delay, a primary would wait 5 s before it sends its data to a replica.
const VALKEY_SETTINGS: &str = "save \"\"
appendonly yes
appendfsync always
auto-aof-rewrite-percentage 0
repl-diskless-sync-delay 0
";

/// The defaults are 30 s and 3 minutes. After a split vote, a Sentinel waits twice the `failover-timeout`.
const SENTINEL_SETTINGS: &str = "sentinel down-after-milliseconds primary 1000
sentinel failover-timeout primary 3000
";

#[derive(Clone, Copy)]
pub(super) enum Setup {
    /// A primary, two replicas and three Sentinels, with more lines for the servers' configuration.
    Valkey { settings: &'static str },
    /// Three nodes, which clients ask for this name.
    Causeway { name: &'static str },
}

/// Dropping it ends the server with SIGKILL.
enum Server {
    Valkey { _process: KillOnDrop },
    Node(Process),
}

pub(super) struct Deployment {
    setup: Setup,
    build: Build,
    /// The server of each site, if it runs.
    servers: [Option<Server>; SITES],
    sentinel_processes: Vec<KillOnDrop>,
    pub(super) network: Network,
    directory: TempDir,
}

impl Deployment {
    pub(super) fn start(setup: Setup, build: Build) -> Self {
        let mut deployment = Self {
            setup,
            build,
            servers: Default::default(),
            sentinel_processes: Vec::new(),
            network: Network::create(),
            directory: TempDir::new().unwrap(),
        };
        (0..SITES).for_each(|site| deployment.start_server(site));
        if let Setup::Valkey { .. } = setup {
            // A Sentinel asks the primary for its replicas at once, and then only every 10 s.
            deployment.until("the replicas connect", async || deployment.replicas_follow(0).then_some(()));
            let settings = format!("sentinel monitor primary {} {REDIS_PORT} 2\n{SENTINEL_SETTINGS}", site_address(0));
            let start = |site| deployment.start_valkey(site, SENTINEL_PORT, &settings, &["--sentinel"]);
            deployment.sentinel_processes = (0..SITES).map(start).collect();
        }
        deployment.until_converged();
        deployment
    }

    pub(super) fn sentinels(&self) -> Sentinels {
        match self.setup {
            Setup::Valkey { .. } => Sentinels { port: SENTINEL_PORT, name: "primary" },
            Setup::Causeway { name } => Sentinels { port: REDIS_PORT, name },
        }
    }

    /// Starts the server of a site, with the files that it has left there.
    pub(super) fn start_server(&mut self, site: usize) {
        self.servers[site] = Some(match self.setup {
            Setup::Valkey { settings } => {
                let role =
                    if site == 0 { String::new() } else { format!("replicaof {} {REDIS_PORT}", site_address(0)) };
                let settings = format!("{VALKEY_SETTINGS}{settings}{role}");
                Server::Valkey { _process: self.start_valkey(site, REDIS_PORT, &settings, &[]) }
            }
            Setup::Causeway { .. } => Server::Node(self.start_node(site)),
        });
    }

    pub(super) fn kill_server(&mut self, site: usize) {
        self.servers[site] = None;
    }

    fn start_node(&self, site: usize) -> Process {
        let address = site_address(site);
        let peers = Vec::from_iter((0..SITES).map(|id| format!("{id}=http://{}:{PEER_PORT}", site_address(id))));
        let launch = Launch::by_environment(self.directory.path(), site as u32, free_port(), &[])
            .with("CAUSEWAY_PEERS", &peers.join(","))
            .with("CAUSEWAY_INSECURE", "1")
            .with("CAUSEWAY_PEER_LISTEN", &format!("{address}:{PEER_PORT}"))
            .with("CAUSEWAY_REDIS_LISTEN", &format!("{address}:{REDIS_PORT}"))
            .with("CAUSEWAY_REDIS_ADVERTISE", &format!("{address}:{REDIS_PORT}"));
        let _inside = self.network.enter(site);
        block_on(self.build.configure(with_all(launch, &[ACTIVE_ACTIVE])).start_ready())
    }

    /// Starts a server or a Sentinel. An existing configuration file stays, because Valkey saves its role there.
    fn start_valkey(&self, site: usize, port: u16, settings: &str, options: &[&str]) -> KillOnDrop {
        let directory = self.directory.path().join(format!("{site}-{port}"));
        let file = directory.join("valkey.conf");
        if !file.exists() {
            fs::create_dir_all(&directory).unwrap();
            fs::write(&file, format!("port {port}\nprotected-mode no\n{settings}\n")).unwrap();
        }
        let _inside = self.network.enter(site);
        let process = Command::new(VALKEY).arg(file).args(options).current_dir(directory).stdout(Stdio::null()).spawn();
        let process = KillOnDrop(process.unwrap());
        self.until("Valkey answers", async || self.call(site, port, "PING"));
        process
    }

    /// Waits until `condition` returns a value. If it doesn't, panics with the state of each site.
    pub(super) fn until<T>(&self, goal: &str, condition: impl AsyncFnMut() -> Option<T>) -> T {
        until(condition, || {
            let states = Vec::from_iter((0..SITES).map(|site| (self.role(site), self.primary_for(site))));
            format!("waited until {goal}; each site has this role, and names this primary: {states:?}")
        })
    }

    /// Returns the site of the server that the Sentinel of this site names.
    pub(super) fn primary_for(&self, site: usize) -> Option<usize> {
        let _inside = self.network.enter(site);
        let address = self.sentinels().ask(site)?;
        (0..SITES).find(|site| address.ip() == site_address(*site))
    }

    /// Returns whether each server has its role, and the system is ready for another fault. Clients may be writing.
    pub(super) fn has_roles(&self) -> bool {
        let Some(primary) = self.primary_for(0) else { return false };
        let expected = |site| if self.sentinels().name == "nearest" { site } else { primary };
        if !(0..SITES).all(|site| self.primary_for(site) == Some(expected(site))) {
            return false;
        }
        match self.setup {
            Setup::Valkey { .. } => {
                (0..SITES).all(|site| self.sentinel_reaches_all(site)) && self.replicas_follow(primary)
            }
            Setup::Causeway { .. } => (0..SITES).all(|site| self.role(site)[0] == "master"),
        }
    }

    /// Returns whether a Sentinel of Valkey reaches both replicas and both other Sentinels.
    fn sentinel_reaches_all(&self, site: usize) -> bool {
        ["SENTINEL REPLICAS primary", "SENTINEL SENTINELS primary"].iter().all(|command| {
            let reply = self.call(site, SENTINEL_PORT, command).unwrap_or_default();
            let is_down = ["s_down", "disconnected"].iter().any(|flag| reply.to_string().contains(flag));
            reply.as_array().is_some_and(|instances| instances.len() == SITES - 1) && !is_down
        })
    }

    fn replicas_follow(&self, primary: usize) -> bool {
        (0..SITES).all(|site| {
            let role = self.role(site);
            let follows = role[1] == site_address(primary).to_string() && role[3] == "connected";
            if site == primary { role[0] == "master" } else { follows }
        })
    }

    /// Waits until all servers have their roles and the same writes. No client may be writing.
    pub(super) fn until_converged(&self) {
        self.until("the servers converge", async || {
            if !self.has_roles() {
                return None;
            }
            let mut positions = Vec::new();
            for site in 0..SITES {
                positions.push(self.position(site).await);
            }
            positions.iter().all(|position| !position.is_null() && *position == positions[0]).then_some(())
        });
    }

    /// Returns the version vector of a node, or the replication offset of Valkey.
    async fn position(&self, site: usize) -> Value {
        if let Some(Server::Node(node)) = &self.servers[site] {
            let _inside = self.network.enter(site);
            return node.api.status().await["vector"].take();
        }
        let role = self.role(site);
        role[if role[0] == "master" { 1 } else { 4 }].clone()
    }

    /// Reads each key at each server, and returns the writes that are missing. The servers must agree.
    pub(super) fn lost<'a>(&self, writes: &'a [Acknowledgement]) -> Vec<&'a Acknowledgement> {
        let mut lost = Vec::new();
        for batch in writes.chunks(1000) {
            let command = batch.iter().fold("MGET".to_owned(), |command, write| command + " " + &write.key);
            // A node that has lost the role closes its connections, also a second after the servers have converged.
            let read = |site| self.until("the server answers", async || self.call(site, REDIS_PORT, &command));
            let replies = Vec::from_iter((0..SITES).map(read));
            for (index, write) in batch.iter().enumerate() {
                let value = &replies[0][index];
                assert!(replies.iter().all(|reply| reply[index] == *value), "the servers differ in {}", write.key);
                lost.extend((value != VALUE).then_some(write));
            }
        }
        lost
    }

    /// Returns null if the server does not answer.
    fn role(&self, site: usize) -> Value {
        self.call(site, REDIS_PORT, "ROLE").unwrap_or_default()
    }

    /// Sends a command on a new connection from within the site, so a partition has no effect.
    fn call(&self, site: usize, port: u16, command: &str) -> Option<Value> {
        let _inside = self.network.enter(site);
        Client::try_connect_to((site_address(site), port).into(), HANG_TIMEOUT).ok()?.try_call(command).ok()
    }
}
