//! Judges what a cache holds after its nodes have exchanged all ops. Each write leaves a unique *token* in its value, so the
//! values tell which writes have survived.
//!
//! | property | what must hold |
//! |---|---|
//! | `delete-wins` | No token stays that was written without knowing of a client's delete of its key, or of a flush. |
//! | `write-stays` | Any other token stays, unless a later request has overwritten, deleted or evicted it. |
//!
//! The nodes may remove a key as a whole if any write to it was concurrent with a client's delete or a flush. They may also
//! remove the keys that a node has written, if that node then installs a state or loses ops. A request that rewrites another
//! node's string is like a client that gets a value and sets it again: `delete-wins` does not apply to the tokens that the
//! request has copied.
//!
//! If one node's settings lack the cache, a delete at another node may win, but need not. An installed state or lost ops then
//! excuse no missing token.

use std::collections::BTreeSet;

use crate::Violation;

pub type Token = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheStep {
    Overwrite(Token),
    /// Adds to a string, a counter or a collection.
    Extend(Token),
    /// A client's delete, or a flush that has deleted the key.
    Delete,
    /// The last op of a flush. It does not delete the key, because an earlier op of the flush has already scanned past the key.
    LateFlush,
    Evict,
}

/// A request that has become an op.
#[derive(Clone, Debug)]
pub struct CacheRequest {
    pub node: usize,
    /// What the request does to each key, with the number of that key.
    pub steps: Vec<(usize, CacheStep)>,
    /// The numbers of the requests that the node had when it ran this request.
    pub past: BTreeSet<usize>,
}

#[derive(Default)]
pub struct CacheOracle {
    pub requests: Vec<CacheRequest>,
    /// The tokens that a node has rewritten, although another one wrote them.
    pub copied: BTreeSet<Token>,
    /// The nodes that have installed a state or lost durable ops.
    pub disturbed: BTreeSet<usize>,
    /// The node whose settings lack the cache.
    pub disputing_node: Option<usize>,
    /// How many tokens had to go only because a delete wins, and how many had to stay.
    pub stale_tokens: u64,
    pub kept_tokens: u64,
}

/// One step on the judged key.
#[derive(Clone, Copy)]
struct KeyStep<'a> {
    number: usize,
    /// The index of this step in its request.
    place: usize,
    request: &'a CacheRequest,
    step: CacheStep,
}

impl KeyStep<'_> {
    fn knows(&self, other: &Self) -> bool {
        if self.number == other.number { self.place > other.place } else { self.request.past.contains(&other.number) }
    }

    fn token(&self) -> Option<Token> {
        if let CacheStep::Overwrite(token) | CacheStep::Extend(token) = self.step { Some(token) } else { None }
    }

    fn is_invalidation(&self) -> bool {
        matches!(self.step, CacheStep::Delete | CacheStep::LateFlush)
    }
}

impl CacheOracle {
    /// Checks the tokens that a node shows for one key. `kept` has the numbers of the requests that the nodes have; the other
    /// requests were lost in a crash. Unless `is_cache` is set, a delete may remove only the writes that it has seen.
    pub fn judge(
        &mut self,
        key: usize,
        is_cache: bool,
        kept: &BTreeSet<usize>,
        shown: &BTreeSet<Token>,
    ) -> Result<(), Violation> {
        let mut steps = Vec::new();
        for &number in kept {
            let request = &self.requests[number];
            let of_key = request.steps.iter().enumerate().filter(|(_, (other, _))| *other == key);
            steps.extend(of_key.map(|(place, (_, step))| KeyStep { number, place, request, step: *step }));
        }
        let is_replaced = |write: &KeyStep<'_>| {
            let replaces = |other: &&KeyStep<'_>| !matches!(other.step, CacheStep::Extend(_) | CacheStep::LateFlush);
            steps.iter().filter(replaces).any(|other| other.knows(write))
        };
        let disputing_node = self.disputing_node;
        let is_agreed = is_cache && disputing_node.is_none();
        let may_win =
            |step: &&KeyStep<'_>| is_cache && step.is_invalidation() && Some(step.request.node) != disputing_node;
        let invalidations = || steps.iter().filter(may_win);
        let is_missed_by = |write: &KeyStep<'_>, delete: &KeyStep<'_>| {
            !write.knows(delete) && (!delete.knows(write) || delete.step == CacheStep::LateFlush)
        };
        let writes = || steps.iter().filter(|step| step.token().is_some());
        let may_go_whole = writes().any(|write| {
            invalidations().any(|delete| is_missed_by(write, delete))
                || (is_agreed && self.disturbed.contains(&write.request.node))
        });
        for write in writes() {
            let token = write.token().expect("it is a write");
            let is_stale =
                is_agreed && invalidations().any(|delete| !write.knows(delete)) && !self.copied.contains(&token);
            let must_stay = !is_replaced(write) && !may_go_whole;
            self.stale_tokens += u64::from(is_stale && !is_replaced(write));
            self.kept_tokens += u64::from(must_stay);
            let (property, fault) = match shown.contains(&token) {
                true if is_stale => ("delete-wins", "stays, although it did not know of a delete"),
                false if must_stay => ("write-stays", "is gone, although nothing has removed it"),
                _ => continue,
            };
            let message = format!("key {key}: token {token} of request {} {fault}", write.number);
            return Err(Violation { property, events: Vec::new(), message });
        }
        Ok(())
    }
}
