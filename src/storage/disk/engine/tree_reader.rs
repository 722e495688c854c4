//! Reads the engine's records: from the write buffers of a read version, and from the tables beneath them.

use std::cmp::Ordering;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use itertools::{EitherOrBoth, Itertools};
use lsm_tree::{AbstractTree, AnyTree, Guard, UserKey, UserValue};

use super::read_versions::ReadVersion;
use super::seeks::ElementScans;
use super::tables;
use super::write_buffer::BufferedValue;
use crate::damage::DamageTracker;
use crate::read_speed::USUAL_LOOKUP;
use crate::{ReadSpeed, StorageError};

/// The usual time to read the first record of a range, which needs a lookup in several tables.
const USUAL_SEEK: Duration = USUAL_LOOKUP.saturating_mul(4);

pub(crate) type Records = Box<dyn Iterator<Item = Result<(UserKey, UserValue), StorageError>> + Send>;

pub(crate) struct TreeReader {
    pub(crate) damage: DamageTracker,
    pub(super) scans: Arc<ElementScans>,
    pub(super) speed: Arc<ReadSpeed>,
}

impl TreeReader {
    pub(crate) fn get(&self, version: &ReadVersion, key: &[u8]) -> Result<Option<UserValue>, StorageError> {
        match version.buffers.iter().find_map(|buffer| buffer.get(key, version.seqno)) {
            Some(value) => Ok(value),
            None => self.get_from_tables(version, key),
        }
    }

    fn get_from_tables(&self, version: &ReadVersion, key: &[u8]) -> Result<Option<UserValue>, StorageError> {
        version.count_read(key.len())?;
        let tree = &version.tables.tree;
        let found = self.speed.read(USUAL_LOOKUP, || tree.get(key, version.seqno));
        let found = self.damage.track_damage(found.map_err(|error| table_error(tree, error)))?;
        version.count_read(found.as_ref().map_or(0, |value| value.len()))?;
        Ok(found)
    }

    /// Iterates over the records in a key range, as of a read version. The range must lie in one
    /// [section](crate::disk::record::Section).
    pub(crate) fn range(&self, version: &ReadVersion, range: Range<&[u8]>, is_reverse: bool) -> Records {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        if let Err(error) = version.count_read(range.start.len()) {
            return Box::new(std::iter::once(Err(error)));
        }
        self.scans.record(range.start);
        let stored = self.range_of_tables(version, range.clone(), is_reverse);
        version.buffers.iter().rev().fold(stored, |older, buffer| {
            let newer = buffer.clone().range(range.start.into()..range.end.into(), version.seqno, is_reverse);
            match newer {
                Some(newer) => overlay(older, newer, is_reverse),
                None => older,
            }
        })
    }

    fn range_of_tables(&self, version: &ReadVersion, range: Range<&[u8]>, is_reverse: bool) -> Records {
        // The engine panics if a bound is longer than the longest possible key, so a longer start is truncated. The truncated start
        // sorts before the original one, so it must be excluded from the range. No other key can lie between the two.
        let start = match range.start.split_at_checked(u16::MAX.into()) {
            Some((key, [_, ..])) => Bound::Excluded(key),
            _ => Bound::Included(range.start),
        };
        let damage = self.damage.clone();
        let tables = version.tables.clone();
        let limit = version.limit.clone();
        let mut timer_of_seek = Some(self.speed.clone());
        let mut stored = tables.tree.range::<&[u8], _>((start, Bound::Excluded(range.end)), version.seqno, None);
        Box::new(std::iter::from_fn(move || {
            let mut next = || if is_reverse { stored.next_back() } else { stored.next() };
            let record = match timer_of_seek.take() {
                Some(speed) => speed.time(USUAL_SEEK, next),
                None => next(),
            };
            let record = damage.track_damage(record?.into_inner().map_err(|error| table_error(&tables.tree, error)));
            Some(match (&limit, &record) {
                (Some(limit), Ok((key, value))) => limit.take(key.len() + value.len()).and(record),
                _ => record,
            })
        }))
    }
}

/// Merges two sorted series of records. If both have a key, the record from `newer` wins.
fn overlay(
    older: Records,
    newer: impl Iterator<Item = (UserKey, BufferedValue)> + Send + 'static,
    is_reverse: bool,
) -> Records {
    let order = move |old: &UserKey, new: &UserKey| if is_reverse { new.cmp(old) } else { old.cmp(new) };
    let merged =
        older.merge_join_by(newer, move |old, (key, _)| old.as_ref().map_or(Ordering::Less, |old| order(&old.0, key)));
    Box::new(merged.filter_map(|record| match record {
        EitherOrBoth::Left(old) => Some(old),
        EitherOrBoth::Right((key, value)) | EitherOrBoth::Both(_, (key, value)) => Some(Ok((key, value?))),
    }))
}

pub(crate) fn table_error(tree: &AnyTree, error: lsm_tree::Error) -> StorageError {
    engine_error(&tree.tree_config().path, error)
}

/// Converts an error of the engine whose files are in the directory `keys`. The engine's error does not name the file.
pub(crate) fn engine_error(keys: &Path, error: lsm_tree::Error) -> StorageError {
    match error {
        // `UnexpectedEof` and `InvalidData` mean that a file is damaged. All other kinds are errors of the disk or the
        // operating system.
        lsm_tree::Error::Io(error)
            if !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData) =>
        {
            StorageError::File(tables::name_file(keys, error))
        }
        other => StorageError::damaged(format!("a file in {}", keys.display()), other),
    }
}
