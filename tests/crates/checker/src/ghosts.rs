//! Writes with unknown outcomes, and dots that no known write has.
//!
//! Vectors tell how many writes an origin has made. If there are more than the known ones, some writes with unknown
//! outcomes took place. If only one of them can have a missing dot, it gets that dot. The others stay *ghosts*: their
//! values may be there, and the siblings that they would have replaced may be gone. If no dot is missing, none of them
//! took place.

use crate::history::Micros;
use crate::model::{Model, Write, WriteOutcome};
use crate::origins::{Entry, OriginIndex};
use crate::properties::no_phantoms;
use crate::report::{Property, Verdict};

#[derive(Default)]
pub(crate) struct Ghosts {
    /// The ghosts with their keys, sorted by key.
    by_key: Vec<(u32, Ghost)>,
}

/// A ghost's possible effect on one key.
///
/// `from` has, for each origin, the first dot that the ghost may have.
#[derive(Clone, Debug)]
pub(crate) struct Ghost {
    pub(crate) write: u32,
    pub(crate) has_value: bool,
    from: Vec<Entry>,
}

impl Ghosts {
    /// The ghosts of a key that a state with this closure may include.
    pub(crate) fn of(&self, key: u32, closure: &[u64]) -> impl Iterator<Item = &Ghost> + Clone {
        let start = self.by_key.partition_point(|(other, _)| *other < key);
        let of_key = self.by_key[start..].iter().take_while(move |(other, _)| *other == key);
        of_key
            .map(|(_, ghost)| ghost)
            .filter(move |ghost| ghost.from.iter().any(|dot| closure[dot.origin as usize] >= dot.counter))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }
}

/// A dot that no known write has, and when an answer first included it.
#[derive(Clone, Copy, Debug)]
struct Gap {
    seen: Micros,
    dot: Entry,
    group: u32,
}

/// Finds missing dots, assigns those that only one write can have, and collects the ghosts.
pub(crate) fn find(model: &mut Model<'_>, verdict: &mut Verdict) {
    let mut ghosts: Vec<u32> = (0..model.writes.len() as u32)
        .filter(|write| model.write(*write).outcome == WriteOutcome::Unknown && model.write(*write).dot.is_none())
        .collect();
    let gaps = gaps(model, ghosts.len());
    verdict.count(Property::NoPhantoms, model.answers.len() + model.finals.len());
    if gaps.is_empty() {
        return;
    }
    let mixed = are_names_mixed(model);
    let group = |node: u32| if mixed { 0 } else { node };
    ghosts.sort_by_key(|write| model.write(*write).start);
    let mut gaps: Vec<Gap> = gaps.into_iter().map(|gap| Gap { group: group(gap.group), ..gap }).collect();
    gaps.sort_by_key(|gap| (gap.group, gap.seen, gap.dot));
    let mut found = Vec::new();
    for gaps in gaps.chunk_by(|a, b| a.group == b.group) {
        let of_group = |write: &u32| group(model.nodes.id(model.write(*write).node)) == gaps[0].group;
        let ghosts: Vec<u32> = ghosts.iter().copied().filter(of_group).collect();
        haunt(model, gaps, &ghosts, &mut found, verdict);
    }
    found.sort_by_key(|(key, ghost)| (*key, ghost.write));
    model.ghosts.by_key = found;
}

/// Whether a node may use the id of another in its dots, because it runs on a copy of the other's volume. Otherwise
/// each dot has the id of the node that accepted the write. (A node that began on a copy may do so even if no client
/// ever got an answer from it.)
pub(crate) fn are_names_mixed(Model { nodes, origins, writes, .. }: &Model<'_>) -> bool {
    let is_other = |write: &Write| write.dot.is_some_and(|dot| origins.name(dot.origin).node != nodes.id(write.node));
    nodes.some_node_began_on_a_copy() || writes.iter().any(is_other)
}

