//! The command line, and the commands that are clients of nodes.
//!
//! The arguments of a node are passed on unparsed: `config` checks them together with the other settings, so that it
//! reports all problems at once. [`run`] executes commands as any other client would. Only results go to
//! standard output. An error is one sentence on standard error and an exit code (`docs/operating/cli.md`).

mod backup;
mod bootstrap;
mod client;
mod clock;
pub mod config;
mod copy;
mod credentials;
mod delete;
mod drain;
mod failure;
mod fence;
mod get;
mod healthcheck;
mod help;
mod init;
mod keys;
mod members;
mod nodes;
mod output;
mod receipt;
mod session;
mod set;
mod status;
mod stop;
mod undo;
mod value;
mod verify;
mod watch;
mod write;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use failure::CliError;
use tokio::runtime;

const START_TIP: &str =
    "a node starts without a command: 'causeway 0 8000 8000' for a trial, or 'CAUSEWAY_CONFIG=causeway.toml causeway'";

const WRITE_EXIT_CODES: &str = "Exit codes: 0 written, 1 written but not acknowledged by enough nodes, 2 wrong command \
line, 3 no response (the message says if the write may have been made) or a rejection";

/// A leaderless, causally consistent key-value store that stays writable in network partitions.
#[derive(Debug, Parser)]
#[command(name = "causeway", version, after_help = help::EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct CommandLine {
    /// The command to run instead of a node.
    #[command(subcommand)]
    pub command: Option<CliCommand>,
    /// The node to run, if the command line describes one.
    #[command(flatten)]
    pub node: Option<NodeArguments>,
}

/// The arguments of a node whose peers are all on this machine.
#[derive(Clone, Debug, Args)]
#[group(requires_all = ["id", "port", "peer_ports"])]
pub struct NodeArguments {
    /// The id of this node, a whole number.
    #[arg(required = false)]
    pub id: String,
    /// The port on which this node listens, at 127.0.0.1.
    #[arg(required = false)]
    pub port: String,
    /// The ports of all nodes, including this one, separated by commas: '8000,8001'.
    #[arg(required = false)]
    pub peer_ports: String,
}

