//! A row of the [table](super::table). It has all that the rest of the crate knows about a command, so other modules need not
//! compare the names of commands.

use std::time::Duration;

use causeway_net::security::auth::Scope;
use causeway_node::{KeyPart, MAX_LOADED_RECORDS};
use causeway_protocol::types::{CollectionType, KeyCause, Name};

use super::Call;
use super::blocking::TimeoutPosition;
use super::element_positions::ElementPositions;
use super::key_positions::KeyPositions;
use crate::error::{CommandError, Result, coded};
use crate::pubsub::Topic;
use crate::wire::framing::Words;
use crate::wire::reply::Reply;

type Handler = fn(&mut Call) -> Result<Reply>;

#[derive(Clone)]
pub(crate) struct CommandSpec {
    pub(super) group: Group,
    pub(crate) name: &'static str,
    /// The number of words, including the command's name. `-n` means at least `n` words.
    pub(super) arity: i64,
    pub(crate) access: Access,
    pub(super) key_positions: KeyPositions,
    /// Set if the command writes elements that it names.
    elements: Option<(CollectionType, ElementPositions)>,
    /// A bit for each [`Flag`].
    flags: u32,
    /// Set if the command may block.
    timeout: Option<TimeoutPosition>,
    /// Set if the command changes subscriptions. Its function then only checks the arguments.
    pub(crate) subscription: Option<Subscription>,
    pub(crate) script: Option<ScriptArgument>,
    /// The name of a read-only variant, such as `SORT_RO` for `SORT`. It runs instead of this command if no option such as `STORE`
    /// names a key to write. Being a read, it does not delay writes.
    pub(super) without_store: Option<&'static str>,
    /// Selects the keyspace notification, if the event can't be derived from the change to the key.
    cause: Option<KeyCause>,
    handler: Handler,
    /// The syntax of the arguments, for help and error messages.
    pub(super) usage: &'static str,
    pub(super) summary: &'static str,
}

pub(super) const fn command(
    group: Group,
    name: &'static str,
    arity: i64,
    access: Access,
    key_positions: KeyPositions,
    handler: Handler,
) -> CommandSpec {
    CommandSpec {
        group,
        name,
        arity,
        access,
        key_positions,
        elements: None,
        flags: 0,
        timeout: None,
        subscription: None,
        script: None,
        without_store: None,
        cause: None,
        handler,
        usage: "",
        summary: "",
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Strings,
    Counters,
    Bits,
    HyperLogLogs,
    Keys,
    Expiry,
    Hashes,
    Sets,
    SortedSets,
    Geo,
    Lists,
    Streams,
    Scans,
    Transactions,
    Scripts,
    PubSub,
    Connection,
    Server,
}

/// How a command uses keys. This decides which scopes it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Uses no keys, and is allowed before `AUTH`.
    Open,
    /// Uses no keys.
    Keyless,
    Read,
    Write,
    /// Writes, and its reply reveals a stored value, as with `GETSET`.
    Update,
    /// Runs a script, which may write. The token's scopes are checked again for each command that the script calls.
    Script,
}

impl Access {
    pub(crate) fn writes(self) -> bool {
        matches!(self, Self::Write | Self::Update | Self::Script)
    }

    fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Open | Self::Keyless | Self::Script => &[],
            Self::Read => &[Scope::Read],
            Self::Write => &[Scope::Write],
            Self::Update => &[Scope::Read, Scope::Write],
        }
    }
}

