//! A freeze at the moment when a node has accepted a write, and has not run it yet.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use causeway_checker::linearizability::{Command, Reply};
use rustix::process::Signal;

use super::Histories;
use super::wire::{SCRIPT_IS_BUSY, SCRIPT_IS_DONE};
use crate::process::Process;
use crate::redis::client::Client;
use crate::until;

/// Freezes a node while a script that takes an id waits behind a busy one. Returns the threads of their clients.
pub async fn freeze_with_waiting_script(
    node: &Process,
    port: u16,
    histories: &Histories,
    history: usize,
) -> [JoinHandle<Option<Reply>>; 2] {
    let send = |history, busy_rounds| {
        let mut client = histories.client(port);
        thread::spawn(move || client.write(history, Command::TakeIdByScript { busy_rounds }))
    };
    let scripts_received = || Client::connect(port).call("CLIENT LIST").to_string().matches("cmd=eval ").count();
    // The speed of a loop differs by a factor of a hundred between builds.
    let is_too_short = |busy_rounds: &u64| {
        let before = node.cpu_time();
        send(histories.begin(), *busy_rounds).join().unwrap();
        node.cpu_time() - before < Duration::from_millis(200)
    };
    // A loop can still be over before the freeze. The next one is then twice as long.
    for busy_rounds in (14..34).map(|exponent| 1 << exponent).skip_while(is_too_short) {
        let busy_before = node.times_logged(SCRIPT_IS_BUSY);
        let done_before = node.times_logged(SCRIPT_IS_DONE);
        let busy = send(histories.begin(), busy_rounds);
        let is_busy = async || (node.times_logged(SCRIPT_IS_BUSY) > busy_before).then_some(());
        until(is_busy, async || "the first script does not run".into()).await;
        let waiting = send(history, 0);
        let has_arrived = async || (scripts_received() == 2 || busy.is_finished()).then_some(());
        until(has_arrived, async || "the second script does not arrive".into()).await;
        node.freeze().await;
        if node.times_logged(SCRIPT_IS_DONE) == done_before {
            return [busy, waiting];
        }
        node.signal(Signal::CONT);
        busy.join().unwrap();
        waiting.join().unwrap();
    }
    panic!("each script was done before the freeze")
}
