//! What nodes get from each other: ops, answers with clocks and horizons, and whole states.

use causeway_checker::data_types::{KeyRequest, OpArrival, OpMask};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format;
use causeway_protocol::format::state_transfer::StateHead;
use causeway_protocol::replica::{
    DiskShortage, Effect, Input, PeerState, Push, Replaces, RequestId, SendOrder, TransferredState,
};
use causeway_protocol::types::Change;

use super::clients::Submission;
use super::{BEGIN_MS, Judgement, SmallCluster, bits, rare_paths};
use crate::volume::StateBuilder;

impl SmallCluster {
    pub(super) fn deliver(&mut self, from: usize, to: usize, choice: Option<usize>) -> Judgement {
        let lacks = self.nodes[from].durable & !self.nodes[to].held;
        if lacks == 0 {
            return Ok(());
        }
        let chosen = choice.and_then(|choice| bits(lacks).nth(choice % lacks.count_ones() as usize));
        self.push(from, to, chosen.map_or(lacks, |number| (self.ops[number].1 | 1 << number) & lacks))?;
        // Sometimes the next writes meet an op whose bulk delete the node is still scanning.
        if choice.is_none() || self.rng.bool() {
            self.finish_deferred(to)?;
        }
        // Sometimes the next write meets these ops while they are staged.
        if choice.is_some_and(|choice| choice >= 48) { self.observe_staged(to) } else { self.commit(to) }
    }

    pub(super) fn begin_delivery(&mut self, from: usize, to: usize) -> Judgement {
        let held = self.nodes[to].held;
        let is_scanning = self.nodes[to].replica.has_deferred_work();
        self.push(from, to, self.nodes[from].durable & !held)?;
        self.record.coverage.count_if(is_scanning && self.nodes[to].held != held, "peer's op during a scan");
        self.observe_staged(to)
    }

    pub(super) fn push(&mut self, from: usize, to: usize, ops: OpMask) -> Judgement {
        let sender = &self.nodes[from];
        let (SendOrder { push: digest, .. }, _) =
            sender.pushes[sender.link_to(to).0].clone().expect("a replica sends digests at its start");
        let carried = bits(ops).map(|number| self.ops[number].0.clone()).collect();
        let push = Push { ops: carried, sender: PeerState { clock: None, ..digest.sender }, echo: None, ..digest };
        let has_own_op = push.ops.iter().any(|op| op.dot.origin.node == NodeId(to as u32));
        self.record.coverage.count_if(has_own_op, "own op came back");
        let known = self.ops.len();
        self.receive(to, Input::Push { request: RequestId(0), push })?;
        self.record.coverage.count_if(self.ops.len() > known, "clean-up after a peer's op");
        Ok(())
    }

    /// Lets a node do one slice of its deferred work, if it has any.
    pub(super) fn resume(&mut self, node: usize) -> Judgement {
        if !self.nodes[node].replica.has_deferred_work() {
            return Ok(());
        }
        self.receive(node, Input::Resume)
    }

    pub(super) fn finish_deferred(&mut self, node: usize) -> Judgement {
        while self.nodes[node].replica.has_deferred_work() {
            self.resume(node)?;
        }
        Ok(())
    }

    /// Gives a node an input that may let it stage ops of its peers, or make clean-up ops for a cache. Records the ops that the
    /// replica appends as held by the node.
    pub(super) fn receive(&mut self, node: usize, input: Input) -> Judgement {
        let receiver = &mut self.nodes[node];
        let held = receiver.held;
        let before = receiver.replica.view().duplicate_deliveries;
        let staged = receiver.staged.len();
        receiver.feed(input, self.time);
        let mut ops: OpMask = 0;
        for append in &receiver.staged[staged..] {
            let past = held | ops;
            // Searches from the end: any earlier op with the same dot was lost in a restart.
            let number = self.ops.iter().rposition(|(op, _)| op.dot == append.op.dot);
            ops |= 1 << number.unwrap_or(self.ops.len());
            if number.is_none() {
                let is_for_types = append.op.entries.iter().any(|entry| self.keys.contains(&entry.key));
                assert!(!is_for_types, "no client has asked for {:?}", append.op);
                self.record.say((self.time - BEGIN_MS) * 1_000, || format!("node{node} makes {:?}", append.op));
                self.ops.push((append.op.clone(), past));
            }
        }
        receiver.held |= ops;
        let duplicate_deliveries = receiver.replica.view().duplicate_deliveries - before;
        let certain = OpArrival { held, own: receiver.own, arrived: ops, duplicate_deliveries }.judge(&self.oracles)?;
        self.record.coverage.count_if(certain > 0, "double pop");
        let pushes = |ops| bits(ops).filter(|number| rare_paths::has_push(&self.ops[*number].0));
        let is_concurrent = pushes(ops).any(|number| pushes(held & !self.ops[number].1).next().is_some());
        self.record.coverage.count_if(is_concurrent, "concurrent pushes");
        Ok(())
    }

