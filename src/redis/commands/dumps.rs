//! `DUMP` and `RESTORE`, with which libraries rename a key across shards. The payload has Causeway's own format.

use causeway_protocol::format::FormatError;
use causeway_protocol::format::dump::{self, DumpWriter};
use causeway_protocol::types::{InvalidDump, KeyCause, Ttl};

use super::Call;
use super::expiry::ttl_until;
use crate::error::{CommandError, NOT_AN_INTEGER, Result, SYNTAX, coded, error, refusal};
use crate::wire::numbers::integer;
use crate::wire::reply::{OK, Reply};

const BAD_FORMAT: &str = "Bad data format";
const FOREIGN_PAYLOAD: CommandError = error(
    "DUMP payload version or checksum are wrong: a node restores only its own payloads; copy keys from Redis with 'causeway copy'",
);

pub(super) fn dump(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let mut payload = DumpWriter::default();
    let exists = call.keys.dump(&key, |item| call.supervisor.check_reply(payload.push(item)))?;
    Ok(if exists { payload.finish()[..].into() } else { Reply::Null })
}

#[derive(Default)]
struct RestoreOptions {
    may_replace: bool,
    has_absolute_time: bool,
}

impl RestoreOptions {
    /// `IDLETIME` and `FREQ` are checked, but have no effect.
    fn take(call: &mut Call) -> Result<Self> {
        let mut options = Self::default();
        let mut eviction_hint = None;
        while let Some(option) = call.option() {
            let (most, problem) = match &option[..] {
                "replace" => {
                    options.may_replace = true;
                    continue;
                }
                "absttl" => {
                    options.has_absolute_time = true;
                    continue;
                }
                "idletime" => (i64::MAX, "Invalid IDLETIME value, must be >= 0"),
                "freq" => (255, "Invalid FREQ value, must be >= 0 and <= 255"),
                _ => return Err(SYNTAX),
            };
            if *eviction_hint.get_or_insert_with(|| option.clone()) != option {
                return Err(SYNTAX);
            }
            if !(0..=most).contains(&call.integer()?) {
                return Err(error(problem));
            }
        }
        Ok(options)
    }
}

pub(super) fn restore(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let time = call.bytes()?;
    let payload = call.bytes()?;
    let options = RestoreOptions::take(call)?;
    if !options.may_replace && call.keys.outline(&key)?.is_some() {
        return Err(coded("BUSYKEY", "Target key name already exists."));
    }
    let ttl = match integer(time).ok_or(NOT_AN_INTEGER)? {
        ..0 => return Err(error("Invalid TTL value, must be >= 0")),
        0 => Some(Ttl::Unlimited),
        end if options.has_absolute_time => ttl_until(end, call.keys.now()),
        ms => ttl_until(ms.saturating_add_unsigned(call.keys.now().0), call.keys.now()),
    };
    call.keys.count_read(payload.len())?;
    let items = dump::decode(payload).map_err(|problem| match problem {
        FormatError::Malformed { .. } => error(BAD_FORMAT),
        _ => FOREIGN_PAYLOAD,
    })?;
    let Some(ttl) = ttl else { return Ok(call.keys.delete(&key).map(|_| OK)?) };
    call.keys.set_cause(Some(KeyCause::Copy));
    call.keys.restore(&key, items, ttl)?.map_err(|InvalidDump| refusal("ERR", BAD_FORMAT))?;
    Ok(OK)
}
