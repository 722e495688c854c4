//! *Early apply*: a node shows the ops of a committed entry before its store has synced them. A write then waits for one sync, that
//! of the journals, instead of two.
//!
//! After a power failure, the journal has the entry, but does not say whether it was committed. If the node then finds no primary,
//! it must [apply the entry anyway](crate::recovery), or it could lose a write that it has acknowledged. If the entry was not
//! committed, that is a write without a quorum. It is harmless unless a client's node has sent one of the entry's batches again: that
//! batch would run twice. So a node applies an entry early only in these cases:
//!
//! | case | why no batch runs twice |
//! |---|---|
//! | all batches come from this node's own clients | the crash ends their connections, so nobody sends them again |
//! | this node is a follower among at most three voters | together with the primary, it is a quorum. See below |
//!
//! In the second case, the entry can be lost only if the primary crashes before its own sync, and then elects the third voter. So
//! the third voter [sends a batch again](may_send_again) only once this node has confirmed that it has dropped the entry.
//!
//! No node applies an entry early if it or a peer requires a quorum, because that setting allows no write without one. The same holds
//! beside a peer of release 0.8.0, which waits for no confirmation.

use std::time::Duration;

use causeway_protocol::format::group::reports::VoterReport;
use causeway_protocol::format::group::{GroupEntry, GroupPayload, SharedWrites, VoterId};

use crate::log::{GroupLog, next_index};
use crate::reports::HeardPeers;
use crate::view::LeaderId;

/// A node applies an entry early only while its unsynced entries have at most this many bytes. They stay in memory, and in each new
/// journal file, until they are synced.
pub(crate) const MAX_UNSYNCED_BYTES: usize = 1 << 20;
/// How long a node waits until it [may send a batch again](may_send_again). After that, the batch is in doubt.
pub(crate) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the primary and any one other voter are a quorum.
fn is_small(voters: &[VoterId]) -> bool {
    voters.len() <= 3
}

/// Raises the log's [recovery limit](GroupLog::recovery_limit) over the entries that this node may apply early. `sender` identifies
/// the batches of this node's clients.
pub(crate) fn raise_limit(log: &mut GroupLog, sender: u64) {
    let Some(ballot) = log.ballot else { return };
    let is_voter_of_few =
        matches!(&log.applied.members.voters[..], [voters] if is_small(voters) && voters.contains(&log.own));
    let completes_quorum = is_voter_of_few && ballot.candidate != log.own;
    let is_safe = |entry: &&GroupEntry| match &entry.payload {
        // A later primary can overwrite an entry of an earlier term, even if a quorum has stored it (figure 8 of the Raft paper).
        _ if entry.id.term != ballot.term => false,
        GroupPayload::Blank => true,
        GroupPayload::Members(_) => false,
        GroupPayload::Writes(SharedWrites(writes)) => {
            completes_quorum || writes.outcomes.iter().all(|(batch, _)| batch.sender == sender)
        }
    };
    let first = next_index(log.recovery_limit).max(next_index(log.applied.last));
    let last_safe = log.range(first..u64::MAX).take_while(is_safe).last();
    log.recovery_limit = last_safe.map(|entry| entry.id).or(log.recovery_limit);
}

/// Whether this node may send a batch again that the log of `leader`'s term has turned out not to contain. It may not while another
/// follower could still [recover](crate::recovery) an entry with that batch. A follower that applies the entries of a later term no
/// longer has such an entry in its journal.
pub(crate) fn may_send_again(log: &GroupLog, peers: &HeardPeers, leader: LeaderId) -> bool {
    let is_in_later_term = |report: &VoterReport| {
        report.is_current && report.group.and_then(|group| group.last).is_some_and(|last| last.term > leader.term)
    };
    let voters = log.applied.members.voters.iter().filter(|voters| is_small(voters)).flatten();
    let mut others = voters.filter(|voter| ![log.own, leader.voter].contains(voter));
    leader.voter == log.own || others.all(|voter| peers.confirms(*voter, is_in_later_term))
}
