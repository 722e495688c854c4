//! Runs `causeway copy`, and prepares its sources.

use crate::cluster::Cluster;
use crate::command::{Run, RunningCommand, run};
use crate::redis::client::Client;
use crate::redis::cluster;
use crate::redis::info::info;
use crate::{until, until_done};

pub fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

pub fn copy_with(arguments: &[&str]) -> Run {
    run(&[&["copy"], arguments].concat())
}

pub fn copy(from: u16, to: u16) -> Run {
    copy_with(&[&url(from), &url(to)])
}

/// Starts `causeway copy --follow`, and waits until it has copied all keys.
pub async fn follow(arguments: &[&str]) -> RunningCommand {
    let command = RunningCommand::start(&[&["copy", "--follow"], arguments].concat());
    until_following(&command, "").await;
    command
}

/// Waits until the command's standard error has the text `after`, and then a note that the command is following the source.
pub async fn until_following(command: &RunningCommand, after: &str) {
    let follows = |notes: &String| notes.find(after).is_some_and(|at| notes[at..].contains("following: "));
    until_done(async || command.notes(), follows).await;
}

/// Stops `causeway copy --follow`, and asserts that it reports a complete copy.
pub async fn end_following(mut command: RunningCommand) -> Run {
    let run = command.stop().await;
    assert!(run.code == Some(0) && run.out.starts_with("FROM was idle"), "{run:?}");
    run
}

pub async fn until_info(port: u16, field: &str, holds: fn(&str) -> bool) {
    let value = || info(&mut Client::connect(port), "INFO")[field].clone();
    until(async || holds(&value()).then_some(()), async || format!("{field} is {}", value())).await;
}

/// Starts three nodes, and waits until each has answers from both peers.
pub async fn linked_cluster() -> (Cluster, [u16; 3]) {
    let (cluster, ports) = cluster(&[]).await;
    for port in ports {
        until_info(port, "causeway_peers", |peers| !peers.contains('?')).await;
        until_info(port, "causeway_sync", |sync| sync == "ok").await;
    }
    (cluster, ports)
}

/// Asserts that the command copied `keys` keys, but failed with the reason `why`, because the source may lack writes.
#[track_caller]
pub fn assert_stale(run: &Run, keys: usize, why: &str) {
    assert_eq!(run.code, Some(1), "{run:?}");
    assert!(run.out.contains(why) && run.out.contains(&format!("copied {keys} key")), "{run:?}");
}

pub fn add_entries(client: &mut Client, key: &str, count: usize) {
    client.call(&Vec::from_iter((1..=count).map(|at| format!("XADD {key} {at}-1 n {at}"))).join("; "));
}

/// Waits until the server at this port has a key in database 0.
pub async fn until_copied(port: u16, key: &str, command: &RunningCommand) {
    let exists = async || (Client::connect(port).call(&format!("EXISTS {key}")) == 1).then_some(());
    until(exists, async || command.notes()).await;
}

/// Waits until `causeway copy --follow` ends by itself because its source has lost data. The target must keep `key` meanwhile.
pub async fn until_source_is_refused(mut command: RunningCommand, target: u16, key: &str) {
    let has_refused = async || {
        let has_refused = command.notes().contains("may have lost keys that TO has");
        assert_eq!(
            Client::connect(target).call(&format!("EXISTS {key}")),
            1,
            "TO has lost '{key}': {}",
            command.notes()
        );
        has_refused.then_some(())
    };
    until(has_refused, async || command.notes()).await;
    assert_eq!(command.ended().await.code, Some(1));
}
