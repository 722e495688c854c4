//! Checks that `--follow` may replace the keys of the target. A copy that is repeated after the applications have switched to the
//! target would destroy their writes.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::MAX_BEHIND;
use super::changes::{self, AnnouncedChanges, ChangedNames};
use super::compare::ask_each;
use crate::copy::info::ServerInfo;
use crate::copy::progress::REPORT_INTERVAL;
use crate::copy::selection::KeySelection;
use crate::copy::separation::PROBE_PREFIX;
use crate::copy::side::CopySide;
use crate::copy::slots::SlotSet;
use crate::copy::transfer::{KeyScan, MAX_SCAN_COUNT, key_name};
use crate::copy::{CopyArgs, CopyJob, CopyServers, source};
use crate::failure::CliError;
use crate::output::{self, counted, escaped_bytes};

/// How long the target is watched for writes.
const WATCH_TIME: Duration = Duration::from_secs(2);
/// A flush of any database spoils a watch, and so can a burst of writes by the copies of other slots.
const WATCH_ATTEMPTS: usize = 5;

/// The keys that only the target has.
#[derive(Default)]
struct SurplusKeys {
    count: u64,
    example: Option<String>,
}

pub(super) async fn check(job: &CopyJob, arguments: &CopyArgs, servers: &mut CopyServers) -> Result<(), CliError> {
    let Some(key) = any_key(job, &mut servers.target, &servers.target_info, target_database(job)).await? else {
        return Ok(());
    };
    let remedy = if !arguments.take_over {
        "name a database or a --prefix that is empty there, or let --take-over delete what FROM lacks"
    } else if source_has_keys(job, servers).await? {
        confirm(count_surplus(job, servers).await?, arguments.delete_surplus)?;
        return check_quiet(job, servers).await;
    } else if servers.slots.target == servers.slots.common {
        "FROM has none, so the URLs may be swapped. If they are right, delete the keys of TO first"
    } else {
        "FROM has none, so the URLs may be swapped. If they are right, write any key to FROM first"
    };
    Err(CliError::Usage(format!("TO has the key {key}: {remedy}")))
}

fn target_database(job: &CopyJob) -> Option<u64> {
    job.to.database.or(job.from.database)
}

/// Fails if a client writes one of the copied keys at the target.
async fn check_quiet(job: &CopyJob, servers: &mut CopyServers) -> Result<(), CliError> {
    let prefix = job.selection.as_ref().map(KeySelection::text);
    for _ in 0..WATCH_ATTEMPTS {
        let announcements = match changes::subscribe(&servers.target, &servers.target_info, prefix).await? {
            Ok(announcements) => announcements,
            Err(why) => {
                output::note(format_args!(
                    "TO can't report changes, so the command can't check that no client writes there: {why}"
                ));
                return Ok(());
            }
        };
        let changes = AnnouncedChanges::new(MAX_BEHIND.as_u64(), servers.slots.common.clone());
        tokio::select! {
            Err(_) = changes.listen(announcements) => return Err(CliError::Failed("TO has stopped reporting changes".to_owned())),
            () = async { sleep(WATCH_TIME).await; changes.catch_up().await } => {}
        }
        if let Some(key) = written_key(job, servers, changes.take()).await? {
            return Err(CliError::Usage(format!(
                "a client is writing {key} at TO: if the applications have switched to TO, a copy would destroy their data. Otherwise \
                 stop that client"
            )));
        }
        if changes.take_loss().is_none() {
            return Ok(());
        }
    }
    Err(CliError::Failed(
        "can't check that no client writes to TO: it keeps being flushed, or losing track of its changes".to_owned(),
    ))
}

