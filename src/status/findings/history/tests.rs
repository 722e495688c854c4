use causeway_protocol::replica::{LinkId, PeerChange};

use super::*;

/// Returns the history of a node without peers, which has no start-up.
fn history() -> FindingHistory {
    FindingHistory::new(NodeId(0), 0, WallMs(0))
}

/// Returns the history of node 0, whose peers 1 and 2 have first responded at these times.
fn history_with_peers(first_responses_ms: [u64; 2]) -> FindingHistory {
    let mut history = FindingHistory::new(NodeId(0), 2, WallMs(0));
    for (peer, at_ms) in (1..).zip(first_responses_ms) {
        history.outages.record_response(LinkId(peer as usize), NodeId(peer), WallMs(at_ms));
    }
    history
}

fn lose(history: &mut FindingHistory, peer: usize, at_ms: u64) {
    history.outages.record_error(LinkId(peer), "no route");
    history.outages.record_change(LinkId(peer), PeerChange::Unreachable, WallMs(at_ms));
}

fn regain(history: &mut FindingHistory, peer: usize, at_ms: u64) {
    history.outages.record_change(LinkId(peer), PeerChange::Back { unreachable_ms: 0, lacks: 0 }, WallMs(at_ms));
}

/// Returns the nodes, the beginning and the end of each finding that has ended.
fn periods(history: &FindingHistory) -> Vec<(Vec<u32>, u64, u64)> {
    history.events().findings.into_iter().map(|past| (past.finding.nodes, past.began.0, past.ended.0)).collect()
}

fn cut_since(nodes: &[u32], since_ms: u64) -> Finding {
    Finding { since_ms: Some(since_ms), ..cut(nodes) }
}

fn at(node: u32, kind: FindingKind) -> Finding {
    Finding::new(kind, vec![node], String::new())
}

fn cut(nodes: &[u32]) -> Finding {
    Finding::new(FindingKind::Unreachable, nodes.into(), format!("{nodes:?}"))
}

#[test]
fn another_setting_is_another_fault_but_another_figure_is_not() {
    let reworded = |kind| at(1, kind).is_same_fault(&Finding { message: "other".to_owned(), ..at(1, kind) });
    assert!(!reworded(FindingKind::SettingsDiffer) && reworded(FindingKind::DiskLow));
}

#[test]
fn fault_is_not_over_while_its_node_is_unreachable() {
    let draining = at(1, FindingKind::Draining);
    assert!(!draining.is_over(&[at(1, FindingKind::Unreachable)]));
    assert!(draining.is_over(&[at(2, FindingKind::Unreachable), at(2, FindingKind::Draining)]));
}

#[test]
fn partition_that_begins_and_ends_link_by_link_is_one_event() {
    let mut history = history();
    let first = Finding { since_ms: Some(500), ..cut(&[2]) };
    let samples =
        [vec![first], vec![cut(&[1]), cut(&[2])], vec![cut(&[1, 2])], vec![cut(&[1, 2])], vec![cut(&[1])], vec![]];
    for (second, findings) in (1..).zip(samples) {
        assert!(history.events().findings.is_empty());
        history.record(&findings, None, WallMs(1_000 * second));
    }
    assert_eq!(
        history.events().findings,
        [EndedFinding { finding: cut(&[1, 2]), began: WallMs(500), ended: WallMs(6_000) }]
    );
}

#[test]
fn other_side_of_a_partition_is_no_second_event() {
    let of_other_side = Finding { since_ms: Some(1_000), ..cut(&[1]) };
    for at_healing in [vec![of_other_side.clone()], vec![cut(&[0]), of_other_side]] {
        let mut history = history();
        for (second, findings) in [(1, vec![cut(&[0])]), (8, vec![cut(&[0])]), (9, at_healing), (10, vec![])] {
            history.record(&findings, None, WallMs(1_000 * second));
        }
        assert_eq!(Vec::from_iter(history.events().findings.iter().map(|past| &past.finding)), [&cut(&[0])]);
    }
}

