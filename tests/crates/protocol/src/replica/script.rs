//! Runs the scripts in `scripts/`. Each line is an input, followed by every message and effect that it causes. They are
//! the protocol's worked examples. `UPDATE_GOLDENFILES=1 cargo test` rewrites them; then read the diff.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use causeway_protocol::causality::{CausalContext, Dot, Origin};
use causeway_protocol::replica::*;
use causeway_protocol::types::Siblings;

use super::world::{Content, Message, World};

#[test]
fn scripts() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/replica/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        goldenscript::run(&mut Runner::default(), &path).unwrap();
    }
}

/// Commands:
/// - `cluster N [tune=tiny]`: starts N nodes; tiny ones have capacity for one waiting op and two siblings.
/// - `write NODE key=value… [context=NAME] [once=KEY]`: a client's write; without a value (`key=`) it deletes.
/// - `persist NODE`, `fail NODE`: the commit of all staged ops succeeds or fails.
/// - `deliver [N]`: the oldest message (or the oldest N) arrives, or is lost if its connection is cut.
/// - `relay NODE`: the node has relayed a call of the consensus group.
/// - `tick MS`: time passes.
/// - `cut FROM TO`, `heal`: cuts the connection in one direction; restores all connections.
/// - `restart NODE`: kills the node and starts it from its disk.
/// - `copy NODE`, `restore NODE`: copies the node's disk; kills the node and starts it from the copy.
/// - `read NODE key [as=NAME]`: reads from the disk, and stores the context under a name.
/// - `settle`: runs until all nodes hold the same; prints only what became visible.
#[derive(Default)]
struct Runner {
    world: World,
    contexts: BTreeMap<String, CausalContext>,
    names: Names,
}

/// Short names for the random incarnations, in order of appearance: `0a` is node 0's first, `0b` its second.
#[derive(Default)]
struct Names(BTreeMap<Origin, char>);

impl Names {
    fn origin(&mut self, origin: Origin) -> String {
        let next = self.0.keys().filter(|known| known.node == origin.node).count() as u8;
        format!("{}{}", origin.node, self.0.entry(origin).or_insert((b'a' + next) as char))
    }

    fn dot(&mut self, dot: Dot) -> String {
        format!("{}:{}", self.origin(dot.origin), dot.counter)
    }

    fn dots(&mut self, dots: impl IntoIterator<Item = Dot>) -> String {
        let dots: Vec<String> = dots.into_iter().map(|dot| self.dot(dot)).collect();
        format!("{{{}}}", dots.join(" "))
    }

    /// Returns the dots after a blank and their label; nothing if there are none.
    fn labelled(&mut self, label: &str, dots: &[Dot]) -> String {
        if dots.is_empty() { String::new() } else { format!(" {label} {}", self.dots(dots.iter().copied())) }
    }

    fn op(&mut self, op: &Op) -> String {
        let mut text = self.dot(op.dot);
        text += &self.labelled("parents", &op.parents);
        write!(text, " deps {}", self.dots(op.deps.iter().copied())).unwrap();
        for entry in &op.entries {
            let value = entry.value.as_ref().and_then(|value| value.text()).unwrap_or("null");
            write!(text, " {}={value}{}", entry.key, self.labelled("replaces", &entry.replaces)).unwrap();
        }
        text
    }

    fn ranges(&mut self, ranges: &[OpRange]) -> String {
        let ranges: Vec<String> = ranges
            .iter()
            .map(|range| format!("{}:{}-{}", self.origin(range.origin), range.first, range.last))
            .collect();
        ranges.join(" ")
    }

    fn siblings(&mut self, siblings: &Siblings) -> String {
        let texts: Vec<String> = siblings
            .iter()
            .map(|sibling| format!("{} ({})", sibling.value.text().unwrap(), self.dot(sibling.dot)))
            .collect();
        if texts.is_empty() { "nothing".to_owned() } else { texts.join(", ") }
    }

    fn context(&mut self, context: &CausalContext) -> String {
        let wait = self.dots(context.wait.entries());
        let seen = self.dots(context.seen.vector.entries());
        if context.wait == context.seen.vector && context.seen.dots.is_empty() {
            return format!("context {wait}");
        }
        format!("context wait {wait} seen {seen} and {}", self.dots(context.seen.dots.iter().copied()))
    }

