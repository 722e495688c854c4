//! What a command works with: its arguments, its connection's session, and the keys.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Instant;

use causeway_net::security::auth::{Grant, Scope};
use causeway_node::KeyReader;
use causeway_protocol::causality::Dot;
use causeway_protocol::format::forwarding::AbsentKeys;
use causeway_protocol::types::key_name::{DATABASES, stored_key};
use causeway_protocol::types::{Key, KeyVersion, Keyspace, Span};
use causeway_util::budget::Lease;

use super::ServerState;
use super::commands::{BlockedPop, CommandSpec, Flag, loading};
use super::error::{NOT_AN_INTEGER, Result, SYNTAX, error, refusal, shown, within, wrong_arity};
use super::framing::Words;
use super::numbers::integer;
use super::permit::BatchSupervisor;
use super::reply::Resp;
use super::tracking::TrackingOptions;

/// A session that is copied when it is changed. So a batch that is refused leaves no trace, and most batches copy nothing.
#[derive(Clone, Default)]
pub(super) struct SharedSession(Arc<ClientSession>);

impl SharedSession {
    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl From<ClientSession> for SharedSession {
    fn from(session: ClientSession) -> Self {
        Self(session.into())
    }
}

impl Deref for SharedSession {
    type Target = ClientSession;

    fn deref(&self) -> &ClientSession {
        &self.0
    }
}

impl DerefMut for SharedSession {
    fn deref_mut(&mut self) -> &mut ClientSession {
        Arc::make_mut(&mut self.0)
    }
}

/// The state of a connection that commands change.
#[derive(Clone, Default)]
pub(super) struct ClientSession {
    pub(super) id: u64,
    pub(super) resp: Resp,
    pub(super) database: usize,
    pub(super) name: Option<Arc<str>>,
    pub(super) library: Option<Arc<ClientLibrary>>,
    pub(super) is_authenticated: bool,
    /// `None` before `AUTH`, and on a node without tokens.
    pub(super) grant: Option<Arc<Grant>>,
    pub(super) watched: Option<Arc<Watchlist>>,
    /// Whether the client has asked for the debugger of scripts, whose writes Redis would undo.
    pub(super) wants_debugger: bool,
    /// The ops for which `WAIT` waits: the op of the last write. If that write changed nothing, all ops that it could read.
    pub(super) last_write: Arc<[Dot]>,
    /// The numbers of subscriptions, by [topic](super::pubsub::Topic).
    pub(super) subscriptions: [usize; 3],
    /// Whether the client has subscribed to a channel of Sentinel.
    pub(super) is_sentinel_subscriber: bool,
    pub(super) unfinished: Option<UnfinishedCommand>,
    pub(super) reply_mode: ReplyMode,
    pub(super) tracking: Option<Arc<TrackingOptions>>,
    /// Whether `CLIENT CACHING` applies to the next command or transaction.
    pub(super) has_chosen_caching: bool,
    pub(super) is_monitor: bool,
    /// Set by `CLIENT NO-TOUCH`: the client's reads keep no key in a cache.
    pub(super) has_no_touch: bool,
    /// Set by `CLIENT NO-EVICT`, but only reported. The node still closes a slow reader, because other clients wait for its memory.
    pub(super) has_no_evict: bool,
    /// Whether the connection ends without another reply: its client has killed it, or a write is in doubt.
    pub(super) is_killed: bool,
}

/// What a client has chosen with `CLIENT REPLY`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ReplyMode {
    #[default]
    On,
    Off,
    /// Neither `CLIENT REPLY SKIP` gets a reply, nor the command after it.
    SkipTwo,
    SkipOne,
}

/// The state of a command that has no reply yet. Its batch ends with it, and the next batch calls it again.
#[derive(Clone)]
pub(super) enum UnfinishedCommand {
    /// A flush that takes several ops; with the last key that it has passed.
    Flush(Key),
    /// A flush of several ops has written the last one, and lacks only its reply.
    Flushed,
    /// A removal that takes several ops; with the spans that are left, and how many elements it has removed.
    Removal(Arc<[Span]>, u64),
    /// A command for a consumer group that takes several ops; with how many pending entries it has removed.
    GroupChange(usize),
    Pop(Arc<BlockedPop>),
}

