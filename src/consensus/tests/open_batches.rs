//! What the log says about a batch.

use causeway_protocol::format::forwarding::BatchOutcome::{self, Declined, InDoubt};
use causeway_protocol::format::group::{BatchId, LoggedOutcome};
use tokio::sync::oneshot;

use super::TERM;
use crate::open_batches::{BatchEnd, OpenBatches};

const OWN: u64 = 1;
const OUTCOME: BatchOutcome = BatchOutcome::NeedsReplyCapacity(1);

#[derive(Debug)]
enum Event {
    /// An entry with the outcome of this sender's first batch.
    Outcome(u64),
    HalfDone,
    LaterTerm,
    Snapshot,
    Partitioned,
}

#[test]
fn batch_is_declined_only_if_nothing_of_it_has_run() {
    use Event::{HalfDone, LaterTerm, Outcome, Partitioned, Snapshot};
    let logged = || Some(BatchEnd::Logged(BatchId { sender: OWN, number: 0 }, LoggedOutcome::Final(OUTCOME)));
    let rows: [(u64, &[Event], Option<BatchEnd>); 9] = [
        (TERM, &[Outcome(OWN), LaterTerm], logged()),
        (TERM, &[Outcome(2)], None),
        (TERM, &[LaterTerm], Some(BatchEnd::Missing)),
        (TERM - 1, &[], Some(BatchEnd::Settled(Declined))),
        (TERM, &[HalfDone], None),
        (TERM, &[HalfDone, Outcome(OWN)], logged()),
        (TERM, &[HalfDone, LaterTerm], Some(BatchEnd::Settled(InDoubt))),
        (TERM, &[Snapshot], Some(BatchEnd::Settled(InDoubt))),
        (TERM, &[Partitioned], Some(BatchEnd::Settled(InDoubt))),
    ];
    for (term, events, expected) in rows {
        let batches = OpenBatches::new(OWN, TERM);
        let (sender, mut outcome) = oneshot::channel();
        batches.open(term, [sender]);
        let first_of = |sender| BatchId { sender, number: 0 };
        for event in events {
            match event {
                Outcome(sender) => batches.record_entry(TERM, &[(first_of(*sender), LoggedOutcome::Final(OUTCOME))]),
                HalfDone => batches.record_entry(TERM, &[(first_of(OWN), LoggedOutcome::HalfDone)]),
                LaterTerm => batches.record_entry(TERM + 1, &[]),
                Snapshot => batches.skip_to(TERM),
                Partitioned => batches.give_up(),
            }
        }
        assert_eq!(batches.settled_before(), u64::from(expected.is_some()), "{events:?}");
        assert_eq!(outcome.try_recv().ok(), expected, "{events:?}");
    }
}
