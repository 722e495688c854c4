//! Logs the commands and the Sentinel names that clients ask for and the node lacks. Many applications hide that error,
//! or retry after it. A word that does not look like a name is never logged, because it may be a client's data.

use std::collections::BTreeSet;

use parking_lot::Mutex;

const MAX_NAMES: usize = 100;
/// The longest word that is logged. All command names of Redis and of its usual modules fit. Client tokens are longer, so the log
/// never shows one.
const MAX_WORD_BYTES: usize = 32;
/// Commands that are not logged: libraries send them at each connect, and work without them.
const PROBES: [&str; 2] = ["CLIENT CAPA", "CLIENT MAINT_NOTIFICATIONS"];

#[derive(Default)]
pub(crate) struct MissingNames {
    commands: Mutex<BTreeSet<String>>,
    masters: Mutex<BTreeSet<String>>,
}

impl MissingNames {
    /// Logs an unknown command once. `words` are its name and an optional subcommand.
    pub(crate) fn record_command(&self, words: &[&[u8]]) {
        if !words.iter().all(|word| is_name(word, u8::is_ascii_alphabetic)) {
            return;
        }
        let command = String::from_utf8_lossy(&words.join(&b' ')).to_ascii_uppercase();
        if PROBES.contains(&&*command) {
            return;
        }
        log_once(&self.commands, &command, "missing commands", || {
            tracing::warn!(
                command,
                "a Redis client sent a command that this node does not support: docs/redis/overview.md lists the supported commands"
            );
        });
    }

    pub(crate) fn record_master(&self, name: &[u8]) {
        let is_shown = is_name(name, u8::is_ascii_alphanumeric);
        let name = if is_shown { String::from_utf8_lossy(name) } else { "NAME".into() };
        log_once(&self.masters, &name, "unknown Sentinel names", || {
            tracing::warn!(
                "a Sentinel client asked for an unknown name: add {name}=primary to CAUSEWAY_SENTINEL_NAMES"
            );
        });
    }
}

fn is_name(word: &[u8], is_letter: fn(&u8) -> bool) -> bool {
    (1..=MAX_WORD_BYTES).contains(&word.len()) && word.iter().all(|byte| is_letter(byte) || b"._-".contains(byte))
}

/// Calls `log` if the name is new, for at most [`MAX_NAMES`] names.
fn log_once(logged: &Mutex<BTreeSet<String>>, name: &str, plural: &str, log: impl FnOnce()) {
    let mut logged = logged.lock();
    if logged.len() == MAX_NAMES || !logged.insert(name.to_owned()) {
        return;
    }
    log();
    if logged.len() == MAX_NAMES {
        tracing::warn!("the log names no more than {MAX_NAMES} {plural}");
    }
}
