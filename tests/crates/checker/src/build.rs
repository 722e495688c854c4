//! Builds the [`Model`] of a history, and reports shown values that no write can have written.

use crate::QuickMap;
use crate::ghosts;
use crate::history::{Call, Context, Dot, Event, Final, Micros, NodeId, Outcome, Replaces, Request, Shown};
use crate::model::{
    Answer, FinalRecord, Kind, Model, PHANTOM, Sent, ShownRecord, Span, StateRecord, Write, WriteOutcome, WrittenKey,
};
use crate::nodes::Nodes;
use crate::origins::{Entry, Interner};
use crate::properties::{dot_reuse, no_cycles, no_phantoms};
use crate::report::Verdict;

pub(crate) fn build<'a>(events: &'a [Event], verdict: &mut Verdict) -> Model<'a> {
    let mut decoder = Decoder::new(events);
    for (index, event) in (0..).zip(events) {
        match event {
            Event::Request(request) => decoder.request(index, request, verdict),
            Event::Final(held) => decoder.held(index, held),
            Event::Node(_) | Event::Bound(_) => {}
        }
    }
    decoder.sort_origins(verdict);
    decoder.decode_reads(verdict);
    decoder.decode_finals(verdict);
    let mut model = decoder.model;
    name_writes(&mut model, verdict);
    ghosts::find(&mut model, verdict);
    model.ranks = no_cycles::rank(&model, verdict);
    model
}

/// Fills a model in two passes. The first skips what reads show, because a read can show a write that ended later.
#[derive(Default)]
struct Decoder<'a> {
    model: Model<'a>,
    interner: Interner,
    key_numbers: QuickMap<&'a str, u32>,
    /// The write of each value.
    values: QuickMap<u64, u32>,
    /// The parents of incarnations: the incarnation, the event that names them, and the parents.
    parents: Vec<(u32, u32, Vec<Entry>)>,
}

impl<'a> Decoder<'a> {
    fn new(events: &'a [Event]) -> Self {
        let model = Model {
            events,
            nodes: Nodes::of(events),
            answers: Vec::with_capacity(events.len()),
            writes: Vec::with_capacity(events.len() / 2),
            entries: Vec::with_capacity(events.len() * 4),
            written_keys: Vec::with_capacity(events.len() / 2),
            ..Model::default()
        };
        let values = QuickMap::with_capacity_and_hasher(events.len() / 2, Default::default());
        Self { model, values, ..Self::default() }
    }

    fn number_key(&mut self, key: &'a str) -> u32 {
        *self.key_numbers.entry(key).or_insert_with(|| {
            self.model.keys.push(key);
            self.model.keys.len() as u32 - 1
        })
    }

    fn vector(&mut self, dots: &[Dot]) -> Span {
        let start = self.model.entries.len();
        for (place, dot) in dots.iter().enumerate() {
            let entry = self.interner.entry(place, *dot);
            self.model.entries.push(entry);
        }
        Span::new(start, self.model.entries.len())
    }

    fn sent(&mut self, context: &Context) -> Sent {
        let wait = self.vector(&context.wait);
        let seen = if context.seen == context.wait { wait } else { self.vector(&context.seen) };
        Sent { wait, seen, dots: self.vector(&context.dots) }
    }

    /// A listed sibling may have an origin that no answered vector contains any more, because it was folded.
    fn number_origins(&mut self, siblings: &[Shown]) {
        for detail in siblings.iter().filter_map(|sibling| sibling.detail) {
            self.interner.number(detail.dot.origin);
        }
    }

    fn request(&mut self, event: u32, request: &'a Request, verdict: &mut Verdict) {
        let node = self.model.nodes.number(request.node);
        let sent = request.context.as_ref().map(|context| self.sent(context));
        let kind = match &request.call {
            Call::Read { resolve, .. } => Kind::Read { resolve: *resolve, states: Span::default() },
            Call::Write { replaces, .. } => {
                let write = self.write(event, request, node, sent, verdict);
                match (replaces, &request.outcome) {
                    (Replaces::Held, Outcome::Repeated { .. }) | (Replaces::Seen, _) => Kind::Seen { write },
                    (Replaces::Held, _) => Kind::Held { write },
                }
            }
        };
        let context = match (&request.outcome, &kind) {
            (Outcome::Read { context, states }, Kind::Read { .. }) => {
                states.iter().for_each(|state| self.number_origins(&state.shown));
                self.vector(&context.wait)
            }
            (Outcome::Written { .. } | Outcome::Repeated { .. }, Kind::Held { write } | Kind::Seen { write }) => {
                self.model.writes[*write as usize].context
            }
            _ => return,
        };
        let (session, start, end) = (request.session, request.start, request.end);
        let life = self.model.nodes.life(node, start, end);
        self.model.answers.push(Answer { event, session, node, life, start, end, sent, context, kind });
    }

