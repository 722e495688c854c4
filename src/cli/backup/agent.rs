//! `causeway backup --follow`, the *backup agent*: it fetches ops from a node and appends them to an archive. This file chooses the
//! node; [`chains`](super::chains) takes the backups.
//!
//! A node *continues* the archive if it has all archived ops, and its log still has the ops after them. The agent stays with a node
//! that continues the archive and is not partitioned. Otherwise it asks the other nodes. If the best node can't continue the archive,
//! the agent waits for `--patience`. Then it leaves a gap in the archive, and fetches from that node.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::fetched_ops::{FetchedOps, OpSupply};
use causeway_storage::backup::archive::{Archive, ArchiveWriter, PARTITIONED_MS};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use itertools::Itertools;
use tokio::time::{sleep, timeout};

use super::chains::ChainMaker;
use super::fetch::{FETCH_PAUSE, fetch_ops_as_agent};
use super::same_name::check_same_cluster;
use super::{BackupArgs, times};
use crate::client::NodeClient;
use crate::clock;
use crate::failure::CliError;
use crate::output;
use crate::stop::StopSignals;

/// How long the backup agent may take to fetch the last writes after a stop signal. Docker kills a process 10 s after its signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);

/// The pause after a failure. If the current node is partitioned, the agent also waits this long between two searches for another
/// node.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const DROP_INTERVAL: Duration = Duration::from_secs(10);
/// If a problem persists, the agent reports it again after this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

struct BackupAgent<'a> {
    arguments: &'a BackupArgs,
    client: NodeClient,
    archive: ArchiveWriter,
    chains: ChainMaker,
    node: String,
    /// The cluster's time in Unix milliseconds, according to the last response of a node; 0 before the first response.
    time: Arc<AtomicU64>,
    /// Since when the best available node has been unable to supply the ops that follow the archive's end. `--patience` counts from
    /// this time.
    stuck_since: Option<Instant>,
    next_search: Instant,
}

/// A node's response to a request for ops, and whether that node is a good source for the archive.
struct NodeOffer {
    node: String,
    answer: FetchedOps,
    continues: bool,
    is_partitioned: bool,
}

impl NodeOffer {
    fn is_good(&self) -> bool {
        self.continues && !self.is_partitioned
    }

    /// Returns the pause before the next request.
    fn pause(&self) -> Duration {
        if self.answer.supply == OpSupply::Partial { Duration::ZERO } else { FETCH_PAUSE }
    }

    fn describe(&self) -> String {
        let node = &self.node;
        match self.answer.supply {
            OpSupply::Trimmed => format!("{node} no longer has the next writes in its log"),
            OpSupply::Behind => format!("{node} lacks writes that the archive has"),
            _ if self.is_partitioned => format!("following {node}, which may lack the writes of most nodes"),
            _ => format!("following {node}"),
        }
    }
}

/// Runs the backup agent until a stop signal. Fails at once if the archive can't be opened, or if all nodes reject the first request.
pub(super) async fn run(arguments: &BackupArgs) -> Result<(), CliError> {
    let mut stop = StopSignals::new()?;
    let client = NodeClient::new(&arguments.nodes)?;
    let mut archive = ArchiveWriter::open(&arguments.file)?;
    if let Err(fault) = archive.resume() {
        output::note(format_args!("the archive needs a new backup: {fault}"));
    }
    let time = Arc::<AtomicU64>::default();
    if let Some(keep) = arguments.keep {
        keep_dropping(arguments.file.clone(), keep, time.clone());
    }
    let now = Instant::now();
    let node = client.nodes[0].clone();
    let chains = ChainMaker::new(arguments.allow_behind);
    let mut agent = BackupAgent { arguments, client, archive, chains, node, time, stuck_since: None, next_search: now };
    tokio::select! {
        refusal = agent.keep_following() => return Err(refusal),
        () = stop.next() => {}
    }
    let is_complete = tokio::select! {
        finished = timeout(STOP_TIMEOUT, agent.fetch_last_writes()) => finished.is_ok(),
        () = stop.next() => false,
    };
    let lack = match agent.archive.end().filter(|end| end.backup.is_some()) {
        Some(_) if is_complete => return Ok(()),
        Some(end) if end.start.horizon > WallMs(0) => {
            format!("may lack the writes since {}", times::shown(end.start.horizon))
        }
        Some(_) => "may lack the writes of most nodes".to_owned(),
        None => "has no complete backup for its newest writes".to_owned(),
    };
    Err(CliError::Negative(format!("stopped, and the archive {lack}")))
}

fn is_refusal(error: &CliError) -> bool {
    matches!(error, CliError::Usage(_) | CliError::Refused { status: 400..500, .. })
}

