//! `CONFIG`: the settings that libraries and monitors ask for, and the two that they may change.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use causeway_net::security::auth::Scope;
use causeway_node::Glob;
use causeway_protocol::types::EventFlags;

use super::Call;
use super::server::subcommand_error;
use crate::error::{CommandError, Result, SYNTAX, error, shown};
use crate::server::slow_log;
use crate::wire::numbers::integer;
use crate::wire::reply::{OK, Reply};

const EVENTS: &str = "notify-keyspace-events";
const SLOW_THRESHOLD: &str = "slowlog-log-slower-than";

/// The values that these parameters would have in a Redis that behaves like the node.
const FIXED_PARAMETERS: [(&str, &str); 5] =
    [("appendfsync", "always"), ("appendonly", "yes"), ("databases", "16"), ("save", ""), ("timeout", "0")];

pub(super) fn config(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"get", 1..) => Ok(get(call)),
        (b"set", 2..) => set(call),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

/// Returns `maxmemory` and `maxmemory-policy` for the client's current database. Job queue libraries warn if eviction is on, so a
/// cache in another database must not show up here.
pub(super) fn eviction(call: &Call) -> (u64, &'static str) {
    let caches = call.server.node.caches();
    if caches.configured().has(call.session.database) { (caches.max_bytes(), "allkeys-lru") } else { (0, "noeviction") }
}

fn settings(call: &Call) -> impl Iterator<Item = (&'static str, String)> {
    let (max_bytes, policy) = eviction(call);
    let others = [
        ("maxmemory", max_bytes.to_string()),
        ("maxmemory-policy", policy.to_owned()),
        ("maxclients", call.server.max_connections.to_string()),
        (EVENTS, call.server.node.events().flags().to_string()),
        (SLOW_THRESHOLD, call.server.slow_log.threshold_micros.load(Relaxed).to_string()),
        ("slowlog-max-len", slow_log::MAX_ENTRIES.to_string()),
    ];
    FIXED_PARAMETERS.into_iter().map(|(name, value)| (name, value.to_owned())).chain(others)
}

fn get(call: &Call) -> Reply {
    let matches = |pattern: &[u8], name: &str| {
        Glob::new(&pattern.to_ascii_lowercase()).is_ok_and(|glob| glob.matches(name.as_bytes()))
    };
    Reply::map(settings(call).filter_map(|(name, value)| {
        let pattern = call.args.clone().find(|pattern| matches(pattern, name))?;
        // Reply with the client's spelling of the name, under which the client looks the value up.
        let name = if pattern.eq_ignore_ascii_case(name.as_bytes()) { pattern } else { name.as_bytes() };
        Some((name, Reply::from(&*value)))
    }))
}

fn failure(name: &[u8], why: &str) -> CommandError {
    format!("CONFIG SET failed (possibly related to argument '{}') - {why}", shown(name)).into()
}

fn set(call: &mut Call) -> Result<Reply> {
    let mut values = BTreeMap::new();
    for (name, value) in call.pairs().map_err(|_| SYNTAX)? {
        match settings(call).find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())) {
            None => Err(format!("Unknown option or number of arguments for CONFIG SET - '{}'", shown(name)))?,
            Some((known, _)) if values.contains_key(known) => Err(failure(name, "duplicate parameter"))?,
            Some((known @ (EVENTS | SLOW_THRESHOLD), _)) => values.insert(known, value),
            Some(_) => Err(failure(name, "can't set immutable config"))?,
        };
    }
    let flags = values.remove(EVENTS).map(parse_events).transpose()?;
    let threshold = values.remove(SLOW_THRESHOLD).map(parse_threshold).transpose()?;
    // The node may still refuse a transaction after this command has run, and could not undo the new setting then. Outside a
    // transaction, the command runs as a batch of its own.
    if call.transaction.is_some() {
        return Err(error("CONFIG SET is not allowed in a transaction"));
    }
    if let Some(micros) = threshold {
        call.require(Scope::Admin)?;
        call.server.slow_log.threshold_micros.store(micros, Relaxed);
    }
    if let Some(flags) = flags {
        set_events(call, flags)?;
    }
    Ok(OK)
}

fn parse_events(letters: &[u8]) -> Result<EventFlags> {
    EventFlags::parse(letters).ok_or_else(|| {
        failure(EVENTS.as_bytes(), &format!("Invalid event class character. Use '{}'.", EventFlags::VALID_LETTERS))
    })
}

fn parse_threshold(micros: &[u8]) -> Result<i64> {
    integer(micros).ok_or_else(|| failure(SLOW_THRESHOLD.as_bytes(), "argument couldn't be parsed into an integer"))
}

/// Sets `notify-keyspace-events`. The scope `read` is enough to turn events on, because applications do that before they subscribe.
/// Turning events off needs the scope `admin`, because other applications may rely on them.
fn set_events(call: &Call, flags: EventFlags) -> Result<()> {
    let is_admin = call.session.has(Scope::Admin);
    if !is_admin {
        call.require(Scope::Read)?;
    }
    if !call.server.node.events().set_flags(flags, |old| is_admin || flags.includes(old)) {
        call.require(Scope::Admin)?;
    }
    Ok(())
}
