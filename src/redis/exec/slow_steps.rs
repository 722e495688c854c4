//! Turns a slow step into an entry of the [slow log](SlowLog).

use std::time::Duration;

use crate::clients::session::ClientSession;
use crate::commands::{Access, Invocation, Step};
use crate::server::ServerState;
use crate::server::slow_log::SlowLog;

/// An entry of the slow log keeps at most this many words (a command's name and arguments), and shortens long words, as Redis does.
const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;

pub(super) fn record_if_slow(server: &ServerState, session: &ClientSession, step: &Step, took: Duration) {
    if server.slow_log.is_slow(took) && !step.commands().is_empty() {
        SlowLog::push(server, session, shortened_words(step), took);
    }
}

/// Returns the words of a command, without its arguments if they may contain a password.
fn public_words(command: &Invocation) -> impl Iterator<Item = &[u8]> {
    command.raw.words().take(if command.spec.access == Access::Open { 1 } else { usize::MAX })
}

/// Returns the step's command name and arguments, shortened for the slow log. For a transaction, returns `EXEC`, followed by the
/// names and arguments of its commands.
fn shortened_words(step: &Step) -> Vec<Vec<u8>> {
    let exec = matches!(step, Step::Exec(_)).then_some(&b"EXEC"[..]);
    let mut all = exec.into_iter().chain(step.commands().iter().flat_map(public_words));
    let shorten = |word: &[u8]| match word.split_at_checked(MAX_WORD_BYTES) {
        Some((start, rest @ [_, ..])) => [start, format!("... ({} more bytes)", rest.len()).as_bytes()].concat(),
        _ => word.to_vec(),
    };
    let mut words: Vec<_> = all.by_ref().take(MAX_WORDS).map(shorten).collect();
    if let more @ 1.. = all.count() {
        words[MAX_WORDS - 1] = format!("... ({} more arguments)", more + 1).into_bytes();
    }
    words
}
