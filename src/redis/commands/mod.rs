//! The commands: a [`table`] of all, and a file for each group. A command checks its arguments, in the order in which Redis
//! does, before it changes a key.

mod bitfields;
mod bits;
mod blocking;
mod client;
mod combinations;
mod config;
mod elements;
mod expiry;
mod hashes;
mod hyperloglogs;
mod info;
mod inspection;
mod key_positions;
mod keys;
mod lists;
mod pubsub;
mod random;
mod ranked;
mod replication;
mod scans;
mod scripting;
mod sentinel;
mod server;
mod session;
mod sets;
mod sorted_sets;
mod sorting;
mod streams;
mod strings;
mod table;
mod tracking;
mod transactions;

use std::sync::LazyLock;
use std::time::Duration;

pub(super) use blocking::BlockedPop;
use causeway_net::security::auth::Scope;
use causeway_protocol::types::KeyCause;
pub(super) use sentinel::wait_for_primary;
pub(super) use server::REDIS_VERSION;
pub(super) use table::COMMANDS;
pub(super) use transactions::wait_for_peers;

use self::key_positions::KeyPositions;
use super::call::Call;
use super::error::{CommandError, Result, coded, shown, wrong_arity};
use super::framing::Words;
use super::reply::Reply;

type Handler = fn(&mut Call) -> Result<Reply>;

#[derive(Clone)]
pub(super) struct CommandSpec {
    group: Group,
    pub(super) name: &'static str,
    /// The number of words, the name included. If negative, the least number.
    arity: i64,
    pub(super) access: Access,
    key_positions: KeyPositions,
    flags: &'static [Flag],
    /// Names the keyspace notification, if the effect of the command does not tell it.
    cause: Option<KeyCause>,
    handler: Handler,
    /// The arguments, for people.
    usage: &'static str,
    summary: &'static str,
}

const fn command(
    group: Group,
    name: &'static str,
    arity: i64,
    access: Access,
    key_positions: KeyPositions,
    handler: Handler,
) -> CommandSpec {
    CommandSpec { group, name, arity, access, key_positions, flags: &[], cause: None, handler, usage: "", summary: "" }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    Strings,
    Counters,
    Bits,
    HyperLogLogs,
    Keys,
    Expiry,
    Hashes,
    Sets,
    SortedSets,
    Lists,
    Streams,
    Scans,
    Transactions,
    Scripts,
    Messages,
    Connection,
    Server,
}

/// What a command does with keys. This decides which scopes it needs, and on which thread it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Uses no keys, and is allowed before `AUTH`.
    Open,
    /// Uses no keys.
    Keyless,
    Read,
    /// Reads, and may take long.
    Scan,
    Write,
    /// Writes, and reveals a stored value.
    Update,
    /// May write. Each command that the script calls needs its own scopes.
    Script,
}

impl Access {
    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Write | Self::Update | Self::Script)
    }

    fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Open | Self::Keyless | Self::Script => &[],
            Self::Read | Self::Scan => &[Scope::Read],
            Self::Write => &[Scope::Write],
            Self::Update => &[Scope::Read, Scope::Write],
        }
    }
}

/// What the connection must do for a command, besides calling its function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flag {
    /// Needs a batch of its own, which sees the writes before it and their dots.
    Alone,
    /// Outside a transaction, [`wait_for_peers`] comes first.
    WaitsForPeers,
    /// Outside a transaction, [`wait_for_primary`] comes first.
    WaitsForPrimary,
    /// Needs the exact number of keys.
    CountsKeys,
    /// Begins a transaction: the following commands are queued.
    Begins,
    /// Runs the queued commands.
    Commits,
    /// Drops the queued commands, and is not queued itself.
    Discards,
    /// Is refused outside a transaction.
    OnlyInMulti,
    /// Is refused inside a transaction.
    NotInMulti,
    /// Is refused inside a script.
    NotInScripts,
    /// May end the authentication, so the following commands are not parsed ahead.
    LogsOut,
    /// Changes subscriptions, and so which commands may follow. Its function only checks the arguments.
    Subscribes,
    /// Ends the connection.
    Closes,
}

impl CommandSpec {
    const fn help(self, usage: &'static str, summary: &'static str) -> Self {
        Self { usage, summary, ..self }
    }

