//! Which ordered ops count as concurrent.

use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::replica::*;
use causeway_protocol::types::Change;
use proptest::collection::vec;
use proptest::prelude::*;

use super::single::visible;
use crate::builders::{at, options};
use crate::node::{DiskImage, TestNode};

/// Returns one of three nodes.
fn site(id: u32) -> TestNode {
    TestNode { now: at(1), ..TestNode::new(options(id, 3), 1) }
}

fn write(site: &mut TestNode, is_ordered: bool) -> Visible {
    let write = Write { is_ordered, ..Write::new(vec![("key".into(), Change::Delete)]) };
    visible(site.process(Input::Write { request: RequestId(0), write })).next().unwrap()
}

#[test]
fn report_has_the_whole_count_and_the_latest_incident() {
    let [mut here, mut second, mut third] = [0, 1, 2].map(site);
    let report = |writes, nodes: [u32; 2], times: [u64; 3]| {
        let [first_written, last_written, noticed] = times.map(WallMs);
        let (nodes, keys) = (nodes.map(NodeId).into(), vec!["key".to_owned()]);
        Some(TwoPrimaries { writes, nodes, keys, first_written, last_written, noticed })
    };
    write(&mut here, true);
    for now_ms in [10, 20] {
        second.now = at(now_ms);
        write(&mut second, true);
    }
    here.now = at(30);
    here.receive(&second);
    assert_eq!(here.replica.view().two_primaries, report(2, [0, 1], [10, 20, 30]));
    write(&mut here, true);
    write(&mut third, true);
    here.now = at(60_030);
    here.receive(&third);
    assert_eq!(here.replica.view().two_primaries, report(3, [0, 2], [1, 1, 60_030]));
}

#[test]
fn incident_names_its_first_five_keys_of_at_most_1_kib() {
    let [mut here, mut other] = [0, 1].map(site);
    write(&mut here, true);
    let (longest, too_long) = ("k".repeat(1_024), "k".repeat(1_025));
    for key in [&*too_long, &longest, "a", "a", "b", "c", "d", "e"] {
        let write = Write { is_ordered: true, ..Write::new(vec![(key.into(), Change::Delete)]) };
        assert_eq!(visible(other.process(Input::Write { request: RequestId(0), write })).count(), 1);
    }
    here.receive(&other);
    assert_eq!(here.replica.view().two_primaries.unwrap().keys, [&longest, "a", "b", "c", "d"]);
}

proptest! {
    #![proptest_config(crate::cases::few())]

    #[test]
    fn op_counts_exactly_if_its_writer_lacked_an_ordered_op(steps in vec((0..3_usize, 0..12_usize), 0..60)) {
        let mut sites = [0, 1, 2].map(site);
        // For each ordered op, the log of its writer.
        let mut pasts = std::collections::BTreeMap::<Dot, Vec<Dot>>::new();
        let mut since_start: [Vec<Dot>; 3] = Default::default();
        for (at, step) in steps {
            let [site, peer] = sites.get_disjoint_mut([at, (at + 1 + step % 2) % 3]).unwrap();
            let shown = match step {
                0 | 1 => {
                    if step == 1 {
                        site.replace_disk(DiskImage::default());
                    }
                    site.restart();
                    since_start[at].clear();
                    Vec::new()
                }
                2 | 3 => vec![write(site, false)],
                4 | 5 => {
                    let written = write(site, true);
                    pasts.insert(written.op.dot, site.log.iter().map(|op| op.dot).collect());
                    vec![written]
                }
                _ => visible(site.receive(peer)).collect(),
            };
            for Visible { op, concurrent_with, .. } in shown {
                let past = pasts.get(&op.dot);
                let lacked = past.and_then(|past| since_start[at].iter().copied().rfind(|dot| !past.contains(dot)));
                prop_assert_eq!(concurrent_with, lacked);
                since_start[at].extend(past.map(|_| op.dot));
            }
        }
    }
}
