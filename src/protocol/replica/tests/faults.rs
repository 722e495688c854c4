//! One replica, and a peer that the test plays: what must not happen, whatever the peer says or does.

use super::super::*;
use super::world::World;
use crate::causality::WallMs;
use crate::types::Entry;

const PEER: NodeId = NodeId(1);

/// A replica of node 0 with one peer, on an empty store.
pub(super) struct SingleReplica {
    pub(super) replica: Replica,
    pub(super) now_ms: u64,
    position: u64,
}

impl SingleReplica {
    pub(super) fn new(peer: Option<NodeId>) -> Self {
        Self::with(ReplicaOptions::new("test", NodeId(0), vec![peer]))
    }

    pub(super) fn with(options: ReplicaOptions) -> Self {
        let peers = options.peers.len();
        let replica = Replica::new(options, Seed { boot: 1, random: 1 }, Recovered::default());
        let mut single = Self { replica, now_ms: 1_000, position: 0 };
        assert_eq!(single.feed(Input::Tick).len(), peers, "the first digests");
        single
    }

    pub(super) fn feed(&mut self, input: Input) -> Vec<Effect> {
        let now = Now { mono: MonoMs(self.now_ms), wall: WallMs(self.now_ms) };
        self.replica.handle(now, input, &std::collections::BTreeMap::new())
    }

    pub(super) fn after(&mut self, ms: u64) -> &mut Self {
        self.now_ms += ms;
        self
    }

    fn persist(&mut self) -> Vec<Effect> {
        self.position += 1;
        self.feed(Input::Persisted { through: self.position })
    }

    /// Writes on this node and makes the write durable.
    pub(super) fn write(&mut self) -> Dot {
        let entries = vec![("k".into(), Some("v".into()).into())];
        let write = Write::new(entries);
        drop(self.feed(Input::Write { request: RequestId(0), write }));
        drop(self.persist());
        self.replica.applied.entries_of(NodeId(0)).next().unwrap()
    }

    pub(super) fn answered(&mut self, carried: Vec<Dot>, receiver: Statement, implied: Vec<Dot>) -> Vec<Effect> {
        let answer = PushAnswer { receiver, implied, missing: Vec::new(), redundant: 0, duplicate_ms: None };
        self.feed(Input::Answered { link: LinkId(0), carried, answer })
    }

    fn heard(&mut self, sender: Statement, ops: Vec<Arc<Op>>) -> Vec<Effect> {
        let push = Push { cluster: "test".into(), to: None, sender, ops, echo: None };
        self.feed(Input::Push { request: RequestId(0), push })
    }

    /// Takes another node's op from that node and makes it durable.
    pub(super) fn takes(&mut self, op: Op) {
        let statement = statement(op.dot.origin.node, 3, op.dot.counter, &[op.dot]);
        drop(self.heard(statement, vec![Arc::new(op)]));
        drop(self.persist());
    }

    fn lacks(&self) -> Vec<OpRange> {
        let view = self.replica.view();
        view.lacks(&view.links[0])
    }
}

pub(super) fn statement(node: NodeId, boot: u64, number: u64, vector: &[Dot]) -> Statement {
    Statement {
        node,
        boot,
        number,
        vector: vector.iter().copied().collect(),
        protocol: Protocol::OWN,
        wants_state: false,
        is_full: false,
        clock: None,
    }
}

fn sends_ops(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Send(send) if !send.probe))
}

fn op_of(origin: Origin) -> Arc<Op> {
    Arc::new(op(origin.dot(1), &[]))
}

pub(super) fn op(dot: Dot, parents: &[Dot]) -> Op {
    let entries = vec![Entry::new("k".into(), Some("v".into()), Vec::new())];
    let (deps, hlc) = (Vec::new(), crate::causality::Hlc::default());
    Op { parents: parents.to_vec(), deps, ..Op::new(dot, hlc, entries) }
}

