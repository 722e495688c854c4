//! Examples of the formats of continuous backups.

use causeway_protocol::causality::{NodeId, VersionVector, WallMs};
use causeway_protocol::format::archive::{
    ArchivedBatch, ArchivedMoment, KeyDeletes, OpFileFrame, OpFileHead, PREFIX_BYTES,
};
use causeway_protocol::format::fetched_ops::{EncodedOps, FetchedOps, OpSupply};
use causeway_protocol::format::undo::UndoRequest;
use causeway_protocol::format::{FormatError, op};
use causeway_protocol::types::{CollectionType, Expiry, SavedKey, SavedValue, Ttl};

use super::examples::plain_op;

fn vector() -> VersionVector {
    [plain_op().dot].into_iter().collect()
}

pub(super) fn op_file() -> Vec<OpFileFrame> {
    let dot = plain_op().dot;
    let moment = ArchivedMoment { vector: vector(), time: WallMs(9), horizon: WallMs(8) };
    let head =
        OpFileHead { cluster: "c".into(), start: moment.clone(), follows: true, previous_bytes: 70, backup: Some(2) };
    let flush =
        KeyDeletes { dot, times: (WallMs(5), WallMs(6)), databases: 3, keys: 2, bounds: ("a".into(), "db1/b".into()) };
    let batch = ArchivedBatch { end: moment, ranges: vec![(dot, 99)], flushes: vec![flush], compressed: vec![1, 2] };
    vec![OpFileFrame::Head(head), OpFileFrame::Batch(batch), OpFileFrame::End]
}

pub(super) fn write_frames(frames: &[OpFileFrame]) -> Vec<u8> {
    frames.iter().flat_map(OpFileFrame::encode).collect()
}

pub(super) fn read_frames(mut bytes: &[u8]) -> Result<Vec<OpFileFrame>, FormatError> {
    let mut frames = Vec::new();
    while let Some((prefix, behind)) = bytes.split_first_chunk::<PREFIX_BYTES>() {
        let (frame, rest) = behind.split_at(OpFileFrame::length(*prefix)? as usize);
        frames.push(OpFileFrame::decode(frame)?);
        bytes = rest;
    }
    Ok(frames)
}

pub(super) fn fetched_ops() -> FetchedOps {
    let mut ops = EncodedOps::default();
    ops.push(&op::encode(&plain_op()));
    FetchedOps {
        cluster: "c".into(),
        node: NodeId(1),
        time: WallMs(9),
        supply: OpSupply::Partial,
        vector: vector(),
        ops,
        horizon: WallMs(8),
        horizon_of_all: WallMs(7),
        unreachable: vec!["node2:7000".into()],
        cache_databases: vec![1],
        ordered_databases: vec![2],
    }
}

pub(super) fn undo_request() -> UndoRequest {
    let page = SavedValue::Page {
        kind: CollectionType::Hash,
        is_first: true,
        elements: vec![(b"f"[..].into(), b"v"[..].into())],
    };
    let keys = vec![
        SavedKey {
            key: "a".into(),
            expiry: Expiry::new(plain_op().hlc, WallMs(9), Ttl::Millis(5)),
            value: SavedValue::String(vec![255]),
        },
        SavedKey { key: "b".into(), expiry: Expiry::UNSET, value: SavedValue::Counter(-7) },
        SavedKey { key: "c".into(), expiry: Expiry::UNSET, value: page },
    ];
    UndoRequest { checked: vector(), keys }
}

#[test]
fn flush_goes_on_only_with_greater_keys_and_after_a_short_pause() {
    let deletes = |time, databases, key: &str| KeyDeletes {
        dot: plain_op().dot,
        times: (WallMs(time), WallMs(time)),
        databases,
        keys: 1,
        bounds: (key.into(), key.into()),
    };
    let next = [
        deletes(10_000, 1, "c"),
        deletes(10_001, 1, "c"),
        deletes(0, 1, "b"),
        deletes(1_000, 2, "db1/a"),
        deletes(1_001, 2, "db1/a"),
    ];
    assert_eq!(next.map(|next| deletes(0, 1, "b").extend(&next)), [true, false, false, true, false]);
}
