//! The measured systems: how to start them, and how the same load looks for each.

pub mod causeway;
pub mod cluster;
pub mod etcd;
pub mod redis;

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::load::{KEY, Keys, Protocol, Request, Workload};
use crate::process::Process;

/// The number and size of keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    pub keys: u64,
    /// Bytes of a key, at least 12.
    pub key_bytes: usize,
    pub value_bytes: usize,
}

impl Shape {
    /// This many short keys with short values.
    pub fn of(keys: u64) -> Self {
        Self { keys, key_bytes: 12, value_bytes: 32 }
    }

    /// A key, with a place for its number.
    pub fn key(self) -> String {
        format!("{}{KEY}", "k".repeat(self.key_bytes - KEY.len()))
    }

    pub fn first_key(self) -> String {
        self.key().replace('#', "0")
    }

    /// Chooses each key with the same probability.
    pub fn uniform(self) -> Keys {
        Keys::Uniform(self.keys)
    }

    /// How many keys a write has when a node is filled: 100, or 1 if the values are large.
    pub fn keys_a_request(self) -> usize {
        if self.value_bytes > 10_000 { 1 } else { 100 }
    }

    pub fn value(self) -> String {
        "v".repeat(self.value_bytes)
    }
}

/// A running system, of which the driver uses only one protocol.
pub struct System {
    pub name: &'static str,
    pub processes: Vec<Process>,
    pub protocol: Protocol,
    /// The ports for clients.
    pub ports: Vec<u16>,
}

impl System {
    /// Starts one process, and waits until it listens on this port.
    pub fn start(
        name: &'static str,
        directory: &Path,
        command: &Command,
        protocol: Protocol,
        port: u16,
    ) -> Result<Self> {
        let mut process = Process::start(name, directory, command)?;
        process.until("ready", || TcpStream::connect(("127.0.0.1", port)).is_ok())?;
        Ok(Self { name, processes: vec![process], protocol, ports: vec![port] })
    }

    pub fn load(&self, requests: impl Into<Vec<Request>>) -> Workload {
        Workload::new(self.name, self.ids(), self.protocol, self.ports.clone(), requests)
    }

    /// The ids of its processes.
    pub fn ids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::id).collect()
    }
}

/// Finds an installed program. If there is none, says that it is skipped.
pub fn installed(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|directory| directory.join(program)).find(|file| file.is_file());
    if found.is_none() {
        eprintln!("skipped: {program} is not installed");
    }
    found
}
