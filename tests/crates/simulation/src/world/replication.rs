//! Messages between replicas: sends pushes, delivers them, and returns the answers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use causeway_protocol::causality::{Dot, Origin};
use causeway_protocol::format::state_transfer::ChunkOutcome;
use causeway_protocol::format::{message, state_transfer};
use causeway_protocol::replica::{
    Input, LinkId, MonoMs, OpRange, PushAnswer, Rejection, RequestId, SendOrder, TICK_MS,
};

use super::state_transfer::PendingPush;
use super::{ProcessEvent, World, WorldEvent};
use crate::Micros;
use crate::network::{Kind, OpenAttempt, Packet};
use crate::recorder::{short_dots, short_ranges};

/// How long a sender waits for an answer.
const GIVE_UP: Micros = 2_000_000;
const REFUSED: Micros = 1_000;

impl World {
    pub(super) fn send(&mut self, machine: usize, send: SendOrder) {
        let SendOrder { link, push, ops, probe, state } = send;
        if !state && !probe && !ops.is_empty() {
            // The log has the ops that the peer lacks, so a state transfer to it ends.
            self.machines[machine].process.as_mut().expect("its replica just spoke").outgoing[link.0] = None;
        }
        let own = self.machines[machine].node;
        let stored =
            if probe || state { Vec::new() } else { self.machines[machine].volume.ops(&ops, self.settings.batch_ops) };
        let mut carried: BTreeMap<Origin, u64> = BTreeMap::new();
        for (dot, _) in &stored {
            carried.insert(dot.origin, dot.counter);
        }
        self.record.coverage.count_if(carried.keys().any(|origin| origin.node != own), "ops forwarded");
        if !probe && !state {
            self.check_order(machine, link, &ops);
        }
        let bytes: Vec<&[u8]> = stored.iter().map(|(_, bytes)| &**bytes).collect();
        let bytes = message::encode_push(&push, &bytes).into();
        let carried: Vec<Dot> = carried.into_iter().map(|(origin, counter)| origin.dot(counter)).collect();
        let to = self.address(machine, link);
        self.record.say(self.now, || {
            let what = if stored.is_empty() { "a digest".to_owned() } else { format!("{} ops", stored.len()) };
            let lacks = if ops.is_empty() { String::new() } else { format!(" (it lacks {})", short_ranges(&ops)) };
            format!("node{machine} → node{to}: {what} up to {}{lacks}", short_dots(carried.iter().copied()))
        });
        self.post(machine, link, Kind::Push, carried, bytes);
    }

    /// Checks an order of ops against the pushes in flight.
    fn check_order(&mut self, machine: usize, link: LinkId, ops: &[OpRange]) {
        let process = self.machines[machine].process.as_ref().expect("its replica just spoke");
        for range in ops {
            let mut in_flight = process.tries[link.0].iter().rev().flat_map(|attempt| &attempt.packet.carried);
            let Some(last) = in_flight.find(|dot| dot.origin == range.origin) else { continue };
            assert!(last.counter < range.first, "node{machine} sends ops again while they are in flight");
            self.record.coverage.count("several pushes in flight");
            self.record.coverage.count_if(last.counter + 1 < range.first, "push follows a gap");
        }
    }

    pub(super) fn plan_extra_tick(&mut self, machine: usize, now: MonoMs) {
        let Some(process) = self.machines[machine].process.as_mut() else { return };
        let Some(due) = process.replica.due() else { return };
        if due.since(now) < TICK_MS && !due.0.is_multiple_of(TICK_MS) && process.extra_tick.replace(due) != Some(due) {
            self.wake_after(due.since(now) * 1_000, machine, ProcessEvent::ExtraTick);
        }
    }

