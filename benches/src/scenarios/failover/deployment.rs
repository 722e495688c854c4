//! A system at three sites: how it starts, and when it has recovered from a fault.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::writer::{Acknowledgement, Sentinels, VALUE};
use crate::client;
use crate::network::{Network, SITES, site_address};
use crate::process::Process;
use crate::resp_client::RespClient;
use crate::waiting::{WAIT_TIMEOUT, until};

const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const HTTP_PORT: u16 = 8000;
const PEER_PORT: u16 = 7000;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// With its default delay, a primary would wait 5 s before it sends its data to a replica.
const VALKEY_SETTINGS: &str = "protected-mode no
save \"\"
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

pub(super) struct Deployment {
    setup: Setup,
    program: PathBuf,
    directory: PathBuf,
    /// The server of each site, if it runs.
    servers: [Option<Process>; SITES],
    sentinel_processes: Vec<Process>,
    pub(super) network: Network,
}

impl Deployment {
    pub(super) fn start(setup: Setup, program: &Path, directory: &Path) -> Result<Self> {
        let mut deployment = Self {
            setup,
            program: std::path::absolute(program)?,
            directory: std::path::absolute(directory)?,
            servers: Default::default(),
            sentinel_processes: Vec::new(),
            network: Network::new(directory)?,
        };
        for site in 0..SITES {
            deployment.start_server(site)?;
        }
        if let Setup::Valkey { .. } = setup {
            // A Sentinel asks the primary for its replicas at once, and then only every 10 s.
            until("the replicas connect", POLL_INTERVAL, || deployment.check_replicas(0))?;
            for site in 0..SITES {
                deployment.start_sentinel(site)?;
            }
        }
        deployment.until_converged()?;
        Ok(deployment)
    }

    pub(super) fn sentinels(&self) -> Sentinels {
        match self.setup {
            Setup::Valkey { .. } => Sentinels { port: SENTINEL_PORT, name: "primary" },
            Setup::Causeway { name } => Sentinels { port: REDIS_PORT, name },
        }
    }

    /// Starts the server of a site, with the files that it has left there.
    pub(super) fn start_server(&mut self, site: usize) -> Result<()> {
        let directory = self.directory.join(format!("server{site}"));
        let (mut command, address) = (Command::new(&self.program), site_address(site));
        match self.setup {
            Setup::Valkey { settings } => {
                let role =
                    if site == 0 { String::new() } else { format!("replicaof {} {REDIS_PORT}\n", site_address(0)) };
                command
                    .arg(configuration(&directory, &format!("port {REDIS_PORT}\n{VALKEY_SETTINGS}{settings}{role}"))?);
            }
            Setup::Causeway { .. } => {
                let peers =
                    Vec::from_iter((0..SITES).map(|id| format!("{id}=http://{}:{PEER_PORT}", site_address(id))));
                command.env("CAUSEWAY_NODE_ID", site.to_string()).env("CAUSEWAY_PEERS", peers.join(","));
                command.env("CAUSEWAY_DATA_DIR", directory.join("data")).env("CAUSEWAY_INSECURE", "1");
                command.env("CAUSEWAY_LISTEN", format!("127.0.0.1:{HTTP_PORT}"));
                command.env("CAUSEWAY_PEER_LISTEN", format!("{address}:{PEER_PORT}"));
                command.env("CAUSEWAY_REDIS_LISTEN", format!("{address}:{REDIS_PORT}"));
                command.env("CAUSEWAY_REDIS_ADVERTISE", format!("{address}:{REDIS_PORT}"));
            }
        }
        let mut process = self.network.at(site, || Process::start("server", &directory, &command))?;
        process.until("ready", || self.call(site, REDIS_PORT, "PING").is_ok())?;
        self.servers[site] = Some(process);
        Ok(())
    }

    fn start_sentinel(&mut self, site: usize) -> Result<()> {
        let directory = self.directory.join(format!("sentinel{site}"));
        let monitor = format!("sentinel monitor primary {} {REDIS_PORT} 2", site_address(0));
        let text = format!("port {SENTINEL_PORT}\nprotected-mode no\n{monitor}\n{SENTINEL_SETTINGS}");
        let mut command = Command::new(&self.program);
        command.arg(configuration(&directory, &text)?).arg("--sentinel");
        let mut process = self.network.at(site, || Process::start("sentinel", &directory, &command))?;
        process.until("ready", || self.call(site, SENTINEL_PORT, "PING").is_ok())?;
        self.sentinel_processes.push(process);
        Ok(())
    }

    /// Ends the server of a site with SIGKILL.
    pub(super) fn kill_server(&mut self, site: usize) {
        self.servers[site] = None;
    }

