//! The clients' commands on the product's keyspace, as the Redis port runs them.

use causeway_checker::ordered::ExactReply::{Flag, Number};
use causeway_checker::ordered::{DATABASES, ExactCommand, ExactReply, ExactWrite};
use causeway_protocol::types::CollectionType::List;
use causeway_protocol::types::{
    End, ExpiryChange, KeyVersion, Keyspace, KeyspaceError, KeyspaceLimits, NameRange, Ttl, whole_number,
};

pub(super) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 10, op_keys: 100, op_bytes: 1 << 20 };
pub(super) const VALID: &str = "the commands are valid and small";

const IDS: [&str; DATABASES] = ["0:ids", "1:ids"];
const LOCK: [&str; DATABASES] = ["0:lock", "1:lock"];
const JOBS: [&str; DATABASES] = ["0:jobs", "1:jobs"];
const REGISTER: [&str; DATABASES] = ["0:register", "1:register"];

fn number(bytes: &[u8]) -> u64 {
    whole_number(bytes).expect("clients write only numbers") as u64
}

fn get(keys: &Keyspace<'_>, key: &str) -> Option<u64> {
    keys.string(key).expect(VALID).map(|item| number(&item.value.bytes()))
}

pub(super) fn increment(keys: &mut Keyspace<'_>, key: &str) -> Option<u64> {
    keys.add(key, keys.string(key).expect(VALID), 1.into()).expect(VALID);
    get(keys, key)
}

/// Returns the value and the version of the register.
pub(super) fn watch(keys: &Keyspace<'_>, database: usize) -> (Option<u64>, Option<KeyVersion>) {
    (get(keys, REGISTER[database]), keys.version(REGISTER[database]).expect(VALID))
}

pub(super) fn jobs(keys: &Keyspace<'_>) -> Vec<u64> {
    let mut jobs = Vec::new();
    for key in JOBS {
        jobs.extend(keys.elements(key, List, &NameRange::of(List)).expect(VALID).flatten().map(|it| number(&it.value)));
    }
    jobs
}

pub(super) fn execute(
    keys: &mut Keyspace<'_>,
    ExactWrite { command, database, .. }: ExactWrite,
    value: &[u8],
    watched: Option<&KeyVersion>,
) -> Result<ExactReply, KeyspaceError> {
    Ok(match command {
        ExactCommand::TakeId => Number(increment(keys, IDS[database])),
        ExactCommand::Lock { .. } if keys.get(LOCK[database])?.is_some() => Flag(false),
        ExactCommand::Lock { ttl } => {
            keys.set(LOCK[database], value, ExpiryChange::Set(Ttl::Millis(ttl)))?;
            Flag(true)
        }
        ExactCommand::Unlock { holder } => Flag(get(keys, LOCK[database]) == holder && keys.delete(LOCK[database])?),
        ExactCommand::PushJob => {
            keys.push(JOBS[database], End::Last, value)?;
            Number(Some(keys.len(JOBS[database], List)?))
        }
        ExactCommand::PopJob => Number(keys.pop(JOBS[database], List, End::First)?.map(|job| number(&job.value))),
        ExactCommand::Swap { .. } if keys.version(REGISTER[database])?.as_ref() != watched => Flag(false),
        ExactCommand::Swap { .. } => {
            keys.set(REGISTER[database], value, ExpiryChange::Set(Ttl::Unlimited))?;
            Flag(true)
        }
    })
}
