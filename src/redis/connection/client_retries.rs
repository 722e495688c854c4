//! Prevents the automatic retries of client libraries from running a write twice.
//!
//! Libraries send commands again by themselves:
//!
//! | library | repeats | after |
//! |---|---|---|
//! | go-redis | the whole pipeline | a lost connection; `READONLY`, `TRYAGAIN` or `LOADING` for its first command |
//! | redis-client (Ruby) | the whole pipeline | a lost connection; `READONLY` as its first error |
//! | redis-py | the whole pipeline | a lost connection; `LOADING` or `NOAUTH` |
//! | ioredis, Lettuce | the commands without a reply | a lost connection |
//!
//! So a node never answers `TRYAGAIN` or `LOADING`, answers `READONLY` only in a pipeline of which no write runs, and
//! does not close a connection in a pipeline that has written, unless a write is in doubt. The protocol does not mark
//! the end of a pipeline. A node assumes that it has ended when a reply is ready, and the client has sent nothing more.
//!
//! If a write of the pipeline has run, the node refuses the later ones with `ERR` instead of `READONLY`. A node that stops
//! waits up to 2 s for such a pipeline. A blocking pop in that pipeline gets an error before the connection closes.

use crate::error::{CommandError, ErrorScope};

/// The outcome of the writes of a connection's current pipeline so far.
#[derive(Default, PartialEq, Eq)]
pub(crate) enum PipelineWrites {
    #[default]
    None,
    /// A write has run, or may have.
    Ran,
    /// A write got this `READONLY`. The later writes get it too, even if the node takes writes again.
    Refused(CommandError),
}

impl PipelineWrites {
    pub(crate) fn sticky_refusal(&self) -> Option<&CommandError> {
        if let Self::Refused(refusal) = self { Some(refusal) } else { None }
    }

    /// Records the error of a batch, and returns the error to send to the client.
    pub(crate) fn refuse(&mut self, error: CommandError) -> CommandError {
        match (&self, error.scope) {
            (Self::Ran, ErrorScope::Unwritable) => return CommandError { code: "ERR", ..error },
            (Self::None, ErrorScope::Unwritable) => *self = Self::Refused(error.clone()),
            (_, ErrorScope::OutcomeUnknown) => *self = Self::Ran,
            _ => {}
        }
        error
    }
}