/// The peer takes no ops but answers digests. Each answer makes the next push look possible.
#[test]
fn peer_refusing_ops_is_retried_with_backoff() {
    let mut world = World::new(2, |_| ());
    world.settle();
    world.fail_commit(1);
    world.write(0, &[("k", Some("v"))], Replaces::Held);
    world.persist(0);
    world.tick(600);
    let mut messages = 0;
    while messages < 100 && !world.messages.is_empty() {
        world.deliver(0);
        messages += 1;
    }
    assert!(messages < 20, "{messages} messages, and no time passed");
    let before = world.effects.len();
    for _ in 0..40 {
        world.tick(TICK_MS);
        (0..8).for_each(|_| drop(world.deliver(0)));
    }
    let pushes = world.effects[before..].iter().filter(|(_, effect)| sends_ops(std::slice::from_ref(effect))).count();
    assert!((2..=8).contains(&pushes), "{pushes} pushes in a second");
}

/// The shell found none of the ops that it should send.
#[test]
fn missing_log_ops_are_retried_with_backoff() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    single.write();
    let tries = (2..50)
        .take_while(|number| sends_ops(&single.answered(Vec::new(), statement(PEER, 7, *number, &[]), Vec::new())));
    assert!(tries.count() < 5);
}

/// Two processes with one node id: the one at the peer's address answers, the other only pushes.
#[test]
fn pushing_duplicate_does_not_hide_the_answering_peer() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let copied = Origin::new(PEER, Incarnation(9));
    drop(single.heard(statement(PEER, 8, 1, &[]), Vec::new()));
    drop(single.heard(statement(PEER, 8, 2, &[copied.dot(1)]), vec![op_of(copied)]));
    drop(single.persist());
    let own = single.write();
    drop(single.answered(vec![own], statement(PEER, 7, 2, &[own]), Vec::new()));
    let lacks = single.lacks();
    assert_eq!(lacks, [OpRange { origin: copied, first: 1, last: 1 }], "what the one at the address lacks");
}

/// Peers hold an incarnation of this node that it doesn't know, because its disk is an older copy.
#[test]
fn push_does_not_erase_implied_peer_progress() {
    let mut single = SingleReplica::new(Some(PEER));
    let own = single.write();
    let unknown = Origin::new(NodeId(0), Incarnation(9)).dot(1);
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[unknown]), vec![own]));
    assert_eq!(single.lacks(), []);
    drop(single.heard(statement(PEER, 7, 2, &[unknown]), Vec::new()));
    assert_eq!(single.lacks(), [], "it had it, so it has it");
}

/// Only the address of the peer is configured, and another node has it now.
#[test]
fn lag_resets_when_an_address_changes_nodes() {
    let mut single = SingleReplica::new(None);
    let other = Origin::new(NodeId(5), Incarnation(9));
    drop(single.heard(statement(NodeId(5), 3, 1, &[other.dot(1)]), vec![op_of(other)]));
    drop(single.persist());
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    single.after(600);
    let rejection = Some(Rejection::Misdirected { actual: NodeId(2) });
    drop(single.feed(Input::SendFailed { link: LinkId(0), rejection }));
    let effects = single.answered(Vec::new(), statement(NodeId(2), 8, 1, &[]), Vec::new());
    assert!(!sends_ops(&effects), "forwarded at the first statement");
}

/// The peer took an op but can't deliver it yet, so its statement does not include the op.
#[test]
fn buffered_op_is_not_resent_at_once() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let own = single.write();
    let effects = single.answered(vec![own], statement(PEER, 7, 2, &[]), Vec::new());
    assert!(!sends_ops(&effects), "sent again at once");
    let digest = single.after(500).feed(Input::Tick);
    assert!(digest.len() == 1 && !sends_ops(&digest), "{digest:?}");
    drop(single.answered(Vec::new(), statement(PEER, 7, 3, &[]), Vec::new()));
    drop(single.after(500).feed(Input::Tick));
    let effects = single.answered(Vec::new(), statement(PEER, 7, 4, &[]), Vec::new());
    assert!(sends_ops(&effects), "after a second it may be lost there");
}

