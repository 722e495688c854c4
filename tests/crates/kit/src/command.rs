//! Commands, and their output.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::process::causeway;
use crate::{WORK_TIMEOUT, until, until_done, until_within};

/// The result of a command.
#[derive(Debug)]
pub struct Run {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Run {
    pub fn of(mut command: Command, input: &[u8]) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The write may fail, because a command that does not read its input may have closed the pipe.
        let _ = child.stdin.take().unwrap().write_all(input);
        let output = child.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let run = Self { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) };
        assert!(!run.out.contains('\u{1b}') && !run.err.contains('\u{1b}'), "it is no terminal: {run:?}");
        run
    }

    /// The output of a command that succeeded without any message.
    #[track_caller]
    pub fn printed(self) -> String {
        assert_eq!((self.code, &*self.err), (Some(0), ""), "{self:?}");
        self.out
    }

    /// Asserts that the command ended with this exit code and printed only one error line. Returns that line.
    #[track_caller]
    pub fn failed(self, code: i32) -> String {
        assert_eq!((self.code, &*self.out), (Some(code), ""), "{self:?}");
        assert!(self.err.starts_with("causeway: ") && self.err.lines().count() == 1, "{self:?}");
        self.err
    }
}

/// Runs `causeway` with these arguments.
pub fn run(arguments: &[&str]) -> Run {
    run_with(arguments, b"")
}

/// Runs `causeway` with these arguments and this input.
pub fn run_with(arguments: &[&str], input: &[u8]) -> Run {
    let mut command = causeway();
    command.args(arguments);
    Run::of(command, input)
}

/// Runs `causeway` with these arguments and these environment variables.
pub fn run_with_variables(arguments: &[&str], variables: &[(&str, &str)]) -> Run {
    let mut command = causeway();
    command.args(arguments).envs(variables.iter().copied());
    Run::of(command, b"")
}

/// Runs a command for the node at this port.
pub fn ask(port: u16, arguments: &[&str]) -> Run {
    run(&[arguments, &["--node", &port.to_string()]].concat())
}

/// Writes a backup of the node at this port.
#[track_caller]
pub fn back_up(port: u16, file: &Path) {
    let backup = ask(port, &["backup", file.to_str().unwrap()]);
    let warns_only_of_peers = backup.err.lines().all(|line| line.ends_with("the backup may lack their writes"));
    assert!(backup.code == Some(0) && warns_only_of_peers, "{backup:?}");
}

/// Runs `causeway restore` for a node with this id.
pub fn restore(file: &Path, to: &Path, node: u32) -> Run {
    run(&["restore", file.to_str().unwrap(), "--data-dir", to.to_str().unwrap(), "--node-id", &node.to_string()])
}

/// Runs any program, which must succeed.
#[track_caller]
pub fn succeed(command: &mut Command) -> Output {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}

/// A process that is killed on drop.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A command that runs until it is stopped.
pub struct RunningCommand {
    process: KillOnDrop,
    outputs: TempDir,
}

impl RunningCommand {
    pub fn start(arguments: &[&str]) -> Self {
        Self::of(causeway().args(arguments))
    }

    pub fn of(command: &mut Command) -> Self {
        let outputs = TempDir::new().unwrap();
        let [out, err] = ["out", "err"].map(|name| fs::File::create(outputs.path().join(name)).unwrap());
        Self { process: KillOnDrop(command.stdin(Stdio::null()).stdout(out).stderr(err).spawn().unwrap()), outputs }
    }

    pub fn id(&self) -> u32 {
        self.process.0.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process.0), signal).unwrap();
    }

    /// Returns the command's standard error so far.
    pub fn notes(&self) -> String {
        fs::read_to_string(self.outputs.path().join("err")).unwrap()
    }

    pub async fn until_noted(&self, text: &str) {
        until(async || self.notes().contains(text).then_some(()), async || format!("no '{text}' in: {}", self.notes()))
            .await;
    }

    pub fn kill(&mut self) {
        self.process.0.kill().unwrap();
        self.process.0.wait().unwrap();
    }

    /// Sends SIGTERM, and waits for the end.
    pub async fn stop(&mut self) -> Run {
        self.signal(Signal::TERM);
        self.ended().await
    }

    pub async fn ended(&mut self) -> Run {
        let status =
            until_within(WORK_TIMEOUT, async || self.process.0.try_wait().unwrap(), async || "it does not end".into())
                .await;
        Run {
            code: status.code(),
            out: fs::read_to_string(self.outputs.path().join("out")).unwrap(),
            err: self.notes(),
        }
    }
}

/// Runs `docker`, which must succeed, and returns its output.
pub fn docker(arguments: &[&str]) -> String {
    let output = succeed(Command::new("docker").args(arguments));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Copies a directory with all that it contains. `to` is created if it is missing.
pub fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    succeed(Command::new("cp").arg("-a").arg(from.join(".")).arg(to));
}

pub fn backup_bytes(port: u16) -> u64 {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("backup");
    back_up(port, &file);
    fs::metadata(file).unwrap().len()
}

/// Waits until the node stores almost no records, judged by the size of its backup.
pub async fn until_few_records(port: u16) {
    until_done(async || backup_bytes(port), |bytes| *bytes < 2_000).await;
}