    pub(super) fn deliver_everywhere(&mut self) -> Judgement {
        let known = self.ops.len();
        (0..self.nodes.len()).try_for_each(|node| self.finish_deferred(node))?;
        (0..self.nodes.len()).try_for_each(|node| self.commit(node))?;
        (1..self.nodes.len()).try_for_each(|node| self.deliver(node, 0, None))?;
        (1..self.nodes.len()).try_for_each(|node| self.deliver(0, node, None))?;
        if self.ops.len() > known {
            // The deliveries have caused clean-up ops, which must reach all nodes, too.
            return self.deliver_everywhere();
        }
        assert!(self.nodes.iter().all(|node| node.durable == self.nodes[0].durable), "a node has not staged all ops");
        Ok(())
    }

    /// Lets a peer answer a node's digest. The digest that waits may be old, so the peer answers the next one, too.
    pub(super) fn hear(&mut self, node: usize, peer: usize) {
        let link = self.nodes[node].link_to(peer);
        // A busy link holds its next push back until a tick, and a scenario has no timers.
        if let Some((_, false)) = self.nodes[node].pushes[link.0] {
            self.nodes[node].feed(Input::Tick, self.time);
        }
        for _ in 0..2 {
            let Some((order, waits @ true)) = &mut self.nodes[node].pushes[link.0] else { return };
            *waits = false;
            // The push carries no ops, and the replica would pause the link if it knew that. So the answer reports the requested
            // ops as carried, and the replica takes them for still in flight.
            let carried = order.ops.iter().map(|range| range.origin.dot(range.last)).collect();
            let push = Push { echo: None, ..order.push.clone() };
            let answer = match self.nodes[peer].feed(Input::Push { request: RequestId(0), push }, self.time).pop() {
                Some(Effect::Pushed { outcome: Ok(answer), .. }) => answer,
                other => panic!("a peer answers a digest at once, but {other:?}"),
            };
            self.nodes[node].feed(Input::Answered { link, carried, answer }, self.time);
        }
    }

    /// Lets two nodes exchange their ops and peer states, and reap what is due.
    pub(super) fn meet(&mut self, one: usize, other: usize) -> Judgement {
        let directions = [(one, other), (other, one)];
        for (from, to) in directions {
            self.commit(from)?;
            self.deliver(from, to, None)?;
        }
        for (node, peer) in directions {
            self.hear(node, peer);
        }
        self.remove_due(one, None)?;
        self.remove_due(other, None)
    }

    pub(super) fn hear_and_remove(&mut self, node: usize, unreachable: Option<usize>, gets_ops: bool) -> Judgement {
        self.hear_peers(node, unreachable, gets_ops)?;
        self.remove_due(node, unreachable)
    }

    pub(super) fn hear_peers(&mut self, node: usize, unreachable: Option<usize>, gets_ops: bool) -> Judgement {
        for peer in (0..self.nodes.len()).filter(|peer| *peer != node && Some(*peer) != unreachable) {
            self.commit(peer)?;
            if gets_ops {
                self.deliver(peer, node, None)?;
            }
            // Without a low disk, reaping also waits until the peers have the node's own ops.
            if gets_ops && unreachable.is_none() {
                self.commit(node)?;
                self.deliver(node, peer, None)?;
            }
            self.hear(node, peer);
        }
        Ok(())
    }

