//! Reads the ops since the delete that the user wants to undo: first from the archive, and then from the node that receives the
//! restored keys.

use std::path::Path;
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::fetched_ops::{FetchedOps, OpSupply};
use causeway_storage::backup::archive::{Archive, ArchiveEvent, ArchivePlace};
use causeway_storage::backup::has_op;
use tokio::time::sleep;

use super::mistaken_keys::MistakenKeys;
use crate::backup::fetch::{FETCH_PAUSE, fetch_ops};
use crate::backup::same_name::check_same_cluster;
use crate::client::NodeClient;
use crate::failure::CliError;

/// How long the node may take to get the writes that its peers have.
const PEER_WAIT: Duration = Duration::from_secs(60);
/// How long the undo waits for the backup agent while the archive is behind the cluster and does not grow.
const AGENT_WAIT: Duration = Duration::from_secs(10);

/// The approximate memory that this process needs regardless of the number of keys. It includes the [temporary store](super::saved)
/// for the old values.
const BASE_BYTES: u64 = 64 << 20;

/// The node to which the undo sends the restored keys.
pub(super) struct UndoNode {
    pub(super) client: NodeClient,
    cluster: String,
}

impl UndoNode {
    /// Chooses the first node that responds.
    pub(super) async fn choose(client: &NodeClient, archive: &Path) -> Result<Self, CliError> {
        let cluster = Archive::open(archive)?.end()?.cluster;
        let (_, node) = fetch_ops(client, Some(&cluster), None).await?;
        let client = client.only(&node);
        check_same_cluster(&client, archive).await?;
        Ok(Self { client, cluster })
    }

    async fn fetch(&self, after: Option<&VersionVector>) -> Result<FetchedOps, CliError> {
        let (answer, node) = fetch_ops(&self.client, Some(&self.cluster), after).await?;
        match answer.unreachable.first() {
            None => Ok(answer),
            Some(peer) => Err(CliError::Failed(format!(
                "{node} can't reach its peer {peer}, whose clients may have changed the keys: try again when it is back or removed"
            ))),
        }
    }

    /// Waits until the node has all writes that its peers have at this moment. Returns the node's last response, with its version
    /// vector and its time.
    pub(super) async fn wait_for_peers(&self) -> Result<FetchedOps, CliError> {
        let began = Instant::now();
        let mut state = self.fetch(None).await?;
        let moment = state.time;
        while state.horizon_of_all < moment {
            if began.elapsed() > PEER_WAIT {
                return Err(lacks_writes("of its peers"));
            }
            sleep(FETCH_PAUSE).await;
            state = self.fetch(None).await?;
        }
        Ok(state)
    }
}

fn lacks_writes(whose: &str) -> CliError {
    CliError::Failed(format!("the node lacks writes {whose}: try again when 'causeway status' shows no finding"))
}

/// Waits until the archive has all ops that the node had when it sent the response `state`. If the cluster was restored from a
/// backup, the archive ends with ops that the cluster no longer has. The wait then succeeds only after the backup agent has taken a
/// new full backup.
pub(super) async fn wait_for_archive(directory: &Path, state: &FetchedOps) -> Result<(), CliError> {
    let mut last = None;
    let mut moved = Instant::now();
    loop {
        let end = Archive::open(directory)?.end()?.start;
        if state.vector == end.vector || end.horizon >= state.time {
            return Ok(());
        }
        if last.replace(end.vector.clone()) != Some(end.vector) {
            moved = Instant::now();
        } else if moved.elapsed() > AGENT_WAIT {
            let directory = directory.display();
            return Err(CliError::Failed(format!(
                "{directory} is behind the cluster: 'causeway backup --follow {directory}' must be running. \
                 After a restore of the cluster, wait until it has taken a new backup"
            )));
        }
        sleep(FETCH_PAUSE).await;
    }
}

pub(super) struct UndoReader {
    pub(super) node: UndoNode,
    pub(super) mistaken_keys: MistakenKeys,
    /// The ops that the undo has already examined.
    pub(super) checked: VersionVector,
    /// How far the archive has been read.
    place: ArchivePlace,
    /// The memory that the undo may use.
    max_bytes: u64,
}

impl UndoReader {
    pub(super) fn new(node: UndoNode, mistaken_keys: MistakenKeys, place: ArchivePlace, max_bytes: u64) -> Self {
        Self { node, mistaken_keys, checked: VersionVector::new(), place, max_bytes }
    }

    /// Fails if the undo needs too much memory to track the deleted keys. Without this check, the kernel could kill this process, or
    /// a backup agent in the same container.
    fn check_memory(&self) -> Result<(), CliError> {
        if BASE_BYTES + self.mistaken_keys.bytes <= self.max_bytes {
            return Ok(());
        }
        Err(CliError::Failed(format!(
            "the keys of this mistake need more than {} of memory, and nothing was written: give the command more \
             memory, or undo one --database at a time",
            ByteSize(self.max_bytes)
        )))
    }

    /// Reads the ops that were added to the archive since the last call.
    pub(super) fn read_archive(&mut self, directory: &Path, allows_gaps: bool) -> Result<(), CliError> {
        let archive = Archive::open(directory)?;
        let newest = archive.newest_backup();
        let is_in_cluster =
            |place, dot| newest.as_ref().is_none_or(|(start, head)| place >= *start || has_op(head, dot));
        let mut walk = archive.walk(self.place);
        while let Some(event) = walk.advance().transpose() {
            let gap = match event {
                Ok(ArchiveEvent::Batch(batch)) => {
                    walk.ops(&batch)?
                        .iter()
                        .for_each(|op| self.mistaken_keys.record(op, is_in_cluster(walk.place(), op.dot)));
                    self.check_memory()?;
                    self.checked = batch.end.vector;
                    continue;
                }
                Ok(ArchiveEvent::File { is_after_gap: false, .. }) => continue,
                Ok(ArchiveEvent::File { head, .. }) => {
                    self.checked = head.start.vector;
                    "the archive has a gap after the mistake".to_owned()
                }
                Err(fault) => fault.to_string(),
            };
            if !allows_gaps {
                return Err(CliError::Negative(format!(
                    "{gap}. Keys that clients have deleted in that time would be restored; --allow-gaps accepts that"
                )));
            }
            self.mistaken_keys.record_gap();
        }
        self.place = walk.place();
        Ok(())
    }

    /// Fetches from the node the ops that the undo has not processed yet. Do not call `read_archive` afterwards: the archive has the
    /// same ops, and the undo would process them twice.
    pub(super) async fn read_node(&mut self) -> Result<(), CliError> {
        let began = Instant::now();
        loop {
            let answer = self.node.fetch(Some(&self.checked)).await?;
            match answer.supply {
                OpSupply::Behind if began.elapsed() > PEER_WAIT => return Err(lacks_writes("that the archive has")),
                OpSupply::Behind => sleep(FETCH_PAUSE).await,
                OpSupply::Trimmed => {
                    return Err(CliError::Failed("this command has fallen behind the node's log".to_owned()));
                }
                OpSupply::All | OpSupply::Partial => {
                    for op in answer.ops.decoded() {
                        self.mistaken_keys.record(&op.map_err(|error| CliError::Failed(error.to_string()))?, true);
                    }
                    self.checked = answer.vector;
                }
            }
            if answer.supply == OpSupply::All {
                return Ok(());
            }
        }
    }
}
