//! Takes the full backups of an archive. A *chain* is one such backup and the ops after it. A thread downloads each backup, while the
//! backup agent keeps fetching ops.

use std::time::{Duration, Instant};

use causeway_protocol::format::backup::BackupHead;
use causeway_storage::backup::archive::{ArchiveWriter, BegunChain};
use tokio::runtime::Handle;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::spawn_blocking;

use super::BackupSource;
use crate::client::NodeClient;
use crate::output::{self, counted};

/// The limits of the exponential backoff between full backups. The pause doubles after each failed backup, and after each gap in
/// the archive's ops. It is reset to `FIRST_PAUSE` if the last pause ended more than `LONGEST_PAUSE` ago.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// How long a downloaded backup may wait for the agent to fetch the ops that the backup includes. Once the archive has all writes
/// that a majority of the members had this long after the backup, any op that is still missing counts as lost. The agent then
/// discards the backup.
const LOST_AFTER_MS: u64 = 60_000;

type ChainDownload = Box<(BegunChain, BackupHead)>;

pub(super) struct ChainMaker {
    allow_behind: bool,
    stage: ChainStage,
    next_attempt: Instant,
    pause: Duration,
}

#[derive(Default)]
enum ChainStage {
    #[default]
    Idle,
    /// A thread is downloading the backup. Dropping the receiver cancels the download.
    Downloading(oneshot::Receiver<Result<ChainDownload, String>>),
    /// The download is complete. The backup stays unfinished until the archive's op files have all ops that the backup includes.
    Downloaded(ChainDownload),
}

impl ChainMaker {
    pub(super) fn new(allow_behind: bool) -> Self {
        Self { allow_behind, stage: ChainStage::Idle, next_attempt: Instant::now(), pause: FIRST_PAUSE }
    }

    fn may_begin(&self) -> bool {
        matches!(self.stage, ChainStage::Idle) && self.next_attempt <= Instant::now()
    }

    /// Starts to download a full backup from `node` if the archive needs a new one. Call this right after appending a response of
    /// `node` to the archive, so that the backup includes all archived ops.
    pub(super) fn begin_if_needed(&mut self, archive: &mut ArchiveWriter, node: &NodeClient) {
        if !self.may_begin() || !archive.needs_chain() {
            return;
        }
        if self.next_attempt.elapsed() > LONGEST_PAUSE {
            self.pause = FIRST_PAUSE;
        }
        let mut chain = match archive.begin_chain() {
            Ok(chain) => chain,
            Err(error) => return self.fail(&error.to_string()),
        };
        let source = BackupSource::Node { client: node.clone().into(), allow_behind: self.allow_behind };
        let (mut sender, receiver) = oneshot::channel();
        self.stage = ChainStage::Downloading(receiver);
        let download = async move {
            let read = tokio::select! {
                read = source.read(|chunk| chain.backup.write(chunk)) => read.map_err(|error| error.to_string()),
                () = sender.closed() => return,
            };
            let head = read.and_then(|()| chain.sync());
            // If the backup agent has stopped, the send fails and drops `chain`, which deletes the unfinished backup file.
            let _ = sender.send(head.map(|head| (chain, head).into()));
        };
        spawn_blocking(|| Handle::current().block_on(download));
    }

    /// Polls the download of a full backup. Adds the downloaded backup to the archive once the agent has fetched all ops that the
    /// backup includes. Discards the backup if those ops count as lost (see [`LOST_AFTER_MS`]).
    pub(super) fn tend(&mut self, archive: &mut ArchiveWriter) {
        let download = match std::mem::take(&mut self.stage) {
            ChainStage::Idle => return,
            ChainStage::Downloaded(download) => download,
            ChainStage::Downloading(mut receiver) => match receiver.try_recv() {
                Ok(Ok(download)) => download,
                Ok(Err(why)) => return self.fail(&why),
                Err(TryRecvError::Closed) => return self.fail("its thread has ended"),
                Err(TryRecvError::Empty) => {
                    self.stage = ChainStage::Downloading(receiver);
                    return;
                }
            },
        };
        let (_, head) = &*download;
        if archive.has_reached(head) {
            self.finish(archive, download.0);
        } else if archive.end().is_some_and(|end| end.start.horizon > head.taken.plus(LOST_AFTER_MS)) {
            self.fail("it has writes that the other nodes lack");
        } else {
            self.stage = ChainStage::Downloaded(download);
        }
    }

    /// Call this before the agent skips ops that no node can supply, which leaves a gap in the archive. A downloaded backup normally
    /// stays unfinished until the agent has fetched all ops that the backup includes. The agent will never fetch the skipped ops, so
    /// this finishes such a backup now. Returns whether the download of a new full backup may begin.
    pub(super) fn prepare_gap(&mut self, archive: &mut ArchiveWriter) -> bool {
        match std::mem::take(&mut self.stage) {
            ChainStage::Downloaded(download) => self.finish(archive, download.0),
            stage => self.stage = stage,
        }
        self.may_begin()
    }

    fn finish(&mut self, archive: &mut ArchiveWriter, chain: BegunChain) {
        let is_after_gap = archive.end().is_none_or(|end| end.backup.is_none());
        match archive.finish_chain(chain) {
            Ok(summary) => {
                output::note(format_args!(
                    "took a backup of {} as of {}",
                    counted(summary.keys, "key"),
                    output::time(summary.taken)
                ));
                if is_after_gap {
                    self.back_off();
                }
            }
            Err(error) => self.fail(&error.to_string()),
        }
    }

    fn fail(&mut self, why: &str) {
        output::note(format_args!("a backup failed; retrying in {} s: {why}", self.pause.as_secs()));
        self.back_off();
    }

    fn back_off(&mut self) {
        self.next_attempt = Instant::now() + self.pause;
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
    }
}
