//! The receiving side of a state transfer: computes the siblings, the version vector and the totals (the numbers of keys, conflicts
//! and siblings) of the merged state. The store decides where and how it keeps the keys.

use super::merge::StateMerge;
use crate::causality::{Ancestry, Dot, Hlc, VersionVector};
use crate::replica::{
    ApplyError, Checkpoint, InstalledState, KeptBytes, KeyBefore, KeyStates, KeyUpdate, Op, Suspects, Totals,
};
use crate::types::{Address, Entry, Key, Siblings, join, score_index_changes};

/// Describes a peer's state that is to be merged into this node's. The keys are not included; they arrive in chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferredState {
    pub vector: VersionVector,
    pub ancestry: Ancestry,
}

/// Why a peer's state, or a chunk of it, can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidState {
    #[error("a chunk arrived after the last chunk of the state transfer")]
    AfterEnd,
    /// The chunk does not continue where the previous one ended, or is not sorted.
    #[error("a chunk of the state transfer is out of order")]
    OutOfOrder,
    /// The chunk has an empty key, or a key without siblings.
    #[error("a chunk has an empty key or a key without siblings")]
    EmptyKey,
    #[error("the state transfer is incomplete: keys are missing")]
    Incomplete,
    /// This node's keys are damaged, and some of its ops are neither in its log nor in the peer's state.
    #[error("it lacks ops that this node's log no longer has")]
    MissingOps,
    /// The merge needs this op, but the log dropped it after the transfer began.
    #[error("the log no longer has op {0}")]
    Gap(Dot),
}

/// The progress of an incoming state transfer, with the version vector and the totals of the merged state. The store holds the
/// keys.
#[derive(Debug)]
pub struct IncomingState {
    merge: StateMerge,
    theirs: VersionVector,
    /// The ops of both merged states, and the ops that were applied from this node's log since.
    vector: VersionVector,
    ancestry: Ancestry,
    totals: Totals,
    /// The highest clock reading of the peer's siblings.
    peer_hlc: Hlc,
    through: KeyProgress,
    /// The record of the last merged key. The merge holds it back until it has merged all elements of that key, because the record
    /// stores their counts.
    open: Option<(Key, Siblings)>,
    /// The position up to which this node's log is applied.
    position: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum KeyProgress {
    Nothing,
    Record(Address),
    All,
}

impl IncomingState {
    /// `own` is the vector of this node's state, taken at `position` of its log.
    pub fn new(own: &VersionVector, position: u64, mut ancestry: Ancestry, peer: TransferredState) -> Self {
        for (origin, parents) in peer.ancestry.iter() {
            ancestry.insert(origin, parents);
        }
        let theirs = peer.vector;
        let merge = StateMerge::new(own, position, &theirs, &ancestry);
        Self {
            vector: merge.vector().clone(),
            merge,
            theirs,
            ancestry,
            totals: Totals::default(),
            peer_hlc: Hlc(0),
            through: KeyProgress::Nothing,
            open: None,
            position,
        }
    }

    /// Begins a merge at a node whose stored keys are damaged. The merge ignores these keys, and uses only the peer's state and
    /// this node's log. The log ends at `position`, and lacks the ops that `log_start_vector` includes.
    pub fn on_log(
        log_start_vector: &VersionVector,
        position: u64,
        ancestry: Ancestry,
        peer: TransferredState,
    ) -> Result<Self, InvalidState> {
        let incoming = Self::new(&VersionVector::new(), position, ancestry, peer);
        if !incoming.ancestry.includes(&incoming.theirs, log_start_vector) {
            return Err(InvalidState::MissingOps);
        }
        Ok(Self { position: 0, ..incoming })
    }

    /// Returns the record after which the next chunk begins.
    pub fn through(&self) -> Option<&Address> {
        match &self.through {
            KeyProgress::Record(address) => Some(address),
            KeyProgress::Nothing | KeyProgress::All => None,
        }
    }

    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the incarnations that either node knows.
    pub fn ancestry(&self) -> &Ancestry {
        &self.ancestry
    }

