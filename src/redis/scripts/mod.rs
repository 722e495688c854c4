//! Lua scripts. `docs/redis/scripts.md` describes them for users.
//!
//! A script is [compiled](cache) once, and runs in the [`interpreter`] of the thread that runs its batch: a writer, or the
//! [`thread`] for scripts that can't write. Its commands work on the batch's keyspace ([`mod@run`]), and [`conversions`] turn
//! their replies into Lua values, and the script's result into a reply.
//!
//! All other writes wait for a script. So a script first gets a short trial. If it needs more, its batch is dropped, and runs
//! again in a long [turn](super::permit), which one script has at a time.
//!
//! Invariants:
//! - A script that passes its [`limits`], or whose command is refused, writes nothing. It can't catch that.
//! - A script can change nothing that the next script sees, except keys.
//! - The threads of the runtime run no Lua, and compile none.

mod cache;
mod compiler;
mod conversions;
mod counters;
mod decimal;
mod hooks;
mod interpreter;
pub mod libraries;
mod limits;
mod run;
mod thread;

use std::time::Duration;

use self::cache::ScriptCache;
pub(super) use self::cache::{load, precompile, sha_of};
pub(super) use self::run::run;
use self::thread::ScriptThread;

#[derive(Clone, Copy, Debug)]
pub struct ScriptLimits {
    /// Of a script, or of all scripts of a transaction.
    pub time: Duration,
    pub memory_bytes: usize,
}

/// What the scripts of a server share.
#[derive(Default)]
pub(super) struct Scripts {
    pub(super) cache: ScriptCache,
    pub(super) thread: ScriptThread,
}