/// The command to run instead of a node.
#[derive(Clone, Debug, Subcommand)]
pub enum CliCommand {
    /// Prints the value of a key
    ///
    /// Prints the bytes of the value and nothing else. On a terminal, it also ends the line.
    #[command(after_help = "Exit codes: 0 found, 1 no such key, 2 wrong command line, 3 no response or a rejection")]
    Get(get::GetArgs),
    /// Writes and deletes keys, atomically
    ///
    /// Prints the write's dot, which is its id on every node.
    #[command(after_help = WRITE_EXIT_CODES)]
    Set(set::SetArgs),
    /// Gives keys another time to live, without writing their values
    ///
    /// A touch never undoes a write or a delete at another node. Prints the write's dot.
    #[command(after_help = "Exit codes: 0 touched, 1 a key has no value (the others are touched) or too few nodes \
                      acknowledged, 2 wrong command line, 3 no response or a rejection")]
    Touch(set::TouchArgs),
    /// Adds to a counter
    ///
    /// A counter starts at 0. Prints the sum, as far as the node knows the adds of other nodes.
    #[command(after_help = WRITE_EXIT_CODES)]
    Add(set::AddArgs),
    /// Deletes keys, or all keys with a prefix
    ///
    /// Deletes the named keys in one write, and prints its dot. A prefix may take several writes; the command then
    /// prints the number of keys.
    #[command(after_help = WRITE_EXIT_CODES)]
    Delete(delete::DeleteArgs),
    /// Lists keys, one per line
    ///
    /// The keys are sorted by their bytes. The command reads them page by page: if a key is written meanwhile, only
    /// later pages show the change.
    #[command(after_help = "Exit codes: 0 listed, 2 wrong command line, 3 no response or a rejection")]
    Keys(keys::ListArgs),
    /// Lists the keys that have several values, with these values
    #[command(after_help = "Exit codes: 0 listed, 2 wrong command line, 3 no response or a rejection")]
    Conflicts(keys::ConflictsArgs),
    /// Shows which nodes have a write, and why the others lack it
    #[command(after_help = "Exit codes: 0 shown, 2 wrong command line, 3 no response, a rejection or no such write")]
    Receipt(receipt::ReceiptArgs),
    /// Shows what is wrong with the cluster, and all nodes and links
    ///
    /// Begins with the findings: what is wrong, how it affects clients, and the remedy. Then prints one line for each node
    /// and one for each direction between two nodes: whether the link is up, how much data waits for it, how long writes
    /// take, and how old this information is.
    #[command(
        after_help = "Exit codes: 0 shown, 1 a finding (with --check), 2 wrong command line, 3 no response or a rejection"
    )]
    Status(status::StatusArgs),
    /// Compares the nodes' lists of members
    ///
    /// Prints one line for each node: its list, the nodes that it lists as removed, the nodes that send to it and are
    /// not in its list, and whether it is draining. Then it prints where nodes disagree.
    #[command(after_help = "Exit codes: 0 they agree, 1 they disagree or a node has never responded, 2 wrong command \
                      line, 3 no response or a rejection")]
    Members(members::MembersArgs),
    /// Prepares a node to leave the cluster: stops its writes, and waits until the other nodes have all its data
    ///
    /// The node still serves reads and replicates. A restart ends the draining, as --undo does.
    #[command(
        after_help = "Exit codes: 0 every other configured node has all its data (or the node accepts writes, with \
                      --undo), 1 some nodes still lack data, 2 wrong command line, 3 no response or a rejection"
    )]
    Drain(drain::DrainArgs),
    /// Makes all nodes reject writes, after a migration to another cluster
    ///
    /// Name all nodes, with --dir or --node. They still serve reads, and stay in their load balancers. The fence survives restarts,
    /// and a wiped node takes it from its peers.
    #[command(after_help = "Exit codes: 0 done at all nodes, 1 not done at some nodes, 2 wrong command line")]
    Fence(fence::FenceArgs),
    /// Ends the loading of a node, so that a new cluster can start without some of its hosts
    ///
    /// A node with a new data directory rejects most requests until it has the data of a peer, or has heard that no node has any.
    /// After this command, it serves the data that it has, and so do the peers that reach it.
    #[command(after_help = "Exit codes: 0 the node is not loading, 2 wrong command line, 3 no response or a rejection")]
    Bootstrap(bootstrap::BootstrapArgs),
    /// Drops the cluster id of a stopped node, and keeps its data
    ///
    /// At its next start, the node adopts the id of its peers. Their data then merges with its own, and that can't be undone.
    #[command(
        after_help = "Exit codes: 0 dropped, 2 wrong command line or the node runs, 3 a file can't be read or written"
    )]
    ResetClusterId(bootstrap::ResetClusterIdArgs),
    /// Prints changes as they become visible on a node
    ///
    /// Prints one line for each key. If the connection breaks, the command connects again and continues after the last
    /// change. Ctrl-C ends it.
    #[command(
        after_help = "Exit codes: 0 ended by Ctrl-C or because nobody reads the output, 2 wrong command line, 3 no \
                      response at the start, or the node no longer has the next changes"
    )]
    Watch(watch::WatchArgs),
    /// Checks that nodes hold the same data, byte for byte
    ///
    /// Nodes that have the same writes must have the same data. If they differ, the command names the keys. While nodes
    /// lack each other's writes, it repeats the comparison.
    #[command(
        after_help = "Exit codes: 0 equal, 1 they differ, 2 wrong command line, 3 could not be compared: no response, \
                      or the nodes still have different writes"
    )]
    Verify(verify::VerifyArgs),
    /// Saves the whole state of a node, as of one instant, in a file; or keeps an archive of all writes
    ///
    /// The node stays in service. The command checks every byte, and the file gets its name only when it is complete
    /// and on disk.
    #[command(
        after_help = "Exit codes: 0 written (or intact, with --check), 1 damaged, too old or not a backup, or --follow was stopped without the last \
                      writes, 2 wrong command line or FILE exists, 3 no response or a rejection, or a file can't be read or written"
    )]
    Backup(backup::BackupArgs),
    /// Creates a data directory from a backup, or from a moment of an archive
    ///
    /// The command checks every byte of the backup. Options that are left out come from the node's settings: the
    /// environment, and then the file that CAUSEWAY_CONFIG names. A node that starts on the directory gets what it lacks
    /// from the other nodes.
    #[command(
        after_help = "Exit codes: 0 restored, 1 damaged or not a backup, 2 wrong command line or the directory is not \
                      empty, 3 a file can't be read or written. Start a node on the directory only after 0"
    )]
    Restore(backup::restore::RestoreArgs),
    /// Undoes a flush or another delete: restores its keys from an archive into the running cluster
    ///
    /// Keys that clients have changed since stay as they are, and the command names them. It can be repeated. The token needs the scopes
    /// admin and write.
    #[command(
        after_help = "Exit codes: 0 done, 1 the archive lacks something, or keys are lost or left over, 2 wrong command line, 3 no \
                      response or a rejection, a peer is unreachable, the archive is behind, or the memory is too small"
    )]
    Undo(undo::UndoArgs),
    /// Copies keys from one Redis URL to another, with their expiries and databases, for example for a migration
    ///
    /// Either side can be Redis, Valkey or a node. Each key replaces the target's key of that name, so the command can be
    /// repeated. It prints a line for each key that it leaves out.
    #[command(
        after_help = "Exit codes: 0 copied, 1 something was left out or still being written, or the selection looks mistaken, 2 wrong command line, 3 no response or a rejection"
    )]
    Copy(copy::CopyArgs),
    /// Writes a directory for each host of a cluster or a set of shards, with TLS and a first token; adds, removes and replaces hosts
    ///
    /// Each directory is ready to start, with systemd or Compose. The command needs no node, and prints the steps that remain. It
    /// saves each file that it replaces.
    #[command(after_help = "Exit codes: 0 written, 2 wrong command line or DIR does not suit it (nothing was \
                      changed), 3 a file can't be read or written")]
    Init(init::InitArgs),
    /// Creates a token for a client
    ///
    /// Prints the token, which can't be shown again, and the line for the file that CAUSEWAY_TOKENS_FILE names. This
    /// line has only a hash of the token. The command needs no node.
    #[command(after_help = "Exit codes: 0 created, 2 wrong command line, 3 it could not be created")]
    Token(credentials::TokenArgs),
    /// Creates the secret that the nodes of a cluster share, unless the file has one
    ///
    /// Each node reads it from the file that CAUSEWAY_SECRET_FILE names. The command needs no node.
    #[command(
        after_help = "Exit codes: 0 FILE has a secret, 2 wrong command line, 3 a file can't be read, written or used, and \
                      FILE is unchanged"
    )]
    Secret(credentials::SecretArgs),
    /// Lists the settings of a node, with their defaults
    Settings,
    /// Prints a script that lets a shell complete commands and options
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Exits with 0 if a node is ready; by default, the node that this environment configures
    ///
    /// A node is ready if it responds to GET /readyz with 200 within 2 s.
    Healthcheck(healthcheck::HealthcheckArgs),
}

