//! The requests for sessions. Each value is a number, with a bit for each write that has made it.

use std::collections::BTreeSet;

use causeway_checker::data_types::{FOREVER, Millis, NAMES, RedisCommand, Scalar, ValueKind};
use causeway_checker::invalidations::Token;
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::{
    Add, Change, ExpiryChange, KeyCause, KeyStates, Keyspace, NameRange, ShownValue, Value, whole_number,
};
use fastrand::Rng;

use super::cache_commands::tokens_of_sum;
use crate::data_types::ports::{self, READABLE};
use crate::schedule::pick;

const VALID: &str = "the commands are valid and small";

/// The requests that a scenario has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionUse {
    All,
    NoExpiry,
    /// No delete, and no expiry.
    NoLoss,
    /// The first request begins a session with this time to live. The others renew it at nodes that show it.
    Renewals(Millis),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SessionRequest {
    /// One op with up to three commands, in the order of these fields.
    Redis {
        delete: Option<SessionDelete>,
        write: Option<SessionWrite>,
        ttl: Option<Millis>,
    },
    /// `RENAME` to the other key. The op then gives all values there its own token.
    Rename,
    Http {
        write: HttpWrite,
        has_context: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SessionDelete {
    Key,
    Field(usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SessionWrite {
    Set,
    Increment,
    SetField(usize),
    /// Makes a hash that needs a bulk delete.
    SetAllFields,
    IncrementField(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum HttpWrite {
    Put,
    Add,
    Delete,
}

impl SessionUse {
    /// `hashes` says how many of four writes go to a hash.
    pub(super) fn any_request(self, rng: &mut Rng, hashes: u8) -> SessionRequest {
        let field = rng.usize(0..2);
        let write = Some(if rng.u8(0..4) < hashes {
            use SessionWrite::{IncrementField, SetAllFields, SetField};
            *pick(rng, &[SetField(field), SetField(field), SetField(field), SetAllFields, IncrementField(field)])
        } else {
            *pick(rng, &[SessionWrite::Set, SessionWrite::Set, SessionWrite::Increment])
        });
        let ttl = match self {
            Self::All => rng.bool().then(|| *pick(rng, &[1_000, 60_000, 3_600_000, 86_400_000])),
            Self::NoExpiry | Self::NoLoss => None,
            Self::Renewals(ttl) => Some(ttl),
        };
        let may_delete = matches!(self, Self::All | Self::NoExpiry);
        let has_context = rng.bool();
        match rng.u8(0..20) {
            0..3 if may_delete => SessionRequest::Redis { delete: Some(SessionDelete::Key), write: None, ttl: None },
            3..5 if may_delete => SessionRequest::Redis { delete: Some(SessionDelete::Key), write, ttl },
            5..7 if may_delete => {
                let write = write.filter(|_| rng.u8(0..4) == 0);
                SessionRequest::Redis { delete: Some(SessionDelete::Field(field)), write, ttl: None }
            }
            7 if may_delete => SessionRequest::Rename,
            8 if may_delete => SessionRequest::Http { write: HttpWrite::Delete, has_context },
            9 if ttl.is_none() => SessionRequest::Http { write: HttpWrite::Put, has_context },
            10 if ttl.is_none() => SessionRequest::Http { write: HttpWrite::Add, has_context: false },
            9..12 if ttl.is_some() => SessionRequest::Redis { delete: None, write: None, ttl },
            _ => SessionRequest::Redis { delete: None, write, ttl },
        }
    }
}

impl SessionDelete {
    /// Returns whether the command counts as a delete of the key.
    pub(super) fn execute(self, keys: &mut Keyspace<'_>, key: &str) -> bool {
        let had_value = has_value(keys, key);
        match self {
            Self::Key => ports::execute(keys, key, RedisCommand::Del),
            Self::Field(name) => ports::execute(keys, key, RedisCommand::Remove(ValueKind::Hash, name)),
        };
        matches!(self, Self::Key) || (had_value && !has_value(keys, key))
    }
}

impl SessionWrite {
    /// Returns `false` if the key has another type.
    pub(super) fn execute(self, keys: &mut Keyspace<'_>, key: &str, token: Token) -> bool {
        let is_hash = keys.get(key).expect(VALID).map(|item| !item.is_string());
        let value = Scalar::Number(1 << token);
        let put = |name| RedisCommand::Put(ValueKind::Hash, name, value);
        let commands = match (self, is_hash) {
            (Self::Set, _) => vec![RedisCommand::Set { value, ttl: Some(FOREVER), only_if_absent: false }],
            (Self::Increment, None | Some(false)) => vec![RedisCommand::IncrBy(1 << token)],
            (Self::Increment, Some(true)) | (_, Some(false)) => return false,
            (Self::SetField(name), _) => vec![put(name)],
            (Self::SetAllFields, _) => (0..NAMES).map(put).collect(),
            (Self::IncrementField(name), _) => vec![RedisCommand::Raise(ValueKind::Hash, name, 1 << token)],
        };
        commands.into_iter().for_each(|command| _ = ports::execute(keys, key, command));
        true
    }
}

impl HttpWrite {
    pub(super) fn change(self, token: Token) -> Change {
        match self {
            Self::Put => Change::Set(Value::from((1_i64 << token).to_string()), ExpiryChange::UNLIMITED),
            Self::Add => Change::Add(Add::new(1 << token, None)),
            Self::Delete => Change::Delete,
        }
    }
}

/// Returns whether the source had a value.
pub(super) fn rename(keys: &mut Keyspace<'_>, from: &str, to: &str, token: Token) -> bool {
    let Some(item) = keys.get(from).expect(VALID) else { return false };
    keys.set_cause(Some(KeyCause::Rename));
    keys.copy(from, to).and_then(|()| keys.delete_stored(from)).expect(VALID);
    keys.set_cause(None);
    if item.is_string() { SessionWrite::Set } else { SessionWrite::SetAllFields }.execute(keys, to, token)
}

pub(super) fn has_value(keys: &Keyspace<'_>, key: &str) -> bool {
    keys.outline(key).expect(VALID).is_some()
}

/// Returns the tokens that either port shows at this time.
pub(super) fn tokens(records: &dyn KeyStates, key: &str, now: WallMs) -> BTreeSet<Token> {
    let on_redis = Keyspace::new(records, ports::LIMITS, now).get(key).expect(READABLE).map(|item| item.value);
    let on_http = records.siblings(key).expect(READABLE).show(now);
    let of_number = |bytes: &[u8]| tokens_of_sum(whole_number(bytes).expect("each value is a number").into());
    let mut tokens = BTreeSet::new();
    for value in on_http.iter().map(|sibling| &sibling.value).chain(&on_redis) {
        let ShownValue::Collection(hash) = value else {
            tokens.extend(of_number(&value.bytes()));
            continue;
        };
        for field in hash.elements(key, records, &NameRange::of(Hash)) {
            tokens.extend(of_number(&field.expect(READABLE).value));
        }
    }
    tokens
}