    fn effect(&mut self, effect: &Effect) -> String {
        match effect {
            Effect::Append(append) => {
                let states: Vec<String> = append
                    .states
                    .iter()
                    .map(|KeyUpdate { key, siblings, .. }| format!("{key}: {}", self.siblings(siblings)))
                    .collect();
                format!("append {}: {} → {}", append.position, self.op(&append.op), states.join("; "))
            }
            Effect::Written { outcome: Ok(written), .. } => {
                let how = if written.replayed { "written before as" } else { "written" };
                format!("{how} {}, {}", self.dot(written.dot), self.context(&written.context))
            }
            Effect::Written { outcome: Err(error), .. } => format!("not written: {error}"),
            Effect::Pushed { outcome: Ok(answer), .. } => format!("answer {}", self.answer(answer)),
            Effect::Pushed { outcome: Err(rejection), .. } => format!("reject: {rejection}"),
            Effect::Send(send) if send.probe => match self.ranges(&send.ops) {
                waiting if waiting.is_empty() => format!("send digest on link {}", send.link.0),
                waiting => format!("send digest on link {}, waiting: {waiting}", send.link.0),
            },
            Effect::Send(send) if send.state => {
                format!("send state on link {}, for {}", send.link.0, self.ranges(&send.ops))
            }
            Effect::Send(send) => format!("send {} on link {}", self.ranges(&send.ops), send.link.0),
            Effect::Visible(visible) => match visible.from {
                Some(from) => format!("visible {} from n{from}", self.dot(visible.op.dot)),
                None => format!("visible {}", self.dot(visible.op.dot)),
            },
            Effect::Acknowledged { peer, ops, by_state: false } => format!("n{peer} has {}", self.ranges(ops)),
            Effect::Acknowledged { peer, ops, .. } => format!("n{peer} has {}, by state", self.ranges(ops)),
            Effect::DuplicateId { node, seen: true } => format!("two processes are n{node}"),
            Effect::DuplicateId { node, seen: false } => format!("one process is n{node}"),
            Effect::Sync => "sync".to_owned(),
            Effect::DuplicateDelivery { key } => format!("{key} was popped twice"),
            Effect::LostUpdate { key } => format!("{key} has lost an update"),
            Effect::ResetsLeftOut { key } => format!("{key} lacks resets"),
            Effect::UnknownMember { node } => format!("n{node} is not in the list"),
            Effect::Peer { link, change: PeerChange::Unreachable, .. } => format!("link {} is away", link.0),
            Effect::Peer { link, change: PeerChange::Back { unreachable_ms, lacks }, .. } => {
                format!("link {} is back after {unreachable_ms} ms, lacks {lacks}", link.0)
            }
        }
    }

    fn holds(&mut self, peer_state: &PeerState) -> String {
        format!("holds {}", self.dots(peer_state.vector.entries()))
    }

    fn answer(&mut self, answer: &PushAnswer) -> String {
        let mut text = self.holds(&answer.receiver);
        text += &self.labelled("implied", &answer.implied);
        text += &self.labelled("missing", &answer.missing);
        if answer.redundant > 0 {
            write!(text, " redundant {}", answer.redundant).unwrap();
        }
        text
    }

    fn message(&mut self, message: &Message) -> String {
        let content = match &message.content {
            Content::Push(push) if push.ops.is_empty() => format!("digest, {}", self.holds(&push.sender)),
            Content::Push(push) => {
                let ops: Vec<String> = push.ops.iter().map(|op| self.dot(op.dot)).collect();
                format!("push {}, {}", ops.join(" "), self.holds(&push.sender))
            }
            Content::Answer(_, Ok(answer)) => format!("answer, {}", self.answer(answer)),
            Content::Answer(_, Err(rejection)) => format!("rejection: {rejection}"),
            Content::State(push, _) => format!("state, {}", self.holds(&push.sender)),
            Content::ChunkAnswer(answer) => format!("answer to state, {}", self.answer(answer)),
        };
        format!("n{} → n{} {content}", message.from, message.to)
    }
}

