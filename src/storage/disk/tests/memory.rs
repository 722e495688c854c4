//! The engine's use of memory.

use super::engine::{CommitChanges, Engine};
use super::*;

#[test]
fn write_buffers_leave_memory_once_they_are_tables_though_nobody_reads() {
    let directory = tempfile::tempdir().unwrap();
    let identity = StoreIdentity { cluster: "causeway".to_owned(), node: NodeId(0) };
    let lock = Arc::new(directory::claim(directory.path(), &identity).unwrap());
    let options = DiskOptions::default();
    let engine =
        Engine::open(&directory.path().join("keys"), lock, options, DamageTracker::new(DamageCount::default()))
            .unwrap();
    let value = vec![b'v'; 64 << 10];
    let mut most = 0;
    for key in 0..64_u8 {
        engine.write(CommitChanges { records: vec![(vec![key], Some(value.clone()))], ..CommitChanges::default() });
        engine.seal_without_checkpoint();
        engine.compactor.wait_for_flush().unwrap();
        most = most.max(engine.buffered_bytes());
    }
    assert!(most < 4 * value.len() as u64, "{most} bytes");
}
