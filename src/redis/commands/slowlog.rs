//! `SLOWLOG`. A client sees the commands of its own token. With the scope `status` it sees the names of the others, too, and
//! with `admin` their arguments.

use causeway_net::security::auth::Scope;

use super::server::subcommand_error;
use crate::call::Call;
use crate::error::{Result, error};
use crate::reply::{OK, Reply};
use crate::slow_log::SlowEntry;

const DEFAULT_COUNT: i64 = 10;

pub(super) fn slowlog(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let mut entries = call.server.slow_log.entries();
    entries.retain(|entry| call.has(Scope::Status) || call.may_manage(entry.grant.as_ref()));
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"len", 0) => Ok(entries.len().into()),
        (b"get", arguments @ (0 | 1)) => {
            let count = if arguments == 0 { Ok(DEFAULT_COUNT) } else { call.integer_between(-1, i64::MAX) };
            let count = count.map_err(|_| error("count should be greater than or equal to -1"))?;
            entries.truncate(count.try_into().unwrap_or(usize::MAX));
            Ok(Reply::array(entries.iter().map(|entry| describe(call, entry))))
        }
        (b"reset", 0) => {
            call.require(Scope::Admin)?;
            call.server.slow_log.clear();
            Ok(OK)
        }
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn describe(call: &Call, entry: &SlowEntry) -> Reply {
    let words = if call.may_manage(entry.grant.as_ref()) { &entry.words[..] } else { &entry.words[..1] };
    Reply::array([
        entry.id.into(),
        entry.unix_seconds.into(),
        entry.micros.into(),
        Reply::array(words.iter().map(Vec::as_slice)),
        entry.address[..].into(),
        entry.client_name.as_deref().unwrap_or_default().into(),
    ])
}
