//! Client requests: how clients send them, how nodes answer, and when clients send them again.

use causeway_checker::history::{self, Call, Detail, Event, Outcome, Refusal, Resolve, Shown, State};
use causeway_protocol::causality::CausalContext;
use causeway_protocol::format::context;
use causeway_protocol::replica::{
    AcceptedWrite, IdempotentRequest, Input, KeyStates, Replaces, RequestId, Write, WriteError,
};
use causeway_protocol::types::{Change, Key, Sibling, Siblings};

use super::{World, WorldEvent};
use crate::Micros;
use crate::schedule::{CacheNodes, ClientCall, ClientStep, ContextFrom};
use crate::session::{ClientContext, Request, context_of, dot};

/// How long a node waits until it includes a request's context.
const CONTEXT_WAIT: Micros = 2_000_000;
/// How long a client waits for an answer.
const CLIENT_TIMEOUT: Micros = 5_000_000;
/// How long a client takes to notice that its connection broke.
const BROKEN: Micros = 200_000;
/// How long a client waits before it repeats a write with an idempotency key, if the node was not running.
const PAUSE: Micros = 300_000;
/// How often a client repeats such a write.
const MAX_REPEATS: u8 = 10;

impl World {
    pub(super) fn client_step(&mut self, step: ClientStep) {
        let session = step.session;
        self.sessions[session].steps.push_back(step);
        self.next_request(session);
    }

    fn next_request(&mut self, session: usize) {
        if self.sessions[session].request.is_some() {
            return;
        }
        let Some(mut step) = self.sessions[session].steps.pop_front() else { return };
        step.machine %= self.machines.len();
        let context = context_of(&self.sessions, session, step.context);
        self.count_request(&step, context.is_some());
        let is_write = step.call.is_write();
        self.next_value += u64::from(is_write);
        self.send_request(Request {
            step,
            context,
            value: self.next_value,
            start: self.now,
            first: None,
            repeats: 0,
            boot: 0,
            deadline: self.now + CONTEXT_WAIT,
            answer_lost: false,
            is_done: false,
        });
    }

    fn send_request(&mut self, request: Request) {
        let answer_lost = !self.healed && self.clients.u64(0..1_000) < self.settings.client_loss;
        let index = self.requests.len();
        self.sessions[request.step.session].request = Some(index);
        self.record.requests += 1;
        self.requests.push(Request { answer_lost, ..request });
        let way = self.clients.u64(50..300);
        self.after(way, WorldEvent::Asked(index));
        self.after(CLIENT_TIMEOUT, WorldEvent::ClientGivesUp(index));
    }

    /// Repeats a write with the same idempotency key at the same machine.
    pub(super) fn send_again(&mut self, index: usize) {
        self.record.coverage.count("write sent again under its name");
        let earlier = &self.requests[index];
        let came_of_it = if earlier.answer_lost { Outcome::Lost } else { Outcome::Unknown };
        let again = Request {
            step: ClientStep { retries: false, ..earlier.step.clone() },
            first: Some(earlier.first.clone().unwrap_or(came_of_it)),
            repeats: earlier.repeats + 1,
            boot: 0,
            deadline: self.now + CONTEXT_WAIT,
            is_done: false,
            ..earlier.clone()
        };
        self.send_request(again);
    }

    /// Schedules a repetition of a write, if it has an idempotency key that the node still knows. Returns whether it
    /// did.
    fn sends_again(&mut self, index: usize, after: Micros) -> bool {
        let sends = self.is_named(index) && !self.may_have_forgotten(index);
        if sends {
            self.requests[index].is_done = true;
            self.after(after, WorldEvent::SendAgain(index));
        }
        sends
    }

    fn is_named(&self, index: usize) -> bool {
        let ClientStep { session, call, .. } = &self.requests[index].step;
        self.sessions[*session].names_writes && matches!(call, ClientCall::Write { .. } | ClientCall::Change { .. })
    }

    /// Whether the machine may have forgotten the idempotency key since the write was first sent.
    fn may_have_forgotten(&self, index: usize) -> bool {
        let Request { step, start, .. } = &self.requests[index];
        self.is_named(index) && self.machines[step.machine].remembers_since >= *start
    }