/// On the peer, the op waits for another node's op, perhaps for long.
#[test]
fn undeliverable_op_is_resent_once_a_second() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let own = single.write();
    let mut number = 1;
    let mut pushes = 0;
    for _ in 0..100 {
        drop(single.after(50).feed(Input::Tick));
        // If an answer causes another push, the peer answers that at once, too.
        for _ in 0..20 {
            number += 1;
            if !sends_ops(&single.answered(vec![own], statement(PEER, 7, number, &[]), Vec::new())) {
                break;
            }
            pushes += 1;
        }
    }
    assert!((4..=5).contains(&pushes), "{pushes} pushes in five seconds");
}

/// Two nodes forward a third node's ops to the same peer. One of them must stop.
#[test]
fn redundant_forward_pauses_forwarding_of_its_origin() {
    for (redundant, goes_on) in [(0, true), (1, false)] {
        let mut single = SingleReplica::new(Some(PEER));
        let other = Origin::new(NodeId(5), Incarnation(9));
        single.takes(op(other.dot(1), &[]));
        drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
        drop(single.after(600).feed(Input::Tick));
        let forwards = single.answered(Vec::new(), statement(PEER, 7, 2, &[]), Vec::new());
        assert!(sends_ops(&forwards), "the direct way is cut");
        single.takes(op(other.dot(2), &[]));
        let receiver = statement(PEER, 7, 3, &[other.dot(1)]);
        let answer = PushAnswer { receiver, implied: Vec::new(), missing: Vec::new(), redundant, duplicate_ms: None };
        let effects = single.feed(Input::Answered { link: LinkId(0), carried: vec![other.dot(1)], answer });
        assert_eq!(sends_ops(&effects), goes_on, "{redundant} of the ops were there before");
    }
}

/// This node keeps sending its own ops, even if another node brought one of them first.
#[test]
fn redundant_own_op_does_not_reset_lag() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let own = single.write();
    let answer = |number| PushAnswer {
        receiver: statement(PEER, 7, number, &[]),
        implied: Vec::new(),
        missing: Vec::new(),
        redundant: 1,
        duplicate_ms: None,
    };
    drop(single.feed(Input::Answered { link: LinkId(0), carried: vec![own], answer: answer(2) }));
    drop(single.after(600).feed(Input::Tick));
    drop(single.feed(Input::Answered { link: LinkId(0), carried: vec![own], answer: answer(3) }));
    drop(single.after(600).feed(Input::Tick));
    let effects = single.feed(Input::Answered { link: LinkId(0), carried: Vec::new(), answer: answer(4) });
    assert!(sends_ops(&effects), "it lags since more than a second");
}

/// The peer answers but takes no ops. Then it sends a push itself.
#[test]
fn incoming_push_does_not_end_backoff() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    single.write();
    let mut number = 2;
    let mut tries = 0;
    while sends_ops(&single.answered(Vec::new(), statement(PEER, 7, number, &[]), Vec::new())) {
        (number, tries) = (number + 1, tries + 1);
        assert!(tries < 10, "no pause");
    }
    let effects = single.heard(statement(PEER, 7, number + 1, &[]), Vec::new());
    assert!(!sends_ops(&effects), "what it says did not end the pause");
}

/// A peer that lost the answer pushes an op again while the op waits in the delivery buffer.
#[test]
fn waiting_op_is_buffered_once() {
    let mut single = SingleReplica::new(Some(PEER));
    let other = Origin::new(PEER, Incarnation(9));
    let second = Arc::new(op(other.dot(2), &[]));
    assert_eq!(single.replica.view().waiting_ops, 0);
    drop(single.heard(statement(PEER, 7, 1, &[]), vec![second.clone()]));
    drop(single.heard(statement(PEER, 7, 2, &[]), vec![second]));
    let view = single.replica.view();
    assert_eq!((view.waiting_ops, view.redundant_ops), (1, 1));
}

