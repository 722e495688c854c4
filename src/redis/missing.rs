//! Logs the commands that clients send and the node lacks. Many programs hide that error, or repeat their work after it.

use std::collections::BTreeSet;

use parking_lot::Mutex;

const MAX_NAMES: usize = 100;
/// No command of Redis or of its usual modules has a longer word. A token is longer.
const MAX_WORD_BYTES: usize = 32;

/// The names that were logged.
#[derive(Default)]
pub(super) struct MissingCommands(Mutex<BTreeSet<String>>);

impl MissingCommands {
    /// Takes a command, or a command and its subcommand. Words that can't be names are ignored, because they may be data.
    pub(super) fn note(&self, words: &[&[u8]]) {
        let is_name = |word: &&[u8]| {
            (1..=MAX_WORD_BYTES).contains(&word.len())
                && word.iter().all(|letter| letter.is_ascii_alphabetic() || b"._-".contains(letter))
        };
        let mut logged = self.0.lock();
        if logged.len() == MAX_NAMES || !words.iter().all(is_name) {
            return;
        }
        let command = String::from_utf8_lossy(&words.join(&b' ')).to_ascii_uppercase();
        if logged.insert(command.clone()) {
            tracing::warn!(command, "a Redis client sent a command that this node lacks: see docs/redis/programs.md");
        }
        if logged.len() == MAX_NAMES {
            tracing::warn!("the log names no more than {MAX_NAMES} missing commands");
        }
    }
}
