//! Causal contexts: what a client has seen. Clients carry them as opaque text (`format::context`).

use super::{Ancestry, Dot, VersionVector};

/// The maximum number of dots in [`SeenOps`]. Beyond it, the oldest dot is dropped: a write may then keep a sibling
/// that its client has seen, but never replaces one that the client has not seen.
pub const MAX_SEEN_DOTS: usize = 8;

/// The ops that a client has seen. `wait` and `seen` can differ. Sometimes a client's reads must wait for an op whose value the
/// client has never read. That op is only in `wait`, because the client's next write must not replace that value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CausalContext {
    /// The ops that a node must have before it answers this client.
    pub wait: VersionVector,
    /// The ops whose values a write of this client replaces.
    pub seen: SeenOps,
}

/// The ops whose values a client has seen or knowingly replaced: a vector and a few dots above it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenOps {
    /// All ops up to these entries were seen.
    pub vector: VersionVector,
    /// Further ops that were seen, oldest first, at most [`MAX_SEEN_DOTS`].
    pub dots: Vec<Dot>,
}

impl CausalContext {
    /// The context of a client that has seen the whole state at `vector`. A read returns it, and so does a write that
    /// replaced all values that its node had.
    pub fn of_state(vector: VersionVector) -> Self {
        let seen = SeenOps { vector: vector.clone(), dots: Vec::new() };
        Self { wait: vector, seen }
    }

    /// This context after the client's own write `dot`, which replaced only values that the client had seen.
    ///
    /// The result does not include the node's whole vector, because that vector covers siblings that the client never saw, and the
    /// client's next write would replace them unread.
    pub fn after_write(mut self, dot: Dot, ancestry: &Ancestry) -> Self {
        // Use `join`, because `advance` could leave redundant counters in the vector. `advance` drops the counters of a node's
        // earlier incarnations only when `dot` is the first op of its incarnation, and a context can skip that op.
        ancestry.join(&mut self.wait, &VersionVector::from_iter([dot]));
        self.seen.add(dot);
        self
    }
}

impl SeenOps {
    /// Whether the client has seen the value that `dot` wrote.
    pub fn covers(&self, dot: Dot, ancestry: &Ancestry) -> bool {
        self.dots.contains(&dot) || ancestry.covers(&self.vector, dot)
    }

    fn add(&mut self, dot: Dot) {
        // If this op directly follows the vector's counter for its origin, raise that counter. But never add an origin to the
        // vector, not even for its first op: put the op into `dots` instead. In a vector, an origin also implies the ops of the
        // node's earlier incarnations that it depends on, and the client may not have seen those.
        let entry = self.vector.get(dot.origin);
        if entry > 0 && entry + 1 == dot.counter {
            self.vector.raise(dot);
        } else if entry < dot.counter {
            self.dots.push(dot);
            if self.dots.len() > MAX_SEEN_DOTS {
                self.dots.remove(0);
            }
        }
    }
}
