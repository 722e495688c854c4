//! Keeps all copied databases up to date at the target, until a connection fails.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use super::changes::AnnouncedChanges;
use super::compare::ask_each;
use super::database::FollowedDatabase;
use crate::copy::checks::MASTER_PING_INTERVAL;
use crate::copy::field_expiries;
use crate::copy::info::ServerInfo;
use crate::copy::pages::number;
use crate::copy::slots::CopySlots;
use crate::copy::transfer::{KeyScan, Transfer};
use crate::copy::{CopyJob, CopyServers, source};
use crate::failure::CliError;
use crate::output::{self, counted};

/// The minimum time slice within one round ([`TargetMirror::advance`]). Each round has one slice for copying postponed keys, such as
/// large ones, and one for the comparison of all keys.
const TURN: Duration = Duration::from_millis(500);
/// Limits how often [`TargetMirror::search`] polls for the changes that the source does not report. If a search takes 1 s, the next
/// one starts no sooner than 10 s after its start. So searches use at most a tenth of the time.
const SEARCH_FACTOR: u32 = 10;

pub(super) struct TargetMirror<'a> {
    pub(super) job: &'a CopyJob,
    pub(super) changes: &'a AnnouncedChanges,
    pub(super) transfer: Transfer,
    pub(super) source_info: ServerInfo,
    pub(super) target_info: ServerInfo,
    pub(super) slots: CopySlots,
    /// The databases in which either side has had keys, by their numbers at the source.
    pub(super) databases: BTreeMap<u64, FollowedDatabase>,
    /// The source's databases that the target rejects, with its reason.
    pub(super) refused: BTreeMap<u64, String>,
    /// The database scans that the running comparison of all keys has not finished yet.
    scans: VecDeque<DatabaseScan>,
    scanned_at_target: u64,
    scanned_at_source: u64,
    /// The `SWAPDB` line of the source's last `INFO commandstats`. Redis does not announce a swap, so only a change of
    /// this line reveals one.
    swaps: Option<String>,
    next_search: Instant,
    search_time: Duration,
    round_time: Duration,
}

struct DatabaseScan {
    database: u64,
    is_of_target: bool,
    keys: KeyScan,
}

impl<'a> TargetMirror<'a> {
    /// Creates a mirror, which begins with a comparison of all keys. The caller must already have subscribed to the source's changes.
    pub(super) async fn new(
        job: &'a CopyJob,
        changes: &'a AnnouncedChanges,
        servers: CopyServers,
    ) -> Result<Self, CliError> {
        let CopyServers { source, target, source_info, target_info, slots, .. } = servers;
        let mut mirror = Self {
            job,
            changes,
            transfer: Transfer::new(source, &source_info, target, &target_info).await?,
            source_info,
            target_info,
            slots,
            databases: BTreeMap::new(),
            refused: BTreeMap::new(),
            scans: VecDeque::new(),
            scanned_at_target: 0,
            scanned_at_source: 0,
            swaps: None,
            next_search: Instant::now(),
            search_time: Duration::ZERO,
            round_time: Duration::ZERO,
        };
        mirror.swaps = mirror.count_swaps().await?;
        mirror.begin_comparison().await?;
        Ok(mirror)
    }

    pub(super) fn is_comparing(&self) -> bool {
        !self.scans.is_empty()
    }

    pub(super) fn numbers(&self) -> Vec<u64> {
        self.databases.keys().copied().collect()
    }

    /// Selects a database at both sides.
    pub(super) async fn enter(&mut self, number: u64) -> Result<(&mut FollowedDatabase, &mut Transfer), CliError> {
        self.transfer.select(number, self.job.to.database.unwrap_or(number)).await?.map_err(CliError::Failed)?;
        Ok((self.databases.entry(number).or_default(), &mut self.transfer))
    }