    /// Checks that the peer's next chunk may have these keys and end at `through` (`None`: at the end of the state).
    pub fn check(&self, keys: &[(Address, Siblings)], through: Option<&Address>) -> Result<(), InvalidState> {
        if self.through == KeyProgress::All {
            return Err(InvalidState::AfterEnd);
        }
        let first = keys.first().map(|(address, _)| address);
        let last = keys.last().map(|(address, _)| address);
        let is_in_order = keys.is_sorted_by(|(left, _), (right, _)| left < right)
            && (self.through().is_none() || first.is_none_or(|first| self.through() < Some(first)))
            && through.is_none_or(|through| last <= Some(through) && self.through() <= Some(through));
        if !is_in_order {
            return Err(InvalidState::OutOfOrder);
        }
        if keys.iter().any(|(address, siblings)| address.key.is_empty() || siblings.is_empty()) {
            return Err(InvalidState::EmptyKey);
        }
        Ok(())
    }

    /// Merges one chunk: this node's records (`own`) and the peer's (`theirs`), both sorted. Calls `emit` for each record that has
    /// siblings after the merge, and for the records of the score index that follow from them. A key's own record is emitted after
    /// its elements, so it may be emitted only with a later chunk.
    pub fn merge<E>(
        &mut self,
        own: impl Iterator<Item = Result<(Address, Siblings), E>>,
        theirs: Vec<(Address, Siblings)>,
        through: Option<&Address>,
        mut emit: impl FnMut(Address, Siblings) -> Result<(), E>,
    ) -> Result<(), E> {
        let none = Siblings::default();
        for joined in join(own, theirs.into_iter(), false) {
            let (address, mine, other) = joined?;
            let other = other.unwrap_or_default();
            let merged = self.merge.merge(&mine.unwrap_or_default(), &other);
            self.peer_hlc = other.iter().map(|sibling| sibling.hlc).fold(self.peer_hlc, Hlc::max);
            match (&address.element, &mut self.open) {
                _ if merged.is_empty() => {}
                (None, _) => {
                    self.close_key(&mut emit)?;
                    self.open = Some((address.key.clone(), merged));
                }
                (Some(name), Some((key, siblings))) if *key == address.key => {
                    siblings.element_counts.change(name.kind(), None, merged.class(name));
                    for (indexed, record) in score_index_changes(name, &none, &merged) {
                        emit(Address { key: key.clone(), element: Some(indexed) }, record)?;
                    }
                    emit(address, merged)?;
                }
                // Drop an element whose key has no record. No valid state has such an element.
                (Some(_), _) => {}
            }
        }
        self.through = through.map_or(KeyProgress::All, |through| KeyProgress::Record(through.clone()));
        if through.is_none() { self.close_key(&mut emit) } else { Ok(()) }
    }

    fn close_key<E>(&mut self, emit: &mut impl FnMut(Address, Siblings) -> Result<(), E>) -> Result<(), E> {
        let Some((key, siblings)) = self.open.take() else { return Ok(()) };
        self.totals.add(siblings.value_count());
        emit(key.into(), siblings)
    }

    pub fn check_whole(&self) -> Result<(), InvalidState> {
        if self.through == KeyProgress::All { Ok(()) } else { Err(InvalidState::Incomplete) }
    }

    /// Checks that the merged state includes all dependencies of an op from this node's log. Some may be missing if the log was
    /// trimmed since the transfer began.
    pub fn check_follows(&self, op: &Op) -> Result<(), InvalidState> {
        let missing = op.needs().find(|dot| !self.ancestry.covers(&self.vector, *dot));
        missing.map_or(Ok(()), |missing| Err(InvalidState::Gap(missing)))
    }