    fn count_request(&mut self, step: &ClientStep, has_context: bool) {
        let coverage = &mut self.record.coverage;
        match step.context {
            ContextFrom::Stale if has_context => coverage.count("stale context"),
            ContextFrom::Session(_) if has_context => coverage.count("context of another session"),
            _ => {}
        }
        if let ClientCall::Write { held, .. } | ClientCall::Change { held, .. } = &step.call {
            coverage.count(match (has_context, held) {
                (false, _) => "write without context",
                (true, false) => "write of what was seen",
                (true, true) => "write of what is held, with a context",
            });
            let changes = step.call.changes(self.next_value);
            coverage.count_if(changes.len() > 1, "write of several keys");
            coverage.count_if(changes.iter().any(|(_, change)| *change == Change::Delete), "delete");
        }
    }

    pub(super) fn asked(&mut self, index: usize) {
        let may_have_forgotten = self.may_have_forgotten(index);
        let request = &mut self.requests[index];
        let machine = request.step.machine;
        let Some(process) = self.machines[machine].process.as_mut() else {
            self.reply(index, Outcome::Refused { refusal: Refusal::Unreachable }, None);
            return;
        };
        if may_have_forgotten {
            // A repetition could write the same value twice, and the checker could not tell these writes apart. So the
            // connection breaks before the node gets the request.
            self.reply(index, Outcome::Lost, None);
            return;
        }
        request.boot = process.boot;
        let context = request.context.as_ref().map(|held| context::decode(&held.encoded).expect("a node made it"));
        let reached = context.as_ref().is_none_or(|context| {
            let view = process.replica.view();
            view.ancestry.includes(&view.vector, &context.wait)
        });
        if reached {
            self.serve(index, context);
        } else {
            process.waiting.push(index);
            let deadline = request.deadline;
            self.at(deadline, WorldEvent::ContextDeadline(index));
        }
    }

    /// Serves the requests whose context the node includes now.
    pub(super) fn look_at_waiting(&mut self, machine: usize) {
        let Some(process) = self.machines[machine].process.as_mut().filter(|process| !process.waiting.is_empty())
        else {
            return;
        };
        for index in std::mem::take(&mut process.waiting) {
            self.asked(index);
        }
    }

    pub(super) fn context_deadline(&mut self, index: usize) {
        let (machine, boot) = (self.requests[index].step.machine, self.requests[index].boot);
        let Some(process) = self.machines[machine].process.as_mut().filter(|process| process.boot == boot) else {
            return;
        };
        let waiting = process.waiting.len();
        process.waiting.retain(|other| *other != index);
        if process.waiting.len() < waiting {
            self.record.coverage.count("context not reached");
            self.reply(index, Outcome::Refused { refusal: Refusal::ContextNotReached }, None);
        }
    }

    fn serve(&mut self, index: usize, context: Option<CausalContext>) {
        if self.holds_back(index) {
            return;
        }
        let Request { step, value, .. } = &self.requests[index];
        let machine = step.machine;
        if self.machines[machine].process.as_ref().is_some_and(|process| process.incoming.is_some()) {
            let is_read = matches!(step.call, ClientCall::Read { .. });
            let what = if is_read { "read while a state is coming in" } else { "write while a state is coming in" };
            self.record.coverage.count(what);
        }
        match &step.call {
            ClientCall::Read { keys, resolve } => {
                let volume = &self.machines[machine].volume;
                let context = ClientContext::new(&CausalContext::of_state(volume.vector()));
                let read = |key: &usize| volume.siblings(&self.keys[*key]).expect("nothing damages simulated records");
                let states: Vec<State> = keys.iter().map(|key| state(&read(key), *resolve)).collect();
                self.record.coverage.count_if(states.iter().any(|state| state.siblings > 1), "siblings shown");
                if self.settings.is_extended {
                    self.journal_read(machine, &keys.clone());
                }
                let outcome = Outcome::Read { states, context: context.decoded.clone() };
                self.reply(index, outcome, Some(context));
            }
            ClientCall::Write { held, .. } | ClientCall::Change { held, .. } => {
                let changes = step.call.changes(*value).into_iter();
                let entries = changes.map(|(key, change)| (self.keys[key].clone(), change)).collect();
                let seen = context.clone().unwrap_or_default();
                let replaces = match context {
                    Some(context) if !held => Replaces::Seen(context),
                    _ => Replaces::Held,
                };
                let is_named = self.sessions[step.session].names_writes;
                let once = is_named.then(|| IdempotentRequest { key: value.to_string().into(), context: seen });
                self.submit(
                    index,
                    Write { replaces, once, may_skip_sync: self.may_skip_sync(index), ..Write::new(entries) },
                );
            }
            ClientCall::Transaction(commands) => match self.transact(machine, &commands.clone()) {
                write if write.is_empty() => {
                    let context = ClientContext::new(&context.unwrap_or_default()).decoded;
                    self.reply(index, Outcome::Read { states: Vec::new(), context }, None);
                }
                write => self.submit(index, write),
            },
        }
    }

