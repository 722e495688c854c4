//! Commands that describe the server, other than [`INFO`](super::info) and [`CONFIG`](super::config). They answer as much as
//! libraries and tools need to work. Only `SLOWLOG` shows something that needs the scope `status`.

use causeway_net::security::auth::Scope;

use super::key_positions::KeyPositions;
use super::tips::tips_of;
use super::{Access, COMMANDS, Call, CommandSpec, Group, find};
use crate::error::{CommandError, Result, error, shown, wrong_arity};
use crate::server::slow_log::SlowEntry;
use crate::wire::element_list::ReplySize;
use crate::wire::reply::{OK, Reply};

const DEFAULT_SLOW_ENTRIES: i64 = 10;
/// The subcommands whose first argument is a key, with their arities. Clients of Redis Cluster ask `COMMAND` for the position of
/// that key, in order to choose the shard.
const SUBCOMMANDS_WITH_KEYS: [(&str, i64); 10] = [
    ("memory|usage", -3),
    ("object|encoding", 3),
    ("xgroup|create", -5),
    ("xgroup|createconsumer", 5),
    ("xgroup|delconsumer", 5),
    ("xgroup|destroy", 4),
    ("xgroup|setid", -5),
    ("xinfo|consumers", 4),
    ("xinfo|groups", 3),
    ("xinfo|stream", -3),
];
/// The subcommands that these clients must send to all shards, according to their [tips](super::tips).
const SUBCOMMANDS_FOR_ALL_SHARDS: [(&str, i64); 14] = [
    ("client|setinfo", 4),
    ("client|setname", 3),
    ("config|set", -4),
    ("latency|histogram", -2),
    ("latency|history", 3),
    ("latency|latest", 2),
    ("latency|reset", -2),
    ("script|exists", -3),
    ("script|flush", -2),
    ("script|kill", 2),
    ("script|load", 3),
    ("slowlog|get", -2),
    ("slowlog|len", 2),
    ("slowlog|reset", 2),
];

/// Returns the error for a subcommand that is unknown, or has the wrong number of arguments.
pub(super) fn subcommand_error(call: &Call, subcommand: &[u8]) -> CommandError {
    let usage = call.spec.usage;
    let name = shown(subcommand);
    let mut known = usage.split(|letter: char| !letter.is_uppercase() && letter != '-');
    if !name.is_empty() && known.any(|known| known.eq_ignore_ascii_case(&name)) {
        return wrong_arity(&format!("{}|{}", call.spec.name, name.to_ascii_lowercase()));
    }
    call.server.missing.record_command(&[call.spec.name.as_bytes(), subcommand]);
    format!("unknown subcommand '{name}'. Try {} {usage}", call.spec.name.to_ascii_uppercase()).into()
}

pub(super) fn time(call: &mut Call) -> Result<Reply> {
    let now_ms = call.keys.now().0;
    Ok(Reply::array([now_ms / 1_000, now_ms % 1_000 * 1_000].map(|number| Reply::from(&number.to_string()[..]))))
}

pub(super) fn command(call: &mut Call) -> Result<Reply> {
    let subcommand = call.args.next().unwrap_or(b"info");
    if subcommand.eq_ignore_ascii_case(b"getkeys") && call.args.len() >= 1 {
        return getkeys(call);
    }
    let mut size = ReplySize::default();
    let mut counted = |reply: Reply| size.add(call.supervisor, 0, reply.estimated_bytes()).map(|()| reply);
    let named: Vec<_> = match call.args.len() {
        0 => COMMANDS.iter().map(Some).collect(),
        _ => call.args.clone().map(find).collect(),
    };
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"count", 0) => Ok(COMMANDS.len().into()),
        (b"list", 0) => Ok(Reply::array(COMMANDS.iter().map(|spec| spec.name))),
        (b"info", _) => {
            let described = named.into_iter().map(|spec| counted(spec.map(describe).into()));
            described.collect::<Result<_>>().map(Reply::Array)
        }
        (b"docs", _) => {
            let documented = named.into_iter().flatten().map(|spec| Ok((spec.name.into(), counted(document(spec))?)));
            documented.collect::<Result<_>>().map(Reply::Map)
        }
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn getkeys(call: &mut Call) -> Result<Reply> {
    let spec = find(call.bytes()?).ok_or(error("Invalid command specified"))?;
    let count = spec.keys(call.args.clone()).count();
    if !spec.key_positions.has_keys() || (count == 0 && spec.key_positions == KeyPositions::AfterSubcommand) {
        return Err(error("The command has no key arguments"));
    }
    if !spec.takes(1 + call.args.len()) {
        return Err(error("Invalid number of arguments specified for command"));
    }
    if count == 0 && !spec.is_about_scripts() {
        return Err(error("Invalid arguments specified for command"));
    }
    call.check_key_count(count)?;
    Ok(Reply::array(spec.keys(call.args.clone())))
}

