//! Backups are read as written, however their bytes arrive. Damaged ones are refused.

use causeway_protocol::format::backup::{
    BackupEnd, BackupFrame, BackupHead, BackupReader, BackupWriter, MAX_FRAME_BYTES, count_keys, decode_frame,
    encode_frame,
};
use causeway_protocol::format::op::MAX_KEY_BYTES;
use causeway_protocol::format::{FormatError, siblings};
use causeway_protocol::types::{Address, Siblings};
use proptest::prelude::*;

use super::strategies::{any_backup_head, any_keys};
use super::{examples, malformed};

type Keys = Vec<(Address, Siblings)>;

/// Returns the frames of a backup as a node writes it from stored keys, with `at_once` keys in each frame.
pub(super) fn frames(head: &BackupHead, keys: &Keys, at_once: usize) -> Vec<Vec<u8>> {
    let (mut writer, first) = BackupWriter::begin(head);
    let mut frames = vec![first];
    for keys in keys.chunks(at_once) {
        let stored = keys.iter().map(|(key, siblings)| (key.clone(), siblings::encode(siblings)));
        frames.push(writer.keys(&stored.collect::<Vec<_>>()).unwrap());
    }
    frames.push(writer.end());
    frames
}

/// Reads a backup of which `at_a_time` bytes arrive at a time.
pub(super) fn read(bytes: &[u8], at_a_time: usize) -> Result<(BackupHead, Keys), FormatError> {
    let mut reader = BackupReader::default();
    let (mut head, mut found) = (None, Vec::new());
    for chunk in bytes.chunks(at_a_time) {
        reader.add(chunk);
        while let Some(frame) = reader.next_frame()? {
            match frame {
                BackupFrame::Head(first) => head = Some(*first),
                BackupFrame::Keys(keys) => found.extend(keys),
                BackupFrame::End(end) => assert_eq!(end.keys, count_keys(&found)),
            }
        }
    }
    reader.check_whole()?;
    assert_eq!(reader.position(), bytes.len() as u64);
    Ok((head.unwrap(), found))
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn a_backup_is_read_as_written(head in any_backup_head(), keys in any_keys(), at_once in 1usize..5, at_a_time in 1usize..100) {
        let bytes = frames(&head, &keys, at_once).concat();
        prop_assert_eq!(read(&bytes, at_a_time), Ok((head, keys)));
    }

    #[test]
    fn a_frame_is_read_as_written(head in any_backup_head(), keys in any_keys(), hash: u128) {
        let mut frames = vec![BackupFrame::Head(Box::new(head)), BackupFrame::End(BackupEnd { keys: keys.len() as u64, hash })];
        frames.extend((!keys.is_empty()).then_some(BackupFrame::Keys(keys)));
        for frame in frames {
            prop_assert_eq!(decode_frame(&encode_frame(&frame)), Ok(frame));
        }
    }

    #[test]
    fn a_cut_or_flipped_backup_is_always_refused(head in any_backup_head(), keys in any_keys(), at: prop::sample::Index, bit in 0..8) {
        let mut bytes = frames(&head, &keys, 2).concat();
        let at = at.index(bytes.len());
        let cut = read(&bytes[..at], 64);
        prop_assert_eq!(cut, Err(FormatError::Short { what: "backup", bytes: at }));
        bytes[at] ^= 1u8 << bit;
        prop_assert!(read(&bytes, 64).is_err());
    }

    /// Each frame is valid, but the backup is not.
    #[test]
    fn missing_duplicated_or_reordered_frames_are_refused(
        head in any_backup_head(), keys in any_keys(), one: prop::sample::Index, other: prop::sample::Index,
    ) {
        let whole = frames(&head, &keys, 1);
        let (one, other) = (one.index(whole.len()), other.index(whole.len()));
        let refused = |frames: Vec<Vec<u8>>| read(&frames.concat(), 64).is_err();
        let mut lost = whole.clone();
        lost.remove(one);
        prop_assert!(refused(lost));
        let mut doubled = whole.clone();
        doubled.insert(other, whole[one].clone());
        prop_assert!(refused(doubled));
        let mut swapped = whole.clone();
        swapped.swap(one, other);
        prop_assert!(one == other || refused(swapped));
    }
}

/// The error for a backup of these frames.
fn refusal(frames: &[Vec<u8>]) -> String {
    read(&frames.concat(), 64).unwrap_err().to_string()
}

#[test]
fn backup_errors_name_the_defect() {
    let (head, keys) = examples::backup();
    let whole = frames(&head, &keys, 1);
    let [first, one, two, end] = &whole[..] else { unreachable!() };
    let of = |frames: &[&Vec<u8>]| refusal(&frames.iter().map(|frame| (*frame).clone()).collect::<Vec<_>>());
    let reads_otherwise = "backup is malformed: ";
    assert_eq!(of(&[first, two, one, end]), format!("{reads_otherwise}its parts are not in order"));
    assert_eq!(of(&[first, one, one, two, end]), format!("{reads_otherwise}its parts are not in order"));
    assert_eq!(of(&[first, one, end]), format!("{reads_otherwise}it should have 2 keys, and has 1"));
    assert_eq!(of(&[first, first, one, two, end]), format!("{reads_otherwise}it has a second head"));
    assert_eq!(of(&[one, two, end]), format!("{reads_otherwise}it does not begin with its head"));
    assert_eq!(of(&[first, one, two, end, end]), format!("{reads_otherwise}it has trailing bytes"));
    assert_eq!(of(&[first, one, two]), format!("backup is truncated: {} bytes", first.len() + one.len() + two.len()));
    assert_eq!(of(&[]), "backup is truncated: 0 bytes");
    // The end, then the head, of another backup with as many keys.
    let others = frames(&BackupHead { node: causeway_protocol::causality::NodeId(9), ..head }, &keys, 1);
    assert_eq!(of(&[first, one, two, &others[3]]), "backup does not match its checksum");
    assert_eq!(of(&[&others[0], one, two, end]), "backup does not match its checksum");
}

/// A false length must not take memory.
#[test]
fn oversized_frame_is_refused_by_its_length() {
    let too_long = (MAX_FRAME_BYTES as u32 + 1).to_le_bytes();
    let (head, keys) = examples::backup();
    let first = &frames(&head, &keys, 1)[0];
    assert_eq!(refusal(&[too_long.to_vec()]), "backup is malformed: it does not begin with its head");
    assert_eq!(
        refusal(&[first.clone(), too_long.to_vec()]),
        "part of a backup is malformed: it has 1073741825 bytes, which exceeds the limit"
    );
}

#[test]
fn invalid_backup_keys_are_refused() {
    let problem_of = |change: &dyn Fn(&mut Keys)| {
        let (_, mut keys) = examples::backup();
        change(&mut keys);
        malformed(decode_frame(&encode_frame(&BackupFrame::Keys(keys))))
    };
    assert_eq!(problem_of(&|keys| keys.reverse()), "its keys are not in order");
    assert_eq!(problem_of(&|keys| keys[1] = keys[0].clone()), "its keys are not in order");
    assert_eq!(problem_of(&|keys| keys[0].0 = "".into()), "a key is empty or too long");
    let too_long = "z".repeat(MAX_KEY_BYTES + 1);
    assert_eq!(problem_of(&|keys| keys[1].0 = too_long.as_str().into()), "a key is empty or too long");
    assert_eq!(problem_of(&|keys| keys.clear()), "it has no keys");
    assert_eq!(problem_of(&|keys| keys[0].1 = Siblings::default()), "it has no siblings");
}
