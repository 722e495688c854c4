//! Keys of any type.

use causeway_protocol::types::{DataType, Outline};

use super::Call;
use crate::error::{CommandError, NO_SUCH_KEY, Result, SYNTAX, error};
use crate::wire::reply::{OK, Reply};

const SAME_KEY: CommandError = error("source and destination objects are the same");

pub(super) fn del(call: &mut Call) -> Result<Reply> {
    let keys = call.all_keys()?;
    keys.iter().map(|key| Ok(usize::from(call.keys.invalidate(key)?))).sum::<Result<usize>>().map(Reply::from)
}

pub(super) fn exists(call: &mut Call) -> Result<Reply> {
    let keys = call.all_keys()?;
    keys.iter().map(|key| Ok(usize::from(call.keys.outline(key)?.is_some()))).sum::<Result<usize>>().map(Reply::from)
}

pub(super) fn type_of(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    Ok(Reply::Status(call.keys.outline(&key)?.map_or("none", type_name)))
}

pub(super) fn type_name(outline: Outline) -> &'static str {
    match outline.data_type {
        DataType::String | DataType::Counter => "string",
        DataType::Collection(kind) => kind.name(),
    }
}

pub(super) fn rename(call: &mut Call) -> Result<Reply> {
    rename_key(call, true).map(|_| OK)
}

pub(super) fn renamenx(call: &mut Call) -> Result<Reply> {
    rename_key(call, false).map(Reply::from)
}

fn rename_key(call: &mut Call, may_replace: bool) -> Result<bool> {
    let from = call.key()?;
    let to = call.key()?;
    call.keys.outline(&from)?.ok_or(NO_SUCH_KEY)?;
    Ok(from != to && move_key(call, &from, &to, may_replace)?)
}

pub(super) fn copy(call: &mut Call) -> Result<Reply> {
    let from = call.key()?;
    let name = call.bytes()?;
    let mut database = call.session.database;
    let mut may_replace = false;
    while let Some(option) = call.option() {
        match &option[..] {
            "db" => database = call.database()?,
            "replace" => may_replace = true,
            _ => return Err(SYNTAX),
        }
    }
    let to = call.key_in(database, name)?;
    copy_key(call, &from, &to, may_replace).map(Reply::from)
}

pub(super) fn move_to(call: &mut Call) -> Result<Reply> {
    let name = call.bytes()?;
    let database = call.database()?;
    let from = call.key_in(call.session.database, name)?;
    let to = call.key_in(database, name)?;
    move_key(call, &from, &to, false).map(Reply::from)
}

/// Returns whether the key was moved.
fn move_key(call: &mut Call, from: &str, to: &str, may_replace: bool) -> Result<bool> {
    let is_copied = copy_key(call, from, to, may_replace)?;
    if is_copied {
        call.keys.delete_stored(from)?;
    }
    Ok(is_copied)
}

/// Returns whether the key was copied.
fn copy_key(call: &mut Call, from: &str, to: &str, may_replace: bool) -> Result<bool> {
    if from == to {
        return Err(SAME_KEY);
    }
    match call.keys.outline(from)? {
        Some(_) if may_replace || call.keys.outline(to)?.is_none() => Ok(call.keys.copy(from, to).map(|()| true)?),
        _ => Ok(false),
    }
}
