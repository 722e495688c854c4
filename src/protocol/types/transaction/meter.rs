//! Counts the work of a transaction. Each lookup, and each record of each walk, is a *step*. A [`Supervisor`] can stop a
//! command at any of them; it has the clock that this crate lacks.

use std::ops::{AddAssign, SubAssign};

use super::keyspace::Keyspace;
use super::limits::Result;

/// Reading so many bytes of a value counts as one more step.
const BYTES_PER_STEP: usize = 4 << 10;
const STEPS_PER_CHECK: u64 = 64;

/// Decides whether the commands of a transaction may go on.
pub trait Supervisor {
    /// Gets the number of all steps, after every few.
    fn check_steps(&self, steps: u64) -> Result<()>;

    /// Gets the size that the op has, or is about to have.
    fn check_op(&self, size: OpSize) -> Result<()>;
}

/// What an op writes or removes.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpSize {
    pub bytes: usize,
    pub keys: usize,
    pub elements: usize,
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

    pub fn steps(&self) -> u64 {
        self.steps.get()
    }

    /// Counts a step that reads so many bytes. The keyspace does that for all its own lookups and walks.
    pub fn step(&self, bytes: usize) -> Result<()> {
        let before = self.steps.get();
        let after = before + 1 + (bytes / BYTES_PER_STEP) as u64;
        self.steps.set(after);
        match self.supervisor {
            Some(supervisor) if after / STEPS_PER_CHECK > before / STEPS_PER_CHECK => supervisor.check_steps(after),
            _ => Ok(()),
        }
    }

    pub(super) fn ask_supervisor(&self, size: OpSize) -> Result<()> {
        self.supervisor.map_or(Ok(()), |supervisor| supervisor.check_op(size))
    }
}
