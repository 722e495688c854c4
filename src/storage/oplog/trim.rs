//! Trimming: dropping sections from the front of the log.
//!
//! After a trim, the log must begin with a segment that has a *base*, the record that describes the store's state before the segment.
//! So a *section*, the unit of trimming, ends before such a segment. Usually a section is one segment. Segments of format 3 have no
//! base, so they form one section together. Files are deleted one by one, each durably before the next, so that no power cut leaves a
//! gap.

use std::sync::Arc;

use super::segment::Segment;
use super::{Committed, OpLog};
use crate::{LogSection, StorageError};

impl OpLog {
    /// The [sections](LogSection) that can be dropped, oldest first.
    pub(crate) fn sections(&self) -> Vec<LogSection> {
        self.committed.read().sections().into_iter().map(|(section, _)| section).collect()
    }

    /// Returns the size of the commits in the active segment, to which commits are appended.
    pub(crate) fn open_bytes(&self) -> u64 {
        self.committed.read().segments.values().next_back().map_or(0, |file| file.end - file.segment.start)
    }

    /// Drops the [sections](LogSection) that end at or before `through`. After an error, some of them may be gone. Call only between
    /// commits.
    pub(crate) fn trim(&self, through: u64) -> Result<(), StorageError> {
        let sections = self.committed.read().sections();
        for (_, segments) in sections.into_iter().take_while(|(section, _)| section.last <= through) {
            for segment in &segments {
                segment.delete()?;
            }
            let mut committed = self.committed.write();
            let Committed { segments: left, index, .. } = &mut *committed;
            for segment in segments {
                left.remove(&segment.first);
            }
            let first = *left.keys().next().expect("there is always a segment to append to");
            index.forget_before(first);
        }
        Ok(())
    }
}

impl Committed {
    /// The [sections](LogSection), each with its segments.
    pub(super) fn sections(&self) -> Vec<(LogSection, Vec<Arc<Segment>>)> {
        let mut sections = Vec::new();
        let mut bytes = 0;
        let mut segments = Vec::new();
        let next = self.segments.values().skip(1);
        for (file, next) in self.segments.values().zip(next) {
            bytes += file.end;
            segments.push(file.segment.clone());
            if let Some(base) = &next.segment.base {
                let ended = base.hlc;
                let vector = base.vector.clone();
                let section = LogSection { last: file.last, bytes, ended, vector };
                sections.push((section, std::mem::take(&mut segments)));
                bytes = 0;
            }
        }
        sections
    }
}
