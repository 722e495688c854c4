//! The steps of a scenario.

use causeway_checker::data_types::{Millis, RedisCommand, Scalar, Side};

/// Numbers are nodes, unless they have a name.
#[derive(Clone, Debug)]
pub enum Move {
    /// Unless the node `commits`, the op stays staged until its next commit.
    Request {
        node: usize,
        call: KeyCall,
        commits: bool,
    },
    /// The node finishes the commit that it has begun, and begins one with the ops that it has staged since.
    NextCommit(usize),
    /// The client of HTTP reads at a node, and keeps the context.
    ReadContext(usize),
    /// `choice` selects one of the ops that the receiver lacks. It gets that op and those that it depends on.
    Deliver {
        from: usize,
        to: usize,
        choice: Option<usize>,
    },
    /// The receiver gets all ops that it lacks, but scans only the first slice of a bulk delete, and does not commit.
    BeginDelivery {
        from: usize,
        to: usize,
    },
    DeliverEverywhere,
    /// The node asks its peers, but for the one that is `unreachable`, for their clocks and ops. Then it reaps what is due.
    Remove {
        node: usize,
        unreachable: Option<usize>,
        gets_ops: bool,
    },
    BeginTransfer {
        from: usize,
        to: usize,
    },
    Install(usize),
    Restart(usize),
    Copy(usize),
    /// Starts the node on its copy, or on an empty volume if it has none.
    Restore(usize),
    Clock(usize, i64),
    Upgrade(usize),
}

/// A client's request. Numbers are keys.
#[derive(Clone, Debug)]
pub enum KeyCall {
    /// A pipeline or a `MULTI`.
    Commands(Vec<(usize, KeyCommand)>),
    /// `SET … EX` of the bytes that the key holds, if it holds only a string.
    SetAgain(usize, Millis),
    Put {
        key: usize,
        value: Scalar,
        ttl: Millis,
        has_context: bool,
    },
    Delete {
        key: usize,
        has_context: bool,
    },
    Touch(usize, Millis),
    Add(usize, i64, Option<Millis>),
}

/// A Redis command on a key. `to` is a second key.
#[derive(Clone, Copy, Debug)]
pub enum KeyCommand {
    Single(RedisCommand),
    /// `COPY … REPLACE`.
    Copy {
        to: usize,
    },
    Rename {
        to: usize,
    },
    /// `LMOVE`. The element gets a new name, because two nodes that move it leave it twice.
    MoveElement {
        to: usize,
        sides: [Side; 2],
        name: usize,
    },
}

impl From<RedisCommand> for KeyCommand {
    fn from(command: RedisCommand) -> Self {
        Self::Single(command)
    }
}
