//! State transfer, as a real node does it outside the replica: sends chunks, merges them, and installs the result.

use std::rc::Rc;

use causeway_checker::values::journal::Fact;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::message;
use causeway_protocol::format::state_transfer::{self, ChunkAnswer, ChunkOutcome, StateHead, TransferChunk};
use causeway_protocol::replica::{
    Input, InstalledState, LinkId, Push, PushAnswer, Rejection, SendOrder, TransferredState,
};
use causeway_protocol::types::Address;

use super::{ProcessEvent, World, WorldEvent};
use crate::Micros;
use crate::machine::{Machine, Process, peers};
use crate::network::{Kind, Packet};
use crate::recorder::{short_dots, short_ranges};
use crate::schedule::TransferPoint;
use crate::volume::{StateBuilder, Volume};

/// How long a silent sender prevents others from starting a state transfer to the same receiver.
const SILENT: Micros = 10_000_000;
/// How long a state transfer may pause before a node gives it up.
pub(super) const ABANDONED: Micros = 60_000_000;
/// What to do when the replica has answered a push.
pub enum PendingPush {
    Push(Packet),
    /// Write the chunk that came with the push, then send the answer back.
    Chunk(Packet, Rc<TransferChunk>),
    /// Send the answer back, and say that the whole state was installed.
    Installed(Packet),
}

/// An outgoing state transfer. It sends a snapshot.
pub struct OutgoingTransfer {
    transfer: u64,
    snapshot: Volume,
    head: StateHead,
    pub(super) position: u64,
    peer: NodeId,
    /// The record after which the next chunk begins.
    after: Option<Address>,
    pub(super) used: Micros,
    /// Whether a chunk or its answer was lost.
    was_lost: bool,
}

/// An incoming state transfer.
pub struct IncomingTransfer {
    transfer: u64,
    sender: NodeId,
    /// The run of the sender's process. The id alone is not enough, because it can be a duplicate.
    boot: u64,
    /// The machine that sends the state.
    from: usize,
    pub(super) builder: StateBuilder,
    through: Option<Address>,
    pub(super) heard: Micros,
    began_at: u64,
    first: (Packet, TransferChunk),
}

/// A complete incoming state that replaces the node's own.
pub struct Installation {
    /// `None` as soon as the state is on disk.
    pub(super) incoming: Option<IncomingTransfer>,
    /// Whether the disk has begun to install it.
    pub is_under_way: bool,
    packet: Packet,
    push: Push,
}

impl World {
    pub(super) fn send_chunk(&mut self, machine: usize, send: SendOrder) {
        let SendOrder { link, push, ops, .. } = send;
        let now = self.now;
        let Machine { process, volume, rng, node, .. } = &mut self.machines[machine];
        let process = process.as_mut().expect("its replica just spoke");
        let peer = push.to.unwrap_or(*node);
        let view = process.replica.view();
        process.needless_chunks += u64::from(volume.has(&view.lacks(&view.links[link.0])));
        let slot = &mut process.outgoing[link.0];
        if slot.as_ref().is_some_and(|outgoing| outgoing.peer != peer || now - outgoing.used >= ABANDONED) {
            *slot = None;
        }
        let outgoing = slot.get_or_insert_with(|| OutgoingTransfer {
            transfer: rng.u64(..),
            snapshot: volume.clone(),
            head: volume.head(),
            position: volume.checkpoint().position,
            peer,
            after: None,
            used: now,
            was_lost: false,
        });
        outgoing.used = now;
        let after = outgoing.after.clone();
        let (keys, is_last) = outgoing.snapshot.chunk(after.as_ref(), self.settings.chunk_keys);
        let head = after.is_none().then_some(&outgoing.head);
        let bytes = state_transfer::encode_chunk(&push, outgoing.transfer, after.as_ref(), head, &keys, is_last);
        self.record.say(now, || {
            let lacks = short_ranges(&ops);
            let after = after.as_ref().map_or("nothing", |after| &after.key);
            let last = if is_last { ", the last" } else { "" };
            let count = keys.len();
            format!("node{machine} → node{peer}: {count} keys of its state behind {after}{last} (it lacks {lacks})")
        });
        self.post(machine, link, Kind::Chunk(after), Vec::new(), bytes.into());
    }

