//! The settings of the Redis protocol: its ports, the kinds of databases, and names for Sentinel clients.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::DatabaseSet;
use causeway_protocol::types::key_name::DATABASES;

use super::layers::MergedValues;
use super::{PeerAddress, parse};

pub(crate) const CACHE_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 44;

const DATABASES_KEY: &str = "redis_ordered";
const CACHES_KEY: &str = "redis_cache";
const SESSIONS_KEY: &str = "redis_sessions";
const MAJORITY_KEY: &str = "redis_ordered_majority";
const NAMES_KEY: &str = "sentinel_names";
const EXPECTED_DATABASES: &str = "database numbers from 0 to 15, such as 0,2; or only the word all or none";
const EXPECTED_NAMES: &str = "NAME=primary, NAME=nearest or NAME=local, separated by commas, such as mymaster=primary. A name has up \
                              to 64 letters, digits, '.', '_' or '-', and occurs once";

pub(super) fn take_addresses(values: &mut MergedValues) -> (Option<SocketAddr>, Option<(String, u16)>) {
    let listen = values.optional_text("redis_listen", parse::address);
    match (listen, values.optional_text("redis_advertise", parse::client_address).flatten()) {
        // This is a warning and not an error, because a user who overrides docker-compose.yml to close the Redis port may leave the
        // advertised address set.
        (Some(None), Some(_)) => {
            values.warnings.push("CAUSEWAY_REDIS_ADVERTISE has no effect without CAUSEWAY_REDIS_LISTEN".to_owned());
            (None, None)
        }
        (listen, advertise) => (listen.flatten(), advertise),
    }
}

/// Returns the address at which the Sentinel port listens, and its advertised address. `redis` is the advertised address of the
/// Redis port, which the Sentinel port tells its clients.
pub(super) fn take_sentinel_addresses(
    values: &mut MergedValues,
    redis: Option<&(String, u16)>,
) -> Option<(SocketAddr, (String, u16))> {
    let advertise = values.optional_text("sentinel_advertise", parse::client_address).flatten();
    let Some(listen) = values.optional_text("sentinel_listen", parse::address)? else {
        let warning = "CAUSEWAY_SENTINEL_ADVERTISE has no effect without CAUSEWAY_SENTINEL_LISTEN";
        values.warnings.extend(advertise.map(|_| warning.to_owned()));
        return None;
    };
    let Some((host, _)) = redis else {
        return values.invalid("sentinel_listen", "CAUSEWAY_REDIS_LISTEN and CAUSEWAY_REDIS_ADVERTISE to be set, too");
    };
    Some((listen, advertise.unwrap_or_else(|| (host.clone(), listen.port()))))
}

/// Returns the settings of the ordered databases, or `None` if no database is ordered. `redis_ordered_majority` is valid only if
/// the user has also set `redis_ordered`: a database that requires a quorum can reject writes, so the user must choose these
/// databases explicitly.
pub(super) fn take_ordered(
    values: &mut MergedValues,
    own: Option<NodeId>,
    has_port: bool,
    peers: Option<&[PeerAddress]>,
    kinds: DatabaseKinds,
) -> Option<OrderedSettings> {
    let needs_majority = values.switch(MAJORITY_KEY).unwrap_or_default();
    let taken = kinds.caches.union(kinds.sessions);
    let is_default = values.is_default(DATABASES_KEY);
    let named = if is_default { u16::MAX } else { take_databases(values, DATABASES_KEY)? };
    let databases = match named {
        u16::MAX => !taken.0,
        listed if listed & taken.0 == 0 => listed,
        listed => {
            let other = if listed & kinds.caches.0 == 0 { "SESSIONS" } else { "CACHE" };
            let expected = format!("no database that CAUSEWAY_REDIS_{other} names, too; all leaves these out");
            return values.invalid(DATABASES_KEY, &expected);
        }
    };
    if needs_majority && (is_default || databases == 0) {
        return values.invalid(MAJORITY_KEY, "0, or CAUSEWAY_REDIS_ORDERED to be set, too");
    }
    if needs_majority && peers.is_some_and(|peers| peers.len() < 2) {
        return values.invalid(MAJORITY_KEY, "0 in a cluster of fewer than three nodes");
    }
    // At a node without a Redis port, ignore the value `all` without a warning. It is the default, and `causeway init` writes it
    // into the configuration file, so it does not show that the user wants ordered databases here.
    if named == u16::MAX && !needs_majority && !has_port {
        return None;
    }
    if databases != 0
        && peers.into_iter().flatten().map(|peer| peer.id).chain([own]).any(|id| id == Some(NodeId::GROUP))
    {
        let expected =
            format!("none while a node has the id {}, which the writes of ordered databases use", NodeId::GROUP);
        return values.invalid(DATABASES_KEY, &expected);
    }
    if databases != 0 && !has_port {
        values.warnings.push("CAUSEWAY_REDIS_ORDERED has no effect without CAUSEWAY_REDIS_LISTEN".to_owned());
    }
    (databases != 0 && has_port).then_some(OrderedSettings { databases, needs_majority })
}