fn describe(spec: &CommandSpec) -> Reply {
    let with_keys = SUBCOMMANDS_WITH_KEYS.map(|(name, arity)| (name, arity, [2, 2, 1]));
    let all = with_keys.into_iter().chain(SUBCOMMANDS_FOR_ALL_SHARDS.map(|(name, arity)| (name, arity, [0, 0, 0])));
    let own = all.filter(|(name, ..)| name.split('|').next() == Some(spec.name));
    let subcommands = own.map(|(name, arity, key_positions)| entry(spec, name, arity, key_positions, Vec::new()));
    entry(spec, spec.name, spec.arity, spec.key_positions.fixed(), subcommands.collect())
}

/// Returns the entry in `COMMAND INFO` of a command, or of one of its subcommands.
fn entry(spec: &CommandSpec, name: &str, arity: i64, key_positions: [i64; 3], subcommands: Vec<Reply>) -> Reply {
    let flag = match spec.access {
        Access::Open => Some("no_auth"),
        _ if spec.group == Group::PubSub => Some("pubsub"),
        Access::Keyless | Access::Script => None,
        Access::Read => spec.is_tracked().then_some("readonly"),
        Access::Write | Access::Update => Some("write"),
    };
    let no_script = (!spec.is_for_scripts()).then_some("noscript");
    let deny_oom = spec.adds().then_some("denyoom");
    let blocking = spec.may_block().then_some("blocking");
    let movable = spec.key_positions.are_movable().then_some("movablekeys");
    let flags = [flag, deny_oom, no_script, blocking, movable].into_iter().flatten();
    let head = [name.into(), arity.into(), Reply::Set(flags.map(Reply::Status).collect())];
    // The subcommands must be an array: libraries turn a RESP set into a native set, which can't hold nested entries.
    let subcommands = if subcommands.is_empty() { Reply::Set(subcommands) } else { Reply::Array(subcommands) };
    let [categories, key_specifications] = [(); 2].map(|()| Reply::Set(Vec::new()));
    let details = [categories, Reply::Set(tips_of(name).map(Reply::from).collect()), key_specifications, subcommands];
    Reply::array(head.into_iter().chain(key_positions.map(Reply::from)).chain(details))
}

/// Returns a command's entry in `COMMAND DOCS`, which `redis-cli` shows as help and hints.
fn document(spec: &CommandSpec) -> Reply {
    let group = match spec.group {
        Group::Strings | Group::Counters => "string",
        Group::Keys | Group::Expiry | Group::Scans => "generic",
        Group::Bits => "bitmap",
        Group::HyperLogLogs => "hyperloglog",
        Group::Hashes => "hash",
        Group::Sets => "set",
        Group::SortedSets => "sorted-set",
        Group::Geo => "geo",
        Group::Lists => "list",
        Group::Streams => "stream",
        Group::Transactions => "transactions",
        Group::PubSub => "pubsub",
        Group::Scripts => "scripting",
        Group::Connection => "connection",
        Group::Server => "server",
    };
    let arguments = spec.usage.split_whitespace().map(|word| Reply::map([("name", word), ("type", "string")]));
    Reply::map([("summary", spec.summary.into()), ("group", group.into()), ("arguments", Reply::array(arguments))])
}

/// A client sees the slow commands that were sent with its own token. The scope `status` also shows the names of other tokens'
/// commands, and the scope `admin` their arguments.
pub(super) fn slowlog(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let mut entries = call.server.slow_log.entries();
    entries.retain(|entry| call.session.has(Scope::Status) || call.may_manage(entry.grant.as_ref()));
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"len", 0) => Ok(entries.len().into()),
        (b"get", arguments @ (0 | 1)) => {
            let count = if arguments == 0 { Ok(DEFAULT_SLOW_ENTRIES) } else { call.integer_between(-1, i64::MAX) };
            let count = count.map_err(|_| error("count should be greater than or equal to -1"))?;
            entries.truncate(count.try_into().unwrap_or(usize::MAX));
            Ok(Reply::array(entries.iter().map(|entry| describe_slow(call, entry))))
        }
        (b"reset", 0) => {
            call.require(Scope::Admin)?;
            call.server.slow_log.clear();
            Ok(OK)
        }
        _ => Err(subcommand_error(call, subcommand)),
    }
}

/// Answers like a Redis whose latency monitor and latency tracking are off. The node's metrics have its latencies.
pub(super) fn latency(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"latest", 0) | (b"history", 1) => Ok(Reply::Array(Vec::new())),
        (b"histogram", _) => Ok(Reply::map(Vec::<(&str, Reply)>::new())),
        (b"reset", _) => Ok(Reply::Integer(0)),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn describe_slow(call: &Call, entry: &SlowEntry) -> Reply {
    let words = if call.may_manage(entry.grant.as_ref()) { &entry.words[..] } else { &entry.words[..1] };
    Reply::array([
        entry.id.into(),
        entry.unix_seconds.into(),
        entry.micros.into(),
        Reply::array(words.iter().map(Vec::as_slice)),
        entry.address[..].into(),
        entry.client_name.as_deref().unwrap_or_default().into(),
    ])
}