    const fn causing(self, cause: KeyCause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    const fn with(self, flags: &'static [Flag]) -> Self {
        Self { flags, ..self }
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether the command may have so many words, its name included.
    pub(super) fn takes(&self, words: usize) -> bool {
        words as i64 == self.arity || (self.arity < 0 && words as i64 >= -self.arity)
    }

    /// Iterates over the keys among the arguments, which lack the command's name.
    pub(super) fn keys<'a>(&self, args: Words<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let positions = if self.key_positions.has_keys() { self.key_positions } else { KeyPositions::NoKeys };
        positions.select(args)
    }

    /// Returns the key of a command that can use no other. The words begin with its name.
    pub(super) fn only_key<'a>(&self, mut words: Words<'a>) -> Option<&'a [u8]> {
        words.next();
        let mut keys = self.keys(words);
        keys.next().filter(|_| !self.key_positions.are_movable() && keys.next().is_none())
    }

    /// Whether the client has the command's scopes, and may use its keys or shard channels.
    pub(super) fn is_allowed(&self, call: &Call, args: Words) -> bool {
        self.access.scopes().iter().all(|scope| call.session.has(*scope))
            && self.key_positions.select(args).all(|key| call.key_in(call.session.database, key).is_ok())
    }

    /// Whether a client that [tracks](crate::tracking) may keep the reply. A script counts as a read of the keys that it names.
    pub(super) fn is_tracked(&self) -> bool {
        matches!(self.access, Access::Read | Access::Script) && self.group != Group::Transactions
    }

    pub(super) fn flushes(&self) -> bool {
        self.cause == Some(KeyCause::Flush)
    }

    /// Whether the command may change a key.
    pub(super) fn writes_keys(&self) -> bool {
        self.access.writes() && self.group != Group::Messages
    }

    /// Whether the command may make the data grow. Redis calls these `denyoom`, and refuses them at `maxmemory`.
    pub(super) fn adds(&self) -> bool {
        let only_removes_or_moves = || match self.name {
            "del" | "unlink" | "getdel" | "getex" | "rename" | "renamenx" | "move" | "flushdb" | "flushall" => true,
            "hdel" | "srem" | "spop" | "smove" => true,
            "lpop" | "rpop" | "lmpop" | "blpop" | "brpop" | "blmpop" | "lrem" | "ltrim" => true,
            "zrem" | "zremrangebyrank" | "zremrangebyscore" | "zremrangebylex" => true,
            "zpopmin" | "zpopmax" | "zmpop" | "bzpopmin" | "bzpopmax" | "bzmpop" => true,
            "xdel" | "xtrim" | "xreadgroup" | "xack" | "xclaim" | "xautoclaim" => true,
            _ => self.group == Group::Expiry,
        };
        self.writes_keys() && self.access != Access::Script && !only_removes_or_moves()
    }

    /// Returns how long the command may block; `None` if it never does, or its timeout is invalid. The words begin with its name.
    pub(super) fn timeout(&self, mut words: Words) -> Option<Duration> {
        match self.name {
            "blpop" | "brpop" | "blmove" | "brpoplpush" | "bzpopmin" | "bzpopmax" => {
                blocking::timeout(words.last()?).ok()
            }
            "blmpop" | "bzmpop" => blocking::timeout(words.nth(1)?).ok(),
            "xreadgroup" => blocking::timeout_in_millis(key_positions::after_read_option(words, "block")?.next()?).ok(),
            _ => None,
        }
    }

    /// Whether the reply is about the node that runs the command.
    pub(super) fn describes_node(&self) -> bool {
        self.group == Group::Server || (self.group == Group::Messages && !self.access.writes())
    }

    /// Whether the command works on the client's connection, or on other connections of its node.
    pub(super) fn needs_connection(&self) -> bool {
        self.group == Group::Connection && !self.is_for_scripts()
    }

    pub(super) fn is_about_scripts(&self) -> bool {
        self.group == Group::Scripts
    }

    /// Whether a script may call the command.
    pub(super) fn is_for_scripts(&self) -> bool {
        let needs_connection =
            self.access == Access::Open || self.has(Flag::Subscribes) || self.has(Flag::NotInScripts);
        !needs_connection && !matches!(self.group, Group::Transactions | Group::Scripts)
    }

    pub(super) fn exec() -> &'static Self {
        static EXEC: LazyLock<Option<&CommandSpec>> =
            LazyLock::new(|| COMMANDS.iter().find(|spec| spec.has(Flag::Commits)));
        EXEC.expect("it is in the table")
    }

    pub(super) fn index(&self) -> usize {
        COMMANDS.element_offset(self).expect("all commands are in the table")
    }

    /// Whether the command needs a batch of its own. A scan does, because it takes long. A command such as `SELECT` does,
    /// because the commands after it rely on it even if a write before it fails.
    pub(super) fn runs_alone(&self) -> bool {
        self.access == Access::Scan
            || self.group == Group::Connection
            || self.has(Flag::Alone)
            || self.has(Flag::Subscribes)
    }

    /// Returns how many of the command's lookups count as hits or misses. A command for one key may look it up again.
    pub(super) fn counted_lookups(&self) -> u64 {
        match (self.group, self.access) {
            (Group::Strings | Group::HyperLogLogs | Group::Keys, Access::Read) if self.arity < 0 => u64::MAX,
            (Group::Transactions | Group::Scripts, _) => 0,
            (_, Access::Read) | (Group::Strings, Access::Update) => 1,
            _ => 0,
        }
    }

    pub(super) fn call(&self, call: &mut Call) -> Result<Reply> {
        if !call.session.is_authenticated && self.access != Access::Open {
            return Err(coded("NOAUTH", "Authentication required."));
        }
        self.access.scopes().iter().try_for_each(|scope| call.require(*scope))?;
        call.keys.step(0)?;
        call.keys.set_cause(self.cause);
        let args = call.args.clone();
        (self.handler)(call).map_err(|error| self.blame(error, args))
    }

    /// Names this command and its first key in a refusal by a limit.
    pub(super) fn blame(&self, error: CommandError, args: Words) -> CommandError {
        error.of_command(self.name, self.keys(args).next())
    }
}

