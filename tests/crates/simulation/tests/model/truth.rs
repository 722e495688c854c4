//! The properties of every state. They are judged only from what each write knew.

use causeway_protocol::causality::{VersionVector, WallMs};
use causeway_protocol::types::ShownValue;
use stateright::Property;

use crate::state::{Accepted, KEYS, OpSet, State, VolumeContents, amount, key_index};
use crate::{Bounds, Change, Variant};

pub(crate) const SIBLINGS: &str = "siblings are the maximal writes delivered";
pub(crate) const COVERED: &str = "a vector covers what was delivered, no more and no less";
pub(crate) const EQUAL: &str = "equal vectors have equal siblings";
pub(crate) const DOTS: &str = "no dot is used twice";
pub(crate) const REPLACED: &str = "a write replaces what its client has seen, no more and no less";
pub(crate) const WAITED: &str = "a context is reached exactly where all is that it stands for";
pub(crate) const FOLDED: &str = "after its own write a node has one entry of its own";
pub(crate) const SETTLED: &str = "delivering everything makes all nodes equal";
pub(crate) const DELETED: &str = "a key stays empty once all of its writes were deleted";
pub(crate) const RENEWED: &str = "a value has the expiry of a touch that no later touch knew";
pub(crate) const COUNTED: &str = "an add counts once, unless a delete knew it, and never twice";

pub(crate) fn properties() -> Vec<Property<Bounds>> {
    vec![
        Property::always(SIBLINGS, |_, state| holdings(state).all(|holding| siblings_are_maximal(state, holding))),
        Property::always(COVERED, |_, state| {
            holdings(state).all(|holding| vector_covers_exactly_held_ops(state, holding))
        }),
        Property::always(EQUAL, equal_vectors_have_equal_siblings),
        Property::always(DOTS, no_dot_twice),
        Property::always(REPLACED, last_write_replaces_exactly_seen_siblings),
        Property::always(WAITED, contexts_wait_for_exactly_their_ops),
        Property::always(FOLDED, writers_have_one_entry),
        Property::always(SETTLED, |bounds, state| settles(state, bounds.variant)),
        Property::always(DELETED, |_, state| holdings(state).all(|holding| stays_deleted(state, holding))),
        Property::always(RENEWED, |_, state| holdings(state).all(|holding| last_touch_counts(state, holding))),
        Property::always(COUNTED, |_, state| holdings(state).all(|holding| adds_count_once(state, holding))),
    ]
}

/// All that any node holds, synced or not.
fn holdings(state: &State) -> impl Iterator<Item = &VolumeContents> {
    state.processes.iter().flat_map(|process| {
        let staged = (!process.is_synced()).then_some(&*process.staged);
        staged.into_iter().chain([&*process.durable])
    })
}

fn entry_of(accepted: &Accepted, key: usize) -> Option<bool> {
    let entry = accepted.op.entries.iter().find(|entry| key_index(&entry.key) == key);
    entry.map(|entry| entry.value.is_some())
}

/// Returns the values of a key among `held` that no write among them was meant to replace.
fn maximal(state: &State, held: OpSet, key: usize) -> OpSet {
    let writes = || held.iter().map(|id| (id, &state.ops[id])).filter(|(_, write)| entry_of(write, key).is_some());
    let replaced = writes().fold(OpSet::default(), |set, (_, write)| set.or(write.before.and(write.seen)));
    let values = writes().filter(|(_, write)| entry_of(write, key) == Some(true));
    values.fold(OpSet::default(), |set, (id, _)| set.with(id)).without(replaced)
}

fn siblings_are_maximal(state: &State, holding: &VolumeContents) -> bool {
    (0..KEYS.len()).all(|key| {
        let siblings = &holding.keys[key];
        let expected = maximal(state, holding.held, key);
        let has = |id: usize| siblings.iter().any(|sibling| sibling.dot == state.ops[id].op.dot);
        siblings.len() == expected.iter().count() && expected.iter().all(has)
    })
}

/// Returns the ops among `held` that make this change to the first key.
fn with_change(state: &State, held: OpSet, change: Change) -> OpSet {
    let ids = (0..state.ops.len()).filter(|id| state.ops[*id].change == change);
    ids.fold(OpSet::default(), OpSet::with).and(held)
}

/// Returns the ops that a delete among `held` was meant to replace.
fn deleted(state: &State, held: OpSet) -> OpSet {
    let deletes = with_change(state, held, Change::Delete).iter().map(|id| &state.ops[id]);
    deletes.fold(OpSet::default(), |set, delete| set.or(delete.before.and(delete.seen)))
}

