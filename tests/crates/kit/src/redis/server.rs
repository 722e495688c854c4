//! A real Redis.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::command::KillOnDrop;
use crate::process::command_under;
use crate::redis::client::Client;
use crate::{free_ports, until};

/// An empty `redis-server` 7.2, `valkey-server` or `kvrocks`, which ends when this is dropped.
pub struct RealRedis {
    pub port: u16,
    process: KillOnDrop,
    command: Command,
    _directory: TempDir,
}

impl RealRedis {
    pub async fn start(options: &[&str]) -> Self {
        let version = Command::new("redis-server").arg("--version").output();
        let is_known = version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("v=7.2."));
        assert!(is_known, "this test needs redis-server 7.2");
        Self::start_program("redis-server", options).await
    }

    pub async fn start_program(program: &str, options: &[&str]) -> Self {
        Self::start_under(&[], program, options).await
    }

    /// Runs the server under a command that must `exec` it, so that the process id is the server's.
    pub async fn start_under(wrapper: &[String], program: &str, options: &[&str]) -> Self {
        let (directory, [port]) = (TempDir::new().unwrap(), free_ports());
        let mut command = command_under(program.into(), wrapper);
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]).args(options);
        // `SORT … ALPHA` follows the locale.
        command.env("LC_ALL", "C");
        let process = command.current_dir(&directory).stdout(Stdio::null()).spawn().expect(program);
        let redis = Self { port, process: KillOnDrop(process), command, _directory: directory };
        until(async || TcpStream::connect(("127.0.0.1", port)).ok(), async || "Redis does not listen".into()).await;
        redis
    }

    /// Stops the server, starts it again, and waits until it has loaded its data.
    pub async fn restart(&mut self) {
        kill_process(Pid::from_child(&self.process.0), Signal::TERM).unwrap();
        until(async || self.process.0.try_wait().unwrap(), async || "Redis does not stop".into()).await;
        self.process = KillOnDrop(self.command.spawn().unwrap());
        let answer = async || Client::try_connect(self.port).ok()?.try_call("EXISTS key").ok();
        until(answer, async || "Redis does not answer".into()).await;
    }

    pub fn id(&self) -> u32 {
        self.process.0.id()
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }
}
