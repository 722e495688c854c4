//! Nodes whose settings, releases or disks differ.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use super::{HeldOps, ReplyVerdict, Route};
use crate::causality::{Ancestry, NodeId, VersionVector};
use crate::format::role::{OrderedSettings, RoleReport};
use crate::replica::{LinkId, MonoMs};
use crate::roles::network::{address, pairs};
use crate::roles::{Fitness, RoleChoice};

/// Three nodes that reach each other.
struct RoleTrio {
    nodes: [RoleChoice; 3],
    /// The node that reports as release 0.3.0 does.
    older: Option<usize>,
    now: MonoMs,
}

impl RoleTrio {
    fn new() -> Self {
        Self { nodes: [0, 1, 2].map(|id| RoleChoice::new(NodeId(id), 2)), older: None, now: MonoMs(0) }
    }

    fn order(&mut self, id: usize, needs_majority: bool) {
        self.nodes[id].use_tenures(OrderedSettings { databases: 1 << id, needs_majority }, id as u64);
    }

    fn settle(&mut self) -> [Route; 3] {
        let held = HeldOps { vector: &VersionVector::new(), ancestry: &Ancestry::default() };
        for (from, to) in (0..20).flat_map(|_| pairs(3)) {
            self.now.0 += 40;
            let report = self.nodes[to].report().clone();
            let report = if self.older == Some(to) { RoleReport { reached: None, ..report } } else { report };
            let node = &mut self.nodes[from];
            if node.report().takes_part() {
                node.hear(LinkId(to - usize::from(to > from)), Some((report, Duration::ZERO)));
            }
            node.decide(self.now, Fitness::Serving);
            node.hand_over(self.now, held);
        }
        self.nodes.each_ref().map(|node| node.routing().route)
    }

    fn sentinel_primary(&self, id: usize) -> u32 {
        self.nodes[id].directory().primary.as_ref().filter(|primary| !primary.is_down).unwrap().node
    }
}

#[test]
fn any_rollout_has_one_primary_for_writes_and_one_for_sentinel() {
    for (addresses, first) in (0..8).flat_map(|addresses| [0, 1, 2].map(|first| (addresses, first))) {
        let mut trio = RoleTrio::new();
        let advertised = Vec::from_iter((0..3).filter(|id| addresses >> id & 1 == 1));
        advertised.iter().for_each(|id| trio.nodes[*id].advertise(address(*id), None));
        trio.settle();
        for followers in 0..3 {
            trio.order((first + followers) % 3, false);
            let routes = trio.settle();
            let primary = routes.iter().position(|route| *route == Route::Here).unwrap();
            assert_eq!(trio.nodes[primary].routing().witnesses.len(), followers, "{advertised:?}, {routes:?}");
            assert!(advertised.iter().all(|id| trio.sentinel_primary(*id) == trio.sentinel_primary(advertised[0])));
        }
    }
}

#[test]
fn older_peer_stops_writes_and_stays_the_primary_for_sentinel() {
    let mut trio = RoleTrio { older: Some(0), ..RoleTrio::new() };
    (0..3).for_each(|id| trio.nodes[id].advertise(address(id), None));
    trio.settle();
    trio.order(2, false);
    assert_eq!(trio.settle()[2], Route::OlderPeer(0));
    assert_eq!([0, 1, 2].map(|id| trio.sentinel_primary(id)), [0; 3]);
}

#[test]
fn lagging_follower_is_no_witness() {
    for (needs_majority, route, verdict) in
        [(false, Route::Here, ReplyVerdict::Send), (true, Route::NoMajority, ReplyVerdict::GiveUp)]
    {
        let mut trio = RoleTrio::new();
        (0..3).for_each(|id| trio.order(id, needs_majority));
        trio.nodes[1].set_lagging(true);
        trio.settle();
        let ticket = trio.nodes[0].open_write().unwrap();
        assert_eq!(trio.nodes[0].routing().witnesses, [LinkId(1)]);
        assert_eq!(trio.nodes[0].routing().without_witness(ticket), ReplyVerdict::Wait);
        trio.nodes[2].set_lagging(true);
        assert_eq!(trio.settle()[0], route);
        assert_eq!(trio.nodes[0].routing().without_witness(ticket), verdict);
    }
}
