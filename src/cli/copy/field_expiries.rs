//! Finds the hashes whose fields have expiries of their own, as after `HEXPIRE`. The copy drops these expiries.
//!
//! No command tells whether a hash has such a field, so the search reads all its names. It runs only in a database for which the
//! source's `INFO` counts such hashes.

use super::connection::Commands;
use super::pages::{number, take_cursor};
use super::side::CopySide;
use super::transfer::key_name;
use crate::failure::CliError;

/// Returns those of `keys` that have a field with an expiry, in the selected database.
pub(super) async fn find<'a>(source: &mut CopySide, keys: &'a [Vec<u8>]) -> Result<Vec<&'a Vec<u8>>, CliError> {
    let mut found = Vec::new();
    let mut scans = Vec::from_iter(keys.iter().map(|key| (key, 0_u64)));
    while !scans.is_empty() {
        let mut commands = Commands::default();
        for (key, cursor) in &scans {
            commands.push(&[b"HSCAN", key, cursor.to_string().as_bytes(), b"COUNT", b"100", b"NOVALUES"]);
        }
        let pages = source.call(commands).await?;
        let mut commands = Commands::default();
        let mut asked = Vec::new();
        for ((key, _), page) in std::mem::take(&mut scans).into_iter().zip(pages) {
            let mut fields = match page {
                Err(why) if why.starts_with("WRONGTYPE") => continue,
                page => page.map_err(failed)?,
            };
            let cursor = take_cursor(&mut fields).map_err(failed)?;
            if fields.is_empty() {
                scans.extend(cursor.map(|cursor| (key, cursor)));
                continue;
            }
            let count = fields.len().to_string();
            let head: [&[u8]; 4] = [b"HTTL", key, b"FIELDS", count.as_bytes()];
            commands.push(&Vec::from_iter(head.into_iter().chain(fields.iter().map(Vec::as_slice))));
            asked.push((key, cursor));
        }
        for ((key, cursor), reply) in asked.into_iter().zip(source.call(commands).await?) {
            match reply {
                // The key was replaced meanwhile.
                Err(why) if why.starts_with("WRONGTYPE") => {}
                Err(why) => return Err(failed(why)),
                Ok(expiries) if expiries.iter().any(|expiry| number::<i64>(expiry) >= Some(0)) => found.push(key),
                Ok(_) => scans.extend(cursor.map(|cursor| (key, cursor))),
            }
        }
    }
    Ok(found)
}

fn failed(why: String) -> CliError {
    CliError::Usage(format!("FROM has fields that expire, but can't name their hashes: {why}. Allow HSCAN and HTTL"))
}

/// Returns what the copy leaves out of such a hash, and the reason.
pub(super) fn omission(key: &[u8], database: u64) -> (String, String) {
    let what = format!("the expiries of the fields of {}", key_name(key, database));
    (what, "the copy keeps the fields permanently; remove the expiries with HPERSIST, or delete the key".to_owned())
}