/// How a command differs from an ordinary one with its [`Access`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flag {
    /// Needs a batch of its own, so that the connection's earlier writes have already become ops, with dots, when the command runs.
    Alone,
    /// A scan over keys. It needs a thread of its own, because the store may skip many deleted records at each advance.
    Walks,
    /// Needs the exact number of keys.
    CountsKeys,
    /// A write that only removes or moves data, so the node accepts it when the disk is full. Redis marks other writes `denyoom`.
    AddsNothing,
    /// Deletes whole keys. It [shares no op](crate::exec::shared_op) with another client's earlier write of its key, so that
    /// `causeway undo` restores that write's value.
    DeletesKeys,
    /// A read whose reply clients don't cache, so the node does not [track](crate::tracking) its keys.
    Untracked,
    /// An earlier `CLIENT CACHING` still applies after this command.
    KeepsCaching,
    /// Has the subcommand `CLIENT CACHING`.
    ChoosesCaching,
    /// Marks its keys as recently used for eviction, even after `CLIENT NO-TOUCH`.
    Touches,
    /// Outside a transaction, the connection calls [`wait_for_peers`](super::wait_for_peers) before the command.
    WaitsForPeers,
    /// Like `WaitsForPeers`, but the command's first argument also says whether to wait for this node's own disk.
    WaitsForDisks,
    /// Outside a transaction, the connection calls [`wait_for_primary`](super::wait_for_primary) before the command.
    WaitsForPrimary,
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
    /// Is allowed while a client of RESP2 has subscriptions.
    ForSubscribers,
    /// Is also available on a port that is only a Sentinel.
    ForSentinel,
    /// Is hidden from `MONITOR`.
    Unmonitored,
    /// May have a protocol version as its first argument. `MONITOR` shows the version, and redacts the other arguments.
    /// The following commands are not parsed ahead, because the protocol version decides which commands a subscriber may send.
    NamesProtocol,
    /// May log the client out. So the connection parses the following commands only after this one has run.
    LogsOut,
    /// Ends the connection.
    Closes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subscription {
    Begins(Topic),
    Ends(Topic),
}

/// How the first arguments name a script.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptArgument {
    Source,
    Sha,
    /// The script's text follows the subcommand `LOAD`.
    Load,
}

/// The optional columns of a row.
impl CommandSpec {
    pub(super) const fn help(self, usage: &'static str, summary: &'static str) -> Self {
        Self { usage, summary, ..self }
    }

    pub(super) const fn causing(self, cause: KeyCause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    pub(super) const fn with(self, flags: &[Flag]) -> Self {
        match flags {
            [] => self,
            [flag, rest @ ..] => Self { flags: self.flags | 1 << *flag as u32, ..self }.with(rest),
        }
    }

    pub(super) const fn writing(self, kind: CollectionType, positions: ElementPositions) -> Self {
        Self { elements: Some((kind, positions)), ..self }
    }

    pub(super) const fn blocking(self, timeout: TimeoutPosition) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    pub(super) const fn subscribing(self, subscription: Subscription) -> Self {
        Self { subscription: Some(subscription), ..self }.with(&[Flag::Alone, Flag::ForSubscribers, Flag::NotInScripts])
    }

    pub(super) const fn naming(self, script: ScriptArgument) -> Self {
        Self { script: Some(script), ..self }
    }

    pub(super) const fn or_reading(self, name: &'static str) -> Self {
        Self { without_store: Some(name), ..self }
    }
}

impl CommandSpec {
    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags & 1 << flag as u32 != 0
    }

    /// Whether the command's arity allows this number of words, including the command's name.
    pub(crate) fn takes(&self, words: usize) -> bool {
        words as i64 == self.arity || (self.arity < 0 && words as i64 >= -self.arity)
    }

