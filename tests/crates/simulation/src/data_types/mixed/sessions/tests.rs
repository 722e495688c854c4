//! The rules that random scenarios can't judge: when a node reaps an ended key, and what a node without the setting does.

#![allow(clippy::unwrap_used)]

use causeway_protocol::types::{KeyStates, Siblings};

use super::super::MixedRun;
use super::super::session_commands::{SessionDelete, SessionWrite};
use super::*;
use crate::data_types::MONTH_MS;
use crate::data_types::scenario::Layout;

const GRACE_MS: u64 = 60_000;
const SET: SessionRequest = SessionRequest::Redis { delete: None, write: Some(SessionWrite::Set), ttl: None };
const SETEX: SessionRequest = SessionRequest::Redis { delete: None, write: Some(SessionWrite::Set), ttl: Some(1_000) };
const DEL: SessionRequest = SessionRequest::Redis { delete: Some(SessionDelete::Key), write: None, ttl: None };

/// Three nodes that have the same session.
struct Sites(MixedRun);

impl Sites {
    fn logged_in() -> Self {
        let layout = Layout { nodes: 3, keys: 0, has_sessions: true, has_low_disks: false, ..Layout::default() };
        let session_use = Some(SessionUse::All);
        let scenario =
            MixedScenario { seed: 0, layout, has_types_in_disputed_cache: false, session_use, moves: Vec::new() };
        let mut sites = Self(MixedRun::new(&scenario, false));
        sites.0.hear_everywhere().unwrap();
        sites.request(0, SET);
        sites.make(Move::DeliverEverywhere);
        sites
    }

    fn request(&mut self, node: usize, request: SessionRequest) {
        self.0.make_for_sessions(&SessionMove::Request { node, key: 0, request, commits: true }).unwrap();
    }

    fn make(&mut self, next: Move) {
        self.0.make_in_cluster(&next).unwrap();
        self.0.judge_sessions().unwrap();
    }

    /// Lets time pass. Then a node hears all peers that are not `unreachable`, and reaps what is due. Returns its record.
    fn remove_after(&mut self, ms: u64, node: usize, unreachable: Option<usize>) -> Siblings {
        self.0.cluster.time += ms;
        self.make(Move::Remove { node, unreachable, gets_ops: true });
        self.record(node)
    }

    fn record(&self, node: usize) -> Siblings {
        self.0.cluster.nodes[node].volume.siblings(KEYS[0]).unwrap()
    }
}

#[test]
fn ended_key_waits_for_all_members_from_when_the_node_found_it_ended() {
    for is_by_state in [false, true] {
        let mut sites = Sites::logged_in();
        sites.request(1, SET);
        sites.request(0, DEL);
        sites.0.cluster.time += MONTH_MS;
        // Node 1 has had its write for a month, and has just heard all members.
        (0..3).for_each(|_| sites.0.cluster.hear_peers(1, None, false).unwrap());
        if is_by_state {
            sites.make(Move::BeginTransfer { from: 0, to: 1 });
            sites.make(Move::Install(1));
        }
        assert!(sites.remove_after(0, 1, None).is_ended());
        assert!(sites.remove_after(GRACE_MS - 1, 1, None).is_ended());
        assert!(sites.remove_after(MONTH_MS, 1, Some(2)).is_ended());
        assert!(sites.remove_after(MONTH_MS, 1, Some(2)).is_ended());
        sites.remove_after(0, 1, None);
        assert!(sites.remove_after(GRACE_MS, 1, None).is_empty());
    }
}

#[test]
fn node_without_the_setting_names_no_creation_dots_but_ends_those_that_are_left() {
    for is_deleted in [true, false] {
        let mut sites = Sites::logged_in();
        sites.0.make_for_sessions(&SessionMove::ToggleSetting(1)).unwrap();
        sites.request(1, SETEX);
        let record = sites.record(1);
        assert!(!record.creation_dots.is_empty() && record.iter().all(|sibling| sibling.meta.is_none()));
        if is_deleted {
            sites.request(1, DEL);
        } else {
            assert_eq!(sites.remove_after(MONTH_MS, 1, Some(2)), record, "it waits for all members");
            sites.remove_after(0, 1, None);
        }
        assert_eq!(sites.record(1), Siblings::default());
    }
}

#[test]
fn wiped_node_names_creation_dots_while_a_member_is_unreachable_but_makes_none() {
    let mut sites = Sites::logged_in();
    sites.0.make(&MixedMove::Wipe(1)).unwrap();
    sites.0.make(&MixedMove::Meet(1, 0)).unwrap();
    sites.request(1, SET);
    sites.request(0, DEL);
    sites.0.make(&MixedMove::Meet(1, 0)).unwrap();
    assert!(sites.record(1).is_ended());
    sites.request(1, SET);
    assert!(!sites.record(1).is_session());
}
