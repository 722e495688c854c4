//! Backup files: writes what a node sends, checks it, and makes a data directory from it.
//!
//! A file with its final name is complete, on disk, and was checked byte by byte. A restore checks the whole backup
//! before it writes anything. This module must not talk to a node: its callers pass the bytes.

mod file;
mod stream;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::FormatError;
pub use causeway_protocol::format::backup::CONTENT_TYPE;
use causeway_protocol::format::backup::{BackupHead, BackupPart, BackupReader};
pub use file::BackupFile;
pub use stream::BackupStream;

use crate::{DirectoryBuilder, OpenError, PeerState, StoreIdentity, has_redis_header};
pub use crate::{REDIS_FILE_REMEDY, has_redis_name};

/// How many bytes are read from a file at once.
const BLOCK_BYTES: usize = 64 << 10;

/// Where a backup comes from, and how large it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub cluster: String,
    /// The node that made it.
    pub node: u32,
    /// When the backup was taken, by that node's clock.
    pub taken: SystemTime,
    /// The version vector: for each origin, the last op that the backup includes.
    pub vector: BTreeMap<String, u64>,
    pub keys: u64,
    pub bytes: u64,
}

/// Why a backup could not be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The backup is damaged or incomplete, or the file is no backup.
    #[error("{path}: {problem} (in the part that begins at byte {at})")]
    Damaged {
        path: PathBuf,
        problem: FormatError,
        /// The position of the damaged part in the file.
        at: u64,
    },
    #[error("{path} is compressed: unpack it with gzip -d first")]
    Compressed { path: PathBuf },
    /// The file is one of Redis, such as `dump.rdb`.
    #[error("{path} {}", REDIS_FILE_REMEDY)]
    OfRedis { path: PathBuf },
    #[error("{path} is there already")]
    Exists { path: PathBuf },
    /// While the backup was written, another one was started at the same path.
    #[error("{path}: another backup was started at the same path")]
    Superseded { path: PathBuf },
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    /// The data directory can't be made.
    #[error(transparent)]
    Directory(#[from] OpenError),
}

impl BackupError {
    /// Whether the error is about a file or directory that exists or is in use. Then nothing was changed.
    pub fn is_refusal(&self) -> bool {
        use OpenError::{Foreign, InUse, NotEmpty, RedisFile};
        matches!(
            self,
            Self::Exists { .. } | Self::Directory(Foreign { .. } | InUse { .. } | NotEmpty { .. } | RedisFile { .. })
        )
    }

    fn file(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::File { path: path.to_owned(), source }
    }
}

/// Reads and checks a whole backup, and returns its summary.
pub fn check(path: &Path) -> Result<BackupSummary, BackupError> {
    let mut checked = BackupCheck::new(path);
    each_block(path, |block| checked.add(block, |_| Ok(())))?;
    checked.finish()
}

/// Makes the data directory of the node `node` from a backup. With `cluster`, the node belongs to this cluster instead of
/// the backup's. The directory must be empty or missing, and stays so if the backup is damaged.
pub fn restore(file: &Path, directory: &Path, node: u32, cluster: Option<&str>) -> Result<BackupSummary, BackupError> {
    // A pipe can be read only once, so its damage shows during the restore.
    if file.metadata().map_err(BackupError::file(file))?.is_file() {
        check(file)?;
    }
    let mut restoring = None;
    let mut checked = BackupCheck::new(file);
    each_block(file, |block| {
        checked.add(block, |found| {
            match (found, &mut restoring) {
                (BackupPart::Head(head), _) => {
                    let cluster = cluster.unwrap_or(&head.cluster).to_owned();
                    let identity = StoreIdentity { cluster, node: NodeId(node) };
                    let state = PeerState { vector: head.state.vector, ancestry: head.state.ancestry };
                    restoring = Some(DirectoryBuilder::begin(directory, &identity, state)?);
                }
                (BackupPart::Keys(keys), Some(restoring)) => restoring.put(keys)?,
                (BackupPart::Keys(_), None) | (BackupPart::End(_), _) => {}
            }
            Ok(())
        })
    })?;
    let summary = checked.finish()?;
    restoring.expect("a whole backup has a head").finish()?;
    Ok(summary)
}

/// The first bytes of a gzip file.
const GZIP: &[u8] = b"\x1f\x8b";

/// Passes a file to `take`, block by block. Refuses a file of gzip or of Redis.
pub fn each_block(path: &Path, mut take: impl FnMut(&[u8]) -> Result<(), BackupError>) -> Result<(), BackupError> {
    let mut file = File::open(path).map_err(BackupError::file(path))?;
    let mut block = vec![0; BLOCK_BYTES];
    let mut is_first = true;
    loop {
        match file.read(&mut block) {
            Ok(0) => return Ok(()),
            Ok(read) if is_first && block[..read].starts_with(GZIP) => {
                return Err(BackupError::Compressed { path: path.to_owned() });
            }
            Ok(read) if is_first && has_redis_header(&block[..read]) => {
                return Err(BackupError::OfRedis { path: path.to_owned() });
            }
            Ok(read) => {
                is_first = false;
                take(&block[..read])?;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(BackupError::file(path)(error)),
        }
    }
}

/// Checks a backup whose bytes arrive in pieces.
struct BackupCheck {
    path: PathBuf,
    reader: BackupReader,
    head: Option<Box<BackupHead>>,
}

impl BackupCheck {
    fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), reader: BackupReader::default(), head: None }
    }

    /// Checks the next bytes, and passes the complete parts in them to `found`.
    fn add(
        &mut self,
        bytes: &[u8],
        mut found: impl FnMut(BackupPart) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.reader.add(bytes);
        while let Some(part) = self.reader.next_part().map_err(|problem| self.damaged(problem))? {
            if let BackupPart::Head(head) = &part {
                self.head = Some(head.clone());
            }
            found(part)?;
        }
        Ok(())
    }

    /// Checks that the backup is complete, and returns its summary.
    fn finish(self) -> Result<BackupSummary, BackupError> {
        self.reader.check_whole().map_err(|problem| self.damaged(problem))?;
        let BackupHead { cluster, node, taken, state } = *self.head.expect("a whole backup has a head");
        let entries = state.vector.entries();
        Ok(BackupSummary {
            cluster,
            node: node.0,
            taken: UNIX_EPOCH + Duration::from_millis(taken.0.min(LAST_MS)),
            vector: entries.map(|dot| (dot.origin.to_string(), dot.counter)).collect(),
            keys: self.reader.keys(),
            bytes: self.reader.position(),
        })
    }

    fn damaged(&self, problem: FormatError) -> BackupError {
        BackupError::Damaged { path: self.path.clone(), problem, at: self.reader.position() }
    }
}

/// The end of the year 9999: later times can't be written as text.
const LAST_MS: u64 = 253_402_300_799_999;
