//! Causality: the names of ops, and which ops a node or a client has seen.
//!
//! A **dot** names one op: its **origin** (a node and one *incarnation* of its counter) and a counter without gaps. A **version
//! vector** says which ops a node has. **Ancestry** removes the counters of a node's earlier incarnations from the vector. So
//! the vector keeps one counter per node, even after many restarts. A **causal context** is what a client has seen. The **hybrid
//! clock** is used for display and for `resolve=newest`; it does not decide the order of ops.
//!
//! This module only computes: it has no I/O, no clock, no randomness and no unordered collections. It must not import
//! anything else of this crate.

mod ancestry;
mod clock;
mod context;
mod dot;
mod lineage;
mod sorted;
#[cfg(test)]
mod tests;
mod vector;

pub use ancestry::{Ancestry, Coverage, MAX_INCARNATIONS, Parents};
pub use clock::{Hlc, HybridClock, MAX_REMOTE_AHEAD_MS, WallMs};
pub use context::{CausalContext, MAX_SEEN_DOTS, SeenOps};
pub use dot::{Dot, Incarnation, NodeId, Origin, ParseDotError};
pub use vector::VersionVector;