#[test]
fn ops_with_many_short_keys_are_buffered_and_released_by_their_memory() {
    const LIMIT: usize = 4 << 20;
    const KEYS: usize = 100;
    let mut options = ReplicaOptions::new("test", NodeId(0), vec![Some(PEER)]);
    options.max_waiting_bytes = LIMIT;
    let mut single = SingleReplica::with(options);
    let other = Origin::new(PEER, Incarnation(9));
    let deletes = Vec::from_iter((0..KEYS).map(|key| Entry::new(key.to_string().into(), None, Vec::new())));
    let ops = (2..1_000).map(|counter| Arc::new(Op { entries: deletes.clone(), ..op(other.dot(counter), &[]) }));
    drop(single.heard(statement(PEER, 7, 1, &[]), ops.collect()));
    let buffered = single.replica.view().waiting_ops;
    assert!((LIMIT / 2..=LIMIT).contains(&(buffered * KEYS * size_of::<Entry>())), "{buffered}");

    drop(single.heard(statement(PEER, 7, 2, &[]), vec![op_of(other)]));
    assert!(single.replica.view().waiting_ops > buffered / 2);
    (0..4).for_each(|_| drop(single.feed(Input::Resume)));
    assert_eq!(single.replica.staged.get(other), 1 + buffered as u64);
}

/// The buffer is full, and more ops are missing than an answer may name.
#[test]
fn an_answer_names_sixteen_missing_ops_at_most() {
    let mut options = ReplicaOptions::new("test", NodeId(0), vec![Some(PEER)]);
    options.max_waiting_ops = 0;
    let mut single = SingleReplica::with(options);
    let ops = (0..40).map(|life| Arc::new(op(Origin::new(PEER, Incarnation(life)).dot(2), &[])));
    let effects = single.heard(statement(PEER, 7, 1, &[]), ops.collect());
    let missing = effects.into_iter().find_map(|effect| match effect {
        Effect::Pushed { outcome: Ok(answer), .. } => Some(answer.missing.len()),
        _ => None,
    });
    assert_eq!(missing, Some(16));
}

/// The peer reports an incarnation as implied. This node does not know which op implies it.
#[test]
fn implied_incarnation_implies_its_parents_at_a_peer() {
    let mut single = SingleReplica::new(Some(PEER));
    let lives = [1, 2, 3].map(|life| Origin::new(NodeId(5), Incarnation(life)).dot(1));
    single.takes(op(lives[0], &[]));
    single.takes(op(lives[1], &[lives[0]]));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    assert_eq!(single.lacks().len(), 2);
    drop(single.answered(Vec::new(), statement(PEER, 7, 2, &[lives[2]]), vec![lives[1]]));
    assert_eq!(single.lacks(), []);
}

/// The first pushes of a restarted peer name an unknown incarnation. Only its answers tell what that implies.
#[test]
fn restarted_peer_gets_old_incarnations_only_if_missing() {
    let lives = [1, 2, 3].map(|life| Origin::new(PEER, Incarnation(life)).dot(1));
    for (implied, lacks) in [(vec![lives[1]], false), (vec![], true)] {
        let mut single = SingleReplica::new(Some(PEER));
        drop(single.answered(Vec::new(), statement(PEER, 3, 0, &[]), Vec::new()));
        single.takes(op(lives[0], &[]));
        drop(single.heard(statement(PEER, 3, 2, &[lives[1]]), vec![Arc::new(op(lives[1], &[lives[0]]))]));
        drop(single.persist());
        drop(single.heard(statement(PEER, 8, 1, &[lives[2]]), Vec::new()));
        let effects = single.after(600).heard(statement(PEER, 8, 2, &[lives[2]]), Vec::new());
        let asks = effects.iter().any(|effect| matches!(effect, Effect::Send(send) if send.ops.is_empty()));
        assert!(asks, "what it has is asked for, and nothing is sent: {effects:?}");
        drop(single.answered(Vec::new(), statement(PEER, 8, 3, &[lives[2]]), implied.clone()));
        let effects = single.after(600).answered(Vec::new(), statement(PEER, 8, 4, &[lives[2]]), implied);
        assert_eq!(sends_ops(&effects), lacks, "{effects:?}");
    }
}

/// A late copy of a push repeats a known statement. That does not show a lack of progress.
#[test]
fn repeated_statement_is_not_a_stall() {
    let mut single = SingleReplica::new(Some(PEER));
    single.takes(op(Origin::new(NodeId(5), Incarnation(9)).dot(1), &[]));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let again = single.after(600).heard(statement(PEER, 7, 1, &[]), Vec::new());
    assert!(!sends_ops(&again));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let effects = single.answered(Vec::new(), statement(PEER, 7, 2, &[]), Vec::new());
    assert!(sends_ops(&effects), "half a second, and nothing moved");
}