    /// Adds the databases in which the source now has keys. Records those that can't be selected in `refused`.
    pub(super) async fn find_databases(&mut self) -> Result<(), CliError> {
        let was_refused = std::mem::take(&mut self.refused);
        for found in source::databases(&mut self.transfer.source, &self.source_info, self.job.from.database).await? {
            let number = found.index;
            if !self.databases.contains_key(&number)
                && let Err(why) = self.transfer.select(number, self.job.to.database.unwrap_or(number)).await?
            {
                self.refused.insert(number, why);
            } else {
                self.databases.entry(number).or_default().has_field_expiries = found.has_field_expiries;
                if was_refused.contains_key(&number) {
                    self.changes.lose("a database was rejected for a while");
                }
            }
        }
        Ok(())
    }

    async fn begin_comparison(&mut self) -> Result<(), CliError> {
        self.scanned_at_target = 0;
        self.scanned_at_source = 0;
        let named = self.job.to.database.or(self.job.from.database);
        for found in source::databases(&mut self.transfer.target, &self.target_info, named).await? {
            let database = self.job.from.database.unwrap_or(found.index);
            if self.transfer.source.select(database).await?.is_ok() {
                self.scans.push_back(DatabaseScan { database, is_of_target: true, keys: KeyScan::START });
            } else {
                output::note(format_args!(
                    "the keys in database {database} of TO stay, because FROM has no such database"
                ));
            }
        }
        self.find_databases().await?;
        self.scans.extend(self.databases.keys().map(|&database| DatabaseScan {
            database,
            is_of_target: false,
            keys: KeyScan::START,
        }));
        Ok(())
    }

    /// Begins a comparison of all keys if the list of changed keys is incomplete, for example after a flush at the source. A
    /// running comparison finishes first, because frequent flushes could otherwise restart it forever.
    pub(super) async fn compare_after_loss(&mut self) -> Result<(), CliError> {
        if !self.is_comparing()
            && let Some(why) = self.changes.take_loss()
        {
            output::note(format_args!("comparing all keys again: {why}"));
            self.begin_comparison().await?;
        }
        Ok(())
    }

    async fn compare_batch(&mut self) -> Result<(), CliError> {
        let Some(mut scan) = self.scans.pop_front() else { return Ok(()) };
        let pattern = self.job.key_pattern();
        let (database, transfer) = self.enter(scan.database).await?;
        let side = if scan.is_of_target { &mut transfer.target } else { &mut transfer.source };
        let Some(mut keys) = scan.keys.next(side, pattern.as_deref()).await? else { return Ok(()) };
        scan.keys.resize(side.reply_bytes);
        let count = keys.len() as u64;
        if scan.is_of_target {
            // This scan of the target looks for keys that only the target has. Skip the others, because the scan of the source
            // compares them.
            let mut replies = ask_each(&mut transfer.source, b"EXISTS", &keys).await?.into_iter();
            keys.retain(|_| !replies.next().is_some_and(|reply| reply.is_ok_and(|words| words == [b"1"])));
        }
        database.check(transfer, keys).await?;
        if scan.is_of_target {
            self.scanned_at_target += count;
        } else {
            self.scanned_at_source += count;
        }
        self.scans.push_front(scan);
        Ok(())
    }

    /// Copies the keys that the source has reported as changed. Large keys and streams are only scheduled for a later copy.
    pub(super) async fn copy_changes(&mut self) -> Result<(), CliError> {
        let began = Instant::now();
        let names = self.changes.take();
        if !names.is_empty() {
            self.find_databases().await?;
            for number in self.numbers() {
                let (database, transfer) = self.enter(number).await?;
                database.update(transfer, names.keys().cloned().collect()).await?;
            }
        }
        self.round_time = began.elapsed();
        Ok(())
    }

    async fn count_swaps(&mut self) -> Result<Option<String>, CliError> {
        let counts = self.transfer.source.try_command(&[b"INFO", b"commandstats"]).await?;
        Ok(ServerInfo::new(&counts.unwrap_or_default().concat()).get("cmdstat_swapdb").map(str::to_owned))
    }

