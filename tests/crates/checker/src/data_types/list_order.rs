//! The order of a list. The oracle knows no positions: it learns the order from the requests and from what nodes show.

use super::event::KeyEvent;
use super::explain::Breach;
use super::reading::{LIST_NAMES, Millis, NamedValue};
use super::request::Side;

/// A command has added an element to a list.
pub(super) struct Placement {
    pub(super) name: usize,
    /// `None` for an insert.
    pub(super) pushed: Option<Side>,
    /// The list as a single server has it after the command.
    pub(super) list: Vec<NamedValue>,
}

#[derive(Clone, Copy)]
struct PushedElement {
    name: usize,
    op: usize,
    side: Side,
    /// Exception `wrong-clock`: the two differ only if the op had seen one with a later time.
    earliest: Millis,
    latest: Millis,
}

#[derive(Default)]
pub(super) struct ListOrder {
    /// For each name, one bit for each name that is known to come later. The relation is transitive.
    later: [u32; LIST_NAMES],
    pushes: [Option<PushedElement>; LIST_NAMES],
}

impl ListOrder {
    pub(super) fn place(
        &mut self,
        Placement { name, pushed, list }: &Placement,
        event: &KeyEvent,
    ) -> Result<(), Breach> {
        let (op, earliest, latest) = (event.op.number, event.times.earliest, event.times.raised);
        self.pushes[*name] = pushed.map(|side| PushedElement { name: *name, op, side, earliest, latest });
        self.learn(list)
    }

    /// Checks a list that a node shows.
    pub(super) fn judge(&mut self, list: &[NamedValue]) -> Result<(), Breach> {
        self.learn(list)?;
        let pushes = Vec::from_iter(list.iter().filter_map(|(name, _)| self.pushes[*name]));
        for (rank, one) in pushes.iter().enumerate() {
            let rest = &pushes[rank + 1..];
            if let Some(other) = rest.iter().find(|other| other.must_precede(one)) {
                return Err(("pushes-by-time", format!("element {} is before {} in {list:?}", one.name, other.name)));
            }
            let is_together = |other: &&PushedElement| (other.op, other.side) == (one.op, one.side);
            if let Some(other) = rest.iter().skip_while(is_together).find(is_together) {
                return Err(("pushes-together", format!("{list:?} parts elements {} and {}", one.name, other.name)));
            }
        }
        Ok(())
    }

    fn learn(&mut self, list: &[NamedValue]) -> Result<(), Breach> {
        for pair in list.windows(2) {
            let (one, next) = (pair[0].0, pair[1].0);
            if self.later[next] >> one & 1 == 1 {
                return Err(("one-order", format!("element {next} was before {one}, but is not in {list:?}")));
            }
            let after_one = self.later[next] | 1 << next;
            for (name, later) in self.later.iter_mut().enumerate() {
                *later |= if name == one || *later >> one & 1 == 1 { after_one } else { 0 };
            }
        }
        Ok(())
    }
}

impl PushedElement {
    fn must_precede(&self, other: &Self) -> bool {
        match (self.side, other.side) {
            (Side::First, Side::First) => other.latest < self.earliest,
            (Side::Last, Side::Last) => self.latest < other.earliest,
            (side, _) => side == Side::First,
        }
    }
}