/// Runs a command and returns its exit code.
pub fn run(command: &CliCommand) -> ExitCode {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime
        .map_err(|error| CliError::Failed(format!("can't start the runtime: {error}")))
        .and_then(|runtime| runtime.block_on(execute(command)));
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !matches!(failure, CliError::Closed) {
                output::note(&failure);
            }
            ExitCode::from(failure.code())
        }
    }
}

async fn execute(command: &CliCommand) -> Result<(), CliError> {
    match command {
        CliCommand::Get(get) => get::run(get).await,
        CliCommand::Set(set) => set::run(set).await,
        CliCommand::Touch(touch) => set::touch(touch).await,
        CliCommand::Add(add) => set::add(add).await,
        CliCommand::Delete(delete) => delete::run(delete).await,
        CliCommand::Keys(keys) => keys::list(keys).await,
        CliCommand::Conflicts(keys) => keys::conflicts(keys).await,
        CliCommand::Receipt(receipt) => receipt::run(receipt).await,
        CliCommand::Status(status) => status::run(status).await,
        CliCommand::Members(members) => members::run(members).await,
        CliCommand::Drain(drain) => drain::run(drain).await,
        CliCommand::Fence(fence) => fence::run(fence).await,
        CliCommand::Bootstrap(node) => bootstrap::run(node).await,
        CliCommand::ResetClusterId(reset) => bootstrap::reset_cluster_id(reset),
        CliCommand::Watch(watch) => watch::run(watch).await,
        CliCommand::Verify(verify) => verify::run(verify).await,
        CliCommand::Backup(backup) => backup::run(backup).await,
        CliCommand::Restore(restore) => backup::restore::run(restore),
        CliCommand::Undo(undo) => undo::run(undo).await,
        CliCommand::Copy(copy) => copy::run(copy).await,
        CliCommand::Init(init) => init::run(init),
        CliCommand::Token(token) => credentials::token(token),
        CliCommand::Secret(secret) => credentials::secret(secret),
        CliCommand::Settings => output::line(help::settings()),
        CliCommand::Completions { shell } => print_completions(*shell),
        CliCommand::Healthcheck(check) => healthcheck::run(check).await,
    }
}