impl BackupAgent<'_> {
    /// Fetches ops in an endless loop. Returns only if all nodes reject the first request.
    async fn keep_following(&mut self) -> CliError {
        let mut reported = String::new();
        let mut reported_at = Instant::now();
        loop {
            let (state, pause) = match self.run_round().await {
                Ok(offer) => (offer.describe(), offer.pause()),
                Err(error) if self.time.load(Relaxed) == 0 && is_refusal(&error) => return error,
                Err(error) => (format!("the archive is stalled: {error}"), RETRY_PAUSE),
            };
            if state != reported || (pause == RETRY_PAUSE && reported_at.elapsed() > REPORT_INTERVAL) {
                output::note(&state);
                reported = state;
                reported_at = Instant::now();
            }
            sleep(pause).await;
        }
    }

    /// Returns when the archive has all writes that the nodes have acknowledged so far. If a member is unreachable, the writes of a
    /// majority of the members are enough.
    async fn fetch_last_writes(&mut self) {
        let mut stopped = None;
        loop {
            let Ok(offer) = self.run_round().await else {
                sleep(FETCH_PAUSE).await;
                continue;
            };
            let FetchedOps { time, supply, horizon, horizon_of_all, unreachable, .. } = &offer.answer;
            let reached = if unreachable.is_empty() { horizon_of_all } else { horizon };
            let has_backup = self.archive.end().is_some_and(|end| end.backup.is_some());
            if *reached >= *stopped.get_or_insert(*time) && *supply == OpSupply::All && has_backup {
                for peer in unreachable {
                    output::note(format_args!(
                        "the archive may lack writes that only {peer} has, which is unreachable"
                    ));
                }
                return;
            }
            sleep(offer.pause()).await;
        }
    }

    /// Fetches the next ops, appends them to the archive, and returns the node's response. Also starts and finishes the downloads
    /// of full backups.
    async fn run_round(&mut self) -> Result<NodeOffer, CliError> {
        self.chains.tend(&mut self.archive);
        let offer = match self.ask(&self.node).await {
            Ok(offer) if offer.is_good() || (offer.continues && Instant::now() < self.next_search) => offer,
            first => self.search(first).await?,
        };
        self.node.clone_from(&offer.node);
        if offer.is_good() {
            self.stuck_since = None;
        }
        self.archive.append(&offer.answer)?;
        self.chains.begin_if_needed(&mut self.archive, &self.client.only(&self.node));
        Ok(offer)
    }

    async fn ask(&self, node: &str) -> Result<NodeOffer, CliError> {
        let after = self.archive.end().map(|end| &end.start.vector);
        let (answer, node) = fetch_ops_as_agent(&self.client.only(node), &self.archive).await?;
        let continues = after.is_some() && answer.supply.continues();
        if after.is_none() || answer.supply == OpSupply::Behind {
            check_same_cluster(&self.client.only(&node), &self.arguments.file).await?;
        }
        self.time.store(answer.time.0, Relaxed);
        Ok(NodeOffer { node, continues, is_partitioned: answer.horizon.plus(PARTITIONED_MS) < answer.time, answer })
    }

    /// Asks all other nodes for ops concurrently, and returns their responses. Stops at the first node that is not partitioned and
    /// can supply the ops that follow the archive's end.
    async fn ask_others(&self) -> Vec<Result<NodeOffer, CliError>> {
        let others = self.client.nodes.iter().filter(|node| **node != self.node);
        let mut asked: FuturesUnordered<_> = others.map(|node| self.ask(node)).collect();
        let mut outcomes = Vec::new();
        while !outcomes.iter().flatten().any(NodeOffer::is_good)
            && let Some(outcome) = asked.next().await
        {
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Asks the other nodes for ops, and returns the best response that continues the archive without a gap. `first` is the
    /// response of the current node. If no node can continue the archive, this may give up on the missing ops and leave a gap.
    async fn search(&mut self, first: Result<NodeOffer, CliError>) -> Result<NodeOffer, CliError> {
        let (mut offers, mut errors): (Vec<_>, Vec<_>) =
            [first].into_iter().chain(self.ask_others().await).partition_result();
        self.next_search = Instant::now() + RETRY_PAUSE;
        if offers.is_empty() && errors.iter().all(is_refusal) {
            return Err(errors.swap_remove(0));
        }
        offers.sort_by_key(|offer| (offer.is_partitioned, !offer.continues));
        let why =
            offers.iter().map(NodeOffer::describe).chain(errors.iter().map(CliError::to_string)).sorted().join("; ");
        if offers.first().is_some_and(|best| !best.continues) {
            let has_waited = self.stuck_since.get_or_insert_with(Instant::now).elapsed() >= self.arguments.patience;
            let is_hopeless = errors.is_empty() && offers.iter().all(|offer| offer.answer.supply == OpSupply::Trimmed);
            if (has_waited || is_hopeless || self.archive.end().is_none()) && self.chains.prepare_gap(&mut self.archive)
            {
                return self.restart_at(offers.swap_remove(0), &why);
            }
        } else {
            self.stuck_since = None;
        }
        offers.into_iter().find(|offer| offer.continues).ok_or(CliError::Failed(why))
    }

    fn restart_at(&mut self, mut offer: NodeOffer, why: &str) -> Result<NodeOffer, CliError> {
        let had_end = self.archive.end().is_some();
        self.archive.restart_at(&offer.answer)?;
        if had_end {
            output::note(format_args!("the archive continues after a gap: {why}"));
        }
        self.stuck_since = None;
        offer.answer.supply = OpSupply::All;
        Ok(NodeOffer { continues: true, ..offer })
    }
}

/// Starts a thread that regularly deletes the archive's files that are not needed to restore any moment within the last `keep`.
/// `time` has the cluster's time according to the last response, or 0.
fn keep_dropping(directory: PathBuf, keep: Duration, time: Arc<AtomicU64>) {
    thread::spawn(move || {
        loop {
            thread::sleep(DROP_INTERVAL);
            // Use the earlier of the cluster's time and the local time. Otherwise one clock that is far ahead would make all files
            // seem old enough to delete.
            let now = WallMs(time.load(Relaxed)).min(clock::now());
            if let Err(error) =
                Archive::open(&directory).and_then(|archive| archive.drop_before(times::earlier(now, keep)))
            {
                output::note(format_args!("can't delete old files: {error}"));
                thread::sleep(REPORT_INTERVAL);
            }
        }
    });
}