    fn submit(&mut self, index: usize, write: Write) {
        let machine = self.requests[index].step.machine;
        let process = self.machines[machine].process.as_mut().expect("the caller checked that it runs");
        let request = process.name_request();
        process.writes.insert(request, index);
        self.feed(machine, Input::Write { request, write });
    }

    /// Postpones a write while the node installs a state, because the write's result depends on that state.
    fn holds_back(&mut self, index: usize) -> bool {
        let ClientStep { machine, call, .. } = &self.requests[index].step;
        let process = self.machines[*machine].process.as_mut().expect("the caller checked that it runs");
        let waits = process.installation.is_some() && call.is_write();
        if waits {
            process.held_back.push_back(WorldEvent::Asked(index));
        }
        waits
    }

    pub(super) fn written(&mut self, machine: usize, request: RequestId, outcome: Result<AcceptedWrite, WriteError>) {
        let process = self.machines[machine].process.as_mut().expect("its replica just spoke");
        let Some(index) = process.writes.remove(&request) else { return };
        match outcome {
            Ok(written) => {
                if self.settings.is_extended {
                    self.journal_answer(machine, &written);
                }
                if self.settings.caches != CacheNodes::None {
                    self.check_acknowledgement(index, &written);
                }
                let context = ClientContext::new(&written.context);
                let (dot, decoded) = (dot(written.dot), context.decoded.clone());
                let outcome = if written.replayed {
                    self.record.coverage.count("write known by its name");
                    Outcome::Repeated { dot, context: decoded }
                } else {
                    Outcome::Written { dot, context: decoded }
                };
                self.reply(index, outcome, Some(context));
            }
            Err(WriteError::OutcomeUnknown) => self.reply(index, Outcome::Unknown, None),
            Err(error) => {
                let refusal = match error {
                    WriteError::TooManySiblings { .. } => Refusal::TooManySiblings,
                    WriteError::ReadOnly | WriteError::TooManyIncarnations { .. } => Refusal::ReadOnly,
                    _ => Refusal::Unreadable,
                };
                self.record.coverage.count_if(refusal == Refusal::TooManySiblings, "too many siblings");
                self.record.coverage.count_if(refusal == Refusal::ReadOnly, "read only");
                self.reply(index, Outcome::Refused { refusal }, None);
            }
        }
    }

    /// Sends an answer to the client, unless the network loses it.
    fn reply(&mut self, index: usize, outcome: Outcome, context: Option<ClientContext>) {
        if self.requests[index].answer_lost {
            self.record.coverage.count("answer to a client lost");
            self.after(BROKEN, WorldEvent::ClientGivesUp(index));
        } else {
            let way = self.clients.u64(50..300);
            self.after(way, WorldEvent::Answered(index, outcome, context));
        }
    }

    pub(super) fn answered(&mut self, index: usize, outcome: Outcome, context: Option<ClientContext>) {
        let session = self.requests[index].step.session;
        if let Some(context) = context.filter(|_| !self.requests[index].is_done) {
            self.sessions[session].remember(context);
        }
        let Request { repeats, is_done, .. } = self.requests[index];
        let is_unreachable = matches!(outcome, Outcome::Refused { refusal: Refusal::Unreachable });
        if is_unreachable && !is_done && (1..MAX_REPEATS).contains(&repeats) && self.sends_again(index, PAUSE) {
            return;
        }
        self.finish(index, outcome);
    }

    pub(super) fn client_gives_up(&mut self, index: usize) {
        let Request { is_done, answer_lost, ref step, .. } = self.requests[index];
        if is_done {
            return;
        }
        let sends_again = step.retries && step.call.is_write();
        if sends_again && self.sends_again(index, 0) {
            return;
        }
        if sends_again {
            self.record.coverage.count("write sent again");
            let again = ClientStep { retries: false, ..self.requests[index].step.clone() };
            self.sessions[again.session].steps.push_front(again);
        }
        self.finish(index, if answer_lost { Outcome::Lost } else { Outcome::Unknown });
    }