    pub(super) fn chunk_arrives(&mut self, machine: usize, packet: Packet) {
        self.fire_trigger(TransferPoint::Arrived, packet.sender.0, machine);
        let chunk = Rc::new(state_transfer::decode_chunk(&packet.bytes).expect("as it was encoded"));
        let process = self.machines[machine].process.as_mut().expect("the caller checked that it runs");
        let request = process.name_request();
        let push = chunk.push.clone();
        process.pushes.insert(request, PendingPush::Chunk(packet, chunk));
        self.feed(machine, Input::Push { request, push });
    }

    /// The replica has answered the push of a chunk: now the disk writes the chunk.
    pub(super) fn write_chunk(&mut self, machine: usize, packet: Packet, chunk: Rc<TransferChunk>, answer: PushAnswer) {
        let process = self.machines[machine].process.as_ref().expect("its replica just spoke");
        if process.replica.view().read_only {
            self.refuse(machine, &packet, &Rejection::ReadOnly);
            return;
        }
        let (shortest, longest) = self.settings.commit;
        let takes = self.machines[machine].rng.u64(shortest..longest);
        self.wake_after(takes, machine, ProcessEvent::ChunkWritten(packet, chunk, answer.into()));
    }

    /// Now and then, the receiver has dropped its transfer, and a late copy of the first chunk begins it again. Faults alone
    /// hardly ever lead there.
    fn rewind_transfer(&mut self, machine: usize, packet: &Packet, chunk: &TransferChunk, answer: &PushAnswer) {
        let process = self.machines[machine].process.as_mut().expect("it runs");
        let is_due = chunk.after.is_some() && packet.number.is_multiple_of(128);
        if let Some(dropped) = process.incoming.take_if(|incoming| is_due && incoming.transfer == chunk.transfer) {
            self.chunk_written(machine, dropped.first.0, &dropped.first.1, answer.clone());
        }
    }

    /// Merges a chunk, if it is the next one of its state transfer.
    pub(super) fn chunk_written(&mut self, machine: usize, packet: Packet, chunk: &TransferChunk, answer: PushAnswer) {
        self.rewind_transfer(machine, &packet, chunk, &answer);
        if let Some(outcome) = self.begin_transfer(machine, &packet, chunk) {
            self.answer_chunk(machine, &packet, answer, outcome);
            return;
        }
        let now = self.now;
        let process = self.machines[machine].process.as_mut().expect("it runs");
        let Some(incoming) = process.incoming.as_mut() else {
            self.answer_chunk(machine, &packet, answer, ChunkOutcome::UpTo(None));
            return;
        };
        incoming.heard = now;
        if chunk.after != incoming.through {
            self.record.coverage.count("chunk came again");
            let outcome = ChunkOutcome::UpTo(incoming.through.clone());
            self.answer_chunk(machine, &packet, answer, outcome);
            return;
        }
        let through = chunk.keys.last().map(|(key, _)| key.clone()).or_else(|| incoming.through.clone());
        incoming.builder.put(chunk.keys.clone(), through.as_ref().filter(|_| !chunk.is_last));
        incoming.through.clone_from(&through);
        self.count_both_ways(machine);
        if self.settings.is_extended {
            chunk.keys.iter().for_each(|(address, theirs)| self.count_merge(machine, &address.key, theirs));
        }
        self.fire_trigger(TransferPoint::Merged, packet.sender.0, machine);
        if !chunk.is_last {
            self.answer_chunk(machine, &packet, answer, ChunkOutcome::UpTo(through));
            return;
        }
        let Machine { process, volume, .. } = &mut self.machines[machine];
        let process = process.as_mut().expect("it runs");
        let mut incoming = process.incoming.take().expect("it was there a moment ago");
        incoming.builder.replay_log(volume);
        if process.installation.is_some() {
            self.refuse(machine, &packet, &Rejection::Unreadable("another state is being installed".to_owned()));
            return;
        }
        let push = chunk.push.clone();
        process.installation = Some(Installation { incoming: Some(incoming), is_under_way: false, packet, push });
        self.commit(machine);
    }

