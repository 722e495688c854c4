//! State merge: what a key holds after another node's whole state was merged into this node's.
//!
//! The rule is that of dotted version vector sets. A sibling stays if both states have it, or if the other state's version vector
//! does not cover it. (If a state's vector covers a sibling that this state lacks, a later write has replaced the sibling.) If both
//! have it, the greater expiry wins. The same rule decides which creation dots stay.
//!
//! Siblings that this node held keep their place in its order of arrival. The peer's siblings keep their order, too,
//! but must come after all ops that arrive during the transfer. The number of these ops is not known in advance. So the
//! peer's siblings get positions that are [`LEAP`] ahead, and the log continues after them.

use crate::causality::{Ancestry, Coverage, Dot, VersionVector};
use crate::types::{CreationDots, Sibling, Siblings};

/// How far the log's positions jump when a state transfer is merged. A node orders siblings by the log position at which they
/// arrived. The peer's siblings get positions this far ahead of the log, so that they sort after the ops that arrive during the
/// transfer. The log then continues another half of this distance later. Both gaps are large enough: far fewer ops arrive during a
/// transfer, and no key has that many siblings.
pub const LEAP: u64 = 1 << 32;

/// Merges another node's state into this node's, key by key.
#[derive(Clone, Debug)]
pub struct StateMerge {
    own: Coverage,
    theirs: Coverage,
    vector: VersionVector,
    /// The first log position that the merge gives to the peer's siblings, as their place in this node's order of arrival.
    arrival: u64,
}

impl StateMerge {
    /// `own` is the version vector of this node's state, taken at `position` of its log. `theirs` is the version vector of the
    /// other node's state. `ancestry` has the incarnations that either node knows.
    pub fn new(own: &VersionVector, position: u64, theirs: &VersionVector, ancestry: &Ancestry) -> Self {
        let mut vector = own.clone();
        ancestry.join(&mut vector, theirs);
        let own = ancestry.coverage(own);
        let theirs = ancestry.coverage(theirs);
        Self { own, theirs, vector, arrival: position + LEAP }
    }

    /// The vector of the merged state.
    pub fn vector(&self) -> &VersionVector {
        &self.vector
    }

    /// Whether the merged state includes the op named by `dot`.
    pub(super) fn covers(&self, dot: Dot) -> bool {
        self.own.covers(dot) || self.theirs.covers(dot)
    }

    /// Returns the position at which the log continues: after the log positions that the merge gives to the peer's siblings, to
    /// order them by arrival.
    pub fn position(&self) -> u64 {
        self.arrival + LEAP / 2
    }

    pub fn merge(&self, own: &Siblings, theirs: &Siblings) -> Siblings {
        let own = &*own.unpacked();
        let has = |siblings: &Siblings, wanted: &Sibling| siblings.iter().any(|sibling| sibling.dot == wanted.dot);
        let kept = own.iter().filter(|sibling| has(theirs, sibling) || !self.theirs.covers(sibling.dot));
        let kept = kept.map(|sibling| {
            let other = theirs.iter().find(|other| other.dot == sibling.dot).unwrap_or(sibling);
            Sibling { expiry: sibling.expiry.max(other.expiry), ..sibling.clone() }
        });
        let added = theirs.iter().filter(|sibling| !has(own, sibling) && !self.own.covers(sibling.dot));
        let arrivals = self.arrival..self.position();
        let added = added.zip(arrivals).map(|(sibling, arrival)| Sibling { arrival, ..sibling.clone() });
        let mut merged = Siblings::new(kept.chain(added).collect());
        merged.creation_dots = self.merge_creation_dots(&own.creation_dots, &theirs.creation_dots);
        if !own.is_ended() {
            merged.record_if_ended(self.arrival);
        }
        merged
    }

    fn merge_creation_dots(&self, own: &CreationDots, theirs: &CreationDots) -> CreationDots {
        let kept =
            own.iter().filter(|creation_dot| theirs.contains(*creation_dot) || !self.theirs.covers(*creation_dot));
        kept.chain(theirs.iter().filter(|creation_dot| !self.own.covers(*creation_dot))).collect()
    }
}
