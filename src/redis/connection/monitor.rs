//! `MONITOR`: shows a client the commands that this node's clients send, before they run.
//!
//! The node disconnects a monitor that falls behind when all unread notices exceed half of `CAUSEWAY_MAX_PUBSUB_BYTES`.

use std::fmt::Write;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::clients::ClientEntry;
use crate::clients::notices::Notice;
use crate::commands::{Access, Flag, Invocation, Step};
use crate::server::ServerState;

/// The most bytes of a command that a line shows.
const MAX_SHOWN_BYTES: usize = 16 << 10;
const REDACTED: &[u8] = b"(redacted)";

/// Sends a step to all `MONITOR` clients. `database` is the database that `sender` has selected. The commands of a transaction are
/// shown only when its `EXEC` arrives.
pub(crate) fn show(server: &ServerState, sender: &ClientEntry, database: usize, step: &Step) {
    let exec = matches!(step, Step::Exec(_)).then(|| vec![&b"EXEC"[..]]);
    for words in step.commands().iter().filter_map(public_words).chain(exec) {
        let line: Arc<str> = line(sender, database, &words).into();
        let mut slow = server.monitors.all();
        slow.retain(|monitor| !monitor.notify(Notice::Command(line.clone()), &server.unread_notices));
        for monitor in slow {
            server.monitors.remove(monitor.id);
            server.clients.kill(&monitor);
            tracing::warn!(
                client = %monitor.endpoints.remote,
                "a client of MONITOR was disconnected: let it read faster, or raise CAUSEWAY_MAX_PUBSUB_BYTES"
            );
        }
    }
}

/// Returns the words of a command without passwords. Like Redis, the node leaves out the commands that administer it.
fn public_words(Invocation { spec, raw }: &Invocation) -> Option<Vec<&[u8]>> {
    if spec.has(Flag::Unmonitored) {
        return None;
    }
    // Redact every argument but the version, because a malformed `AUTH` or `HELLO` may have its password anywhere.
    let has_version = spec.has(Flag::NamesProtocol) && matches!(raw.words().nth(1), Some(b"2" | b"3"));
    let public = if spec.access == Access::Open { 1 + usize::from(has_version) } else { usize::MAX };
    Some(raw.words().enumerate().map(|(index, word)| if index < public { word } else { REDACTED }).collect())
}

fn line(sender: &ClientEntry, database: usize, words: &[&[u8]]) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut line = format!("{}.{:06} [{database} {}]", now.as_secs(), now.subsec_micros(), sender.endpoints.remote);
    let mut capacity = MAX_SHOWN_BYTES;
    for (index, word) in words.iter().enumerate() {
        line += " \"";
        word.iter().take(capacity).for_each(|byte| push_escaped(&mut line, *byte));
        line += "\"";
        if word.len() >= capacity {
            let rest = words[index..].iter().map(|word| word.len()).sum::<usize>() - capacity;
            return format!("{line} \"... ({rest} more bytes)\"");
        }
        capacity -= word.len().max(1);
    }
    line
}

fn push_escaped(line: &mut String, byte: u8) {
    match byte {
        b'\\' | b'"' => line.extend(['\\', byte.into()]),
        b'\n' => *line += "\\n",
        b'\r' => *line += "\\r",
        b'\t' => *line += "\\t",
        0x07 => *line += "\\a",
        0x08 => *line += "\\b",
        b' '..=b'~' => line.push(byte.into()),
        _ => write!(line, "\\x{byte:02x}").expect("writing to memory can't fail"),
    }
}