    /// Checks that both servers still own the same slots, and that the target has lost no data. Then polls for the changes that the
    /// source does not report: swapped databases, and changes of a stream's consumer groups. Returns the names of the changed
    /// streams.
    pub(super) async fn search(&mut self) -> Result<Vec<Vec<u8>>, CliError> {
        let began = Instant::now();
        self.slots.check(&mut self.transfer.source, &mut self.transfer.target).await?;
        if self.transfer.check_target().await? {
            self.changes.lose("the clock of FROM or TO has jumped");
        }
        let swaps = self.count_swaps().await?;
        if swaps != self.swaps {
            self.swaps = swaps;
            self.changes.lose("FROM has swapped databases");
        }
        let mut streams = Vec::new();
        for number in self.numbers() {
            let (database, transfer) = self.enter(number).await?;
            streams.extend(database.find_changed_streams(transfer).await?);
        }
        self.search_time = began.elapsed();
        self.next_search = began + TURN.max(SEARCH_FACTOR * self.search_time);
        Ok(streams)
    }

    /// Runs one round. It copies the keys that the source has reported as changed, polls for unreported changes, copies the
    /// postponed keys that are due, and continues any running comparison of all keys.
    pub(super) async fn advance(&mut self) -> Result<(), CliError> {
        self.transfer.progress.begin_round();
        self.copy_changes().await?;
        if self.next_search <= Instant::now() {
            self.search().await?;
        }
        let turn = TURN.max(self.round_time);
        let deadline = Instant::now() + turn;
        for number in self.numbers() {
            let (database, transfer) = self.enter(number).await?;
            database.copy_due(transfer, deadline).await?;
        }
        let deadline = Instant::now() + turn;
        while self.is_comparing() && Instant::now() < deadline {
            self.compare_batch().await?;
        }
        Ok(())
    }

    /// Returns whether all peers of the target acknowledge the writes of this connection within the timeout `most`.
    pub(super) async fn wait_for_target_peers(&mut self, most: Duration) -> Result<bool, CliError> {
        let peers = self.target_info.peers();
        if peers == 0 {
            return Ok(true);
        }
        let reply = self
            .transfer
            .target
            .require(&[b"WAIT", peers.to_string().as_bytes(), most.as_millis().to_string().as_bytes()])
            .await?;
        Ok(number(&reply.concat()) >= Some(peers))
    }

    /// Returns a status line that says how far the target is behind.
    pub(super) async fn describe(&mut self) -> Result<String, CliError> {
        let mut keys = self.changes.count();
        let mut work = self.round_time + 2 * self.search_time;
        for (postponed, time) in self.databases.values().map(FollowedDatabase::backlog) {
            keys += postponed;
            work += time;
        }
        if self.source_info.is_replica() {
            work += MASTER_PING_INTERVAL;
        }
        let behind = counted(keys as u64, "key");
        let state = if self.scans.front().is_some_and(|scan| scan.is_of_target) {
            format!("checking: {} of TO so far; keep the writers running", counted(self.scanned_at_target, "key"))
        } else if self.is_comparing() {
            format!("copying: {} so far; keep the writers running", counted(self.scanned_at_source, "key"))
        } else if self.wait_for_target_peers(2 * TURN).await? {
            format!(
                "following: {behind} behind; to finish, stop the writers and press Ctrl-C; the rest takes about {} s",
                work.as_secs() + 2
            )
        } else {
            format!("waiting: the peers of TO lack a part of the copy; {behind} behind")
        };
        let mut omissions = self.omissions();
        Ok(match omissions.next() {
            Some((what, why)) => {
                format!("{state}; {}, such as {what}: {why}", counted(1 + omissions.count() as u64, "omission"))
            }
            None => state,
        })
    }

    /// Iterates over everything that the copy has left out, each item with its reason.
    pub(super) fn omissions(&self) -> impl Iterator<Item = (String, String)> {
        let of_databases = self.refused.iter().map(|(number, why)| (format!("database {number}"), why.clone()));
        let of_fields = self.databases.iter().flat_map(|(number, database)| {
            database.expiring_hashes.iter().map(|key| field_expiries::omission(key, *number))
        });
        of_databases
            .chain(of_fields)
            .chain(self.databases.values().flat_map(|database| database.omissions.values().flatten().cloned()))
    }
}
