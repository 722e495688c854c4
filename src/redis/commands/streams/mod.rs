//! Streams: their [`entries`], [`reads`] that may wait, consumer [`groups`], [`pending`] entries, and [`info`]. This file has the
//! argument parsers and helpers that those modules share.

pub(super) mod entries;
pub(super) mod groups;
pub(super) mod info;
pub(super) mod pending;
pub(super) mod reads;

use std::borrow::Cow;

use causeway_protocol::types::CollectionType::Stream;
use causeway_protocol::types::key_name::name_of;
use causeway_protocol::types::{ConsumerGroup, Element, Elements, GroupName, KeyspaceError, StreamId};

use super::Call;
use crate::error::{CommandError, Result, error, shown};
use crate::wire::element_list::{Columns, ElementList};
use crate::wire::reply::Reply;

const INVALID_ID: CommandError = error("Invalid stream ID specified as stream command argument");

fn id_number(text: &[u8]) -> Result<u64> {
    str::from_utf8(text).ok().and_then(|text| text.trim_ascii_start().parse().ok()).ok_or(INVALID_ID)
}

fn id_with_default(text: &[u8], sequence: u64) -> Result<StreamId> {
    Ok(match memchr::memchr(b'-', text) {
        Some(dash) => StreamId { ms: id_number(&text[..dash])?, sequence: id_number(&text[dash + 1..])? },
        None => StreamId { ms: id_number(text)?, sequence },
    })
}

fn parse_id(text: &[u8]) -> Result<StreamId> {
    id_with_default(text, 0)
}

/// Parses an id, `-` or `+`.
fn parse_bound(text: &[u8], default_sequence: u64) -> Result<StreamId> {
    match text {
        b"-" => Ok(StreamId::ZERO),
        b"+" => Ok(StreamId::MAX),
        _ => id_with_default(text, default_sequence),
    }
}

fn range_start(text: &[u8]) -> Result<StreamId> {
    match text.strip_prefix(b"(") {
        Some(excluded) => parse_id(excluded)?.successor().ok_or(error("invalid start ID for the interval")),
        None => parse_bound(text, 0),
    }
}

fn range_end(text: &[u8]) -> Result<StreamId> {
    match text.strip_prefix(b"(") {
        Some(excluded) => {
            id_with_default(excluded, u64::MAX)?.predecessor().ok_or(error("invalid end ID for the interval"))
        }
        None => parse_bound(text, u64::MAX),
    }
}

/// Takes all remaining arguments as ids. Checks them all first, so that a command with an invalid id changes nothing.
fn take_ids<'a>(call: &mut Call<'a, '_>) -> Result<impl Iterator<Item = StreamId> + use<'a>> {
    let ids = call.args.clone().map(parse_id);
    ids.clone().try_for_each(|id| id.map(drop))?;
    Ok(ids.flatten())
}

/// Takes a count. A negative one is 0.
fn take_count(call: &mut Call) -> Result<usize> {
    Ok(usize::try_from(call.integer()?).unwrap_or(0))
}

fn exists(call: &Call, key: &str) -> Result<bool> {
    Ok(call.keys.collection(key, Stream)?.is_some())
}

fn entries_reply(call: &Call, entries: impl Iterator<Item = Result<Element, KeyspaceError>>) -> Result<Reply> {
    Ok(Reply::Entries(ElementList::of(call.supervisor, Columns::NamesAndValues, Elements::new(entries))?.into()))
}

fn no_group(message: impl Into<Cow<'static, str>>) -> CommandError {
    CommandError { code: "NOGROUP", message: message.into(), ..error("") }
}

/// Returns a group of a stream that is known to exist.
fn group_of_stream(call: &Call, at: GroupName) -> Result<ConsumerGroup> {
    let message = || format!("No such consumer group '{}' for key name '{}'", shown(at.name), shown(&name_of(at.key)));
    call.keys.group(at)?.ok_or_else(|| no_group(message()))
}

/// Returns a consumer group, or fails if the key or the group does not exist. `context` is appended to the error message.
fn group_of_key(call: &Call, at: GroupName, context: &str) -> Result<ConsumerGroup> {
    let message =
        || format!("No such key '{}' or consumer group '{}'{context}", shown(&name_of(at.key)), shown(at.name));
    call.keys.group(at)?.ok_or_else(|| no_group(message()))
}

fn misused_subcommand(call: &Call, subcommand: &[u8]) -> CommandError {
    let command = call.spec.name.to_ascii_uppercase();
    format!("unknown subcommand or wrong number of arguments for '{}'. Try {command} HELP.", shown(subcommand)).into()
}

/// Answers the subcommand `HELP`.
fn help(call: &Call) -> Reply {
    Reply::array([Reply::Status(call.spec.usage)])
}

/// Returns how many records a command may change or skip before it continues in another op. Inside a transaction there is no
/// limit, because a transaction must be one op.
fn records_per_op(call: &Call) -> usize {
    const RECORD_BYTES: usize = 512;
    let limits = &call.server.options.limits;
    if call.transaction.is_some() { usize::MAX } else { limits.split_bytes().div_ceil(RECORD_BYTES) }
}