    /// Starts a state transfer with its first chunk. Returns `None` if the chunk belongs to the current transfer, else
    /// the answer.
    fn begin_transfer(&mut self, machine: usize, packet: &Packet, chunk: &TransferChunk) -> Option<ChunkOutcome> {
        let now = self.now;
        let Machine { process, volume, .. } = &mut self.machines[machine];
        let process = process.as_mut().expect("it runs");
        let (sender, boot) = (chunk.push.sender.node, chunk.push.sender.boot);
        match &process.incoming {
            Some(incoming) if incoming.transfer == chunk.transfer => return None,
            Some(incoming) if incoming.boot != boot && now - incoming.heard < SILENT => {
                self.record.coverage.count("receiver busy with another state");
                return Some(ChunkOutcome::Busy { with: incoming.sender });
            }
            _ if process.installation.is_some() => return Some(ChunkOutcome::Busy { with: sender }),
            Some(_) if chunk.after.is_none() => self.record.coverage.count("another state took over"),
            _ => {}
        }
        let (Some(StateHead { vector, ancestry, .. }), None) = (&chunk.head, &chunk.after) else {
            self.record.coverage.count("state began anew");
            return Some(ChunkOutcome::UpTo(None));
        };
        let view = process.replica.view();
        if view.ancestry.includes(&view.vector, vector) {
            return Some(ChunkOutcome::All);
        }
        self.record.coverage.count("state began to come");
        let builder =
            StateBuilder::begin(volume, TransferredState { vector: vector.clone(), ancestry: ancestry.clone() });
        let began_at = builder.position();
        let (transfer, from) = (chunk.transfer, packet.sender.0);
        let first = (packet.clone(), chunk.clone());
        process.incoming = Some(IncomingTransfer {
            transfer,
            sender,
            boot,
            from,
            builder,
            through: None,
            heard: now,
            began_at,
            first,
        });
        None
    }

    fn count_both_ways(&mut self, machine: usize) {
        let sender_to = |machine: &Machine| Some(machine.process.as_ref()?.incoming.as_ref()?.from);
        let from = sender_to(&self.machines[machine]);
        let is_mutual = from.and_then(|from| sender_to(&self.machines[from])) == Some(machine);
        self.record.coverage.count_if(is_mutual, "states both ways at once");
    }

    /// Lets the disk replace the node's state with the merged one.
    pub(super) fn begin_installation(&mut self, machine: usize, takes: Micros) {
        let process = self.machines[machine].process.as_mut().expect("it runs");
        let Some(installation) = process.installation.as_mut().filter(|installation| !installation.is_under_way) else {
            return;
        };
        installation.is_under_way = true;
        process.is_committing = true;
        let sender = installation.packet.sender.0;
        self.wake_after(takes, machine, ProcessEvent::Switched);
        self.fire_trigger(TransferPoint::Installing, sender, machine);
    }

    /// The disk has finished the installation: readers see the new state, and the process will learn the result.
    pub(super) fn switched(&mut self, machine: usize) {
        let Machine { process, volume, disk_fault, replaced, unsynced, .. } = &mut self.machines[machine];
        let Some(Process { installation: Some(installation), .. }) = process.as_mut() else { return };
        let Some(incoming) = installation.incoming.take() else { return };
        let (sender, from) = (installation.packet.sender.0, incoming.from);
        let outcome = if disk_fault.is_some() {
            self.record.coverage.count("installation failed");
            Err(())
        } else {
            let has_new_ops = volume.checkpoint().position > incoming.began_at;
            self.record.coverage.count_if(has_new_ops, "installed with ops that came meanwhile");
            if let Some(what) = replaced.take() {
                self.record.coverage.count(what);
            }
            unsynced.clear();
            Ok(Box::new(volume.install(incoming.builder)))
        };
        let owners = |of: usize| self.machines.iter().filter(|other| other.node == self.machines[of].node).count();
        let (of_sender, of_receiver) = (owners(from), owners(machine));
        if outcome.is_ok() {
            self.record.coverage.count("state installed");
            self.record.coverage.count_if(of_sender > 1, "state of one of two owners");
            self.record.coverage.count_if(of_receiver > 1, "state into one of two owners");
        }
        self.journal_volume(machine);
        self.wake_after(20, machine, ProcessEvent::Installed(outcome));
        self.fire_trigger(TransferPoint::Installed, sender, machine);
    }