    /// Records the outcome of a request, and lets its session continue.
    fn finish(&mut self, index: usize, outcome: Outcome) {
        let request = &mut self.requests[index];
        if std::mem::replace(&mut request.is_done, true) {
            return;
        }
        // If the repetition wrote nothing, the first attempt may still have.
        let outcome = match (request.first.take(), outcome) {
            (Some(first), Outcome::Refused { .. } | Outcome::Unknown) => first,
            (_, outcome) => outcome,
        };
        let session = request.step.session;
        let call = call(&request.step.call, request.value, request.context.is_some(), &self.keys);
        if let Some(call) = call.filter(|_| !self.settings.is_extended) {
            self.record.say(self.now, || {
                format!("client {session} at node{}: {}: {}", request.step.machine, describe(&call), came_of(&outcome))
            });
            self.record.history.push(Event::Request(history::Request {
                session: session as u32,
                node: request.step.machine as u32,
                start: request.start,
                end: self.now,
                context: request.context.as_ref().map(|held| held.decoded.clone()),
                call,
                outcome,
            }));
        }
        self.sessions[session].request = None;
        self.next_request(session);
    }

    /// Breaks the connections of these requests, because their process has ended.
    pub(super) fn broken(&mut self, requests: Vec<usize>) {
        for index in requests {
            self.after(BROKEN, WorldEvent::ClientGivesUp(index));
        }
    }
}

/// The siblings of a key that a read shows.
pub(super) fn state(siblings: &Siblings, resolve: Resolve) -> State {
    let show = |sibling: &Sibling| {
        let value = sibling.value.text().and_then(|text| text.parse().ok());
        let detail = Detail { dot: dot(sibling.dot), written_at: sibling.hlc.0, arrival: sibling.arrival };
        Shown { value, detail: (resolve == Resolve::All).then_some(detail) }
    };
    let shown = match resolve {
        Resolve::Arrival => siblings.latest().into_iter().map(show).collect(),
        Resolve::Newest => siblings.newest().into_iter().map(show).collect(),
        Resolve::All => siblings.iter().map(show).collect(),
    };
    State { siblings: siblings.len(), shown }
}

/// Converts a call for the history; `None` if only a journal can describe it.
fn call(call: &ClientCall, value: u64, has_context: bool, keys: &[Key]) -> Option<Call> {
    let named = |indices: &[usize]| indices.iter().map(|key| keys[*key].clone()).collect();
    Some(match call {
        ClientCall::Change { .. } | ClientCall::Transaction(_) => return None,
        ClientCall::Read { keys, resolve } => Call::Read { keys: named(keys), resolve: *resolve },
        ClientCall::Write { keys, deletes, held } => Call::Write {
            value,
            keys: named(keys),
            deletes: named(deletes),
            replaces: if has_context && !held { history::Replaces::Seen } else { history::Replaces::Held },
        },
    })
}

fn describe(call: &Call) -> String {
    match call {
        Call::Read { keys, resolve } => format!("reads {} ({resolve:?})", keys.join(" ")),
        Call::Write { value, keys, deletes, replaces } => {
            let deletes = if deletes.is_empty() { String::new() } else { format!(", deletes {}", deletes.join(" ")) };
            format!("writes {value} to {}{deletes} (replaces {replaces:?})", keys.join(" "))
        }
    }
}

fn came_of(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Read { states, .. } => {
            let value = |shown: &Shown| shown.value.map_or("?".to_owned(), |value| value.to_string());
            let values = |state: &State| {
                let shown: Vec<String> = state.shown.iter().map(value).collect();
                format!("[{}] of {}", shown.join(" "), state.siblings)
            };
            states.iter().map(values).collect::<Vec<_>>().join(", ")
        }
        Outcome::Written { dot, .. } | Outcome::Repeated { dot, .. } => {
            format!("{}.{:04x}.{}", dot.origin.node, dot.origin.incarnation >> 48, dot.counter)
        }
        Outcome::Refused { refusal } => format!("refused: {refusal:?}"),
        Outcome::Unknown | Outcome::Lost => "no answer".to_owned(),
    }
}
