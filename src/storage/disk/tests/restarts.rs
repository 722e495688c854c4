//! A store of nodes that were restarted very often.

use causeway_protocol::causality::{Dot, Parents};
use causeway_protocol::replica::Append;

use super::*;

/// Commits the first ops of so many incarnations of three nodes, a thousand at a time.
fn restarted(store: &DiskStorage, log: &mut Log, lives: u64) {
    // The numbers of incarnations don't show their order.
    let life = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    for group in (1..=lives).collect::<Vec<_>>().chunks(334) {
        let ops = group.iter().flat_map(|number| (0..3).map(move |node| (node, *number)));
        let appends: Vec<Append> = ops
            .map(|(node, number)| {
                let before: Option<Dot> = (number > 1).then(|| origin(node, life(number - 1)).dot(1));
                let parents: Parents = before.into_iter().collect();
                let key = format!("k{node}");
                log.append_child(store, origin(node, life(number)).dot(1), parents, &[(&key, Some("v"))])
            })
            .collect();
        store.commit(&appends.clone().into(), &log.checkpoint).unwrap();
    }
}

/// A start reads the ancestry or replays it from the log, and checks the ends of the log against it.
#[test]
fn store_reopens_unchanged_after_many_restarts() {
    check_reopening(1_000);
}

#[test]
#[ignore = "takes long"]
fn store_reopens_unchanged_after_ten_thousand_restarts() {
    check_reopening(10_000);
}

fn check_reopening(lives: u64) {
    let directory = OnDisk::new();
    let mut log = Log::default();
    let (store, _) = directory.open();
    restarted(&store, &mut log, lives);
    drop(store);
    for _ in 0..2 {
        let (store, recovered) = directory.open();
        assert_eq!(recovered.checkpoint, log.checkpoint);
        assert_eq!(recovered.ancestry, log.ancestry);
        assert_eq!(recovered.checkpoint.vector.len(), 3, "{}", recovered.checkpoint.vector);
        assert_eq!(recovered.ancestry.incarnations(&recovered.checkpoint.vector, NodeId(2)), lives as usize);
        drop(store);
    }
}
