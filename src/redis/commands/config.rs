//! `CONFIG`: the settings that libraries and monitors ask for, and the one that they may change.

use super::server::subcommand_error;
use crate::redis::call::Call;
use crate::redis::error::{CommandError, Result, SYNTAX, error, shown};
use crate::redis::glob::Glob;
use crate::redis::reply::Reply;
use crate::security::auth::Scope;
use crate::types::EventFlags;

const EVENTS: &str = "notify-keyspace-events";

/// Those of a Redis that behaves like the node.
const FIXED: [(&str, &str); 7] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "16"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("save", ""),
    ("timeout", "0"),
];

pub(super) fn config(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"get", 1..) => Ok(get(call)),
        (b"set", 2..) => set(call),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn settings(call: &Call) -> impl Iterator<Item = (&'static str, String)> {
    let others =
        [("maxclients", call.server.max_connections.to_string()), (EVENTS, call.server.node.event_flags().to_string())];
    FIXED.into_iter().map(|(name, value)| (name, value.to_owned())).chain(others)
}

fn get(call: &Call) -> Reply {
    let matches = |pattern: &[u8], name: &str| {
        Glob::new(&pattern.to_ascii_lowercase()).is_ok_and(|glob| glob.matches(name.as_bytes()))
    };
    Reply::map(settings(call).filter_map(|(name, value)| {
        let pattern = call.args.clone().find(|pattern| matches(pattern, name))?;
        // A client finds a setting under its own spelling.
        let name = if pattern.eq_ignore_ascii_case(name.as_bytes()) { pattern } else { name.as_bytes() };
        Some((name, Reply::from(&*value)))
    }))
}

/// Any reader may turn events on, because programs do that before they subscribe. Turning them off would harm other programs.
fn set(call: &mut Call) -> Result<Reply> {
    let failure = |name: &[u8], why: &str| -> CommandError {
        format!("CONFIG SET failed (possibly related to argument '{}') - {why}", shown(name)).into()
    };
    let mut letters = None;
    for (name, value) in call.pairs().map_err(|_| SYNTAX)? {
        match settings(call).find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())) {
            None => Err(format!("Unknown option or number of arguments for CONFIG SET - '{}'", shown(name)))?,
            Some((EVENTS, _)) if letters.is_some() => Err(failure(name, "duplicate parameter"))?,
            Some((EVENTS, _)) => letters = Some(value),
            Some(_) => Err(failure(name, "can't set immutable config"))?,
        }
    }
    let flags = letters.and_then(EventFlags::parse).ok_or_else(|| {
        failure(EVENTS.as_bytes(), &format!("Invalid event class character. Use '{}'.", EventFlags::VALID_LETTERS))
    })?;
    // A refused transaction could not take the change back. Otherwise the command is a batch of its own.
    if call.transaction.is_some() {
        return Err(error("CONFIG SET is not allowed in a transaction"));
    }
    let is_admin = call.has(Scope::Admin);
    if !is_admin {
        call.require(Scope::Read)?;
    }
    if !call.server.node.set_event_flags(flags, |old| is_admin || flags.includes(old)) {
        call.require(Scope::Admin)?;
    }
    Ok(Reply::Status("OK"))
}
