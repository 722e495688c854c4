//! Which ordered ops count as concurrent.

use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;

use super::members::Empty;
use crate::causality::{Dot, NodeId, WallMs};
use crate::replica::*;
use crate::types::{Change, MinProtocol};

/// One of three nodes.
struct Site {
    replica: Replica,
    log: Vec<Arc<Op>>,
    now_ms: u64,
}

impl Site {
    fn new(id: u32) -> Self {
        let peers = (0..3).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer))).collect();
        let options = ReplicaOptions::new("test", NodeId(id), peers);
        let replica = Replica::new(options, Seed { boot: 1, random: 1 }, Recovered::default());
        Self { replica, log: Vec::new(), now_ms: 1 }
    }

    fn restart(&mut self, keeps_disk: bool) {
        let mut recovered = Recovered::default();
        if keeps_disk {
            recovered.checkpoint = self.replica.checkpoint();
            recovered.ancestry = (*self.replica.ancestry).clone();
        } else {
            self.log.clear();
        }
        let boot = self.replica.boot + 1;
        self.replica = Replica::new(self.replica.options.clone(), Seed { boot, random: boot }, recovered);
    }

    /// Takes an input, and commits.
    fn take(&mut self, input: Input) -> Vec<Visible> {
        let now = Now { mono: MonoMs(self.now_ms), wall: WallMs(self.now_ms) };
        drop(self.replica.handle(now, input, &Empty));
        let persisted = Input::Persisted { through: self.replica.checkpoint().position };
        let mut all = Vec::new();
        for effect in self.replica.handle(now, persisted, &Empty) {
            if let Effect::Visible(visible) = effect {
                self.log.push(visible.op.clone());
                all.push(visible);
            }
        }
        all
    }

    fn write(&mut self, is_ordered: bool) -> Visible {
        let write = Write { is_ordered, ..Write::new(vec![("key".into(), Change::Delete)]) };
        self.take(Input::Write { request: RequestId(0), write }).remove(0)
    }

    fn hear(&mut self, peer: &mut Self) -> Vec<Visible> {
        let (sender, ops) = (peer.replica.statement(), peer.log.clone());
        let push = Push { cluster: "test".into(), to: None, sender, ops, echo: None };
        self.take(Input::Push { request: RequestId(0), push })
    }
}

#[test]
fn report_has_the_whole_count_and_the_latest_incident() {
    let [mut here, mut second, mut third] = [0, 1, 2].map(Site::new);
    let report = |writes, nodes: [u32; 2], times: [u64; 3]| {
        let [first_written, last_written, noticed] = times.map(WallMs);
        Some(TwoPrimaries { writes, nodes: nodes.map(NodeId).into(), first_written, last_written, noticed })
    };
    here.write(true);
    for now_ms in [10, 20] {
        second.now_ms = now_ms;
        second.write(true);
    }
    here.now_ms = 30;
    here.hear(&mut second);
    assert_eq!(here.replica.view().two_primaries, report(2, [0, 1], [10, 20, 30]));
    here.write(true);
    third.write(true);
    here.now_ms = 60_030;
    here.hear(&mut third);
    assert_eq!(here.replica.view().two_primaries, report(3, [0, 2], [1, 1, 60_030]));
}

#[test]
fn older_peer_can_read_an_ordered_write() {
    let mut site = Site::new(0);
    site.replica.set_writable(MinProtocol::V4);
    assert_eq!(site.write(true).op.min_protocol(), MinProtocol::V1);
    site.replica.set_writable(MinProtocol::V5);
    assert_eq!(site.write(true).op.min_protocol(), MinProtocol::V5);
}

proptest! {
    #[test]
    fn op_counts_exactly_if_its_writer_lacked_an_ordered_op(steps in vec((0..3_usize, 0..12_usize), 0..60)) {
        let mut sites = [0, 1, 2].map(Site::new);
        // For each ordered op, the log of its writer.
        let mut pasts = std::collections::BTreeMap::<Dot, Vec<Dot>>::new();
        let mut since_start: [Vec<Dot>; 3] = Default::default();
        for (at, step) in steps {
            let [site, peer] = sites.get_disjoint_mut([at, (at + 1 + step % 2) % 3]).unwrap();
            let shown = match step {
                0 | 1 => {
                    site.restart(step == 0);
                    since_start[at].clear();
                    Vec::new()
                }
                2 | 3 => vec![site.write(false)],
                4 | 5 => {
                    let written = site.write(true);
                    pasts.insert(written.op.dot, site.log.iter().map(|op| op.dot).collect());
                    vec![written]
                }
                _ => site.hear(peer),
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