/// Which databases are caches, and which are session databases.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseKinds {
    pub caches: DatabaseSet,
    pub sessions: DatabaseSet,
}

/// Reads the lists of cache databases and session databases. These settings also matter at a node without a Redis port, because its
/// peers treat a database as a cache (for eviction) or as a session database only if all members list it as one.
///
/// If `redis_sessions` is not set, the node keeps the list from its last start. Otherwise a lost `.env` file would turn session
/// databases into ordinary ones, in which a deleted session can return.
pub(super) fn take_kinds(values: &mut MergedValues, data_dir: Option<&Path>) -> DatabaseKinds {
    let [caches, mut sessions] = [CACHES_KEY, SESSIONS_KEY].map(|key| take_databases(values, key).unwrap_or(0));
    if let Some(data_dir) = data_dir.filter(|_| values.is_default(SESSIONS_KEY)) {
        sessions = causeway_storage::stored_sessions(data_dir).0;
    }
    if caches & sessions != 0 {
        values.invalid::<()>(
            SESSIONS_KEY,
            "no database that CAUSEWAY_REDIS_CACHE names, too; without a value, it keeps its last one",
        );
    }
    DatabaseKinds { caches: DatabaseSet(caches), sessions: DatabaseSet(sessions) }
}

fn take_databases(values: &mut MergedValues, key: &str) -> Option<u16> {
    match &values.optional_list(key, EXPECTED_DATABASES)?[..] {
        [word] if word.eq_ignore_ascii_case("all") => Some(u16::MAX),
        [word] if word.eq_ignore_ascii_case("none") => Some(0),
        numbers => {
            let mut databases = 0;
            values.check_each(key, numbers, |text| {
                let database = parse::number::<usize>(text).filter(|it| *it < DATABASES.len());
                databases |= 1 << database.ok_or(EXPECTED_DATABASES)?;
                Ok(())
            })?;
            Some(databases)
        }
    }
}

/// Aliases for the three master names that a Sentinel client can ask a node for: `nearest`, `primary` and `local`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelAliases {
    pub nearest: Vec<String>,
    pub primary: Vec<String>,
    pub local: Vec<String>,
}

/// Reads `sentinel_names`. Returns `None` after recording a problem.
pub(super) fn take_aliases(values: &mut MergedValues) -> Option<SentinelAliases> {
    let entries = values.optional_list(NAMES_KEY, EXPECTED_NAMES)?;
    let mut aliases = SentinelAliases::default();
    let mut taken = BTreeSet::from(["nearest", "primary"].map(str::to_owned));
    values.check_each(NAMES_KEY, &entries, |entry| {
        let (name, meaning) = entry.split_once('=').ok_or(EXPECTED_NAMES)?;
        let names = match meaning.trim().to_ascii_lowercase().as_str() {
            "nearest" => &mut aliases.nearest,
            "primary" => &mut aliases.primary,
            "local" => &mut aliases.local,
            _ => return Err(EXPECTED_NAMES),
        };
        names.push(parse::name(name.trim()).ok().filter(|name| taken.insert(name.clone())).ok_or(EXPECTED_NAMES)?);
        Ok(())
    })?;
    Some(aliases)
}