    /// Returns the site of the server that the Sentinel of this site names.
    pub(super) fn primary_for(&self, site: usize) -> Result<usize> {
        let address = self.network.at(site, || self.sentinels().ask(site))?;
        (0..SITES).find(|site| address.ip() == site_address(*site)).context("a Sentinel names an unknown server")
    }

    /// Checks that each server has its role, and that the system is ready for another fault. Clients may be writing.
    pub(super) fn check_roles(&self) -> Result<()> {
        let primary = self.primary_for(0)?;
        for site in 0..SITES {
            let expected = if self.sentinels().name == "nearest" { site } else { primary };
            ensure!(self.primary_for(site)? == expected, "the Sentinel of site {site} names another server");
            match self.setup {
                Setup::Valkey { .. } => self.check_sentinel(site)?,
                Setup::Causeway { .. } => ensure!(self.role(site)?[0] == "master", "node {site} does not serve"),
            }
        }
        if let Setup::Valkey { .. } = self.setup { self.check_replicas(primary) } else { Ok(()) }
    }

    /// Checks that a Sentinel of Valkey reaches both replicas and both other Sentinels.
    fn check_sentinel(&self, site: usize) -> Result<()> {
        for command in ["SENTINEL REPLICAS primary", "SENTINEL SENTINELS primary"] {
            let reply = self.call(site, SENTINEL_PORT, command)?;
            let is_down = ["s_down", "disconnected"].iter().any(|flag| reply.to_string().contains(flag));
            let knows_both = reply.as_array().is_some_and(|instances| instances.len() == SITES - 1);
            ensure!(knows_both && !is_down, "site {site} answers {command} with {reply}");
        }
        Ok(())
    }

    fn check_replicas(&self, primary: usize) -> Result<()> {
        for site in 0..SITES {
            let role = self.role(site)?;
            let follows = role[1] == site_address(primary).to_string() && role[3] == "connected";
            ensure!(if site == primary { role[0] == "master" } else { follows }, "site {site} has the role {role}");
        }
        Ok(())
    }

    /// Waits until all servers have their roles and the same writes. No client may be writing.
    pub(super) fn until_converged(&self) -> Result<()> {
        until("the servers converge", POLL_INTERVAL, || {
            self.check_roles()?;
            let positions = (0..SITES).map(|site| self.position(site)).collect::<Result<Vec<_>>>()?;
            ensure!(positions.iter().all(|position| *position == positions[0]), "they are at {positions:?}");
            Ok(())
        })
    }

    /// The replication offset or the version vector of a server.
    fn position(&self, site: usize) -> Result<Value> {
        match self.setup {
            Setup::Valkey { .. } => self.role(site).map(|role| role[if role[0] == "master" { 1 } else { 4 }].clone()),
            Setup::Causeway { .. } => {
                self.network.at(site, || Ok(client::json(HTTP_PORT, "/status")?["vector"].take()))
            }
        }
    }

    /// Reads each key at each server, and returns the writes that are missing. The servers must agree.
    pub(super) fn lost<'a>(&self, writes: &'a [Acknowledgement]) -> Result<Vec<&'a Acknowledgement>> {
        let mut lost = Vec::new();
        for batch in writes.chunks(1000) {
            let command = batch.iter().fold("MGET".to_owned(), |command, write| command + " " + &write.key);
            // A node that has lost the role closes its connections, also a second after the servers have converged.
            let read = |site| until("the server answers", POLL_INTERVAL, || self.call(site, REDIS_PORT, &command));
            let replies = (0..SITES).map(read).collect::<Result<Vec<_>>>()?;
            for (index, write) in batch.iter().enumerate() {
                let value = &replies[0][index];
                ensure!(replies.iter().all(|reply| reply[index] == *value), "the servers differ in {}", write.key);
                lost.extend((value != VALUE).then_some(write));
            }
        }
        Ok(lost)
    }

    fn role(&self, site: usize) -> Result<Value> {
        self.call(site, REDIS_PORT, "ROLE")
    }

    /// Sends a command on a new connection from within the site, so a partition has no effect.
    fn call(&self, site: usize, port: u16, command: &str) -> Result<Value> {
        self.network.at(site, || RespClient::connect((site_address(site), port).into(), WAIT_TIMEOUT))?.call(command)
    }
}

/// Returns the path of a configuration file. An existing file stays, because Valkey saves its role there.
fn configuration(directory: &Path, text: &str) -> Result<PathBuf> {
    let file = directory.join("valkey.conf");
    if !file.exists() {
        fs::create_dir_all(directory)?;
        fs::write(&file, text)?;
    }
    Ok(file)
}
