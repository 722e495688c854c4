//! Counts the work of a transaction. Each lookup, and each record of each walk, is a *unit of work*. A [`Supervisor`] checks the
//! count at intervals and can stop the command; the supervisor has the clock that this crate lacks.

use std::ops::{AddAssign, SubAssign};

use super::collection_draft::ELEMENT_BYTES;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::{Entry, Value};

/// A read costs one unit of work, plus one more for each this many bytes that it returns.
pub(super) const BYTES_PER_WORK_UNIT: usize = 4 << 10;
const WORK_PER_CHECK: u64 = 64;

/// Decides whether the commands of a transaction may continue.
pub trait Supervisor {
    /// The keyspace calls this after every few units of work, with the transaction's total. An error stops the command.
    fn check_work(&self, work: u64) -> Result<()>;

    /// The keyspace calls this with the size that the op has, or is about to have. An error stops the command.
    fn check_op(&self, size: OpSize) -> Result<()>;
}

/// The amount of data that an op writes or deletes.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpSize {
    pub bytes: usize,
    pub keys: usize,
    pub elements: usize,
}

impl OpSize {
    /// The fixed overhead in bytes that each key and each element adds to the op's [weight](Self::weight), the size that memory
    /// limits use. Without it, the limits would underestimate many small writes, which take much more memory than their content.
    pub const KEY_WEIGHT: usize = 320;
    const ELEMENT_WEIGHT: usize = 128;

    /// Estimates the size that a transaction had counted for its changes, from the op's `entries` (one for each changed key). The
    /// transaction did not count the resets and counter shards that the node added when it built the op, so the estimate leaves
    /// them out, too.
    pub fn of_entries(entries: &[Entry]) -> Self {
        let string_bytes =
            |value: &Option<Value>| value.as_ref().and_then(Value::string).map_or(0, |it| it.as_bytes().len());
        let mut size = Self { keys: entries.len(), ..Self::default() };
        for entry in entries {
            size.bytes += entry.key.len() + string_bytes(&entry.value);
            size.elements += entry.elements.len();
            for element in &entry.elements {
                let long_name = element.meta.as_ref().and_then(|meta| meta.name.as_deref());
                size.bytes +=
                    ELEMENT_BYTES + long_name.unwrap_or(element.name.as_bytes()).len() + string_bytes(&element.value);
            }
        }
        size
    }

    /// Returns the *weight*, the size that memory limits use: the number of written bytes, plus a fixed overhead for each key and
    /// element.
    pub fn weight(self) -> usize {
        self.bytes + self.keys * Self::KEY_WEIGHT + self.elements * Self::ELEMENT_WEIGHT
    }
}

impl AddAssign for OpSize {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.keys += other.keys;
        self.elements += other.elements;
    }
}

impl SubAssign for OpSize {
    fn sub_assign(&mut self, other: Self) {
        self.bytes -= other.bytes;
        self.keys -= other.keys;
        self.elements -= other.elements;
    }
}

impl<'a> Keyspace<'a> {
    pub fn supervised_by(mut self, supervisor: &'a dyn Supervisor) -> Self {
        self.supervisor = Some(supervisor);
        self
    }

    pub fn work(&self) -> u64 {
        self.work.get()
    }

    /// Fails early if the supervisor would not allow `work` more units of work.
    pub fn expect_work(&self, work: u64) -> Result<()> {
        match self.supervisor {
            Some(supervisor) if work > WORK_PER_CHECK => supervisor.check_work(self.work.get() + work),
            _ => Ok(()),
        }
    }

    /// Counts the work of one read of `bytes` bytes. The keyspace calls this for all its own lookups and walks.
    #[inline]
    pub fn count_read(&self, bytes: usize) -> Result<()> {
        self.add_work(1 + (bytes / BYTES_PER_WORK_UNIT) as u64)
    }

    #[inline]
    pub(super) fn add_work(&self, work: u64) -> Result<()> {
        let before = self.work.get();
        let after = before + work;
        self.work.set(after);
        match self.supervisor {
            Some(supervisor) if after / WORK_PER_CHECK > before / WORK_PER_CHECK => supervisor.check_work(after),
            _ => Ok(()),
        }
    }

    pub(super) fn ask_supervisor(&self, size: OpSize) -> Result<()> {
        self.supervisor.map_or(Ok(()), |supervisor| supervisor.check_op(size))
    }
}
