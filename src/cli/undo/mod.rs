//! `causeway undo`: restores deleted keys into the running cluster. The *mistake* is the flush or the other deletes to undo.
//!
//! 1. The command reads the archive from the mistake on, and finds the deleted keys and their later changes ([`mistaken_keys`]).
//! 2. It restores the keys into a temporary store, each as it was before its delete ([`saved`]).
//! 3. The [`sender`] sends the keys that are still lost to one node, with the version vector of the ops that the command has read.
//!    In the transaction that writes the keys, the node checks whether any op beyond that vector has changed them. So the undo never
//!    overwrites or reverts a client's change at that node.
//! 4. The command reads what the other nodes have written meanwhile, looks each key up at the node ([`audit`]), and prints the
//!    [`report`].
//!
//! The ops of an undo are marked. So a second run can continue where the first has stopped, even in the middle of a large
//! collection.

mod audit;
mod mistaken_keys;
mod reader;
mod report;
mod saved;
mod sender;

use std::path::PathBuf;

use bytesize::ByteSize;
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format::fetched_ops::FetchedOps;
use causeway_protocol::types::key_name::DATABASES;
use causeway_protocol::types::{Keyspace, KeyspaceLimits};
use causeway_storage::Snapshot;
use causeway_storage::backup::archive::Archive;
use clap::Args;

use self::mistaken_keys::{LaterOutcome, MistakenKeys};
use self::reader::{UndoNode, UndoReader, wait_for_archive};
use self::report::UndoReport;
use self::sender::KeySender;
use super::client::NodeClient;
use super::config;
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, counted};

#[derive(Clone, Debug, Args)]
pub struct UndoArgs {
    /// The directory of 'causeway backup --follow'
    #[arg(value_name = "DIR")]
    archive: PathBuf,
    /// The first dot of a flush, or the dot of another delete, as 'causeway backup --list DIR' shows it
    #[arg(value_name = "DOT", required = true)]
    dots: Vec<Dot>,
    /// Only these Redis databases, which may require a quorum [default: all but caches and those that require a quorum]
    #[arg(long, value_name = "NUMBER", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(..DATABASES.len() as i64))]
    database: Vec<u8>,
    /// Shows what would happen, and writes nothing to the cluster
    #[arg(long)]
    dry_run: bool,
    /// Continues although the archive lacks some of the writes since the mistake
    #[arg(long)]
    allow_gaps: bool,
    /// Aborts if the keys to restore would need more memory than this [default: the limit of the container or the machine]
    #[arg(long, value_name = "BYTES")]
    max_memory: Option<ByteSize>,
    #[command(flatten)]
    nodes: NodeAddresses,
}

impl UndoArgs {
    /// Returns the reason if the undo excludes a database.
    fn exclusion(&self, database: usize, cluster: &FetchedOps) -> Option<String> {
        if cluster.cache_databases.contains(&database) {
            Some("it is a cache".to_owned())
        } else if self.database.contains(&(database as u8)) {
            None
        } else if cluster.ordered_databases.contains(&database) {
            Some(format!("it is ordered; stop its clients, and undo it separately with --database {database}"))
        } else {
            (!self.database.is_empty()).then(|| "--database does not name it".to_owned())
        }
    }
}

pub(super) async fn run(undo: &UndoArgs) -> Result<(), CliError> {
    let node = UndoNode::choose(&NodeClient::new(&undo.nodes)?, &undo.archive).await?;
    let cluster = node.wait_for_peers().await?;
    wait_for_archive(&undo.archive, &cluster).await?;

    let archive = Archive::open(&undo.archive)?;
    let chains = archive.chains_before(&undo.dots)?;
    let chain = chains.iter().min_by_key(|chain| (chain.cut.place, chain.number)).expect("there is a dot");
    let left_out = (0..DATABASES.len()).filter(|database| undo.exclusion(*database, &cluster).is_some());
    let max_bytes = undo.max_memory.map(|size| size.0).or_else(config::usable_bytes).unwrap_or(u64::MAX);
    let mut reader = UndoReader::new(node, MistakenKeys::new(&undo.dots, left_out), chain.cut.place, max_bytes);
    reader.read_archive(&undo.archive, undo.allow_gaps)?;
    if let Some(dot) = reader.mistaken_keys.harmless.first() {
        return Err(CliError::Usage(format!(
            "the write {dot} has deleted no key; 'causeway restore --before' shows the state before it"
        )));
    }

    let deletes = reader.mistaken_keys.deletes.clone();
    reader.mistaken_keys.keys.sort_unstable_keys();
    output::progress(format_args!(
        "reading {} from the archive",
        counted(reader.mistaken_keys.keys.len() as u64, "key")
    ));
    let before = saved::restore(&undo.archive, chain, &mut reader.mistaken_keys)?;
    reader.read_archive(&undo.archive, undo.allow_gaps)?;

    let mut report = UndoReport { is_dry_run: undo.dry_run, ..UndoReport::default() };
    let snapshot = before.snapshot().map_err(unreadable)?;
    let sent = bring_back(&*snapshot, cluster.time, &mut reader, &mut report).await;
    sent.map_err(|error| CliError::Failed(format!("{error}. The undo is not complete: run the command again")))?;
    report.rivals = saved::first_dots(&undo.archive, &reader.mistaken_keys.rivals)?;
    report.print(&reader.mistaken_keys, |database| undo.exclusion(database, &cluster))?;
    if reader.mistaken_keys.deletes != deletes {
        return Err(CliError::Negative(
            "the flush was still running: run the command again for its other keys".to_owned(),
        ));
    }
    Ok(())
}

async fn bring_back(
    before: &dyn Snapshot,
    now: WallMs,
    reader: &mut UndoReader,
    report: &mut UndoReport,
) -> Result<(), CliError> {
    let values = Keyspace::new(before.records(), KeyspaceLimits::NONE, now);
    let has_rivals = !reader.mistaken_keys.rivals.is_empty();
    let mut sender = KeySender::new(reader);
    for index in 0..sender.reader.mistaken_keys.keys.len() {
        let (name, key) = sender.reader.mistaken_keys.keys.get_index_mut(index).expect("no key is removed");
        let name = name.clone();
        let siblings = before.siblings(&name).map_err(unreadable)?;
        let mut progress = match &key.later_outcome {
            LaterOutcome::Lost if !saved::has_value(before.records(), &name)? => {
                key.later_outcome = if has_rivals { LaterOutcome::FlushedTwice } else { LaterOutcome::Deleted };
                continue;
            }
            LaterOutcome::Lost => None,
            LaterOutcome::Returned(returned) if !returned.is_closed => Some(returned.progress()),
            _ => continue,
        };
        key.had_siblings = siblings.value_count() > 1;
        while let Some((saved, rest)) = values.save(&name, progress.as_ref()).map_err(unreadable)? {
            sender.reader.mistaken_keys.keys[index].is_saved = true;
            if report.is_dry_run {
                break;
            }
            sender.add(saved).await?;
            if rest.is_none() {
                break;
            }
            progress = rest;
        }
    }
    sender.send().await?;
    report.refused = sender.refused.into_iter().collect();
    // All peers now have the restored keys, so only writes that they have already made can be concurrent with the undo. Read those
    // writes, so that the report shows each key that a client has changed during the undo.
    reader.node.wait_for_peers().await?;
    reader.read_node().await?;
    audit::check(reader, before.records(), report).await
}

fn unreadable(error: impl std::fmt::Debug) -> CliError {
    CliError::Failed(format!("the temporary store can't be read: {error:?}"))
}