    /// Iterates over the keys among `args`, which are the words after the command's name.
    pub(crate) fn keys<'a>(&self, args: Words<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let positions = if self.key_positions.has_keys() { self.key_positions } else { KeyPositions::NoKeys };
        positions.select(args)
    }

    /// Iterates over the keys and the shard channels among `args`.
    pub(crate) fn names_with_slots<'a>(&self, args: Words<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.key_positions.select(args)
    }

    /// Returns the command's key; `None` if the command has none, or may use more than one.
    pub(crate) fn only_key<'a>(&self, mut args: Words<'a>) -> Option<&'a [u8]> {
        if self.key_positions == KeyPositions::OneKey {
            return args.next();
        }
        let mut keys = self.keys(args);
        keys.next().filter(|_| !self.key_positions.are_movable() && keys.next().is_none())
    }

    /// Returns the parts of each key that the read pool should load before the command runs. For a command that only reads, that
    /// is just the key's own record, because such a command can itself run on the read pool.
    pub(crate) fn wanted_parts(&self, args: Words<'_>) -> Vec<KeyPart> {
        if let Some((kind, positions)) = self.elements {
            let names = positions.select(args).take(MAX_LOADED_RECORDS);
            return names.map(|name| KeyPart::Element(Name::new(kind, name))).collect();
        }
        vec![match (self.group, self.access) {
            (Group::Scripts, _) | (Group::Keys, Access::Update) => return vec![KeyPart::Value, KeyPart::Ends],
            (_, Access::Read) | (Group::Expiry, _) => KeyPart::Nothing,
            (Group::Strings | Group::Counters | Group::Bits | Group::HyperLogLogs, Access::Update) => KeyPart::Value,
            (Group::Strings | Group::Counters | Group::Bits | Group::HyperLogLogs, _) => KeyPart::Nothing,
            _ => KeyPart::Ends,
        }]
    }

    /// Whether the command may change server state other than keys. If its batch ran again, such a command could give a different
    /// reply.
    pub(crate) fn may_change_server(&self) -> bool {
        matches!(self.name, "client" | "config" | "slowlog")
    }

    /// Whether the client has the command's scopes, and may use its keys or shard channels.
    pub(crate) fn is_allowed(&self, call: &Call, args: Words) -> bool {
        let flushed = (self.name == "flushdb").then_some(call.session.database);
        self.access.scopes().iter().all(|scope| call.session.has(*scope))
            && (!self.flushes() || super::scans::check_flush(call, flushed).is_ok())
            && self.key_positions.select(args).all(|key| call.key_in(call.session.database, key).is_ok())
    }

    /// Whether a client with [tracking](crate::tracking) on may cache the reply. A script counts as a read of the keys that it
    /// names.
    pub(crate) fn is_tracked(&self) -> bool {
        matches!(self.access, Access::Read | Access::Script) && !self.has(Flag::Untracked)
    }

    pub(crate) fn flushes(&self) -> bool {
        self.cause == Some(KeyCause::Flush)
    }

    /// Whether the command may change a key.
    pub(crate) fn writes_keys(&self) -> bool {
        self.access.writes() && self.group != Group::PubSub
    }

    /// Whether the command may make the data grow.
    pub(crate) fn adds(&self) -> bool {
        self.writes_keys() && self.access != Access::Script && !self.has(Flag::AddsNothing)
    }

    /// Returns how long the command may block; `None` if it never does, or its timeout is invalid. The words begin with its name.
    pub(crate) fn timeout(&self, words: Words) -> Option<Duration> {
        self.timeout?.find(words)
    }

    pub(crate) fn may_block(&self) -> bool {
        self.timeout.is_some()
    }

    /// Whether the reply is about the node that runs the command.
    pub(crate) fn describes_node(&self) -> bool {
        self.group == Group::Server || (self.group == Group::PubSub && !self.access.writes())
    }

    /// Whether the command works on the client's connection, or on other connections of its node.
    pub(crate) fn needs_connection(&self) -> bool {
        self.group == Group::Connection && !self.is_for_scripts()
    }

    pub(crate) fn is_about_scripts(&self) -> bool {
        self.group == Group::Scripts
    }

    /// Whether a script may call the command.
    pub(crate) fn is_for_scripts(&self) -> bool {
        self.access != Access::Open && !self.has(Flag::NotInScripts) && !self.is_about_scripts()
    }

    /// Whether the command needs a batch of its own. A scan over keys does, because it takes long. So does a command such as `SELECT`,
    /// which changes the connection's state. A refused batch discards such changes, but the later commands rely on the `SELECT` even
    /// if an earlier write fails.
    pub(crate) fn runs_alone(&self) -> bool {
        self.has(Flag::Alone) || self.has(Flag::Walks) || self.group == Group::Connection
    }

    /// Returns how many of the command's key lookups count towards `keyspace_hits` and `keyspace_misses` in `INFO`. A command with
    /// one key counts only one lookup, even if it looks that key up several times.
    pub(crate) fn counted_lookups(&self) -> u64 {
        match (self.group, self.access) {
            (Group::Strings | Group::HyperLogLogs | Group::Keys, Access::Read) if self.arity < 0 => u64::MAX,
            (Group::Transactions | Group::Scripts, _) => 0,
            _ if self.has(Flag::Walks) => 0,
            (_, Access::Read) | (Group::Strings, Access::Update) => 1,
            _ => 0,
        }
    }

    pub(crate) fn call(&self, call: &mut Call) -> Result<Reply> {
        if !call.session.is_authenticated && self.access != Access::Open {
            return Err(coded("NOAUTH", "Authentication required."));
        }
        self.access.scopes().iter().try_for_each(|scope| call.require(*scope))?;
        if call.supervisor.is_loading {
            super::loading::check(call)?;
        }
        call.keys.count_read(0)?;
        call.keys.set_cause(self.cause);
        let args = call.args.clone();
        (self.handler)(call).map_err(|error| self.attribute(error, args).in_database(call.session.database))
    }

    /// If `error` is a refusal by a limit, adds this command's name and first key to it.
    pub(crate) fn attribute(&self, error: CommandError, args: Words) -> CommandError {
        error.of_command(self.name, self.keys(args).next())
    }
}
