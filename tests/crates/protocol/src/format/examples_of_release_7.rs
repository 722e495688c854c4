//! The examples of what release 0.7.0 adds: only fields that release 0.6.0 skips.

use causeway_protocol::causality::Incarnation;
use causeway_protocol::replica::{Checkpoint, DatabaseSet, PushAnswer, Suspects};

use super::examples;

pub(super) fn answer_with_incarnation() -> PushAnswer {
    let mut answer = examples::answer();
    answer.receiver.incarnation = Some(Incarnation(0x00c0_ffee));
    answer
}

pub(super) fn checkpoint_with_postponed() -> Checkpoint {
    let suspects = Suspects { postponed: DatabaseSet(0b110), ..Suspects::default() };
    Checkpoint { suspects, ..examples::checkpoint() }
}
