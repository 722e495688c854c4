//! Backup files: this module writes the backup that a node sends, checks it, and builds a data directory from it. An [`archive`] is
//! the directory of a continuous backup.
//!
//! A file with its final name is complete, on disk, and was checked byte by byte. A restore checks the whole backup
//! before it writes anything. This module must not talk to a node: its callers pass the bytes.

pub mod archive;
mod file;
mod restore;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use causeway_protocol::causality::{Dot, VersionVector, WallMs};
use causeway_protocol::format::FormatError;
pub use causeway_protocol::format::backup::CONTENT_TYPE;
use causeway_protocol::format::backup::{BackupFrame, BackupHead, BackupReader};
pub use file::BackupFile;
pub use restore::{RestoreTarget, RestoredCluster, RestoredState, TemporaryState, restore};
pub use stream::BackupStream;

use crate::{OpenError, has_redis_header};
pub use crate::{REDIS_FILE_REMEDY, has_redis_name};

/// How many bytes are read from a file at once.
const BLOCK_BYTES: usize = 64 << 10;

/// The compression level for Zstandard. Higher levels make ops only a little smaller, and take much longer.
const COMPRESSION_LEVEL: i32 = 1;

/// Where a backup comes from, and how large it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSummary {
    pub cluster: String,
    /// The node that made the backup.
    pub node: u32,
    /// When the backup was taken, in [cluster time](causeway_protocol::replica::ClusterTime) (the time on which most nodes' clocks
    /// agree).
    pub taken: SystemTime,
    /// The version vector: for each origin, the last op that the backup includes.
    pub vector: BTreeMap<String, u64>,
    pub keys: u64,
    pub bytes: u64,
}

/// Why a backup could not be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The backup is damaged or incomplete, or the file is not a backup.
    #[error("{path}: {problem} (in the part that begins at byte {at})")]
    Damaged {
        path: PathBuf,
        problem: FormatError,
        /// The position of the damaged frame in the file.
        at: u64,
    },
    /// A file is missing or unreadable, or an archive lacks what is asked for.
    #[error("{path} {problem}")]
    Incomplete { path: PathBuf, problem: String },
    #[error("{path} is in use by another backup agent")]
    InUse { path: PathBuf },
    #[error("{path} is compressed: unpack it with gzip -d first")]
    Compressed { path: PathBuf },
    /// The file is a Redis file, such as `dump.rdb`.
    #[error("{path} {}", REDIS_FILE_REMEDY)]
    OfRedis { path: PathBuf },
    #[error(
        "the backup is of the cluster '{found}', but CAUSEWAY_CLUSTER is '{expected}'. To begin a new cluster of that name with this \
         data, add --cluster {expected}"
    )]
    OtherCluster { found: String, expected: String },
    #[error("{path} already exists")]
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
    /// Whether the operation was rejected because its target file or directory already exists or is in use. Nothing was changed in
    /// that case.
    pub fn is_refusal(&self) -> bool {
        use OpenError::{Foreign, InUse, NotEmpty, RedisFile};
        matches!(
            self,
            Self::Exists { .. } | Self::Directory(Foreign { .. } | InUse { .. } | NotEmpty { .. } | RedisFile { .. })
        )
    }

    fn incomplete(path: &Path, problem: impl ToString) -> Self {
        Self::Incomplete { path: path.to_owned(), problem: problem.to_string() }
    }

    fn file(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::File { path: path.to_owned(), source }
    }
}

/// Reads and checks a whole backup, and returns its summary.
pub fn check(path: &Path) -> Result<BackupSummary, BackupError> {
    let mut checked = BackupCheck::new(path);
    each_block(path, |block| checked.add(block, |_| Ok(())))?;
    checked.summary()
}

/// Reads only the header of a backup.
pub fn read_head(path: &Path) -> Result<BackupHead, BackupError> {
    let mut checked = BackupCheck::new(path);
    let mut blocks = BackupBlocks::open(path)?;
    while let Some(block) = blocks.next()? {
        checked.add(block, |_| Ok(()))?;
        if let Some(head) = checked.head {
            return Ok(*head);
        }
    }
    checked.whole_head().cloned()
}

