//! `XGROUP`. Outside a transaction, it removes many pending entries in several ops.

use causeway_protocol::types::{GroupName, GroupStart, KeyCause, StreamId};

use super::{exists, group_of_stream, help, misused_subcommand, parse_bound, parse_id, records_per_op};
use crate::clients::session::UnfinishedCommand;
use crate::commands::Call;
use crate::commands::server::subcommand_error;
use crate::error::{Result, coded, error};
use crate::wire::reply::{OK, Reply};

#[derive(Default)]
struct StartOptions {
    creates_stream: bool,
    entries_read: Option<i64>,
}

impl StartOptions {
    fn take(call: &mut Call, subcommand: &[u8]) -> Result<Self> {
        let mut options = Self::default();
        while let Some(option) = call.option() {
            match &*option {
                "mkstream" if subcommand.eq_ignore_ascii_case(b"create") => options.creates_stream = true,
                "entriesread" if call.args.len() > 0 => match call.integer()? {
                    ..-1 => return Err(error("value for ENTRIESREAD must be positive or -1")),
                    read => options.entries_read = (read >= 0).then_some(read),
                },
                _ => return Err(misused_subcommand(call, subcommand)),
            }
        }
        Ok(options)
    }
}

pub(in crate::commands) fn xgroup(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let action = &subcommand.to_ascii_lowercase()[..];
    let arguments = call.args.len();
    match (action, arguments) {
        (b"create" | b"setid", 3..) | (b"destroy", 2) | (b"createconsumer" | b"delconsumer", 3) => {}
        (b"help", 0) => return Ok(help(call)),
        _ => return Err(subcommand_error(call, subcommand)),
    }
    let removed =
        if let Some(UnfinishedCommand::GroupChange(removed)) = call.session.unfinished.take() { removed } else { 0 };
    let at = GroupName { key: &call.key()?, name: call.bytes()? };
    let id_or_consumer = call.args.next().unwrap_or_default();
    let options = StartOptions::take(call, subcommand)?;
    if !exists(call, at.key)? && !options.creates_stream {
        return Err(error(
            "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to \
             create an empty stream automatically.",
        ));
    }
    if !matches!(action, b"create" | b"destroy") {
        group_of_stream(call, at)?;
    }
    match (action, arguments) {
        (b"create", ..=6) => create(call, at, start(id_or_consumer, parse_id)?, options.entries_read),
        (b"setid", 3 | 5) => {
            call.keys.set_cause(Some(KeyCause::XGroupSetId));
            call.keys.start_group(at, start(id_or_consumer, |id| parse_bound(id, 0))?, options.entries_read)?;
            Ok(OK)
        }
        (b"destroy", _) => destroy(call, at),
        (b"createconsumer", _) => create_consumer(call, at, id_or_consumer).map(Reply::from),
        (b"delconsumer", _) => delete_consumer(call, at, id_or_consumer, removed),
        _ => Err(misused_subcommand(call, subcommand)),
    }
}

fn start(text: &[u8], parse: fn(&[u8]) -> Result<StreamId>) -> Result<GroupStart> {
    if text == b"$" { Ok(GroupStart::Unseen) } else { parse(text).map(GroupStart::After) }
}

fn create(call: &mut Call, at: GroupName, start: GroupStart, entries_read: Option<i64>) -> Result<Reply> {
    if call.keys.group(at)?.is_some() {
        return Err(coded("BUSYGROUP", "Consumer Group name already exists"));
    }
    // Clear leftover records first. If an earlier group of this name was deleted concurrently with a read or a claim, the records
    // that those commands wrote still exist.
    if clear(call, at)? {
        call.keys.start_group(at, start, entries_read)?;
    }
    Ok(OK)
}

fn destroy(call: &mut Call, at: GroupName) -> Result<Reply> {
    Ok((call.keys.group(at)?.is_some() && clear(call, at)?).into())
}

/// Removes the records of a group. Returns `false` if the command must continue in another op.
fn clear(call: &mut Call, at: GroupName) -> Result<bool> {
    let is_gone = call.keys.destroy_group(at, records_per_op(call))?;
    call.session.unfinished = (!is_gone).then_some(UnfinishedCommand::GroupChange(0));
    Ok(is_gone)
}

/// Returns whether the consumer is new.
pub(super) fn create_consumer(call: &mut Call, at: GroupName, consumer: &[u8]) -> Result<bool> {
    let is_new = !call.keys.has_consumer(at, consumer)?;
    if is_new {
        call.keys.see_consumer(at, consumer)?;
    }
    Ok(is_new)
}

fn delete_consumer(call: &mut Call, at: GroupName, consumer: &[u8], earlier: usize) -> Result<Reply> {
    let most = records_per_op(call);
    let removed = call.keys.delete_consumer(at, consumer, most)?;
    call.session.unfinished = (removed == most).then_some(UnfinishedCommand::GroupChange(earlier + removed));
    Ok((earlier + removed).into())
}
