//! The context of a running command: its arguments, the state of its connection, and the keys.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use causeway_net::security::auth::{Grant, Scope};
use causeway_node::KeyReader;
use causeway_protocol::types::Keyspace;
use causeway_protocol::types::key_name::{DATABASES, stored_key};

use super::{CommandSpec, Flag, loading};
use crate::clients::session::SharedSession;
use crate::error::{NOT_AN_INTEGER, Result, SYNTAX, error, refusal, shown, within, wrong_arity};
use crate::limits::permit::BatchSupervisor;
use crate::server::ServerState;
use crate::wire::framing::Words;
use crate::wire::numbers::integer;

pub(crate) struct Call<'a, 'k> {
    pub(crate) spec: &'static CommandSpec,
    /// The arguments that the command has not taken yet.
    pub(crate) args: Words<'a>,
    pub(crate) session: &'a mut SharedSession,
    pub(crate) keys: &'a mut Keyspace<'k>,
    /// The reader for scans over many keys. It does not see the changes of this batch.
    pub(crate) reader: &'a KeyReader<'a>,
    pub(crate) server: &'a ServerState,
    /// When `EXEC` or the script began, if the command is part of one.
    pub(crate) transaction: Option<Instant>,
    pub(crate) is_in_script: bool,
    pub(crate) supervisor: &'a BatchSupervisor<'a>,
}

impl<'a> Call<'a, '_> {
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        self.args.next().ok_or(SYNTAX)
    }

    pub(crate) fn integer(&mut self) -> Result<i64> {
        integer(self.bytes()?).ok_or(NOT_AN_INTEGER)
    }

    pub(crate) fn integer_between(&mut self, min: i64, max: i64) -> Result<i64> {
        let number = Some(self.integer()?).filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| format!("value is out of range, value must between {min} and {max}").into())
    }

    /// Takes an integer that is at least `least`. Any other argument fails with the message `problem`.
    pub(crate) fn at_least(&mut self, least: u64, problem: &'static str) -> Result<u64> {
        let number = integer(self.bytes()?).and_then(|number| u64::try_from(number).ok());
        number.filter(|number| *number >= least).ok_or(error(problem))
    }

    /// Takes the optional count of a pop.
    pub(crate) fn pop_count(&mut self) -> Result<Option<u64>> {
        (self.args.len() > 0).then(|| self.at_least(0, "value is out of range, must be positive")).transpose()
    }

    /// Takes an option or a subcommand, in lower case.
    pub(crate) fn option(&mut self) -> Option<String> {
        self.args.next().map(|word| shown(word).to_ascii_lowercase())
    }

    pub(crate) fn database(&mut self) -> Result<usize> {
        let database = usize::try_from(self.integer_between(i32::MIN.into(), i32::MAX.into())?)
            .ok()
            .filter(|index| *index < DATABASES.len())
            .ok_or(error("DB index is out of range"))?;
        if self.spec.writes_keys() {
            loading::check_database(self, database)?;
        }
        self.supervisor.check_database(database).map(|()| database)
    }

    /// Takes a key from the arguments, and checks that the token covers it. Returns the key as the store names it, with the prefix
    /// of its database.
    pub(crate) fn key(&mut self) -> Result<Cow<'a, str>> {
        let name = self.bytes()?;
        self.key_in(self.session.database, name)
    }

    /// Takes all remaining arguments as keys.
    pub(crate) fn all_keys(&mut self) -> Result<Vec<Cow<'a, str>>> {
        self.next_keys(self.args.len() as u64)
    }

    pub(crate) fn next_keys(&mut self, count: u64) -> Result<Vec<Cow<'a, str>>> {
        let count = usize::try_from(count).ok().filter(|count| *count <= self.args.len()).ok_or(SYNTAX)?;
        self.check_key_count(count)?;
        (0..count).map(|_| self.key()).collect()
    }

    /// Returns the remaining arguments in pairs.
    pub(crate) fn pairs(&self) -> Result<impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone + use<'a>> {
        let mut args = self.args.clone();
        if !args.len().is_multiple_of(2) {
            return Err(wrong_arity(self.spec.name));
        }
        Ok((0..args.len() / 2).map(move |_| args.next().zip(args.next()).unwrap_or_default()))
    }

    pub(crate) fn check_key_count(&self, keys: usize) -> Result<()> {
        within(keys, self.server.options.limits.entries, "keys in a command", "CAUSEWAY_MAX_ENTRIES")
    }

    pub(crate) fn key_in<'n>(&self, database: usize, name: &'n [u8]) -> Result<Cow<'n, str>> {
        let key = stored_key(database, name);
        self.check_covered(&key, "the key")?;
        if !self.session.has_no_touch || self.spec.has(Flag::Touches) {
            self.server.node.caches().record_use(&key);
        }
        Ok(key)
    }

    /// Whether the client may use all keys with this prefix.
    pub(crate) fn covers(&self, prefix: &str) -> bool {
        self.session.grant.as_ref().is_none_or(|grant| grant.is_for(prefix))
    }

    /// Whether the client may see the commands of the connections that use `token`, and may end those connections.
    pub(crate) fn may_manage(&self, token: Option<&Arc<Grant>>) -> bool {
        token == self.session.grant.as_ref() || (self.session.has(Scope::Admin) && self.covers(""))
    }

    /// Refuses a key or a prefix that the token does not cover.
    pub(crate) fn check_covered(&self, text: &str, what: &str) -> Result<()> {
        let Some(grant) = self.session.grant.as_ref().filter(|grant| !grant.is_for(text)) else { return Ok(()) };
        let message = format!("the token '{}' does not cover {what} '{}'", grant.name(), shown(text.as_bytes()));
        Err(refusal("NOPERM", message))
    }

    pub(crate) fn require(&self, scope: Scope) -> Result<()> {
        let Some(grant) = self.session.grant.as_ref().filter(|grant| !grant.has(scope)) else { return Ok(()) };
        Err(refusal("NOPERM", format!("the token '{}' lacks the scope '{}'", grant.name(), scope.name())))
    }
}