/// Passes a file to `take`, block by block. Decompresses a Zstandard file, and rejects a gzip file or a Redis file.
pub fn each_block(path: &Path, mut take: impl FnMut(&[u8]) -> Result<(), BackupError>) -> Result<(), BackupError> {
    let mut blocks = BackupBlocks::open(path)?;
    while let Some(block) = blocks.next()? {
        take(block)?;
    }
    Ok(())
}

/// The first bytes of compressed files.
const GZIP: &[u8] = b"\x1f\x8b";
const ZSTANDARD: &[u8] = b"\x28\xb5\x2f\xfd";

struct BackupBlocks<'a> {
    path: &'a Path,
    from: Box<dyn Read>,
    block: Vec<u8>,
}

impl<'a> BackupBlocks<'a> {
    fn open(path: &'a Path) -> Result<Self, BackupError> {
        let mut file = BufReader::with_capacity(BLOCK_BYTES, File::open(path).map_err(BackupError::file(path))?);
        let from: Box<dyn Read> = match file.fill_buf().map_err(BackupError::file(path))? {
            start if start.starts_with(GZIP) => return Err(BackupError::Compressed { path: path.to_owned() }),
            start if has_redis_header(start) => return Err(BackupError::OfRedis { path: path.to_owned() }),
            start if start.starts_with(ZSTANDARD) => {
                Box::new(zstd::Decoder::with_buffer(file).map_err(BackupError::file(path))?)
            }
            _ => Box::new(file),
        };
        Ok(Self { path, from, block: vec![0; BLOCK_BYTES] })
    }

    fn next(&mut self) -> Result<Option<&[u8]>, BackupError> {
        loop {
            match self.from.read(&mut self.block) {
                Ok(read) => return Ok((read > 0).then(|| &self.block[..read])),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.raw_os_error().is_some() => return Err(BackupError::file(self.path)(error)),
                Err(error) => {
                    return Err(BackupError::incomplete(self.path, format!("is damaged or truncated: {error}")));
                }
            }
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

    /// Checks the next bytes, and passes the complete frames in them to `found`.
    fn add(
        &mut self,
        bytes: &[u8],
        mut found: impl FnMut(BackupFrame) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.reader.add(bytes);
        while let Some(frame) = self.reader.next_frame().map_err(|problem| self.damaged(problem))? {
            if let BackupFrame::Head(head) = &frame {
                self.head = Some(head.clone());
            }
            found(frame)?;
        }
        Ok(())
    }

    /// Checks that the backup is complete, and returns its header.
    fn whole_head(&self) -> Result<&BackupHead, BackupError> {
        self.reader.check_whole().map_err(|problem| self.damaged(problem))?;
        Ok(self.head.as_ref().expect("a whole backup has a head"))
    }

    /// Checks that the backup is complete, and returns its summary.
    fn summary(&self) -> Result<BackupSummary, BackupError> {
        let BackupHead { cluster, node, taken, state, .. } = self.whole_head()?;
        Ok(BackupSummary {
            cluster: cluster.clone(),
            node: node.0,
            taken: system_time(*taken),
            vector: by_origin(&state.vector),
            keys: self.reader.keys(),
            bytes: self.reader.position(),
        })
    }

    fn damaged(&self, problem: FormatError) -> BackupError {
        BackupError::Damaged { path: self.path.clone(), problem, at: self.reader.position() }
    }
}

fn by_origin(vector: &VersionVector) -> BTreeMap<String, u64> {
    vector.entries().map(|dot| (dot.origin.to_string(), dot.counter)).collect()
}

pub fn system_time(time: WallMs) -> SystemTime {
    /// The end of the year 9999: later times can't be written as text.
    const LAST_MS: u64 = 253_402_300_799_999;
    UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS))
}

/// Whether the state in a backup includes an op.
pub fn has_op(head: &BackupHead, dot: Dot) -> bool {
    head.state.ancestry.covers(&head.state.vector, dot)
}

/// Returns the earliest ops that the state in a backup includes. Two copies of one cluster's data have such an op in common. So
/// these ops identify the backup's cluster better than its name does, because many clusters have the default name.
pub fn first_ops(head: &BackupHead) -> BTreeSet<Dot> {
    head.state.ancestry.first_ops(&head.state.vector)
}