fn print_completions(shell: Shell) -> Result<(), CliError> {
    // Do not write the script directly to the output: if that is closed, the generator panics.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut CommandLine::command(), "causeway", &mut script);
    output::bytes(&script)
}

/// Parses the command line of this process. `--help`, `--version` and usage errors (exit code 2) end the process.
pub fn parse(revision: Option<&str>) -> CommandLine {
    let version = env!("CARGO_PKG_VERSION");
    let version = revision.map_or(version.to_owned(), |revision| format!("{version} ({revision})"));
    let mut command = help::grouped(CommandLine::command().version(version));
    if let Some(first) = unknown_command(&command, std::env::args_os().skip(1)) {
        let tip = tip_for(&command, &first).map(|tip| format!("\n\n  tip: {tip}")).unwrap_or_default();
        command.error(ErrorKind::InvalidSubcommand, format!("there is no command '{first}'{tip}")).exit();
    }
    let matches = command.clone().get_matches();
    CommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

/// Returns the first argument if the user probably meant it as a command, and there is no such command. If the second argument is a
/// number, the user meant to start a node, whose arguments are an id and ports.
fn unknown_command(command: &clap::Command, mut arguments: impl Iterator<Item = OsString>) -> Option<String> {
    let is_number = |text: &OsString| text.as_encoded_bytes().first().is_some_and(u8::is_ascii_digit);
    let first = arguments.next()?.into_string().ok()?;
    let is_word = first.starts_with(|letter: char| letter.is_alphabetic());
    let is_known = first == "help" || command.find_subcommand(&first).is_some();
    (is_word && !is_known && !arguments.next().as_ref().is_some_and(is_number)).then_some(first)
}

/// Returns a tip for an unknown command, if `word` is a usual command of other tools, or a typo for one of this tool's commands.
fn tip_for(command: &clap::Command, word: &str) -> Option<String> {
    let word = word.to_lowercase();
    let names = || command.get_subcommands().map(clap::Command::get_name);
    let meant = match word.as_str() {
        "serve" | "server" | "start" | "run" | "node" | "up" => return Some(START_TIP.to_owned()),
        "stop" | "restart" | "shutdown" => return Some("a node stops when it gets SIGTERM".to_owned()),
        "version" => "--version",
        "put" | "write" => "set",
        "read" => "get",
        "del" | "rm" | "remove" => "delete",
        "ls" | "list" | "scan" => "keys",
        _ => config::nearest(&word, names()).or_else(|| names().find(|name| name.starts_with(&word)))?,
    };
    Some(format!("did you mean '{meant}'?"))
}

/// Splits the text of a setting that is a list. Trims each item, and drops empty items.
fn comma_separated(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn parse(arguments: &[&str]) -> Result<CommandLine, clap::Error> {
        CommandLine::try_parse_from(std::iter::once(&"causeway").chain(arguments))
    }

    #[test]
    fn a_node_has_all_three_arguments_or_none() {
        let node = parse(&["0", "8000", "8000,8001"]).unwrap().node.unwrap();
        assert_eq!((&*node.id, &*node.port, &*node.peer_ports), ("0", "8000", "8000,8001"));
        assert!(parse(&[]).unwrap().node.is_none());
        for wrong in [&["0"][..], &["0", "8000"], &["0", "8000", "8000", "8001"]] {
            assert_eq!(parse(wrong).unwrap_err().exit_code(), 2, "{wrong:?}");
        }
    }

    #[test]
    fn a_command_stands_alone() {
        assert!(matches!(parse(&["healthcheck"]).unwrap().command, Some(CliCommand::Healthcheck(_))));
        assert_eq!(parse(&["healthcheck", "0"]).unwrap_err().exit_code(), 2);
    }
}
