#![allow(clippy::unwrap_used)]

use causeway_protocol::causality::{Ancestry, Dot, Hlc, Incarnation, NodeId, Origin, WallMs};
use causeway_protocol::format::archive::OpFileFrame;
use causeway_protocol::format::backup::BackupWriter;
use causeway_protocol::format::fetched_ops::{EncodedOps, FetchedOps, OpSupply};
use causeway_protocol::format::op;
use causeway_protocol::format::state_transfer::StateHead;
use causeway_protocol::replica::Op;
use causeway_protocol::types::Entry;
use tempfile::TempDir;

use super::writer::MIN_CHAIN_BYTES;
use super::*;
use crate::backup::{RestoreTarget, RestoredCluster};

const LAST: RestorePoint = RestorePoint::Until(WallMs::NEVER);

fn dot(counter: u64) -> Dot {
    Origin::new(NodeId(0), Incarnation(7)).dot(counter)
}

/// Returns a response with one op, whose counter is also its time.
fn answer(counter: u64, value: &str) -> FetchedOps {
    let time = WallMs(counter);
    let entry = Entry::new(counter.to_string().into(), Some(value.into()), Vec::new());
    let mut ops = EncodedOps::default();
    ops.push(&op::encode(&Op::new(dot(counter), Hlc::at(time), vec![entry])));
    FetchedOps {
        cluster: "c".into(),
        node: NodeId(0),
        time,
        supply: OpSupply::All,
        vector: [dot(counter)].into_iter().collect(),
        ops,
        horizon: time,
        horizon_of_all: time,
        unreachable: Vec::new(),
        cache_databases: Vec::new(),
        ordered_databases: Vec::new(),
    }
}

fn begin_chain(writer: &mut ArchiveWriter, counter: u64) -> BegunChain {
    let state = StateHead { vector: answer(counter, "").vector, ancestry: Ancestry::new(), keys: 0 };
    let (backup, first) = BackupWriter::begin(&BackupHead {
        cluster: "c".into(),
        node: NodeId(0),
        taken: WallMs(counter),
        state,
        cluster_id: None,
    });
    let mut chain = writer.begin_chain().unwrap();
    chain.backup.write(&[first, backup.end()].concat()).unwrap();
    chain
}

/// The chains begin after the ops 1 and 4, with the files 2 and 4. The files 3 and 5 have the ops up to 4 and 7.
fn two_chains() -> (TempDir, ArchiveWriter) {
    let directory = TempDir::new().unwrap();
    let mut writer = ArchiveWriter::open(directory.path()).unwrap();
    writer.restart_at(&answer(1, "")).unwrap();
    for start in [1, 4] {
        let chain = begin_chain(&mut writer, start);
        writer.finish_chain(chain).unwrap();
        (start + 1..=start + 3).for_each(|counter| writer.append(&answer(counter, "v")).unwrap());
    }
    (directory, writer)
}

fn open(directory: &TempDir) -> Archive {
    Archive::open(directory.path()).unwrap()
}

/// Returns the last op of a restored state.
fn restored(directory: &TempDir, point: RestorePoint) -> Result<u64, String> {
    let archive = open(directory);
    let chain = archive.chain_to(point).map_err(|error| error.to_string())?;
    let data = TempDir::new().unwrap();
    let state = archive
        .restore(
            &chain,
            RestoreTarget { directory: data.path(), node: 0, cluster: RestoredCluster::OfBackup },
            WallMs(9),
        )
        .unwrap();
    Ok(state.summary.vector.into_values().sum())
}

fn faults(directory: &TempDir) -> String {
    open(directory).survey(SurveyDepth::AllBytes).faults.iter().map(ToString::to_string).collect()
}

#[test]
fn each_moment_is_restored_exactly() {
    let (directory, _) = two_chains();
    assert_eq!(faults(&directory), "");
    for counter in 1..7 {
        assert_eq!(restored(&directory, RestorePoint::Until(WallMs(counter))), Ok(counter));
        assert_eq!(restored(&directory, RestorePoint::Before(dot(counter + 1))), Ok(counter));
    }
    assert_eq!(restored(&directory, LAST), Ok(7));
    for point in [RestorePoint::Until(WallMs(0)), RestorePoint::Before(dot(1)), RestorePoint::Before(dot(8))] {
        assert!(restored(&directory, point).unwrap_err().contains("does not cover"));
    }
}

#[test]
fn each_changed_or_lost_byte_of_a_finished_file_is_named() {
    let (directory, _) = two_chains();
    let path = open(&directory).path(3, OPS);
    let bytes = fs::read(&path).unwrap();
    for at in 0..bytes.len() - OpFileFrame::End.encode().len() {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        for damaged in [&changed, &bytes[..at]] {
            fs::write(&path, damaged).unwrap();
            assert!(faults(&directory).contains("0000000003.ops"), "{at}");
        }
    }
    let error = restored(&directory, RestorePoint::Before(dot(4))).unwrap_err();
    assert!(
        error.contains("0000000003.ops is truncated") && error.contains("--until 1970-01-01T00:00:00.003Z"),
        "{error}"
    );
    assert_eq!(restored(&directory, RestorePoint::Until(WallMs(3))), Ok(3));
    assert_eq!(restored(&directory, LAST), Ok(7));
}