    /// Sends a message to the machine at a link's address.
    pub(super) fn post(&mut self, machine: usize, link: LinkId, kind: Kind, carried: Vec<Dot>, bytes: Arc<[u8]>) {
        self.next_try += 1;
        let (number, sent_ms) = (self.next_try, self.machines[machine].true_ms(self.now));
        let to = self.address(machine, link);
        let process = self.machines[machine].process.as_mut().expect("its replica just spoke");
        let is_digest = kind == Kind::Push && carried.is_empty();
        let packet = Packet { sender: (machine, process.boot), link, number, sent_ms, carried, kind, bytes };
        let tries = &mut process.tries[link.0];
        tries.push_back(OpenAttempt { packet: packet.clone(), outcome: None });
        let has_chunk = tries.iter().any(|attempt| attempt.packet.kind != Kind::Push);
        assert!(!has_chunk || tries.len() == 1, "a chunk of node{machine} does not travel alone");
        self.after(GIVE_UP, WorldEvent::GiveUp(packet.clone()));
        if !is_digest {
            self.network.remember(to, packet.kind.clone(), packet.bytes.clone());
        }
        let times = self.network.send(machine, to);
        self.record.coverage.count_if(times.is_empty(), "message lost");
        self.record.coverage.count_if(times.len() > 1, "message twice");
        for takes in times {
            self.after(takes, WorldEvent::Push(to, packet.clone()));
        }
    }

    pub(super) fn push_arrives(&mut self, machine: usize, packet: Packet) {
        if packet.number != 0 && !self.network.is_open(packet.sender.0, machine) {
            return;
        }
        let Some(process) = self.machines[machine].process.as_mut() else {
            self.after(REFUSED, WorldEvent::Pushed(packet, None));
            return;
        };
        if process.installation.is_some() {
            process.held_back.push_back(WorldEvent::Push(machine, packet));
            return;
        }
        if packet.kind != Kind::Push {
            self.chunk_arrives(machine, packet);
            return;
        }
        let request = process.name_request();
        let push = message::decode_push(&packet.bytes).expect("as it was encoded");
        let carries_ops = !push.ops.is_empty();
        process.pushes.insert(request, PendingPush::Push(packet));
        self.feed(machine, Input::Push { request, push });
        if let Some(process) = self.machines[machine].process.as_mut().filter(|_| carries_ops) {
            let waiting = process.replica.view().waiting_ops;
            process.most_waiting = process.most_waiting.max(waiting);
            self.record.coverage.count_if(waiting > 0, "op waited in the buffer");
        }
    }

    pub(super) fn pushed(&mut self, machine: usize, request: RequestId, outcome: Result<PushAnswer, Rejection>) {
        let process = self.machines[machine].process.as_mut().expect("its replica just spoke");
        let Some(pending) = process.pushes.remove(&request) else { return };
        let coverage = &mut self.record.coverage;
        match (pending, outcome) {
            (PendingPush::Push(packet), Ok(answer)) => {
                coverage.count_if(!answer.missing.is_empty(), "op refused: buffer full");
                coverage.count_if(answer.redundant > 0, "redundant op");
                coverage.count_if(!answer.implied.is_empty(), "entry known only by implication");
                self.answer(machine, &packet, [&[1], &*message::encode_answer(&answer)].concat());
            }
            (PendingPush::Push(packet), Err(rejection)) => {
                coverage.count_if(matches!(rejection, Rejection::Misdirected { .. }), "push misdirected");
                coverage.count_if(matches!(rejection, Rejection::ReadOnly), "push refused: read only");
                self.refuse(machine, &packet, &rejection);
            }
            (PendingPush::Chunk(packet, chunk), Ok(answer)) => self.write_chunk(machine, packet, chunk, answer),
            (PendingPush::Installed(packet), Ok(answer)) => {
                self.answer_chunk(machine, &packet, answer, ChunkOutcome::All);
            }
            (PendingPush::Chunk(packet, _) | PendingPush::Installed(packet), Err(rejection)) => {
                self.refuse(machine, &packet, &rejection);
            }
        }
    }

    /// Sends an answer back, if the sender waits for one.
    pub(super) fn answer(&mut self, machine: usize, packet: &Packet, bytes: Vec<u8>) {
        if packet.number == 0 {
            return;
        }
        for takes in self.network.send(machine, packet.sender.0).into_iter().take(1) {
            self.after(takes, WorldEvent::Pushed(packet.clone(), Some(bytes.clone())));
        }
    }

