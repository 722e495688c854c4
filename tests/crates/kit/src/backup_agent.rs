//! `causeway backup --follow`, and the commands that use its archive.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::command::{Run, RunningCommand, run};
use crate::process::Launch;
use crate::redis::RedisNode;
use crate::until_within;

pub struct BackupAgent {
    pub command: RunningCommand,
    pub archive: PathBuf,
    nodes: String,
    arguments: Vec<String>,
    _directory: TempDir,
}

impl BackupAgent {
    /// Starts a backup agent for the nodes at these ports, and waits for its first backup.
    pub async fn start(ports: &[u16], options: &[&str]) -> Self {
        let agent = Self::spawn(Path::new("archive"), ports, options);
        agent.until_current().await;
        agent
    }

    /// Starts a backup agent without waiting for it. A relative `archive` path is resolved in a temporary directory.
    pub fn spawn(archive: &Path, ports: &[u16], options: &[&str]) -> Self {
        let directory = TempDir::new().unwrap();
        let archive = directory.path().join(archive);
        let nodes = Vec::from_iter(ports.iter().map(u16::to_string)).join(",");
        let arguments = [&["backup", "--follow", archive.to_str().unwrap(), "--node", &nodes], options].concat();
        let command = RunningCommand::start(&arguments);
        Self {
            command,
            arguments: arguments.into_iter().map(str::to_owned).collect(),
            archive,
            nodes,
            _directory: directory,
        }
    }

    /// Kills the backup agent if it runs, and starts it again.
    pub fn restart(&mut self) {
        self.command.kill();
        self.command = RunningCommand::start(&Vec::from_iter(self.arguments.iter().map(String::as_str)));
    }

    /// Runs a command whose first argument is the archive.
    pub fn run(&self, command: &str, options: &[&str]) -> Run {
        run(&[&[command, self.archive.to_str().unwrap()], options].concat())
    }

    /// Waits until the archive has all writes that most nodes have at this moment.
    pub async fn until_current(&self) {
        /// Cluster time can be a little ahead of this process's clock.
        const MARGIN: Duration = Duration::from_millis(50);
        let moment = Instant::now() + MARGIN;
        let is_current = async || {
            tokio::time::sleep(2 * MARGIN).await;
            (self.run("backup", &["--max-age", &format!("{}ms", moment.elapsed().as_millis())]).code == Some(0))
                .then_some(())
        };
        until_within(4 * crate::HANG_TIMEOUT, is_current, async || self.command.notes()).await;
    }

    /// Returns the array `field` from the output of `causeway backup --list --json`.
    pub fn listed(&self, field: &str, options: &[&str]) -> Vec<Value> {
        let listing: Value =
            serde_json::from_str(&self.run("backup", &[&["--list", "--json"], options].concat()).printed()).unwrap();
        listing[field].as_array().unwrap().clone()
    }

    /// Returns the first dot of the last flush, which most nodes must have.
    pub async fn last_flush(&self) -> String {
        self.until_current().await;
        self.listed("deletes", &[]).last().unwrap()["dot"].as_str().unwrap().to_owned()
    }

    /// Runs `causeway undo`. Drops the warning about ids and locks, which each run prints if it restores a key.
    pub fn undo(&self, options: &[&str]) -> Run {
        let mut run = self.run("undo", &[options, &["--node", &self.nodes]].concat());
        run.err = run.err.split_inclusive('\n').filter(|line| !line.contains("check ids, locks and queues")).collect();
        run
    }

    pub fn restore_to(&self, data: &Path, options: &[&str]) -> Run {
        self.run("restore", &[options, &["--data-dir", data.to_str().unwrap(), "--node-id", "0"]].concat())
    }

    /// Restores the moment of the archive that `options` select, and starts a single node with that data. Ignores warnings.
    pub async fn restored(&self, options: &[&str]) -> RedisNode {
        let launch = Launch::temporary();
        let data = launch.directory.join("data");
        let restore = self.restore_to(&data, options);
        assert_eq!(restore.code, Some(0), "{restore:?}");
        RedisNode::launched(launch.with_path("CAUSEWAY_DATA_DIR", &data)).await
    }
}
