//! The commands of a cache's clients. Each write leaves a token of its own, by which the oracle tells which writes have survived.

use std::collections::BTreeSet;

use causeway_checker::invalidations::{CacheStep, Token};
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::{
    ExpiryChange, KeyCause, KeyStates, Keyspace, KeyspaceError, NameRange, ShownValue, whole_number,
};
use fastrand::Rng;

use crate::data_types::ports::READABLE;
use crate::schedule::pick;

/// A string, a counter and a hash in the cache, and a string in a local database.
pub(super) const KEYS: [&str; 4] = ["db1/string", "db1/counter", "db1/hash", "local"];
pub(super) const COUNTER: usize = 1;
pub(super) const HASH: usize = 2;
pub(super) const CACHED_KEYS: usize = 3;
/// Each token takes one bit of a counter, which limits the number of tokens.
pub(super) const MAX_TOKENS: Token = 62;

#[derive(Clone, Copy, Debug)]
pub(super) enum CacheCommand {
    Set(usize),
    /// `APPEND`, `INCRBY` or `HSET`.
    Extend(usize),
    IncrementField,
    Delete(usize),
    Evict(usize),
    /// The last op of a flush. It spares the given key, which earlier ops of the flush have already scanned past. With a key,
    /// the flush is the only command of its op.
    Flush(Option<usize>),
}

pub(super) fn any_commands(rng: &mut Rng, hot_key: usize) -> Vec<CacheCommand> {
    let mut commands = Vec::new();
    for _ in 0..*pick(rng, &[1, 1, 1, 2]) {
        let key = if rng.bool() { hot_key } else { rng.usize(0..KEYS.len()) };
        commands.push(match (rng.u8(0..24), key) {
            (0..3, _) => CacheCommand::Delete(key),
            (3 | 4, ..CACHED_KEYS) => return vec![CacheCommand::Evict(key)],
            (5, _) if rng.bool() => return vec![CacheCommand::Flush(Some(key))],
            (5, _) => CacheCommand::Flush(None),
            (6..14, HASH) => CacheCommand::IncrementField,
            (14.., _) | (_, COUNTER) => CacheCommand::Extend(key),
            _ => CacheCommand::Set(key),
        });
    }
    commands
}

/// Runs a command, and returns its effect on each key for the oracle. A string stores each token as one byte.
pub(super) fn execute(
    keys: &mut Keyspace<'_>,
    command: CacheCommand,
    token: Token,
) -> Result<Vec<(usize, CacheStep)>, KeyspaceError> {
    let byte = [b'A' + token as u8];
    let (key, step) = match command {
        CacheCommand::Set(key) => {
            keys.set(KEYS[key], &byte, ExpiryChange::UNLIMITED)?;
            (key, CacheStep::Overwrite(token))
        }
        CacheCommand::Extend(COUNTER) => {
            keys.add(KEYS[COUNTER], keys.string(KEYS[COUNTER])?, 1 << token)?;
            (COUNTER, CacheStep::Extend(token))
        }
        CacheCommand::Extend(HASH) => {
            keys.put_element(KEYS[HASH], Hash, &byte, (1_u64 << token).to_string().as_bytes())?;
            (HASH, CacheStep::Extend(token))
        }
        CacheCommand::IncrementField => {
            keys.add_to_field(KEYS[HASH], b"sum", 1 << token)?;
            (HASH, CacheStep::Extend(token))
        }
        CacheCommand::Extend(key) => {
            let old = keys.string(KEYS[key])?;
            let bytes = [old.as_ref().map(|item| item.value.bytes()).unwrap_or_default(), byte[..].into()].concat();
            keys.set_cause(Some(KeyCause::Append));
            keys.update(KEYS[key], old.as_ref(), &bytes)?;
            keys.set_cause(None);
            // `APPEND` also replaces the concurrent strings, so the oracle counts it as an overwrite.
            (key, CacheStep::Overwrite(token))
        }
        CacheCommand::Delete(key) => keys.invalidate(KEYS[key]).map(|_| (key, CacheStep::Delete))?,
        CacheCommand::Evict(key) => (key, CacheStep::Evict),
        CacheCommand::Flush(passed) => {
            let deleted = (0..CACHED_KEYS).filter(|key| Some(*key) != passed);
            deleted.clone().try_for_each(|key| keys.delete(KEYS[key]).map(drop))?;
            keys.invalidate_database(1)?;
            let late = passed.filter(|key| *key < CACHED_KEYS).map(|key| (key, CacheStep::LateFlush));
            return Ok(deleted.map(|key| (key, CacheStep::Delete)).chain(late).collect());
        }
    };
    Ok(vec![(key, step)])
}

pub(super) fn tokens_of_sum(sum: i128) -> BTreeSet<Token> {
    assert!((0..1 << MAX_TOKENS).contains(&sum), "no increments make the sum {sum}");
    (0..MAX_TOKENS).filter(|token| sum >> token & 1 == 1).collect()
}

pub(super) fn tokens_of_value(value: &ShownValue) -> BTreeSet<Token> {
    match value {
        ShownValue::Counter(sum) => tokens_of_sum(*sum),
        string => string.bytes().iter().map(|byte| Token::from(byte - b'A')).collect(),
    }
}

/// Returns the tokens in all concurrent values of a key.
pub(super) fn tokens(records: &dyn KeyStates, key: &str) -> BTreeSet<Token> {
    let mut tokens = BTreeSet::new();
    for sibling in records.siblings(key).expect(READABLE).show(WallMs(0)).iter() {
        let ShownValue::Collection(hash) = &sibling.value else {
            tokens.extend(tokens_of_value(&sibling.value));
            continue;
        };
        for field in hash.elements(key, records, &NameRange::of(Hash)) {
            let sum = whole_number(&field.expect(READABLE).value).expect("each field is a number");
            tokens.extend(tokens_of_sum(sum.into()));
        }
    }
    tokens
}
