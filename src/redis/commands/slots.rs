//! Refuses commands for the keys of other shards, with the errors of Redis Cluster. The connection's pipeline checks
//! each command before it is queued, run or forwarded. A script's commands are checked while it runs.

use causeway_net::shards::{Shard, Sharding, hash_tag, slot_of};

use super::CommandSpec;
use crate::error::{CommandError, Result, coded, error};
use crate::wire::framing::Words;

const CROSS_SLOT: CommandError = coded("CROSSSLOT", "Keys in request don't hash to the same slot");

/// Returns the slot that all these names share, or `None` if there is no name. Fails if their slots differ.
fn common_slot<'a>(names: impl Iterator<Item = &'a [u8]>) -> Result<Option<u16>> {
    let mut slots = names.map(slot_of);
    let Some(first) = slots.next() else { return Ok(None) };
    if slots.all(|slot| slot == first) { Ok(Some(first)) } else { Err(CROSS_SLOT) }
}

/// Returns the slot of a command, or `None` if it has neither keys nor shard channels. Fails with `MOVED` if another shard owns
/// the slot.
pub(crate) fn check(sharding: &Sharding, spec: &CommandSpec, args: Words) -> Result<Option<u16>> {
    let slot = match spec.only_key(args.clone()) {
        Some(key) => Some(slot_of(key)),
        None => common_slot(spec.names_with_slots(args))?,
    };
    let Some(slot) = slot else { return Ok(None) };
    match sharding.foreign_owner(slot) {
        None => Ok(Some(slot)),
        Some(Shard { host, port, .. }) => Err(CommandError { code: "MOVED", ..format!("{slot} {host}:{port}").into() }),
    }
}

/// The slots of a transaction's queued commands.
#[derive(Clone, Copy, Default)]
pub(crate) struct TransactionSlots {
    first: Option<u16>,
    has_others: bool,
}

impl TransactionSlots {
    pub(crate) fn add(&mut self, slot: Option<u16>) {
        self.has_others |= slot.is_some_and(|slot| *self.first.get_or_insert(slot) != slot);
    }

    pub(crate) fn check(self) -> Result<()> {
        if self.has_others { Err(CROSS_SLOT) } else { Ok(()) }
    }
}

/// Checks that all keys which a pattern of `SORT` can name are in the same slot as the sorted key. `option` is `BY` or `GET`.
pub(crate) fn check_pattern(option: &str, pattern: &[u8], key: &[u8]) -> Result<()> {
    let Some(star) = memchr::memchr(b'*', pattern) else { return Ok(()) };
    if hash_tag(&pattern[..star]).is_some_and(|tag| slot_of(tag) == slot_of(key)) {
        return Ok(());
    }
    Err(format!(
        "{option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
    )
    .into())
}

/// The slots that a running script may use.
#[derive(Clone, Copy)]
pub(crate) enum ScriptSlots {
    /// All slots of the shard.
    Any,
    /// Only the slot of the script's `KEYS`. If it has no `KEYS`, its first command with a key chooses the slot.
    One(Option<u16>),
}

impl ScriptSlots {
    pub(crate) fn admit(&mut self, sharding: &Sharding, spec: &CommandSpec, args: Words) -> Result<()> {
        let non_local = |_| error("Script attempted to access a non local key in a cluster node");
        if let (Self::One(chosen), Some(slot)) = (self, check(sharding, spec, args).map_err(non_local)?)
            && *chosen.get_or_insert(slot) != slot
        {
            return Err(error("Script attempted to access keys that do not hash to the same slot"));
        }
        Ok(())
    }
}
