//! One database of one Redis server, which has run the acknowledged commands.

use super::ExactCommand::{self, Lock, PopJob, PushJob, Swap, TakeId, Unlock};
use super::ExactReply::{self, Flag, Number};
use super::{CommandRun, Millis};

#[derive(Default)]
pub(super) struct SequentialRedis {
    last_id: u64,
    /// The holder, and when the lock expires.
    lock: Option<(u64, Millis)>,
    jobs: Vec<u64>,
    popped: Vec<u64>,
    register: Option<u64>,
    /// For each key, whether a command in doubt has run on it.
    in_doubt: [bool; 4],
}

fn key(command: ExactCommand) -> usize {
    match command {
        TakeId => 0,
        Lock { .. } | Unlock { .. } => 1,
        PushJob | PopJob => 2,
        Swap { .. } => 3,
    }
}

impl SequentialRedis {
    pub(super) fn doubt(&mut self, command: ExactCommand, reply: ExactReply) {
        self.in_doubt[key(command)] = true;
        match (command, reply) {
            (Unlock { holder }, _) => self.release(holder),
            // It merges as the newer of two concurrent values, and may expire first.
            (Lock { .. }, Flag(true)) => self.lock = None,
            _ => {}
        }
    }

    pub(super) fn is_certain(&self, command: ExactCommand) -> bool {
        !self.in_doubt[key(command)]
    }

    fn holder(&self, at: Millis) -> Option<u64> {
        self.lock.filter(|(_, expiry)| at < *expiry).map(|(holder, _)| holder)
    }

    fn release(&mut self, holder: Option<u64>) {
        self.lock.take_if(|(present, _)| Some(*present) == holder);
    }

    pub(super) fn reply(&self, command: ExactCommand, at: Millis) -> ExactReply {
        match command {
            TakeId => Number(Some(self.last_id + 1)),
            Lock { .. } => Flag(self.holder(at).is_none()),
            Unlock { holder } => Flag(holder.is_some() && self.holder(at) == holder),
            PushJob => Number(Some(self.jobs.len() as u64 + 1)),
            PopJob => Number(self.jobs.first().copied()),
            Swap { seen } => Flag(self.register == seen),
        }
    }

    /// Whether another client has what this reply gives.
    pub(super) fn has_given(&self, command: ExactCommand, run: &CommandRun) -> bool {
        match (command, run.reply) {
            (TakeId, Number(Some(id))) => id <= self.last_id,
            (Lock { .. }, Flag(true)) => self.holder(run.at).is_some(),
            (PopJob, Number(Some(job))) => self.popped.contains(&job),
            _ => false,
        }
    }

    pub(super) fn apply(&mut self, command: ExactCommand, run: &CommandRun) {
        let value = run.write as u64;
        match (command, run.reply) {
            (TakeId, Number(Some(id))) => self.last_id = id,
            (Lock { ttl }, Flag(true)) => self.lock = Some((value, run.at + ttl)),
            (Unlock { holder }, Flag(true)) => self.release(holder),
            (PushJob, _) => self.jobs.push(value),
            (PopJob, Number(Some(job))) => {
                self.jobs.retain(|other| *other != job);
                self.popped.push(job);
            }
            (Swap { .. }, Flag(true)) => self.register = Some(value),
            _ => {}
        }
    }
}
