//! Lua scripts. `docs/redis/scripts.md` describes them for users.
//!
//! A script is [compiled](cache) once, and runs in the [`interpreter`] of the thread that runs its batch: a writer, or the
//! [`thread`] for scripts that can't write. Its commands work on the batch's keyspace (`commands/scripting`), and [`conversions`] turn
//! their replies into Lua values, and the script's result into a reply.
//!
//! All other writes wait for a script. So a script first runs with a short time limit. If it needs more, its batch runs
//! again with a long [permit](crate::limits::permit), which only one script has at a time.
//!
//! Invariants:
//! - A script that exceeds its [`limits`], or whose command is refused, writes nothing. It can't catch these errors.
//! - A script can change nothing that the next script sees, except keys.
//! - The threads of the runtime run no Lua, and compile none.

pub(crate) mod cache;
pub(crate) mod compiler;
pub(crate) mod conversions;
pub(crate) mod counters;
mod decimal;
mod hooks;
pub(crate) mod interpreter;
pub mod libraries;
pub(crate) mod limits;
mod thread;

use self::cache::ScriptCache;
pub(crate) use self::cache::sha_of;
use self::thread::ScriptThread;
pub use crate::limits::ScriptLimits;

/// The cache and the thread that all scripts of a server share.
#[derive(Default)]
pub(crate) struct Scripts {
    pub(crate) cache: ScriptCache,
    pub(crate) thread: ScriptThread,
}