    fn write(&mut self, event: u32, request: &'a Request, node: u32, sent: Option<Sent>, verdict: &mut Verdict) -> u32 {
        let Call::Write { value, keys, deletes, replaces } = &request.call else { return PHANTOM };
        let first = self.model.written_keys.len();
        for (key, has_value) in keys.iter().map(|key| (key, true)).chain(deletes.iter().map(|key| (key, false))) {
            let key = self.number_key(key);
            self.model.written_keys.push(WrittenKey { key, has_value });
        }
        let (dot, context, outcome) = match &request.outcome {
            Outcome::Written { dot, context } | Outcome::Repeated { dot, context } => {
                let own = self.interner.number(dot.origin);
                let dot = Entry { origin: own, counter: dot.counter };
                let is_repeat = matches!(request.outcome, Outcome::Repeated { .. });
                let hides_held = is_repeat && *replaces == Replaces::Held;
                let outcome = if hides_held { WriteOutcome::Unknown } else { WriteOutcome::Written };
                (Some(dot), self.vector(&context.wait), outcome)
            }
            Outcome::Unknown | Outcome::Lost => (None, Span::default(), WriteOutcome::Unknown),
            Outcome::Refused { .. } | Outcome::Read { .. } => (None, Span::default(), WriteOutcome::Refused),
        };
        let number = self.model.writes.len() as u32;
        self.model.writes.push(Write {
            event,
            session: request.session,
            node,
            start: request.start,
            outcome,
            sent,
            replaces_seen: *replaces == Replaces::Seen,
            context,
            dot,
            keys: Span::new(first, self.model.written_keys.len()),
        });
        if let Some(other) = self.values.insert(*value, number) {
            no_phantoms::same_value(*value, self.model.writes[other as usize].event, event, verdict);
        }
        number
    }

    fn held(&mut self, event: u32, held: &Final) {
        let vector = self.vector(&held.vector);
        let node = self.model.nodes.number(held.node);
        self.model.finals.push(FinalRecord { event, node, vector, states: Span::default() });
        held.keys.values().for_each(|siblings| self.number_origins(siblings));
        for (origin, parents) in &held.ancestry {
            let origin = self.interner.number(origin.to_owned());
            let entry = |dot: &Dot| Entry { origin: self.interner.number(dot.origin), counter: dot.counter };
            let parents = parents.iter().map(entry).collect();
            self.parents.push((origin, event, parents));
        }
    }

    /// Sorts the origins, and computes what they imply.
    fn sort_origins(&mut self, verdict: &mut Verdict) {
        let model = &mut self.model;
        let (mut origins, places) = std::mem::take(&mut self.interner).finish();
        let place = |entry: &mut Entry| entry.origin = places[entry.origin as usize];
        model.entries.iter_mut().for_each(place);
        model.writes.iter_mut().filter_map(|write| write.dot.as_mut()).for_each(place);
        let mut known = vec![false; origins.len()];
        let mut parents: Vec<Vec<Entry>> = vec![Vec::new(); origins.len()];
        let mut said_by: Vec<Option<u32>> = vec![None; origins.len()];
        for (origin, event, mut said) in self.parents.drain(..) {
            let origin = places[origin as usize] as usize;
            said.iter_mut().for_each(place);
            said.sort_unstable();
            known[origin] = true;
            match said_by[origin] {
                Some(other) => {
                    dot_reuse::ancestry(&origins, origin as u32, [other, event], &parents[origin], &said, verdict)
                }
                None => (said_by[origin], parents[origin]) = (Some(event), said),
            }
        }
        origins.set_parents(&parents);
        let mut closure = vec![0; origins.len()];
        for held in &model.finals {
            origins.close(model.vector(held.vector), &mut closure);
            known.iter_mut().zip(&closure).for_each(|(known, counter)| *known |= *counter > 0);
        }
        model.origins = origins;
        let hides = hiding(model);
        model.origins.set_known(&known, &hides);
    }