    /// The process learns whether the installation succeeded, and handles the requests that waited for it.
    pub(super) fn installed(&mut self, machine: usize, outcome: Result<Box<InstalledState>, ()>) {
        let process = self.machines[machine].process.as_mut().expect("it runs");
        process.is_committing = false;
        let Some(Installation { packet, push, .. }) = process.installation.take() else { return };
        let held_back = std::mem::take(&mut process.held_back);
        let is_installed = outcome.is_ok();
        if let Ok(installed) = outcome {
            let writes_wait = held_back.iter().any(|event| matches!(event, WorldEvent::Asked(_)));
            self.record.coverage.count_if(writes_wait, "installed while writes wait");
            let waiting = process.replica.view().waiting_ops;
            self.record.say(self.now, || {
                let vector = short_dots(installed.checkpoint.vector.entries());
                format!("node{machine} installs a state: it has {vector} now")
            });
            self.journal_listener(machine, Fact::Installed);
            self.feed(machine, Input::Installed(installed));
            let view = self.machines[machine].process.as_ref().map(|process| process.replica.view());
            let fewer_wait = view.is_some_and(|view| view.waiting_ops < waiting);
            self.record.coverage.count_if(fewer_wait, "ops that waited looked at after an installation");
        }
        for event in held_back {
            self.handle_event(event);
        }
        if is_installed {
            let process = self.machines[machine].process.as_mut().expect("it runs");
            let request = process.name_request();
            process.pushes.insert(request, PendingPush::Installed(packet));
            self.feed(machine, Input::Push { request, push });
        } else {
            self.refuse(machine, &packet, &Rejection::Unreadable("a state could not be installed".to_owned()));
        }
        self.look_at_waiting(machine);
    }

    /// Decides which state a crash during an installation leaves: the new one or the old one.
    pub(super) fn crash_while_installing(&mut self, machine: usize, installation: Option<Installation>) {
        let Some(Installation { incoming, is_under_way: true, .. }) = installation else { return };
        let Machine { volume, rng, unsynced, .. } = &mut self.machines[machine];
        match incoming {
            None => self.record.coverage.count("crash before an installation was heard of"),
            Some(IncomingTransfer { builder, .. }) if rng.bool() => {
                unsynced.clear();
                volume.install(builder);
                self.record.coverage.count("crash while installing: new state");
            }
            Some(_) => self.record.coverage.count("crash while installing: old state"),
        }
    }

    pub(super) fn answer_chunk(&mut self, machine: usize, packet: &Packet, answer: PushAnswer, outcome: ChunkOutcome) {
        let bytes = [&[1], &*state_transfer::encode_answer(&ChunkAnswer { answer, outcome })].concat();
        self.answer(machine, packet, bytes);
    }

    pub(super) fn refuse(&mut self, machine: usize, packet: &Packet, rejection: &Rejection) {
        let bytes = [&[0], &*message::encode_rejection(rejection)].concat();
        self.answer(machine, packet, bytes);
    }

    /// Converts an answer to a chunk to the sender's next input.
    pub(super) fn chunk_answered(&mut self, packet: &Packet, answer: ChunkAnswer, behind: &Option<Address>) -> Input {
        let (machine, link) = (packet.sender.0, packet.link);
        let ChunkAnswer { answer, outcome } = answer;
        let process = self.machines[machine].process.as_mut().expect("the caller checked that it runs");
        let slot = &mut process.outgoing[link.0];
        let failed = Input::SendFailed { link, rejection: None };
        let Some(outgoing) = slot.as_mut() else { return failed };
        let was_lost = std::mem::take(&mut outgoing.was_lost);
        match outcome {
            ChunkOutcome::Busy { .. } => {
                *slot = None;
                return Input::ChunkAnswered { link, answer, accepted: false };
            }
            ChunkOutcome::All => *slot = None,
            ChunkOutcome::UpTo(key) => {
                let has_moved = key != *behind;
                self.record.coverage.count_if(was_lost && key > outgoing.after, "state went on after a chunk was lost");
                outgoing.after = key;
                if !has_moved {
                    return failed;
                }
            }
        }
        Input::ChunkAnswered { link, answer, accepted: true }
    }

    pub(super) fn chunk_lost(&mut self, packet: &Packet) {
        let Kind::Chunk(..) = packet.kind else { return };
        let process = self.machines[packet.sender.0].process.as_mut();
        if let Some(outgoing) = process.and_then(|process| process.outgoing[packet.link.0].as_mut()) {
            outgoing.was_lost = true;
        }
    }

    pub(super) fn address(&self, machine: usize, link: LinkId) -> usize {
        let own = self.machines[machine].node;
        let address = peers(own, self.settings.nodes).nth(link.0).expect("links are the configured peers");
        self.network.routes[address]
    }
}
