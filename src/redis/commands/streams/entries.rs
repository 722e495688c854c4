//! Adding, listing and removing the entries of a stream.

use causeway_protocol::types::{End, NewId, StreamId};

use super::{entries_reply, exists, id_number, parse_id, range_end, range_start, take_count, take_ids};
use crate::commands::Call;
use crate::error::{NO_SUCH_KEY, Result, SYNTAX, error, wrong_arity};
use crate::wire::reply::{OK, Reply};

/// Redis stores this many entries in a block, and a trim with `~` takes only whole blocks.
pub(super) const BLOCK_ENTRIES: u64 = 100;
const DEFAULT_LIMIT: u64 = 100 * BLOCK_ENTRIES;

#[derive(Clone, Copy)]
enum TrimThreshold {
    MaxLength(u64),
    MinId(StreamId),
}

#[derive(Default)]
struct TrimOptions {
    threshold: Option<TrimThreshold>,
    is_approximate: bool,
    /// The most entries that an approximate trim removes; 0 for no limit.
    limit: Option<u64>,
}

fn take_unsigned(call: &mut Call, problem: &'static str) -> Result<u64> {
    u64::try_from(call.integer()?).map_err(|_| error(problem))
}

impl TrimOptions {
    /// Takes the arguments of an option. Returns `false` if the word is not a trim option.
    fn take(&mut self, call: &mut Call, word: &[u8]) -> Result<bool> {
        let is = |option: &str| call.args.len() > 0 && word.eq_ignore_ascii_case(option.as_bytes());
        if is("limit") {
            self.limit = Some(take_unsigned(call, "The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        let is_length = is("maxlen");
        if !is_length && !is("minid") {
            return Ok(false);
        }
        if self.threshold.is_some() {
            return Err(error("syntax error, MAXLEN and MINID options at the same time are not compatible"));
        }
        if call.args.len() >= 2 && matches!(call.args.clone().next(), Some(b"~" | b"=")) {
            self.is_approximate = call.bytes()? == b"~";
        }
        self.threshold = Some(match is_length {
            true => TrimThreshold::MaxLength(take_unsigned(call, "The MAXLEN argument must be >= 0.")?),
            false => TrimThreshold::MinId(parse_id(call.bytes()?)?),
        });
        Ok(true)
    }

    fn check(&self, needs_threshold: bool) -> Result<()> {
        Err(error(match (self.threshold, self.limit) {
            (None, Some(1..)) => "syntax error, LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if needs_threshold => "syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => "syntax error, LIMIT cannot be used without the special ~ option",
            _ => return Ok(()),
        }))
    }

    /// Trims the stream, and returns the number of removed entries.
    fn trim(&self, call: &mut Call, key: &str) -> Result<u64> {
        let Some(threshold) = self.threshold else { return Ok(0) };
        let length = call.keys.stream_length(key)?;
        let excess = match threshold {
            TrimThreshold::MaxLength(most) => length.saturating_sub(most),
            TrimThreshold::MinId(id) => call.keys.entries_before(key, id)?,
        };
        let limit = Some(self.limit.unwrap_or(DEFAULT_LIMIT)).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        let count = match threshold {
            _ if !self.is_approximate || (excess == length && length <= limit) => excess,
            _ if length <= BLOCK_ENTRIES => 0,
            TrimThreshold::MaxLength(_) => (excess - excess % BLOCK_ENTRIES).min(limit),
            // For `MINID`, don't round down to whole blocks. That would leave entries below the id, and each later trim would have
            // to count them again.
            TrimThreshold::MinId(_) => excess.min(limit),
        };
        call.keys.trim_entries(key, count)?;
        Ok(count)
    }
}

fn parse_new_id(text: &[u8]) -> Result<NewId> {
    match text {
        b"*" => Ok(NewId::Any),
        [ms @ .., b'-', b'*'] => id_number(ms).map(NewId::InMillisecond),
        _ => parse_id(text).map(NewId::Exact),
    }
}

pub(in crate::commands) fn xadd(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let mut options = TrimOptions::default();
    let mut may_create = true;
    let mut wanted = NewId::Any;
    while let Some(word) = call.args.next() {
        if word.eq_ignore_ascii_case(b"nomkstream") {
            may_create = false;
        } else if !options.take(call, word)? {
            wanted = parse_new_id(word)?;
            break;
        }
    }
    options.check(false)?;
    if call.args.len() == 0 || !call.args.len().is_multiple_of(2) {
        return Err(wrong_arity(call.spec.name));
    }
    if wanted == NewId::Exact(StreamId::ZERO) {
        return Err(error("The ID specified in XADD must be greater than 0-0"));
    }
    if !may_create && !exists(call, &key)? {
        return Ok(Reply::Null);
    }
    let Some(id) = call.keys.add_entry(&key, wanted, call.args.clone())? else {
        return Err(error(match call.keys.stream_state(&key)?.last_id {
            StreamId::MAX => "The stream has exhausted the last possible ID, unable to add more items",
            _ => "The ID specified in XADD is equal or smaller than the target stream top item",
        }));
    };
    options.trim(call, &key)?;
    Ok(id.into())
}

pub(in crate::commands) fn xtrim(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let mut options = TrimOptions::default();
    while let Some(word) = call.args.next() {
        if !options.take(call, word)? {
            return Err(SYNTAX);
        }
    }
    options.check(true)?;
    Ok(options.trim(call, &key)?.cast_signed().into())
}

pub(in crate::commands) fn xlen(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    Ok(call.keys.stream_length(&key)?.cast_signed().into())
}

/// `XRANGE` and `XREVRANGE`.
pub(in crate::commands) fn range(call: &mut Call, from: End) -> Result<Reply> {
    let key = call.key()?;
    let mut bounds = [call.bytes()?, call.bytes()?];
    if from == End::Last {
        bounds.reverse();
    }
    let ids = range_start(bounds[0])?..=range_end(bounds[1])?;
    let mut count = usize::MAX;
    while let Some(option) = call.option() {
        count = if option == "count" { take_count(call)? } else { return Err(SYNTAX) };
    }
    if count == 0 && exists(call, &key)? {
        return Ok(Reply::NullArray);
    }
    entries_reply(call, call.keys.entries(&key, ids, from)?.take(count))
}

pub(in crate::commands) fn xdel(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let mut deleted = 0_usize;
    if exists(call, &key)? {
        for id in take_ids(call)? {
            deleted += usize::from(call.keys.delete_entry(&key, id)?);
        }
    }
    Ok(deleted.into())
}

pub(in crate::commands) fn xsetid(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let id = parse_id(call.bytes()?)?;
    let mut added = None;
    let mut max_deleted = None;
    while let Some(option) = call.option() {
        match &*option {
            "entriesadded" => added = Some(take_unsigned(call, "entries_added must be positive")?),
            "maxdeletedid" => max_deleted = Some(parse_id(call.bytes()?)?).filter(|id| *id != StreamId::ZERO),
            _ => return Err(SYNTAX),
        }
        if max_deleted > Some(id) {
            return Err(error("The ID specified in XSETID is smaller than the provided max_deleted_entry_id"));
        }
    }
    if !exists(call, &key)? {
        return Err(NO_SUCH_KEY);
    }
    if call.keys.stream_state(&key)?.max_deleted_id > id {
        return Err(error("The ID specified in XSETID is smaller than current max_deleted_entry_id"));
    }
    if call.keys.outermost_id(&key, End::Last)? > Some(id) {
        return Err(error("The ID specified in XSETID is smaller than the target stream top item"));
    }
    if call.keys.stream_length(&key)? > added.unwrap_or(u64::MAX) {
        return Err(error("The entries_added specified in XSETID is smaller than the target stream length"));
    }
    call.keys.set_stream_ids(&key, id, max_deleted, added.map(u64::cast_signed))?;
    Ok(OK)
}
