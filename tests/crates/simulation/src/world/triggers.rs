//! Triggers: faults that hit the sender or the receiver when a state transfer reaches a certain point.

use super::{World, WorldEvent};
use crate::Micros;
use crate::schedule::{Fault, TransferFault, TransferPoint};

/// A fault that waits for a state transfer. The first `left` chunks that reach `point` pass.
pub(super) struct Trigger {
    pub(super) left: usize,
    pub(super) point: TransferPoint,
    pub(super) kind: TransferFault,
    pub(super) length: Micros,
}

impl World {
    pub(super) fn fire_trigger(&mut self, point: TransferPoint, sender: usize, receiver: usize) {
        let is_there = |trigger: &mut Trigger| {
            let is_there = trigger.point == point && trigger.left == 0;
            trigger.left -= usize::from(trigger.point == point && trigger.left > 0);
            is_there
        };
        let Some(place) = self.triggers.iter_mut().position(is_there) else { return };
        let Trigger { kind, length, .. } = self.triggers.remove(place);
        let kill = |node| (Fault::Kill(node), Some(Fault::Start(node)));
        let pause = |node| (Fault::Pause(node), Some(Fault::Resume(node)));
        let (what, (fault, mended)) = match kind {
            TransferFault::KillReceiver => ("receiver of a state killed", kill(receiver)),
            TransferFault::KillSender => ("sender of a state killed", kill(sender)),
            TransferFault::PauseReceiver => ("receiver of a state paused", pause(receiver)),
            TransferFault::PauseSender => ("sender of a state paused", pause(sender)),
            TransferFault::Cut => ("state cut off", (Fault::CutPair(sender, receiver), Some(Fault::HealAll))),
            TransferFault::RestoreReceiver => {
                ("receiver of a state on another volume", (Fault::Restore(receiver), None))
            }
            TransferFault::RestoreSender => ("sender of a state on another volume", (Fault::Restore(sender), None)),
            TransferFault::WipeReceiver => ("receiver of a state on another volume", (Fault::Wipe(receiver), None)),
            TransferFault::DuplicateReceiver => ("receiver of a state copied", (Fault::StartDuplicate(receiver), None)),
            TransferFault::FailReceiver => {
                ("disk failed under a state", (Fault::WriteError(receiver), Some(Fault::Kill(receiver))))
            }
        };
        if self.healed {
            return;
        }
        self.record.coverage.count(what);
        self.after(0, WorldEvent::Fault(fault));
        if let Some(mended) = mended {
            self.after(length, WorldEvent::Fault(mended));
        }
        if kind == TransferFault::FailReceiver {
            self.after(length + 100_000, WorldEvent::Fault(Fault::Start(receiver)));
        }
    }
}
