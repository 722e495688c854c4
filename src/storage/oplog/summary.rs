//! The summary of a full segment (one file of the op log). It is a second file with that segment's part of the log's index, so that
//! a starting node need not read the segment. A missing or damaged summary only makes the start slower.

use std::fs;
use std::io;

use causeway_protocol::causality::{Incarnation, NodeId, Origin};
use causeway_protocol::format::frame;

use super::index::{Anchor, LogIndex, LogPlace, OriginIndex};
use super::segment::Segment;
use crate::files::FileResult;

/// The version of the summary's format. Version 1 has index entries without log positions, and is ignored.
const VERSION: u8 = 2;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SegmentSummary {
    /// The offset at which the segment's last commit ends, which is also the length of the segment's file.
    pub(super) end: u64,
    /// The position of the segment's last op.
    pub(super) last: u64,
    pub(super) index: LogIndex,
}

/// Writes a summary without a sync. If a power cut leaves the summary incomplete, [`read`] ignores it.
pub(super) fn write(segment: &Segment, end: u64, last: u64, index: LogIndex) -> io::Result<()> {
    let path = segment.summary_path();
    fs::write(&path, encode(segment, &SegmentSummary { end, last, index })).at(&path)
}

/// Reads a segment's summary. Returns `None` if the summary is missing or damaged, or does not match the segment.
pub(super) fn read(segment: &Segment) -> io::Result<Option<SegmentSummary>> {
    let bytes = match fs::read(segment.summary_path()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.at(&segment.summary_path())?,
    };
    let summary = decode(segment, &bytes);
    let length = segment.file_bytes()?;
    Ok(summary.filter(|summary| summary.end == length))
}

/// Encodes a summary as a series of 8-byte numbers. It begins with the segment's checksum salt, its end offset and its last op's
/// position. Each origin follows, with its node, incarnation, last counter, size of its ops, and number of *anchors* (indexed ops).
/// Each anchor follows its origin, with its counter, position, offset, and the size of the origin's earlier ops.
fn encode(segment: &Segment, summary: &SegmentSummary) -> Vec<u8> {
    frame::seal(VERSION, |bytes| {
        let mut write =
            |numbers: &[u64]| numbers.iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()));
        write(&[u64::from(segment.salt), summary.end, summary.last]);
        for (origin, OriginIndex { anchors, last, bytes }) in &summary.index.origins {
            write(&[u64::from(origin.node.0), origin.incarnation.0, *last, *bytes, anchors.len() as u64]);
            for anchor in anchors {
                write(&[anchor.counter, anchor.position, anchor.place.offset, anchor.before]);
            }
        }
    })
}

fn decode(segment: &Segment, bytes: &[u8]) -> Option<SegmentSummary> {
    let payload = frame::open("summary", VERSION, bytes).ok()?;
    let (numbers, []) = payload.as_chunks::<8>() else { return None };
    let mut numbers = numbers.iter().map(|number| u64::from_le_bytes(*number));
    if numbers.next()? != u64::from(segment.salt) {
        return None;
    }
    let end = numbers.next()?;
    let last = numbers.next()?;
    let mut index = LogIndex::default();
    while let Some(node) = numbers.next() {
        let origin = Origin::new(NodeId(u32::try_from(node).ok()?), Incarnation(numbers.next()?));
        let last = numbers.next()?;
        let bytes = numbers.next()?;
        let mut anchors = Vec::new();
        for _ in 0..numbers.next()? {
            let counter = numbers.next()?;
            let position = numbers.next()?;
            let offset = numbers.next()?;
            let before = numbers.next()?;
            anchors.push(Anchor { counter, position, place: LogPlace { segment: segment.first, offset }, before });
        }
        index.origins.insert(origin, OriginIndex { anchors, last, bytes });
    }
    Some(SegmentSummary { end, last, index })
}
