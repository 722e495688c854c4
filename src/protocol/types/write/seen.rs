//! What the client of a write has seen. Its writes and deletes replace nothing else.

use crate::causality::{Ancestry, CausalContext, Dot, SeenOps, VersionVector};

#[derive(Clone, Copy)]
pub(crate) struct ClientKnowledge<'a> {
    /// `None` if the client counts as having seen all that the node holds.
    pub(crate) context: Option<&'a CausalContext>,
    pub(crate) held: &'a VersionVector,
    pub(crate) ancestry: &'a Ancestry,
}

impl ClientKnowledge<'_> {
    pub(crate) fn covers(self, dot: Dot) -> bool {
        self.context.is_none_or(|context| context.seen.covers(dot, self.ancestry))
    }

    /// Returns the ops that the client has seen, for a bulk delete. A fabricated context may name ops that this node lacks. These
    /// are left out: some peers could receive them before the delete and others after it, and the peers would diverge.
    pub(super) fn seen_ops(self) -> SeenOps {
        let Some(CausalContext { wait, seen }) = self.context else {
            return SeenOps { vector: self.held.clone(), dots: Vec::new() };
        };
        let clamped = |dot: Dot| {
            let [awaited, held] = [wait, self.held].map(|vector| self.ancestry.covered_up_to(vector, dot.origin));
            dot.origin.dot(dot.counter.min(awaited).min(held))
        };
        let dots = seen.dots.iter().copied().filter(|dot| clamped(*dot) == *dot).collect();
        SeenOps { vector: seen.vector.entries().map(clamped).collect(), dots }
    }
}
