//! `EVAL`, `EVALSHA`, their `…_RO` forms, and `SCRIPT`. The module [`scripts`](crate::scripts) runs the scripts.
//!
//! To start a script, a token needs the scope `read` or `write`. The `…_RO` forms need `read`, and `SCRIPT FLUSH` needs
//! `write` for all keys. All scripts of a token without `write` run on a snapshot, like those of `EVAL_RO`.
//!
//! A node that takes no writes refuses a script at once if the script has a shebang without `no-writes`. It refuses a script
//! without a shebang only at the first write.

mod first_hit;
mod load;
mod run;

use causeway_net::security::auth::Scope;

use self::load::load;
pub(crate) use self::load::precompile;
use self::run::run;
use super::Call;
use super::server::subcommand_error;
use crate::error::{CommandError, Result, coded, error};
use crate::wire::reply::{OK, Reply};

const NO_SCRIPT: CommandError = coded("NOSCRIPT", "No matching script. Please use EVAL.");
const NO_DEBUGGER: CommandError =
    error("this server has no debugger, so it runs no script on this connection until SCRIPT DEBUG NO");

pub(super) fn eval(call: &mut Call, is_read_only: bool) -> Result<Reply> {
    require_keys(call)?;
    check_no_debugger(call)?;
    let source = call.bytes()?;
    let keys = key_count(call)?;
    let script = load(call, source)?;
    run(call, &script, keys, is_read_only)
}

pub(super) fn evalsha(call: &mut Call, is_read_only: bool) -> Result<Reply> {
    require_keys(call)?;
    check_no_debugger(call)?;
    let sha = call.bytes()?;
    let keys = key_count(call)?;
    let script = call.server.scripts.cache.find(sha).ok_or(NO_SCRIPT)?;
    run(call, &script, keys, is_read_only)
}

pub(super) fn script(call: &mut Call) -> Result<Reply> {
    require_keys(call)?;
    let cache = &call.server.scripts.cache;
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"load", 1) => {
            let source = call.bytes()?;
            let script = load(call, source)?;
            cache.pin(&script);
            Ok(script.sha[..].into())
        }
        (b"exists", 1..) => {
            call.check_key_count(call.args.len())?;
            Ok(Reply::array(call.args.clone().map(|sha| cache.find(sha).is_some())))
        }
        (b"flush", options) => {
            if options > 1 || !matches!(call.option().as_deref(), None | Some("sync" | "async")) {
                return Err(error("SCRIPT FLUSH only support SYNC|ASYNC option"));
            }
            // All clients share the script cache, so flushing it needs the rights of `FLUSHALL`.
            call.require(Scope::Write)?;
            call.check_covered("", "all keys with the prefix")?;
            cache.clear();
            Ok(OK)
        }
        (b"debug", 1) => {
            call.session.wants_debugger = call.option().as_deref() != Some("no");
            check_no_debugger(call).map(|()| OK)
        }
        (b"kill", 0) => Err(coded("NOTBUSY", "No scripts in execution right now.")),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

/// Refuses a token that can neither read nor write.
fn require_keys(call: &Call) -> Result<()> {
    if call.session.has(Scope::Write) { Ok(()) } else { call.require(Scope::Read) }
}

/// Refuses to run a script after `SCRIPT DEBUG`. `redis-cli --ldb` ignores the error of that command and sends its script anyway,
/// while its user expects that nothing is written.
fn check_no_debugger(call: &Call) -> Result<()> {
    if call.session.wants_debugger { Err(NO_DEBUGGER) } else { Ok(()) }
}

fn key_count(call: &mut Call) -> Result<usize> {
    let count = usize::try_from(call.integer()?).map_err(|_| error("Number of keys can't be negative"))?;
    if count <= call.args.len() { Ok(count) } else { Err(error("Number of keys can't be greater than number of args")) }
}