fn stays_deleted(state: &State, VolumeContents { held, keys, .. }: &VolumeContents) -> bool {
    let writes = with_change(state, *held, Change::Set).or(with_change(state, *held, Change::Add));
    keys[0].is_empty() || !deleted(state, *held).includes(writes)
}

fn last_touch_counts(state: &State, VolumeContents { held, keys, .. }: &VolumeContents) -> bool {
    let all = with_change(state, *held, Change::Touch);
    keys[0].iter().all(|sibling| {
        let knew = |touch: &usize| state.ops[*touch].before.iter().any(|id| state.ops[id].op.dot == sibling.dot);
        let touches = || all.iter().filter(knew);
        let mut last = touches().filter(|touch| !touches().any(|later| state.ops[later].before.has(*touch)));
        if sibling.expiry.is_set() {
            last.any(|touch| state.ops[touch].op.entries[0].expiry == sibling.expiry)
        } else {
            last.next().is_none()
        }
    })
}

fn adds_count_once(state: &State, VolumeContents { held, keys, .. }: &VolumeContents) -> bool {
    let sum = || match keys[0].show(WallMs(0)).latest().map(|shown| &shown.value) {
        Some(ShownValue::Counter(sum)) => *sum,
        _ => 0,
    };
    with_change(state, *held, Change::Add).iter().all(|add| match sum() / amount(add) % 10 {
        0 => deleted(state, *held).has(add),
        times => times == 1,
    })
}

fn vector_covers_exactly_held_ops(state: &State, holding: &VolumeContents) -> bool {
    let covers = |id: usize| holding.ancestry.covers(&holding.vector, state.ops[id].op.dot);
    (0..state.ops.len()).all(|id| covers(id) == holding.held.has(id))
}

fn equal_vectors_have_equal_siblings(_: &Bounds, state: &State) -> bool {
    let all: Vec<&VolumeContents> = holdings(state).collect();
    let differ = |left: &VolumeContents, right: &VolumeContents| left.vector == right.vector && left.keys != right.keys;
    !all.iter().enumerate().any(|(index, left)| all[index + 1..].iter().any(|right| differ(left, right)))
}

fn no_dot_twice(_: &Bounds, state: &State) -> bool {
    let dot = |id: usize| state.ops[id].op.dot;
    (0..state.ops.len()).all(|id| (0..id).all(|other| dot(id) != dot(other)))
}

fn last_write_replaces_exactly_seen_siblings(_: &Bounds, state: &State) -> bool {
    let Some(write) = state.ops.last() else { return true };
    write.op.entries.iter().all(|entry| {
        let expected = maximal(state, write.before, key_index(&entry.key)).and(write.seen);
        let has = |id: usize| entry.replaces.contains(&state.ops[id].op.dot);
        entry.replaces.len() == expected.iter().count() && expected.iter().all(has)
    })
}

fn contexts_wait_for_exactly_their_ops(_: &Bounds, state: &State) -> bool {
    state.clients.iter().all(|client| {
        holdings(state).all(|holding| {
            let reached = holding.ancestry.includes(&holding.vector, &client.context.wait);
            reached == holding.held.includes(client.wait)
        })
    })
}

fn writers_have_one_entry(_: &Bounds, state: &State) -> bool {
    let Some(write) = state.ops.last() else { return true };
    let writer = &state.processes[write.process];
    let just_written = write.before.with(state.ops.len() - 1);
    let own = |vector: &VersionVector| vector.entries_of(writer.node).count();
    [&writer.staged, &writer.durable].iter().all(|holding| holding.held != just_written || own(&holding.vector) == 1)
}

/// Whether all nodes become equal if every op that any node shows is delivered everywhere, without further faults.
fn settles(state: &State, variant: Variant) -> bool {
    if !state.processes.iter().all(|process| process.is_synced()) {
        // An unsynced write will be synced or lost first. The model visits these states, too.
        return true;
    }
    let all = state.processes.iter().fold(OpSet::default(), |set, process| set.or(process.durable.held));
    let mut settled = Vec::new();
    for process in &state.processes {
        let mut holding = (*process.durable).clone();
        // Ops are in the order of acceptance, so each comes after those that it depends on.
        for id in all.without(holding.held).iter() {
            if holding.first_missing(&state.ops[id].op, variant).is_some() {
                return false;
            }
            holding.deliver(id, &state.ops[id].op, variant);
        }
        settled.push(holding);
    }
    settled.windows(2).all(|pair| pair[0] == pair[1])
}
