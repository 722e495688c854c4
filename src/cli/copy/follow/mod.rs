//! `causeway copy --follow`: copies while clients write, and then keeps the target up to date.
//!
//! The source announces the names of the keys that change ([`changes`]). The [`mirror`] compares each such key at both
//! sides, and copies or deletes it if they differ. It does that for all keys at the start, and whenever it may have missed a
//! name. A key that changes while it is read is announced again, so the last copy of each key is consistent. The [`ending`]
//! checks that no change is left.
//!
//! If a connection fails, or the target may have lost keys, the command reconnects and compares all keys again. It does so only if the
//! source's [replication id](super::replication_id) shows that the source has lost no data. Otherwise the command would delete keys of
//! which the target may have the last copy.

mod changes;
mod compare;
mod database;
mod ending;
mod mirror;
mod take_over;

use std::cell::Cell;
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use causeway_protocol::types::key_name::DATABASES;
use tokio::time::sleep;

use self::changes::AnnouncedChanges;
use self::mirror::TargetMirror;
use super::connection::RedisClient;
use super::info::ServerInfo;
use super::progress::REPORT_INTERVAL;
use super::replication_id::ReplicationIdWatch;
use super::selection::KeySelection;
use super::side::CopySide;
use super::slots::{self, CopySlots, SlotMap};
use super::{CopyArgs, CopyJob, CopyServers, kinds, separation, source};
use crate::failure::CliError;
use crate::output::{self, counted};
use crate::stop::StopSignals;

/// The pause between two [rounds](mirror::TargetMirror::advance) of copying changes. All changes of a key within this time need
/// only one copy.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
const MAX_BEHIND: ByteSize = ByteSize::mib(128);
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// The time at which the user asked the command to finish; `None` until then.
type EndRequest = Cell<Option<Instant>>;

pub(super) async fn run(job: &CopyJob, arguments: &CopyArgs) -> Result<(), CliError> {
    // Nobody would read the announcements during a question to the user, and the source would have to buffer them.
    let (mut servers, _) = open(job, job.connect().await?).await?;
    let slots = servers.slots.clone();
    let databases = job.from.database.map_or(0..DATABASES.len() as u64, |only| only..only + 1);
    kinds::check(job, &servers.source_info, &servers.target_info, databases)?;
    take_over::check(job, arguments, &mut servers).await?;
    if job.expected_slots.is_none() {
        slots::mention_other_pairs(&servers.source_map, &slots);
    }
    let watch = ReplicationIdWatch::new(&servers.source_info);
    servers.source.watch.clone_from(&watch);
    if watch.is_none() {
        output::note("FROM hides INFO, so the command can't check that its address leads to one master");
    }
    if servers.target_info.is_node() && !servers.source_info.is_node() {
        source::warn_of_differences(&mut servers.source, &servers.source_info, &mut servers.target).await?;
    }
    let announcements = subscribe(job, &servers.source, &servers.source_info).await?;
    let end = EndRequest::default();
    let mut signals = StopSignals::new()?;
    let two_signals = async {
        signals.next().await;
        end.set(Some(Instant::now()));
        signals.next().await;
    };
    let following = async {
        let mut outcome = follow(job, arguments, (servers, announcements), &end).await;
        let mut is_last_attempt = false;
        while !is_last_attempt && let Err(CliError::Failed(why)) = &outcome {
            output::note(format_args!("{why}; connecting and comparing all keys again"));
            sleep(RECONNECT_PAUSE).await;
            is_last_attempt = end.get().is_some();
            outcome = async { follow(job, arguments, reopen(job, watch.as_ref(), &slots).await?, &end).await }.await;
        }
        outcome
    };
    tokio::select! {
        outcome = following => report(&outcome?, &end),
        () = two_signals => Err(CliError::Failed("stopped before TO had all keys".to_owned())),
    }
}