/// The restart emptied the peer's delivery buffer.
#[test]
fn restarted_peer_gets_its_buffered_ops_again() {
    let mut single = SingleReplica::new(Some(PEER));
    drop(single.answered(Vec::new(), statement(PEER, 7, 1, &[]), Vec::new()));
    let own = single.write();
    drop(single.answered(vec![own], statement(PEER, 7, 2, &[]), Vec::new()));
    drop(single.after(500).feed(Input::Tick));
    let effects = single.answered(Vec::new(), statement(PEER, 8, 1, &[]), Vec::new());
    assert!(sends_ops(&effects));
    drop(single.heard(statement(PEER, 7, 3, &[own]), Vec::new()));
    assert_eq!(single.lacks().len(), 1, "a push from before the restart says nothing of now");
}

/// Nodes 0, 2, 3 and 4 could forward to node 1, except the one that is the op's origin. This is node 3.
#[test]
fn forwarding_delay_grows_with_node_rank() {
    let others = [1, 0, 2, 4].map(|node| Some(NodeId(node)));
    for (ms, forwards) in [(599, false), (600, true)] {
        let mut single = SingleReplica::with(ReplicaOptions::new("test", NodeId(3), others.to_vec()));
        single.takes(op(Origin::new(NodeId(4), Incarnation(9)).dot(1), &[]));
        drop(single.answered(Vec::new(), statement(NodeId(1), 7, 1, &[]), Vec::new()));
        drop(single.after(ms).feed(Input::Tick));
        let effects = single.answered(Vec::new(), statement(NodeId(1), 7, 2, &[]), Vec::new());
        assert_eq!(sends_ops(&effects), forwards, "after {ms} ms");
    }
}

/// The published test vector of the generator, for the seed 1234567.
#[test]
fn random_generator_matches_splitmix_vector() {
    let mut random = SplitMix64(1_234_567);
    let expected = [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423];
    assert_eq!([(); 3].map(|()| random.next()), expected);
}

/// The log of the node was trimmed, and the peer has nothing.
#[test]
fn peer_without_a_needed_feature_is_detected() {
    let own = Origin::new(NodeId(0), crate::causality::Incarnation(7));
    let vector: VersionVector = [own.dot(9)].into_iter().collect();
    let recovered = Recovered {
        checkpoint: Checkpoint { vector, position: 9, ..Checkpoint::default() },
        floor: [own.dot(4)].into_iter().collect(),
        ..Recovered::default()
    };
    let options = ReplicaOptions::new("test", NodeId(0), vec![Some(PEER)]);
    let replica = Replica::new(options, Seed { boot: 1, random: 1 }, recovered);
    let mut single = SingleReplica { replica, now_ms: 1_000, position: 9 };
    drop(single.feed(Input::Tick));
    let is_too_old = |single: &SingleReplica| {
        let view = single.replica.view();
        view.is_too_old(&view.links[0], &view.lacks(&view.links[0]))
    };
    assert!(!is_too_old(&single), "nothing is known of it yet");
    let mut number = 0;
    let mut says = |single: &mut SingleReplica, protocol, has: u64| {
        number += 1;
        let dots: Vec<Dot> = (has > 0).then(|| own.dot(has)).into_iter().collect();
        drop(single.answered(Vec::new(), Statement { protocol, ..statement(PEER, 2, number, &dots) }, Vec::new()));
    };
    says(&mut single, Protocol::OWN, 0);
    assert!(!is_too_old(&single));
    assert_eq!(single.replica.view().links[0].protocol, Some(Protocol::OWN));
    says(&mut single, Protocol::UNVERSIONED, 3);
    assert!(is_too_old(&single));
    assert_eq!(single.replica.view().links[0].protocol, Some(Protocol::UNVERSIONED));
    says(&mut single, Protocol::UNVERSIONED, 4);
    assert!(!is_too_old(&single), "the log has all that it lacks");
}