    pub(super) fn remove_due(&mut self, node: usize, unreachable: Option<usize>) -> Judgement {
        let is_low = unreachable.is_some() && self.layout.has_low_disks;
        let before = self.ops.len();
        self.remove_with_disk(node, if is_low { DiskShortage::Low } else { DiskShortage::Nothing })?;
        self.record
            .coverage
            .count_if(self.ops.len() > before && unreachable.is_some(), "removal while a member is away");
        Ok(())
    }

    /// Reaps what is due at a node whose disk is short of space only meanwhile.
    pub(super) fn remove_with_disk(&mut self, node: usize, shortage: DiskShortage) -> Judgement {
        self.oracles.iter_mut().for_each(|oracle| oracle.has_low_disk = shortage != DiskShortage::Nothing);
        let member = &mut self.nodes[node];
        member.replica.set_time(member.now(self.time));
        member.replica.set_disk_shortage(shortage);
        let mut entries = member.volume.due_reaps(&member.replica.view(), NodeId(node as u32));
        entries.retain(|(key, _)| !self.spared_keys.contains(&&**key));
        // The garbage of a large collection takes several ops.
        for (_, change) in &mut entries {
            if let Change::ReapExpired(names) = change {
                names.truncate(self.layout.size_limit);
            }
        }
        let spent = member.volume.spent_tombstones(&member.replica.view());
        let spent = Vec::from_iter(spent.into_iter().filter(|(key, _)| entries.iter().all(|(due, _)| due != key)));
        self.record.coverage.count_if(!spent.is_empty(), "spent tombstone removed");
        entries.extend(spent);
        let is_due = |key: &usize| entries.iter().any(|(due, _)| *due == self.keys[*key]);
        let requests = (0..self.keys.len()).filter(is_due).map(|key| (key, KeyRequest::Reaping)).collect();
        self.submit(node, Submission { entries, replaces: Replaces::Held, requests })?;
        self.nodes[node].replica.set_disk_shortage(DiskShortage::Nothing);
        self.commit(node)
    }

    /// Merges the sender's state in chunks of a few records, and leaves it to a later move to install it.
    pub(super) fn begin_transfer(&mut self, from: usize, to: usize) {
        let (sender, limit) = (&self.nodes[from], self.rng.usize(1..6));
        let StateHead { vector, ancestry, .. } = sender.volume.head();
        let mut builder = StateBuilder::begin(&self.nodes[to].volume, TransferredState { vector, ancestry });
        let (encoded, _) = sender.volume.chunk(None, usize::MAX);
        for chunk in encoded.chunks(limit) {
            let decode = |bytes| format::siblings::decode(bytes).expect("as it was encoded");
            let records = chunk.iter().map(|(address, bytes)| (address.clone(), decode(bytes))).collect();
            builder.put(records, chunk.last().map(|(address, _)| address));
        }
        builder.put(Vec::new(), None);
        self.nodes[to].incoming = Some((builder, sender.durable));
    }

    /// Installs the state that a node has merged. If the node has merged none, it first gets the state of the next node.
    pub(super) fn install(&mut self, node: usize) -> Judgement {
        if self.nodes[node].incoming.is_none() {
            self.begin_transfer((node + 1) % self.nodes.len(), node);
        }
        self.commit(node)?;
        let member = &mut self.nodes[node];
        let (builder, ops) = member.incoming.take().expect("it has just begun");
        self.record
            .coverage
            .count_if(ops & !member.held != 0 && member.held & !ops != 0, "states with conflicts merged");
        let has_scores = self.keys.iter().any(|key| rare_paths::has_scores(&member.volume, key));
        let is_behind = builder.position() < member.volume.checkpoint().position;
        self.record.coverage.count_if(has_scores && is_behind, "ops replayed over a score index");
        let installed = member.volume.install(builder);
        member.synced = None;
        (member.durable, member.held) = (member.durable | ops, member.held | ops);
        self.receive(node, Input::Installed(installed.into()))?;
        self.observe(node)
    }
}