/// The commands of a table by their first letter. Few of one letter have the same length, so a look-up compares few bytes.
struct CommandIndex([Vec<&'static CommandSpec>; 32]);

impl CommandIndex {
    fn new(table: &'static [CommandSpec]) -> Self {
        let of_slot = |slot| table.iter().filter(|spec| Self::slot(spec.name.as_bytes()) == slot).collect();
        Self(std::array::from_fn(of_slot))
    }

    /// The two cases of a letter differ by 32.
    fn slot(name: &[u8]) -> usize {
        name.first().map_or(0, |letter| usize::from(letter % 32))
    }

    fn find(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.0[Self::slot(name)].iter().copied().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
    }
}

/// Finds a command by its name in any letter case.
pub(super) fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    static INDEX: LazyLock<CommandIndex> = LazyLock::new(|| CommandIndex::new(&COMMANDS));
    INDEX.find(name)
}

/// Finds the command of a request, and checks the number of its arguments.
pub(super) fn look_up(mut words: Words<'_>) -> Result<&'static CommandSpec> {
    const QUOTED_BYTES: usize = 128;
    let (count, name) = (words.len(), words.next().unwrap_or_default());
    let Some(spec) = find(name) else {
        let mut quoted = String::new();
        while quoted.len() < QUOTED_BYTES
            && let Some(word) = words.next()
        {
            quoted += &format!("'{}' ", shown(&word[..word.len().min(QUOTED_BYTES - quoted.len())]));
        }
        return Err(format!("unknown command '{}', with args beginning with: {quoted}", shown(name)).into());
    };
    if !spec.takes(count) {
        return Err(wrong_arity(spec.name));
    }
    // As a write, a long `SORT` would keep all other writes waiting.
    let only_sorts = spec.key_positions == KeyPositions::KeyAndStore && spec.keys(words).count() == 1;
    Ok(if only_sorts { find(b"sort_ro").unwrap_or(spec) } else { spec })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_any_length_are_found_in_any_case() {
        const fn named(name: &'static str) -> CommandSpec {
            command(Group::Keys, name, 1, Access::Read, KeyPositions::NoKeys, keys::exists)
        }
        static LONG: [CommandSpec; 3] = [named("z"), named("zremrangebyscore"), named("georadiusbymember_ro")];
        for table in [&COMMANDS[..], &LONG] {
            let index = CommandIndex::new(table);
            let found = |name: &str| index.find(name.as_bytes()).map(|spec| spec.name);
            for CommandSpec { name, .. } in table {
                assert_eq!([found(name), found(&name.to_uppercase())], [Some(*name); 2]);
                assert_eq!([found(&format!("{name}\0")), found(&format!("\0{name}")), found("")], [None; 3]);
            }
        }
    }

    #[test]
    fn the_docs_list_the_commands_of_the_table() {
        let mut table = "| group | commands |\n|---|---|".to_owned();
        for group in COMMANDS.chunk_by(|one, other| one.group == other.group) {
            let names: Vec<_> = group.iter().map(|spec| format!("`{}`", spec.name.to_uppercase())).collect();
            let title = format!("{:?}", group[0].group).replace("SortedSets", "Sorted sets");
            table += &format!("\n| {title} | {} |", names.join(", "));
        }
        let page = include_str!("../../../docs/redis/overview.md");
        let listed = page.split_once("<!-- commands -->").and_then(|(_, rest)| rest.split_once("<!-- /commands -->"));
        assert!(listed.is_some_and(|(listed, _)| listed.trim() == table), "docs/redis/overview.md must have:\n{table}");
    }
}