    /// Applies an entry of an op from this node's log, unless the merged state already includes the op.
    pub fn apply(
        &mut self,
        position: u64,
        op: &Op,
        entry: &Entry,
        records: &dyn KeyStates,
        kept: &mut KeptBytes,
    ) -> Result<KeyUpdate, ApplyError> {
        let nothing = Entry::new(entry.key.clone(), None, Vec::new());
        let entry = if self.merge.covers(op.dot) { &nothing } else { entry };
        let mut update = KeyBefore::read(entry, records, &self.ancestry, kept)?.apply(op, position, entry);
        self.totals.remove(update.before.values);
        self.totals.add(update.after.values);
        // Siblings are ordered by the log position at which they arrived. This op reached this node's log at `position`, so its
        // sibling gets that position, even if the sibling also came with the peer's state. It then sorts before the siblings that
        // came only with that state.
        update.siblings.arrived(op.dot, position);
        Ok(update)
    }

    /// Records an op of this node's log after its entries were applied.
    pub fn advance(&mut self, op: &Op) {
        if !self.merge.covers(op.dot) {
            self.ancestry.insert(op.dot.origin, &op.parents);
            self.ancestry.advance(&mut self.vector, op.dot);
        }
    }

    pub fn reached(&mut self, position: u64) {
        self.position = position;
    }

    /// Returns the result of the merge, from which the replica continues. `own` is the checkpoint of this node's state. This node's
    /// log lacks the ops that `log_start_vector` includes.
    pub fn installed(
        &self,
        own: &Checkpoint,
        log_start_vector: &VersionVector,
    ) -> Result<InstalledState, InvalidState> {
        if !self.ancestry.includes(&self.vector, &own.vector) {
            return Err(InvalidState::MissingOps);
        }
        let missed = self.vector.entries().filter(|dot| !self.ancestry.covers(&own.vector, *dot)).collect();
        let mut log_start_vector = log_start_vector.clone();
        self.ancestry.join(&mut log_start_vector, &missed);
        let checkpoint = Checkpoint {
            vector: self.vector.clone(),
            position: self.merge.position(),
            hlc: own.hlc.max(self.peer_hlc),
            totals: self.totals,
            suspects: Suspects { merged: Some(self.vector.clone()), ..own.suspects.clone() },
        };
        Ok(InstalledState { checkpoint, ancestry: self.ancestry.clone(), log_start_vector })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Incarnation, NodeId, Origin};
    use crate::types::Sibling;

    #[test]
    fn op_received_during_transfer_keeps_its_position() {
        let dot = Origin::new(NodeId(1), Incarnation(7)).dot(1);
        let key: Key = "k".into();
        let hlc: Hlc = Hlc(5);
        let theirs = VersionVector::from_iter([dot]);
        let peer = TransferredState { vector: theirs.clone(), ancestry: Ancestry::new() };
        let mut incoming = IncomingState::new(&VersionVector::new(), 3, Ancestry::new(), peer);
        let held = Siblings::new(vec![Sibling::new(dot, hlc, 9, "v".into())]);
        let none = std::iter::empty::<Result<(Address, Siblings), InvalidState>>();
        let mut merged = Vec::new();
        let keep = |key, siblings| {
            merged.push((key, siblings));
            Ok(())
        };
        incoming.merge(none, vec![(key.clone().into(), held)], None, keep).expect("what is merged is whole");
        let (_, siblings) = merged.pop().expect("it was merged");
        let records = std::collections::BTreeMap::from([(key.clone(), siblings)]);
        let entry = Entry::new(key, Some("v".into()), Vec::new());
        let op = Op::new(dot, hlc, vec![entry.clone()]);
        let KeyUpdate { siblings, .. } =
            incoming.apply(4, &op, &entry, &records, &mut KeptBytes::at_most(0)).expect("it keeps nothing");
        incoming.advance(&op);
        let arrivals: Vec<u64> = siblings.iter().map(|sibling| sibling.arrival).collect();
        assert_eq!(arrivals, [4]);
        let installed =
            incoming.installed(&Checkpoint { vector: theirs.clone(), ..Checkpoint::default() }, &VersionVector::new());
        let installed = installed.expect("the log has lost nothing");
        assert_eq!(installed.checkpoint.totals, Totals { keys: 1, conflicts: 0, siblings: 1 });
        assert_eq!((installed.checkpoint.vector, installed.log_start_vector), (theirs, VersionVector::new()));
    }
}
