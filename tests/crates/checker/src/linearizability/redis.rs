//! A model of one Redis server, for the commands with which programs take ids, locks and jobs.
//!
//! Each token, job and value is a number that only one write of a history uses. No key expires.

/// A command, script or transaction that may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `INCR`.
    TakeId,
    /// A script that reads the last id, runs an empty loop so many times, and sets the next id.
    TakeIdByScript { busy_rounds: u64 },
    /// `SET NX`.
    Lock { token: u64 },
    /// A script that deletes the lock if it has this token.
    Unlock { token: u64 },
    /// `RPUSH`.
    Push { job: u64 },
    /// `INCR` and `RPUSH` in a transaction.
    PushWithId { job: u64 },
    /// `LPOP`.
    Pop,
    /// `BLPOP` with a timeout. A null means that the queue was empty at some time during the call.
    BlockingPop,
    /// `SET` in a transaction, after a `WATCH` at which the register had the value `seen`.
    Swap { seen: Option<u64>, value: u64 },
    /// `XADD` and `XLEN` in a transaction. The length tells the order of concurrent entries, which shortens the search.
    AddEntry { job: u64 },
    /// `XGROUP CREATE`, at the beginning of the stream.
    CreateGroup,
    /// `XREADGROUP` of one new entry.
    Deliver,
    /// `XAUTOCLAIM` of the first pending entry.
    Claim,
    /// `XACK`.
    Acknowledge { job: u64 },
    /// `DEL` of a key that never exists. The read after it must show all writes that were answered before.
    DeleteNothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Whether the command has changed anything.
    Changed(bool),
    Id(u64),
    Length(usize),
    IdAndLength(u64, usize),
    Job(Option<u64>),
    NoGroup,
    /// An error by which a node says that the command has not run. The model never gives it.
    Refused,
}

/// The keys that a history uses, as a read-only transaction shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Keys {
    pub last_id: u64,
    /// The token of the holder.
    pub lock: Option<u64>,
    pub register: Option<u64>,
    pub queue: Vec<u64>,
    /// The job of each entry.
    pub stream: Vec<u64>,
    pub group: Option<ConsumerGroup>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConsumerGroup {
    /// How many entries of the stream it has delivered.
    pub delivered: usize,
    /// The jobs that are delivered and not acknowledged, in the order of the stream.
    pub pending: Vec<u64>,
}

impl Keys {
    pub(super) fn run(&mut self, command: Command) -> Reply {
        match command {
            Command::TakeId | Command::TakeIdByScript { .. } => Reply::Id(self.take_id()),
            Command::Lock { token } => Reply::Changed(replace_if(&mut self.lock, None, Some(token))),
            Command::Unlock { token } => Reply::Changed(replace_if(&mut self.lock, Some(token), None)),
            Command::Push { job } => Reply::Length(append(&mut self.queue, job)),
            Command::PushWithId { job } => Reply::IdAndLength(self.take_id(), append(&mut self.queue, job)),
            Command::Pop | Command::BlockingPop => Reply::Job((!self.queue.is_empty()).then(|| self.queue.remove(0))),
            Command::Swap { seen, value } => Reply::Changed(replace_if(&mut self.register, seen, Some(value))),
            Command::AddEntry { job } => Reply::Length(append(&mut self.stream, job)),
            Command::CreateGroup => Reply::Changed(replace_if(&mut self.group, None, Some(ConsumerGroup::default()))),
            Command::Deliver => match &mut self.group {
                Some(group) => Reply::Job(group.deliver(&self.stream)),
                None => Reply::NoGroup,
            },
            Command::Claim => match &self.group {
                Some(group) => Reply::Job(group.pending.first().copied()),
                None => Reply::NoGroup,
            },
            Command::Acknowledge { job } => {
                Reply::Changed(self.group.as_mut().is_some_and(|group| group.acknowledge(job)))
            }
            Command::DeleteNothing => Reply::Changed(false),
        }
    }

    fn take_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl ConsumerGroup {
    fn deliver(&mut self, stream: &[u64]) -> Option<u64> {
        let job = *stream.get(self.delivered)?;
        self.delivered += 1;
        self.pending.push(job);
        Some(job)
    }

    fn acknowledge(&mut self, job: u64) -> bool {
        let was_pending = self.pending.contains(&job);
        self.pending.retain(|other| *other != job);
        was_pending
    }
}

/// Returns whether the key had the expected value.
fn replace_if<T: PartialEq>(key: &mut T, expected: T, new: T) -> bool {
    let is_expected = *key == expected;
    if is_expected {
        *key = new;
    }
    is_expected
}

/// Returns the new length.
fn append(jobs: &mut Vec<u64>, job: u64) -> usize {
    jobs.push(job);
    jobs.len()
}
