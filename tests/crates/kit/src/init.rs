//! A directory that `causeway init` has filled.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::command::Run;
use crate::free_ports;
use crate::process::{Launch, Process, causeway};

/// A working directory with `causeway-cluster` in it. Its name needs quotes in a shell.
pub struct InitDirectory(TempDir);

impl InitDirectory {
    pub fn with(hosts: &[&str]) -> Self {
        let place = Self(TempDir::with_prefix("it's `a` place").unwrap());
        place.init_succeeds(hosts);
        place
    }

    /// Also returns the ports for HTTP, for peers and for Redis.
    pub fn with_free_ports(arguments: &[&str]) -> (Self, [u16; 3]) {
        let ports = free_ports();
        let options =
            ["http", "peer", "redis"].into_iter().zip(ports).map(|(name, port)| format!("--{name}-port={port}"));
        let options = Vec::from_iter(options);
        (Self::with(&Vec::from_iter(options.iter().map(String::as_str).chain(arguments.iter().copied()))), ports)
    }

    pub fn init(&self, arguments: &[&str]) -> Run {
        let mut command = causeway();
        command.arg("init").args(arguments).current_dir(&self.0);
        Run::of(command, b"")
    }

    pub fn init_succeeds(&self, arguments: &[&str]) {
        let run = self.init(arguments);
        assert_eq!(run.code, Some(0), "{run:?}");
    }

    pub fn shell(&self, line: &str) -> Run {
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("causeway() {{ \"$0\" \"$@\"; }}; {line}")]).arg(causeway().get_program());
        shell.env_clear().current_dir(&self.0);
        Run::of(shell, b"")
    }

    /// Runs a line with the variables of `client.env`.
    pub fn client(&self, line: &str) -> Run {
        self.shell(&format!(". causeway-cluster/client.env; {line}"))
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.0.path().join("causeway-cluster").join(file)
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    pub fn edit(&self, file: &str, old: &str, new: &str) {
        fs::write(self.path(file), self.read(file).replace(old, new)).unwrap();
    }

    /// Returns the content of all files by their paths.
    pub fn files(&self) -> BTreeMap<String, String> {
        let listed = self.shell("find causeway-cluster -type f -printf '%P\\n'").printed();
        listed.lines().map(|file| (file.to_owned(), self.read(file))).collect()
    }

    /// Returns the files that differ from `before`. Their previous content must be in `.replaced/NUMBER`.
    pub fn replaced(&self, mut before: BTreeMap<String, String>, number: u32) -> Vec<String> {
        before.retain(|file, text| self.read(file) != *text);
        for (file, text) in &before {
            assert_eq!(self.read(&format!(".replaced/{number}/{file}")), *text);
        }
        before.into_keys().collect()
    }

    pub async fn start(&self, host: &str, port: u16) -> Process {
        let launch = Launch::by_file(&self.path(host), "causeway.toml", port);
        launch.called_over_tls(&[self.read("ca.pem")]).start_ready().await
    }
}