#[test]
fn missing_file_is_named_and_earlier_moments_are_restored() {
    for (number, suffix, last) in [(2, OPS, 7), (3, OPS, 7), (4, OPS, 4), (5, OPS, 4), (2, BACKUP, 7), (4, BACKUP, 7)] {
        let (directory, _) = two_chains();
        let path = open(&directory).path(number, suffix);
        fs::remove_file(&path).unwrap();
        assert_eq!(faults(&directory), format!("{} is missing", path.display()));
        assert_eq!(restored(&directory, RestorePoint::Until(WallMs(last))), Ok(last));
        // Without the last file, the archive looks like a copy that was made while that file began.
        assert_eq!(restored(&directory, LAST).ok(), (number != 4 || suffix != OPS).then_some(last));
    }
}

#[test]
fn older_chain_replaces_a_damaged_backup_unless_a_gap_lies_between() {
    let (directory, mut writer) = two_chains();
    let cut = |number| {
        fs::File::options().write(true).open(open(&directory).path(number, BACKUP)).unwrap().set_len(30).unwrap()
    };
    cut(4);
    assert!(faults(&directory).contains("0000000004.backup.zst is damaged or truncated"));
    assert_eq!(restored(&directory, LAST), Ok(7));
    writer.restart_at(&answer(9, "")).unwrap();
    let chain = begin_chain(&mut writer, 9);
    writer.finish_chain(chain).unwrap();
    cut(7);
    assert!(restored(&directory, LAST).unwrap_err().contains("0000000007.backup.zst"));
}

#[test]
fn writer_continues_after_any_torn_batch() {
    let (directory, mut writer) = two_chains();
    let path = open(&directory).path(5, OPS);
    let synced = fs::read(&path).unwrap().len();
    writer.append(&answer(8, "v")).unwrap();
    drop(writer);
    let whole = fs::read(&path).unwrap();
    let without = |unwritten: std::ops::Range<usize>| {
        let mut bytes = whole.clone();
        bytes[unwritten].fill(0);
        bytes
    };
    for at in synced + 1..whole.len() - 1 {
        for torn in [whole[..at].to_vec(), without(at..whole.len()), without(synced..at)] {
            fs::write(&path, torn).unwrap();
            let mut writer = ArchiveWriter::open(directory.path()).unwrap();
            writer.resume().unwrap();
            writer.append(&answer(8, "v")).unwrap();
            assert_eq!(fs::read(&path).unwrap(), whole);
        }
    }
}

#[test]
fn writer_replaces_a_chain_that_lacks_a_file() {
    let (directory, _) = two_chains();
    fs::remove_file(open(&directory).path(4, OPS)).unwrap();
    let mut writer = ArchiveWriter::open(directory.path()).unwrap();
    assert!(writer.resume().is_err() && writer.needs_chain());
}

#[test]
fn deleted_backup_is_no_fault_once_it_is_replaced() {
    let (directory, mut writer) = two_chains();
    fs::remove_file(open(&directory).path(4, BACKUP)).unwrap();
    assert!(writer.needs_chain());
    let chain = begin_chain(&mut writer, 7);
    writer.finish_chain(chain).unwrap();
    assert_eq!(faults(&directory), "");
}

#[test]
fn backup_must_fit_the_ops() {
    let (_directory, mut writer) = two_chains();
    assert!(begin_chain(&mut writer, 6).sync().unwrap_err().contains("lacks writes"));
    let ahead = begin_chain(&mut writer, 8).sync().unwrap();
    assert!(!writer.has_reached(&ahead));
    writer.append(&answer(8, "v")).unwrap();
    assert!(writer.has_reached(&ahead));
}

#[test]
fn chain_is_needed_when_the_ops_outgrow_their_backup() {
    let (_directory, mut writer) = two_chains();
    // Compression shrinks random alphanumeric text only to three quarters of its size.
    let mut random = fastrand::Rng::with_seed(1);
    let value = String::from_iter((0..MIN_CHAIN_BYTES).map(|_| random.alphanumeric()));
    for (counter, is_needed) in [(8, false), (9, true)] {
        writer.append(&answer(counter, &value)).unwrap();
        assert_eq!(writer.needs_chain(), is_needed);
    }
}

#[test]
fn only_files_that_no_kept_moment_needs_are_dropped() {
    let (directory, _) = two_chains();
    let newest = open(&directory).path(4, BACKUP);
    let whole = fs::read(&newest).unwrap();
    fs::write(&newest, [&whole[..], b"damage"].concat()).unwrap();
    assert!(open(&directory).drop_before(WallMs(99)).is_err());
    fs::write(&newest, whole).unwrap();
    for (time, first) in [(0, 1), (3, 1), (4, 4), (99, 4)] {
        open(&directory).drop_before(WallMs(time)).unwrap();
        assert_eq!(open(&directory).survey(SurveyDepth::AllBytes).covered, [WallMs(first)..=WallMs(7)]);
        assert_eq!(faults(&directory), "");
    }
}