impl Runner {
    /// Returns what happened since the last command, one line for each effect.
    fn happened(&mut self) -> String {
        let effects = std::mem::take(&mut self.world.effects);
        effects.iter().fold(String::new(), |mut text, (node, effect)| {
            writeln!(text, "n{node}: {}", self.names.effect(effect)).unwrap();
            text
        })
    }

    fn deliver(&mut self, count: usize) -> String {
        let mut text = String::new();
        for _ in 0..count {
            let Some(next) = self.world.messages.front().cloned() else { break };
            let lost = if self.world.deliver(0).is_none() { " — LOST" } else { "" };
            writeln!(text, "{}{lost}", self.names.message(&next)).unwrap();
            text += &self.happened();
        }
        text
    }

    fn write(&mut self, mut args: goldenscript::ArgumentConsumer<'_>) -> Result<(), Box<dyn Error>> {
        let context = args.take_key("context");
        let once = args.take_key("once").map(str::to_owned);
        let node: usize = args.next_pos().ok_or("node?")?.parse()?;
        let entries = std::iter::from_fn(|| args.next_key());
        let entries: Vec<_> =
            entries.map(|(key, value)| (key, Some(value).filter(|value| !value.is_empty()))).collect();
        args.reject_next()?;
        let replaces = match context {
            Some(name) => Replaces::Seen(self.contexts.get(name).ok_or("no such context")?.clone()),
            None => Replaces::Held,
        };
        let context = match &replaces {
            Replaces::Seen(context) => context.clone(),
            Replaces::Held => CausalContext::default(),
        };
        let once = once.map(|key| IdempotentRequest { key: key.into(), context });
        self.world.write_once(node, &entries, replaces, once);
        Ok(())
    }

    fn read(&mut self, mut args: goldenscript::ArgumentConsumer<'_>) -> Result<String, Box<dyn Error>> {
        let name = args.take_key("as").map(str::to_owned);
        let node: usize = args.next_pos().ok_or("node?")?.parse()?;
        let key = args.next_pos().ok_or("key?")?;
        let node = &self.world.nodes[node];
        let context = CausalContext::of_state(node.vector());
        let siblings = node.records.of(key);
        let text = format!("{key}: {}; {}\n", self.names.siblings(&siblings), self.names.context(&context));
        if let Some(name) = name {
            self.contexts.insert(name, context);
        }
        Ok(text)
    }

    fn settle(&mut self) -> String {
        self.world.settle();
        self.world.effects.retain(|(_, effect)| matches!(effect, Effect::Visible(_)));
        let mut text = self.happened();
        let vector = self.world.nodes[0].vector();
        writeln!(text, "all hold {}", self.names.dots(vector.entries())).unwrap();
        text
    }
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut number =
            |what: &'static str| -> Result<usize, Box<dyn Error>> { Ok(args.next_pos().ok_or(what)?.parse()?) };
        match command.name.as_str() {
            "write" => self.write(command.consume_args())?,
            "read" => return self.read(command.consume_args()),
            "settle" => return Ok(self.settle()),
            "deliver" => return Ok(self.deliver(number("").unwrap_or(1))),
            "cluster" => {
                let nodes = number("how many nodes?")?;
                let tune: fn(&mut ReplicaOptions) = match args.take_key("tune") {
                    None => |_| (),
                    Some("tiny") => |options| (options.max_waiting_ops, options.max_siblings) = (1, 2),
                    Some(other) => return Err(format!("no tuning {other}").into()),
                };
                *self = Self { world: World::new(nodes, tune), ..Self::default() };
            }
            "persist" => self.world.persist(number("node?")?),
            "fail" => self.world.fail_commit(number("node?")?),
            "restart" => self.world.restart(number("node?")?),
            "trim" => self.world.trim(number("node?")?, number("keep how many?")?),
            "copy" => self.world.copy_disk(number("node?")?),
            "restore" => self.world.restore_disk(number("node?")?),
            "relay" => self.world.feed(number("node?")?, Input::Relaying),
            "tick" => self.world.tick(number("ms?")? as u64),
            "cut" => _ = self.world.cut.insert((number("from?")?, number("to?")?)),
            "heal" => self.world.cut.clear(),
            other => return Err(format!("no command {other}").into()),
        }
        Ok(self.happened())
    }
}
