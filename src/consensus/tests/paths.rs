//! The path of a call, and the reports that a relay passes on.

use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{RelayedReport, VoterReport};
use causeway_protocol::replica::LinkId;
use tokio::time::advance;

use super::{Scene, ids, voter};
use crate::options::GroupOptions;
use crate::paths::AVOIDED_FOR;
use crate::paths::CallPath::{Direct, Through};
use crate::reports::{HeardPeers, MAX_AGE, PeerNews};

const RELAY: NodeId = NodeId(1);
const TARGET: NodeId = NodeId(2);
const MOMENT: Duration = Duration::from_millis(1);

/// Node 0, with the peers 1 and 2.
fn options() -> GroupOptions {
    let peers = vec![(Some(RELAY), String::new()), (Some(TARGET), String::new())];
    GroupOptions { peers, ..GroupOptions::new(NodeId(0), 0) }
}

fn hear(heard: &mut HeardPeers, node: NodeId, change: impl FnOnce(&mut VoterReport)) {
    let mut report = VoterReport { voter: voter(node.0), relays_to: ids(&[0, 1, 2]), ..VoterReport::default() };
    report.relays_to.retain(|other| *other != node);
    change(&mut report);
    heard.hear(LinkId(node.0 as usize - 1), Some((PeerNews::Voter(report.into()), Duration::ZERO)));
}

#[tokio::test(start_paused = true)]
async fn call_to_a_silent_node_goes_through_a_peer_that_reaches_it() {
    let mut heard = HeardPeers::new(&options());
    hear(&mut heard, RELAY, |report| report.relays_to.clear());
    assert_eq!(heard.path_to(TARGET), Direct);
    hear(&mut heard, RELAY, |_| {});
    assert_eq!(heard.path_to(TARGET), Through(RELAY));
    hear(&mut heard, TARGET, |_| {});
    assert_eq!(heard.path_to(TARGET), Direct);
}

#[tokio::test(start_paused = true)]
async fn failed_path_is_avoided_for_a_while() {
    let mut heard = HeardPeers::new(&options());
    let path_after = async |heard: &mut HeardPeers, time: Duration| {
        for _ in 0..10 {
            advance(time / 10).await;
            [RELAY, TARGET].into_iter().for_each(|node| hear(heard, node, |_| {}));
        }
        heard.path_to(TARGET)
    };
    assert_eq!(path_after(&mut heard, Duration::ZERO).await, Direct);
    heard.failed_paths.record(TARGET, Direct);
    assert_eq!(path_after(&mut heard, AVOIDED_FOR - 10 * MOMENT).await, Through(RELAY));
    assert_eq!(path_after(&mut heard, 10 * MOMENT).await, Direct);

    heard.failed_paths.record(TARGET, Direct);
    advance(MOMENT).await;
    heard.failed_paths.record(TARGET, Through(RELAY));
    assert_eq!(heard.path_to(TARGET), Direct);
}

#[tokio::test(start_paused = true)]
async fn relayed_report_ages_like_a_direct_one() {
    let options = options();
    let mut heard = HeardPeers::new(&options);
    let relayed = RelayedReport::new(&Scene::well().nodes[2], (MAX_AGE - 2 * MOMENT).as_millis() as u64);
    hear(&mut heard, RELAY, |report| report.relayed_reports = vec![relayed]);
    for reached_by_relay in [ids(&[2]), ids(&[2]), ids(&[])] {
        let own = heard.reports(&options, VoterReport::default()).own;
        assert_eq!((own.reached, own.reached_by_relay), (ids(&[1]), reached_by_relay));
        advance(MOMENT).await;
    }
}

#[test]
fn only_a_report_that_a_peer_lacks_is_relayed() {
    let relayed = |scene: Scene| {
        scene.judge(|reports| Vec::from_iter(reports.own.relayed_reports.iter().map(|it| it.report().unwrap().voter)))
    };
    assert_eq!(relayed(Scene::well()), []);
    assert_eq!(relayed(Scene::with(|s| s.nodes[1].reached = ids(&[0]))), [voter(2)]);
}