#[test]
fn lag_does_not_begin_with_its_oldest_write() {
    let mut history = history();
    history.record(&[Finding { since_ms: Some(0), ..at(1, FindingKind::ReplicationLags) }], None, WallMs(60_000));
    history.record(&[], None, WallMs(61_000));
    assert!(history.events().findings.is_empty());
}

#[test]
fn findings_of_two_seconds_stay_until_two_hundred_more_have_ended() {
    let mut history = history();
    for round in 0..=MAX_EVENTS as u64 {
        for (began, lasted_ms) in [(10_000 * round, 1_999), (10_000 * round + 5_000, 2_000)] {
            history.record(&[cut(&[1])], None, WallMs(began));
            history.record(&[cut(&[1])], Some(0), WallMs(began + lasted_ms));
            history.record(&[], Some(0), WallMs(began + 3_000));
        }
    }
    let PastEvents { findings, primaries, .. } = history.events();
    assert_eq!([findings.len(), primaries.len()], [MAX_EVENTS; 2]);
    assert_eq!([findings[0].began, findings[1].began], [WallMs(15_000), WallMs(25_000)]);
}

#[test]
fn partition_between_two_checks_is_one_event() {
    let mut history = history_with_peers([0, 0]);
    lose(&mut history, 2, 5_000);
    lose(&mut history, 1, 5_100);
    regain(&mut history, 1, 5_200);
    regain(&mut history, 2, 5_300);
    lose(&mut history, 1, 5_400);
    regain(&mut history, 1, 5_450);
    assert_eq!(periods(&history), [(vec![1, 2], 5_000, 5_300), (vec![1], 5_400, 5_450)]);
    assert!(history.events().findings[0].finding.detail.as_ref().is_some_and(|detail| detail.contains("no route")));
}

#[test]
fn partition_of_any_length_is_listed_once_while_it_lasts_and_afterwards() {
    for last_check_ms in [5_100, 6_999, 7_000, 100_000] {
        let mut history = history_with_peers([0, 0]);
        lose(&mut history, 1, 5_000);
        history.record(&[cut_since(&[1], 5_000)], None, WallMs(last_check_ms));
        assert_eq!(
            history.events().ongoing,
            [OngoingFinding { finding: cut_since(&[1], 5_000), began: WallMs(5_000) }]
        );
        assert_eq!(periods(&history), []);

        let healed_ms = last_check_ms + 400;
        regain(&mut history, 1, healed_ms);
        // The other side's report describes the same partition.
        history.record(&[cut_since(&[2], 3_000)], None, WallMs(healed_ms));
        assert_eq!(history.events().ongoing, []);
        history.record(&[], None, WallMs(healed_ms + 500));
        assert_eq!(periods(&history), [(vec![1], 5_000, healed_ms)]);
    }
}

#[test]
fn outage_of_a_peer_with_a_stalled_disk_is_no_partition() {
    let mut history = history_with_peers([0, 0]);
    lose(&mut history, 1, 5_000);
    for at_ms in [6_000, 9_000] {
        history.record(&[at(1, FindingKind::DiskStalled)], None, WallMs(at_ms));
    }
    regain(&mut history, 1, 9_500);
    history.record(&[], None, WallMs(10_000));
    assert_eq!(
        Vec::from_iter(history.events().findings.iter().map(|past| past.finding.kind)),
        [FindingKind::DiskStalled]
    );
}

#[test]
fn peer_that_starts_within_a_minute_is_no_event() {
    for (started_ms, events) in [(59_999, 0), (60_000, 1)] {
        let mut history = history_with_peers([0, started_ms]);
        history.record(&[cut_since(&[2], 100)], None, WallMs(3_000));
        history.record(&[cut_since(&[2], 100)], None, WallMs(started_ms));
        assert_eq!(history.events().ongoing.len(), events);
        history.record(&[], None, WallMs(started_ms + 500));
        assert_eq!(periods(&history).len(), events);
    }
}