/// The name and version that a library has sent with `CLIENT SETINFO`.
#[derive(Clone, Default)]
pub(super) struct ClientLibrary {
    pub(super) name: String,
    pub(super) version: String,
}

#[derive(Clone, Default)]
pub(super) struct Watchlist {
    pub(super) keys: BTreeMap<Key, KeyVersion>,
    /// Those of the keys that had no value.
    pub(super) absent: Vec<AbsentKeys>,
    pub(super) memory_bytes: usize,
    pub(super) lease: Option<Arc<Lease>>,
}

impl ClientSession {
    pub(super) fn new(id: u64, server: &ServerState) -> Self {
        Self { id, is_authenticated: server.options.clients.tokens().is_none(), ..Self::default() }
    }

    pub(super) fn has(&self, scope: Scope) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(scope))
    }

    /// Whether the token may read all keys, which `MONITOR` requires.
    pub(super) fn may_monitor(&self) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(Scope::Read) && grant.is_for(""))
    }

    /// Clears the unfinished command, and returns its state if it is a blocking command that has waited.
    pub(super) fn take_blocked(&mut self) -> Option<Arc<BlockedPop>> {
        if let UnfinishedCommand::Pop(blocked) = self.unfinished.take()? { Some(blocked) } else { None }
    }

    /// Whether a command has written some of its ops, and has more to write.
    pub(super) fn is_partly_written(&self) -> bool {
        use UnfinishedCommand::{Flush, Flushed, GroupChange, Removal};
        matches!(self.unfinished, Some(Flush(_) | Flushed | Removal(..) | GroupChange(_)))
    }

    /// Whether the connection must be able to tell its own writes by their dot.
    pub(super) fn needs_own_op(&self) -> bool {
        self.tracking.as_ref().is_some_and(|options| options.skips_own_writes)
    }

    pub(super) fn skips_reply(&self) -> bool {
        self.reply_mode == ReplyMode::SkipOne
    }

    /// Notes the end of a batch whose replies the client does not get.
    pub(super) fn record_skipped_replies(&mut self) {
        match self.reply_mode {
            ReplyMode::SkipTwo => self.reply_mode = ReplyMode::SkipOne,
            ReplyMode::SkipOne => self.reply_mode = ReplyMode::On,
            ReplyMode::On | ReplyMode::Off => {}
        }
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Whether the client has subscriptions in RESP2. It may then send only a few commands, because replies look like messages.
    pub(super) fn is_in_subscriber_mode(&self) -> bool {
        self.is_subscribed() && self.resp == Resp::Two
    }
}

pub(super) struct Call<'a, 'k> {
    pub(super) spec: &'static CommandSpec,
    /// The arguments that the command has not taken yet.
    pub(super) args: Words<'a>,
    pub(super) session: &'a mut SharedSession,
    pub(super) keys: &'a mut Keyspace<'k>,
    /// The reader for walks over many keys. It does not see the changes of this batch.
    pub(super) reader: &'a KeyReader<'a>,
    pub(super) server: &'a ServerState,
    /// When `EXEC` or the script began, if the command is part of one.
    pub(super) transaction: Option<Instant>,
    pub(super) is_in_script: bool,
    pub(super) supervisor: &'a BatchSupervisor<'a>,
}