/// Checks that `--follow` can work with both servers. Also returns the connection on which the source reports changed keys.
async fn open(job: &CopyJob, mut servers: CopyServers) -> Result<(CopyServers, RedisClient), CliError> {
    let CopyServers { source, target, source_info, target_info, source_map, target_map, slots, relation } =
        &mut servers;
    if [source_map, target_map].iter().any(|map| matches!(map, SlotMap::Hidden)) {
        return Err(CliError::Usage("--follow must know the slots of FROM and TO: allow CLUSTER NODES".to_owned()));
    }
    slots.require_common(job.expected_slots.as_ref())?;
    let announcements = subscribe(job, source, source_info).await?;
    let database = job.from.database.unwrap_or(0);
    source.require_database(database).await?;
    target.require_database(job.to.database.unwrap_or(database)).await?;
    separation::check(*relation, source, target, target_info.is_node()).await?;
    if source_info.process().is_some() && source_info.process() == target_info.process() {
        return Err(CliError::Usage(
            "--follow needs two servers, because FROM would report the writes of the copy".to_owned(),
        ));
    }
    // Reject a source that lags behind: `--take-over` would delete the target's keys that the source has not received yet.
    match source::staleness(source_info) {
        Some(why) => Err(CliError::Failed(format!("FROM may lack writes: {why}"))),
        None => Ok((servers, announcements)),
    }
}

async fn subscribe(job: &CopyJob, source: &CopySide, info: &ServerInfo) -> Result<RedisClient, CliError> {
    changes::subscribe(source, info, job.selection.as_ref().map(KeySelection::text)).await?.map_err(|why| {
        CliError::Failed(format!(
            "FROM can't report changes, for which it needs PING, HELLO 3 and CLIENT TRACKING: {why}. Allow these, or stop its writers \
             and copy without --follow"
        ))
    })
}

/// Like [`open`], for a reconnect. The source must still have the data that the command has seen there, and both sides must still
/// own the same slots.
async fn reopen(
    job: &CopyJob,
    watch: Option<&ReplicationIdWatch>,
    slots: &CopySlots,
) -> Result<(CopyServers, RedisClient), CliError> {
    let servers = job.connect().await?;
    slots.source.require_same("FROM", &servers.slots.source)?;
    slots.target.require_same("TO", &servers.slots.target)?;
    let (mut servers, announcements) = open(job, servers).await?;
    ReplicationIdWatch::resume(watch, &servers.source_info)?;
    servers.source.watch = watch.cloned();
    Ok((servers, announcements))
}

/// Copies changes until the user stops the command, or a connection fails. Returns the reasons why the target may lack data.
async fn follow(
    job: &CopyJob,
    arguments: &CopyArgs,
    (servers, announcements): (CopyServers, RedisClient),
    end: &EndRequest,
) -> Result<Vec<String>, CliError> {
    let changes =
        AnnouncedChanges::new(arguments.max_behind.unwrap_or(MAX_BEHIND).as_u64(), servers.slots.common.clone());
    if servers.source_info.is_replica() {
        output::note(
            "FROM is a replica: the final sync waits for a ping from its master, and can't detect replication lag; prefer the master",
        );
    }
    let copying = async {
        let mut mirror = TargetMirror::new(job, &changes, servers).await?;
        keep_current(&mut mirror, end).await?;
        mirror.finish().await
    };
    tokio::select! {
        Err(error) = changes.listen(announcements) => Err(error),
        problems = copying => problems,
    }
}

async fn keep_current(mirror: &mut TargetMirror<'_>, end: &EndRequest) -> Result<(), CliError> {
    let mut unchecked_selection = mirror.job.selection.as_ref();
    let mut shown = String::new();
    let mut next_report = Instant::now();
    while end.get().is_none() {
        let was_comparing = mirror.is_comparing();
        mirror.advance().await?;
        mirror.compare_after_loss().await?;
        let is_news = was_comparing != mirror.is_comparing();
        if let Some(selection) = unchecked_selection.take_if(|_| !mirror.is_comparing())
            && !mirror.databases.values().any(|database| database.has_met_keys)
        {
            selection.report_no_match(&mirror.slots.common)?;
        }
        if is_news || next_report <= Instant::now() {
            let state = mirror.describe().await?;
            if is_news || state != shown {
                output::note(&state);
            }
            shown = state;
            next_report = Instant::now() + REPORT_INTERVAL;
        }
        if !mirror.is_comparing() {
            sleep(ROUND_PAUSE).await;
        }
    }
    Ok(())
}

fn report(problems: &[String], end: &EndRequest) -> Result<(), CliError> {
    if problems.is_empty() {
        let seconds = end.get().map_or(0.0, |asked| asked.elapsed().as_secs_f64());
        return output::line(format_args!(
            "FROM was idle, and TO has all its data; the final sync took {seconds:.1} s"
        ));
    }
    // The exit code must show the failure, even if the output is closed.
    let _ = output::line(problems.join("\n"));
    let count = counted(problems.len() as u64, "problem");
    Err(CliError::Negative(format!("the copy is incomplete: {count}; to try again, add --take-over")))
}