/// Returns a description of a key that a client has written at the target.
///
/// A server also announces a key that expires, once, and the keys of databases that are not copied. So a name counts if the key exists
/// in a copied database. If all databases are copied, it also counts if it was announced more often than expiries can explain.
async fn written_key(
    job: &CopyJob,
    servers: &mut CopyServers,
    mut names: ChangedNames,
) -> Result<Option<String>, CliError> {
    names.retain(|name, _| !name.starts_with(PROBE_PREFIX.as_bytes()));
    let databases = source::databases(&mut servers.target, &servers.target_info, target_database(job)).await?;
    if target_database(job).is_none()
        && let Some((name, _)) = names.iter().find(|(_, count)| **count > databases.len().max(1))
    {
        return Ok(Some(format!("'{}'", escaped_bytes(name))));
    }
    let names = Vec::from_iter(names.into_keys());
    for database in databases {
        servers.target.require_database(database.index).await?;
        for names in names.chunks(MAX_SCAN_COUNT) {
            if let Some(index) = exist(&mut servers.target, names).await?.iter().position(|exists| *exists) {
                return Ok(Some(key_name(&names[index], database.index)));
            }
        }
    }
    Ok(None)
}

async fn count_surplus(job: &CopyJob, servers: &mut CopyServers) -> Result<SurplusKeys, CliError> {
    let CopyServers { source, target, target_info, .. } = servers;
    let mut surplus = SurplusKeys::default();
    let mut scanned = 0;
    let mut next_report = Instant::now() + REPORT_INTERVAL;
    for database in source::databases(target, target_info, target_database(job)).await? {
        // The copy leaves a database alone if the source has no such database.
        let Ok(()) = source.select(job.from.database.unwrap_or(database.index)).await? else { continue };
        target.require_database(database.index).await?;
        let mut scan = KeyScan::START;
        while let Some(keys) = scan.next(target, job.key_pattern().as_deref()).await? {
            scan.resize(target.reply_bytes);
            for (key, _) in keys.iter().zip(exist(source, &keys).await?).filter(|(_, is_at_source)| !is_at_source) {
                surplus.count += 1;
                surplus.example.get_or_insert_with(|| key_name(key, database.index));
            }
            scanned += keys.len() as u64;
            if next_report <= Instant::now() {
                output::note(format_args!("counting: {} of TO so far", counted(scanned, "key")));
                next_report = Instant::now() + REPORT_INTERVAL;
            }
        }
    }
    Ok(surplus)
}

async fn exist(side: &mut CopySide, keys: &[Vec<u8>]) -> Result<Vec<bool>, CliError> {
    let replies = ask_each(side, b"EXISTS", keys).await?.into_iter().map(|reply| reply.map(|words| words == [b"1"]));
    replies
        .collect::<Result<_, _>>()
        .map_err(|why| CliError::Failed(format!("EXISTS failed at {}: {why}", side.name())))
}

fn confirm(SurplusKeys { count, example }: SurplusKeys, is_allowed: bool) -> Result<(), CliError> {
    let Some(example) = example else { return Ok(()) };
    let found = format!("TO has {} that FROM lacks, such as {example}", counted(count, "key"));
    if is_allowed {
        output::note(format_args!("{found}; the copy will delete these"));
        return Ok(());
    }
    if io::stdin().is_terminal() {
        output::note(format_args!("{found}. Delete these? [y/N]"));
        let answer = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
        if ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
            return Ok(());
        }
    }
    Err(CliError::Usage(format!("{found}. Nothing was changed; to delete these, add --delete-surplus")))
}

/// Whether any key of the source matches `--prefix` or `--pattern`. This searches all slots of the source, not only those that it
/// shares with the target, because a few shared slots may be empty by chance.
async fn source_has_keys(job: &CopyJob, servers: &mut CopyServers) -> Result<bool, CliError> {
    servers.source.copied_slots = SlotSet::all();
    let key = any_key(job, &mut servers.source, &servers.source_info, job.from.database).await?;
    servers.source.copied_slots = servers.slots.common.clone();
    Ok(key.is_some())
}

/// Returns the name of one key at `side` that `--prefix` or `--pattern` selects, for a message. Returns `None` if there is no such
/// key.
async fn any_key(
    job: &CopyJob,
    side: &mut CopySide,
    info: &ServerInfo,
    named: Option<u64>,
) -> Result<Option<String>, CliError> {
    for database in source::databases(side, info, named).await? {
        side.select(database.index).await?.map_err(CliError::Failed)?;
        let mut scan = KeyScan::START;
        while let Some(keys) = scan.next(side, job.key_pattern().as_deref()).await? {
            if let Some(key) = keys.first() {
                return Ok(Some(key_name(key, database.index)));
            }
            scan.resize(0);
        }
    }
    Ok(None)
}