impl<'a> Call<'a, '_> {
    pub(super) fn bytes(&mut self) -> Result<&'a [u8]> {
        self.args.next().ok_or(SYNTAX)
    }

    pub(super) fn integer(&mut self) -> Result<i64> {
        integer(self.bytes()?).ok_or(NOT_AN_INTEGER)
    }

    pub(super) fn integer_between(&mut self, min: i64, max: i64) -> Result<i64> {
        let number = Some(self.integer()?).filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| format!("value is out of range, value must between {min} and {max}").into())
    }

    /// Takes a whole number that is at least `least`. Any other argument fails with the message `problem`.
    pub(super) fn at_least(&mut self, least: u64, problem: &'static str) -> Result<u64> {
        let number = integer(self.bytes()?).and_then(|number| u64::try_from(number).ok());
        number.filter(|number| *number >= least).ok_or(error(problem))
    }

    /// Takes the optional count of a pop.
    pub(super) fn pop_count(&mut self) -> Result<Option<u64>> {
        (self.args.len() > 0).then(|| self.at_least(0, "value is out of range, must be positive")).transpose()
    }

    /// Takes an option or a subcommand, in lower case.
    pub(super) fn option(&mut self) -> Option<String> {
        self.args.next().map(|word| shown(word).to_ascii_lowercase())
    }

    pub(super) fn database(&mut self) -> Result<usize> {
        let database = usize::try_from(self.integer_between(i32::MIN.into(), i32::MAX.into())?)
            .ok()
            .filter(|index| *index < DATABASES.len())
            .ok_or(error("DB index is out of range"))?;
        if self.spec.writes_keys() {
            loading::check_database(self, database)?;
        }
        self.supervisor.check_database(database).map(|()| database)
    }

    /// Takes a key, and returns it as the store has it.
    pub(super) fn key(&mut self) -> Result<Cow<'a, str>> {
        let name = self.bytes()?;
        self.key_in(self.session.database, name)
    }

    /// Takes all remaining arguments as keys.
    pub(super) fn all_keys(&mut self) -> Result<Vec<Cow<'a, str>>> {
        self.next_keys(self.args.len() as u64)
    }

    pub(super) fn next_keys(&mut self, count: u64) -> Result<Vec<Cow<'a, str>>> {
        let count = usize::try_from(count).ok().filter(|count| *count <= self.args.len()).ok_or(SYNTAX)?;
        self.check_key_count(count)?;
        (0..count).map(|_| self.key()).collect()
    }

    /// Returns the remaining arguments in pairs.
    pub(super) fn pairs(&self) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a>> {
        let mut args = self.args.clone();
        if !args.len().is_multiple_of(2) {
            return Err(wrong_arity(self.spec.name));
        }
        Ok(std::iter::from_fn(move || args.next().zip(args.next())))
    }

    pub(super) fn check_key_count(&self, keys: usize) -> Result<()> {
        within(keys, self.server.options.limits.entries, "keys in a command", "CAUSEWAY_MAX_ENTRIES")
    }

    pub(super) fn key_in<'n>(&self, database: usize, name: &'n [u8]) -> Result<Cow<'n, str>> {
        let key = stored_key(database, name);
        self.check_covered(&key, "the key")?;
        if !self.session.has_no_touch || self.spec.has(Flag::Touches) {
            self.server.node.caches().note_use(&key);
        }
        Ok(key)
    }

    /// Whether the client may use all keys with this prefix.
    pub(super) fn covers(&self, prefix: &str) -> bool {
        self.session.grant.as_ref().is_none_or(|grant| grant.is_for(prefix))
    }

    /// Whether the client may see the commands of the connections that use `token`, and may end those connections.
    pub(super) fn may_manage(&self, token: Option<&Arc<Grant>>) -> bool {
        token == self.session.grant.as_ref() || (self.session.has(Scope::Admin) && self.covers(""))
    }

    /// Refuses a key or a prefix that the token does not cover.
    pub(super) fn check_covered(&self, text: &str, what: &str) -> Result<()> {
        let Some(grant) = self.session.grant.as_ref().filter(|grant| !grant.is_for(text)) else { return Ok(()) };
        let message = format!("the token '{}' does not cover {what} '{}'", grant.name(), shown(text.as_bytes()));
        Err(refusal("NOPERM", message))
    }

    pub(super) fn require(&self, scope: Scope) -> Result<()> {
        let Some(grant) = self.session.grant.as_ref().filter(|grant| !grant.has(scope)) else { return Ok(()) };
        Err(refusal("NOPERM", format!("the token '{}' lacks the scope '{}'", grant.name(), scope.name())))
    }
}
