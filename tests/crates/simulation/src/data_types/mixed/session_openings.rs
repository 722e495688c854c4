//! Beginnings for scenarios with sessions. Each is a long chain of moves that random choice does not find.

use causeway_checker::data_types::Millis;
use fastrand::Rng;

use super::outage::{OutageMove, all_calls};
use super::scenario::MixedMove;
use super::session_commands::{SessionDelete, SessionRequest, SessionUse, SessionWrite};
use super::sessions::SessionMove;
use crate::data_types::scenario::Move;

/// Returns the moves that suit the use, each with the pause before it.
pub(super) fn generate(rng: &mut Rng, usage: SessionUse, nodes: usize) -> Vec<(Millis, MixedMove)> {
    let mut order = Vec::from_iter(0..nodes);
    rng.shuffle(&mut order);
    match (usage, &order[..]) {
        (SessionUse::All | SessionUse::NoExpiry, &[first, stale, other, ..]) => {
            new_hashes_after_a_log_out(first, stale, other).into_iter().map(|next| (100, next)).collect()
        }
        (SessionUse::Renewals(ttl), &[survivor, ..]) => return_of_a_majority(survivor, nodes, ttl),
        _ => Vec::new(),
    }
}

fn request(node: usize, delete: Option<SessionDelete>, write: Option<SessionWrite>, ttl: Option<Millis>) -> MixedMove {
    let request = SessionRequest::Redis { delete, write, ttl };
    MixedMove::Session(SessionMove::Request { node, key: 0, request, commits: true })
}

/// The `other` node has an older hash, of which the log-out does not know. The field of the `stale` node shows in that hash, unless the
/// `first` node's new hash removes it.
fn new_hashes_after_a_log_out(first: usize, stale: usize, other: usize) -> Vec<MixedMove> {
    let set_field = |node, name| request(node, None, Some(SessionWrite::SetField(name)), None);
    vec![
        set_field(other, 1),
        set_field(first, 1),
        MixedMove::Meet(first, stale),
        request(first, Some(SessionDelete::Key), None, None),
        set_field(stale, 0),
        MixedMove::Meet(first, stale),
        set_field(first, 1),
        MixedMove::Meet(first, other),
    ]
}

/// Only the `survivor` renews the session. The others return after its old end and its grace period, and hear only each other for a while.
fn return_of_a_majority(survivor: usize, nodes: usize, ttl: Millis) -> Vec<(Millis, MixedMove)> {
    let write = request(survivor, None, Some(SessionWrite::Set), Some(ttl));
    let pass = |steps, calls| MixedMove::Outage(OutageMove::Pass { steps, calls, slow: None, low: Default::default() });
    let mut without_survivor = all_calls(nodes);
    without_survivor.retain(|(from, to)| ![*from, *to].contains(&survivor));
    vec![
        (0, write.clone()),
        (0, MixedMove::Cluster(Move::DeliverEverywhere)),
        (0, pass(1, all_calls(nodes))),
        (ttl * 3 / 4, write.clone()),
        (ttl * 3 / 4, write),
        (ttl * 3 / 4, pass(30, without_survivor)),
        (0, MixedMove::Cluster(Move::DeliverEverywhere)),
    ]
}