    /// The second pass: decodes what reads show.
    fn decode_reads(&mut self, verdict: &mut Verdict) {
        let events = self.model.events;
        for answer in 0..self.model.answers.len() {
            let Answer { event, end, ref kind, .. } = self.model.answers[answer];
            let &Kind::Read { resolve, .. } = kind else { continue };
            let Event::Request(Request { call, outcome, .. }) = &events[event as usize] else { continue };
            let (Call::Read { keys, .. }, Outcome::Read { states, .. }) = (call, outcome) else { continue };
            let start = self.model.states.len();
            no_phantoms::check_all_keys_answered(event, keys.len(), states.len(), verdict);
            for (key, state) in keys.iter().zip(states) {
                let key = self.number_key(key);
                let shown = self.decode_shown(event, end, key, &state.shown, verdict);
                self.model.states.push(StateRecord { key, siblings: state.siblings, shown });
            }
            let states = Span::new(start, self.model.states.len());
            self.model.answers[answer].kind = Kind::Read { resolve, states };
        }
    }

    fn decode_finals(&mut self, verdict: &mut Verdict) {
        let events = self.model.events;
        for number in 0..self.model.finals.len() {
            let event = self.model.finals[number].event;
            let Event::Final(held) = &events[event as usize] else { continue };
            let start = self.model.states.len();
            for (key, siblings) in &held.keys {
                let key = self.number_key(key);
                let shown = self.decode_shown(event, Micros::MAX, key, siblings, verdict);
                self.model.states.push(StateRecord { key, siblings: siblings.len(), shown });
            }
            self.model.finals[number].states = Span::new(start, self.model.states.len());
        }
    }

    fn decode_shown(&mut self, event: u32, end: Micros, key: u32, siblings: &[Shown], verdict: &mut Verdict) -> Span {
        let model = &mut self.model;
        let start = model.shown.len();
        for sibling in siblings {
            let write = sibling.value.and_then(|value| self.values.get(&value).copied());
            let write = no_phantoms::judge(model, (event, end, key), sibling, write, verdict).unwrap_or(PHANTOM);
            model.shown.push(ShownRecord { write, detail: sibling.detail });
        }
        Span::new(start, model.shown.len())
    }
}

/// Returns for each origin whether it may have a hidden parent: an origin whose writes all have unknown outcomes, so
/// that no answer names it. That is possible if a write to the same node with an unknown outcome began before the
/// origin was first seen.
fn hiding(model: &Model<'_>) -> Vec<bool> {
    let Model { nodes, origins, writes, answers, .. } = model;
    let mut hides = vec![false; origins.len()];
    let is_mixed = ghosts::are_names_mixed(model);
    let mut first: Vec<(NodeId, Micros)> = Vec::new();
    for write in writes.iter().filter(|write| write.outcome == WriteOutcome::Unknown) {
        let id = if is_mixed { 0 } else { nodes.id(write.node) };
        match first.iter_mut().find(|(other, _)| *other == id) {
            Some((_, start)) => *start = write.start.min(*start),
            None => first.push((id, write.start)),
        }
    }
    if first.is_empty() {
        return hides;
    }
    let mut seen = vec![Micros::MAX; origins.len()];
    for answer in answers {
        for entry in model.vector(answer.context) {
            let seen = &mut seen[entry.origin as usize];
            *seen = answer.end.min(*seen);
        }
    }
    for (origin, (hides, seen)) in (0..).zip(hides.iter_mut().zip(seen)) {
        let id = if is_mixed { 0 } else { origins.name(origin).node };
        *hides = first.iter().any(|(other, start)| *other == id && *start <= seen);
    }
    hides
}

/// Collects the writes whose dots are known.
fn name_writes(model: &mut Model<'_>, verdict: &mut Verdict) {
    model.by_dot = vec![Vec::new(); model.origins.len()];
    for (number, write) in model.writes.iter().enumerate() {
        if let Some(dot) = write.dot {
            model.by_dot[dot.origin as usize].push((dot.counter, number as u32));
        }
    }
    for origin in 0..model.by_dot.len() {
        model.by_dot[origin].sort_unstable();
        dot_reuse::check(model, origin as u32, verdict);
        // If two writes have the same dot, keep the first, so that the rest can be checked.
        model.by_dot[origin].dedup_by_key(|(counter, _)| *counter);
    }
}
