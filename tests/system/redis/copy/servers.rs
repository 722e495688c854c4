//! Sources of a copy that consist of several servers.

use std::fs;
use std::process::Command;

use causeway_testkit::redis::{Client, RealRedis, info};
use causeway_testkit::{KillOnDrop, Link, free_port, until};
use tempfile::TempDir;

pub(super) const FREQUENT_PINGS: [&str; 2] = ["--repl-ping-replica-period", "1"];

pub(super) struct ReplicatedRedis {
    pub(super) master: RealRedis,
    pub(super) replica: RealRedis,
    /// Leads from the replica to the master.
    pub(super) link: Link,
}

impl ReplicatedRedis {
    pub(super) async fn start(options: &[&str]) -> Self {
        let options = [&["--repl-diskless-sync-delay", "0", "--shutdown-timeout", "0"], options].concat();
        let (master, replica) = tokio::join!(RealRedis::start(&options), RealRedis::start(&options));
        let servers = Self { link: Link::to(master.port).await, master, replica };
        servers.attach_replica().await;
        servers
    }

    async fn attach_replica(&self) {
        self.link.lead_to(self.master.port);
        self.replica.client().call(&format!("REPLICAOF 127.0.0.1 {}", self.link.port));
        self.until_synced().await;
    }

    /// Waits until the replica has all that the master has, and the master knows that.
    pub(super) async fn until_synced(&self) {
        let states = || [&self.master, &self.replica].map(|server| info(&mut server.client(), "INFO replication"));
        let is_synced = async || {
            let [master, replica] = states();
            let is_equal = ["master_replid", "master_repl_offset"].iter().all(|name| master[*name] == replica[*name]);
            let is_known = master.get("slave0").is_some_and(|line| line.contains("online"));
            (is_equal && is_known && replica["master_link_status"] == "up").then_some(())
        };
        until(is_synced, async || format!("{:?}", states())).await;
    }

    /// Swaps the roles, without a loss of writes.
    pub(super) async fn fail_over(&mut self) {
        self.master.client().call("FAILOVER");
        let state = || info(&mut self.master.client(), "INFO replication");
        let has_ended = async || (state()["master_failover_state"] == "no-failover").then_some(());
        until(has_ended, async || format!("{:?}", state())).await;
        std::mem::swap(&mut self.master, &mut self.replica);
        self.attach_replica().await;
    }
}

/// An HAProxy that leads its connections to two servers in turn.
pub(super) struct RoundRobin {
    pub(super) port: u16,
    _process: KillOnDrop,
    _directory: TempDir,
}

impl RoundRobin {
    /// The next connection reaches the server at the first port.
    pub(super) async fn start([first, second]: [u16; 2]) -> Self {
        let (directory, port) = (TempDir::new().unwrap(), free_port());
        let file = directory.path().join("config");
        let config = format!(
            "global\n nbthread 1\n maxconn 100\nlisten redis\n bind 127.0.0.1:{port}\n balance roundrobin\n timeout connect 1m\n \
             timeout client 1h\n timeout server 1h\n server first 127.0.0.1:{first}\n server second 127.0.0.1:{second}\n"
        );
        fs::write(&file, config).unwrap();
        let process = Command::new("haproxy").args(["-db", "-f"]).arg(file).spawn();
        let process = KillOnDrop(process.expect("haproxy is missing: tests/run tools gets it"));
        let reaches_second = async || {
            let mut client = Client::try_connect(port).ok()?;
            (info(&mut client, "INFO server")["tcp_port"] == second.to_string()).then_some(())
        };
        until(reaches_second, async || "HAProxy does not answer".into()).await;
        Self { port, _process: process, _directory: directory }
    }
}