    pub(super) fn answer_arrives(&mut self, packet: &Packet, answer: Option<Vec<u8>>) {
        let link = packet.link;
        if !self.is_awaited(packet) {
            return;
        }
        let input = match (answer.as_deref().and_then(<[u8]>::split_first), &packet.kind) {
            (Some((1, bytes)), Kind::Chunk(behind)) => {
                let answer = state_transfer::decode_answer(bytes).expect("as it was encoded");
                self.chunk_answered(packet, answer, behind)
            }
            (Some((1, bytes)), Kind::Push) => {
                let answer = message::decode_answer(bytes).expect("as it was encoded");
                Input::Answered { link, carried: packet.carried.clone(), answer }
            }
            (Some((_, bytes)), _) => {
                let rejection = message::decode_rejection(bytes).expect("as it was encoded");
                Input::SendFailed { link, rejection: Some(rejection) }
            }
            (None, _) => Input::SendFailed { link, rejection: None },
        };
        self.record.say(self.now, || match &input {
            Input::Answered { answer, .. } | Input::ChunkAnswered { answer, .. } => format!(
                "node{} hears from node{}: it has {}",
                packet.sender.0,
                answer.receiver.node,
                short_dots(answer.receiver.vector.entries())
            ),
            Input::SendFailed { rejection: Some(why), .. } => format!("node{} is refused: {why}", packet.sender.0),
            _ => format!("node{} finds nobody there", packet.sender.0),
        });
        if matches!(input, Input::Answered { .. }) && packet.carried.is_empty() {
            let took_ms = self.machines[packet.sender.0].true_ms(self.now) - packet.sent_ms;
            self.feed(packet.sender.0, Input::RoundTrip { link, took_ms });
        }
        self.end_try(packet, input);
    }

    pub(super) fn give_up(&mut self, packet: &Packet) {
        if self.is_awaited(packet) {
            self.record.say(self.now, || format!("node{} gives up a push", packet.sender.0));
            self.chunk_lost(packet);
            self.end_try(packet, Input::SendFailed { link: packet.link, rejection: None });
        }
    }

    /// Returns the open attempts on a packet's link, unless its sender has ended.
    fn tries_of(&mut self, packet: &Packet) -> Option<&mut VecDeque<OpenAttempt>> {
        let (machine, boot) = packet.sender;
        let process = self.machines[machine].process.as_mut().filter(|process| process.boot == boot)?;
        Some(&mut process.tries[packet.link.0])
    }

    /// Whether the sender still waits for the outcome of this attempt.
    fn is_awaited(&mut self, packet: &Packet) -> bool {
        let Some(tries) = self.tries_of(packet) else { return false };
        tries.iter().any(|attempt| attempt.packet.number == packet.number && attempt.outcome.is_none())
    }

    /// Records an outcome, and gives the replica those whose turn has come.
    fn end_try(&mut self, packet: &Packet, outcome: Input) {
        let Some(tries) = self.tries_of(packet) else { return };
        let place = tries.iter().position(|attempt| attempt.packet.number == packet.number).expect("it is awaited");
        let is_failure = matches!(outcome, Input::SendFailed { .. });
        let has_later_pushes = place + 1 < tries.len();
        tries[place].outcome = Some(outcome);
        self.record.coverage.count_if(place > 0 && !is_failure, "message overtaken");
        self.record.coverage.count_if(is_failure && has_later_pushes, "push failed before others in flight");
        while let Some(tries) = self.tries_of(packet)
            && let Some(input) = tries.front_mut().and_then(|oldest| oldest.outcome.take())
            && let Some(oldest) = tries.pop_front()
        {
            if let Input::Answered { answer, .. } = &input
                && self.settings.is_extended
            {
                self.record_clock_heard(&oldest.packet, answer.receiver.node);
            }
            self.feed(packet.sender.0, input);
        }
    }
}
