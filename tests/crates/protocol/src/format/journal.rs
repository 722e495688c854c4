//! The journal of the consensus group: how its records add up, and what a crash or damage leaves of them.

use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::format::group::journal::{JournalRecord, decode, encode};
use causeway_protocol::format::group::{EntryWrites, GroupEntry, GroupEntryId, GroupPayload, SharedWrites};
use causeway_protocol::format::op;
use causeway_protocol::replica::Op;
use causeway_protocol::types::Entry;

use super::examples::plain_op;
use super::examples_of_protocol_6::journal_record;

fn record(term: u64, indexes: Range<u64>) -> Vec<u8> {
    let entry = |index| GroupEntry { id: GroupEntryId { term, index }, payload: GroupPayload::Blank };
    encode(&JournalRecord { first: indexes.start, entries: indexes.map(entry).collect(), ..journal_record() }).concat()
}

/// Returns the term and the index of each entry.
fn entries_in(file: &[u8]) -> Vec<(u64, u64)> {
    decode(file).unwrap().entries.iter().map(|entry| (entry.id.term, entry.id.index)).collect()
}

#[test]
fn record_shares_only_long_ops() {
    let ops = [(64 << 10) + 1, 64 << 10, 1 << 20].map(|bytes| vec![7; bytes].into());
    let writes = Arc::new(EntryWrites { ops: ops.into(), ..EntryWrites::default() });
    let entry = GroupEntry { id: GroupEntryId::default(), payload: GroupPayload::Writes(SharedWrites(writes.clone())) };
    let record = JournalRecord { entries: vec![entry], ..journal_record() };
    let pieces = encode(&record);
    let is_shared = |op: &[u8]| pieces.iter().any(|piece| std::ptr::eq(op, &piece[..]));
    assert_eq!(Vec::from_iter(writes.ops.iter().map(|op| is_shared(op))), [true, false, true]);
    assert_eq!(decode(&pieces.concat()).unwrap(), record);
}

#[test]
fn only_a_long_op_shares_its_encoding_with_its_entry() {
    let encoded = |bytes: usize| {
        let entry = Entry::new("key".into(), Some("v".repeat(bytes).as_str().into()), Vec::new());
        op::encode(&Op { entries: vec![entry], ..plain_op() })
    };
    let longest_copied = Op::LONG_ENCODING_BYTES - (encoded(1 << 20).len() - (1 << 20));
    let ops = vec![encoded(longest_copied).into(), encoded(longest_copied + 1).into()];
    let writes = SharedWrites(Arc::new(EntryWrites { ops, ..EntryWrites::default() }));
    let decoded = writes.decode_ops().unwrap();
    assert!(decoded[0].shared_encoding.is_none());
    let shared = decoded[1].shared_encoding.as_deref().unwrap();
    assert!(std::ptr::eq(&shared[..], &writes.0.ops[1][..]) && *shared == op::encode(&decoded[1]));
}

#[test]
fn later_records_continue_replace_or_drop_entries() {
    let after = |next: Vec<u8>| entries_in(&[record(1, 4..7), next].concat());
    assert_eq!(after(record(1, 7..7)), [(1, 4), (1, 5), (1, 6)]);
    assert_eq!(after(record(2, 7..8)), [(1, 4), (1, 5), (1, 6), (2, 7)]);
    assert_eq!(after(record(2, 5..6)), [(1, 4), (2, 5)]);
    assert_eq!(after(record(2, 4..4)), []);
    assert_eq!(after(record(2, 8..9)), [(2, 8)]);
}

#[test]
fn torn_last_record_is_left_out() {
    let (first, last) = (record(1, 4..5), record(1, 5..6));
    for written in 0..last.len() - 4 {
        let zeros = vec![0; last.len() + 100];
        let only_its_end = [&zeros[..last.len() - written], &last[last.len() - written..]].concat();
        for tail in [last[..written].to_vec(), [&last[..written], &zeros].concat(), only_its_end] {
            assert_eq!(entries_in(&[&first[..], &tail].concat()), [(1, 4)], "{written} bytes");
        }
    }
}

#[test]
fn damage_before_the_last_record_is_an_error() {
    let records = [record(1, 4..5), record(1, 5..6), record(1, 6..7)];
    for place in 0..records[0].len() + records[1].len() {
        let mut file = records.concat();
        file[place] ^= 0x10;
        assert!(decode(&file).is_err(), "byte {place}");
    }
    assert!(decode(&[]).is_err());
    assert!(decode(&records[0][..20]).is_err(), "the first record is never torn");
}