/// Assigns the missing dots of a group of nodes to the writes with unknown outcomes.
fn haunt(model: &mut Model<'_>, gaps: &[Gap], ghosts: &[u32], found: &mut Vec<(u32, Ghost)>, verdict: &mut Verdict) {
    // A dot in an answer belongs to a write that began before the answer ended.
    let begun = |model: &Model<'_>, gap: &Gap| ghosts.partition_point(|write| model.write(*write).start <= gap.seen);
    if let Some((_, gap)) = gaps.iter().enumerate().find(|(place, gap)| begun(model, gap) <= *place) {
        no_phantoms::unknown_name(model, gap.dot, verdict);
    }
    let named = gaps.iter().enumerate().take_while(|(place, gap)| begun(model, gap) == place + 1).count();
    for (gap, write) in gaps.iter().zip(ghosts).take(named) {
        model.writes[*write as usize].dot = Some(gap.dot);
        let writes = &mut model.by_dot[gap.dot.origin as usize];
        let place = writes.partition_point(|(counter, _)| *counter < gap.dot.counter);
        writes.insert(place, (gap.dot.counter, *write));
    }
    let mut left = gaps[named..].to_vec();
    left.sort_by_key(|gap| gap.dot);
    for write in ghosts.iter().skip(named) {
        let start = model.write(*write).start;
        let of_origin = left.chunk_by(|a, b| a.dot.origin == b.dot.origin);
        let first = |gaps: &[Gap]| gaps.get(gaps.partition_point(|gap| gap.seen < start)).map(|gap| gap.dot);
        let from: Vec<Entry> = of_origin.filter_map(first).collect();
        if !from.is_empty() {
            let keys = model.keys_of(model.write(*write)).iter();
            let ghost = |has_value| Ghost { write: *write, has_value, from: from.clone() };
            found.extend(keys.map(|written| (written.key, ghost(written.has_value))));
        }
    }
}

/// The dots that no known write has. Each origin yields at most one more than there are writes with unknown outcomes.
fn gaps(model: &Model<'_>, ghosts: usize) -> Vec<Gap> {
    let mut top = vec![0; model.origins.len()];
    // Ignores the contexts that clients sent: they may be contexts of another cluster, which no node ever reaches.
    let answered = model.answers.iter().map(|answer| answer.context).chain(model.finals.iter().map(|held| held.vector));
    for entry in answered.flat_map(|vector| model.vector(vector)) {
        top[entry.origin as usize] = entry.counter.max(top[entry.origin as usize]);
    }
    for origin in 0..model.origins.len() as u32 {
        if top[origin as usize] > 0 {
            for parent in model.origins.implied(origin) {
                top[parent.origin as usize] = parent.counter.max(top[parent.origin as usize]);
            }
        }
    }
    let mut gaps = Vec::new();
    for (origin, top) in (0..).zip(top) {
        let writes = &model.by_dot[origin as usize];
        if top > writes.len() as u64 || writes.last().is_some_and(|(counter, _)| *counter > writes.len() as u64) {
            gaps_of(model, origin, top, ghosts + 1, &mut gaps);
        }
    }
    gaps
}

fn gaps_of(model: &Model<'_>, origin: OriginIndex, top: u64, most: usize, gaps: &mut Vec<Gap>) {
    let mut missing = Vec::new();
    let mut expected = 1;
    let named = model.by_dot[origin as usize].iter().map(|(counter, _)| *counter);
    for counter in named.chain([top.saturating_add(1)]) {
        missing.extend((expected..counter).take(most.saturating_sub(missing.len())));
        expected = counter.saturating_add(1);
    }
    // A dot was first seen in the first answer whose context has it or a later one.
    let mut answered: Vec<(u64, Micros)> = Vec::new();
    for answer in &model.answers {
        let entry = model.vector(answer.context).iter().find(|entry| entry.origin == origin);
        answered.extend(entry.map(|entry| (entry.counter, answer.end)));
    }
    answered.sort_unstable();
    let mut first = Micros::MAX;
    for counter in missing.into_iter().rev() {
        while let Some((_, end)) = answered.pop_if(|(entry, _)| *entry >= counter) {
            first = first.min(end);
        }
        let group = model.origins.name(origin).node;
        gaps.push(Gap { seen: first, dot: Entry { origin, counter }, group });
    }
}
