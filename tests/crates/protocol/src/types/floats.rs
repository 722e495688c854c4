//! Float increments of one key or one field, at three nodes.

use std::collections::BTreeMap;

use causeway_protocol::replica::Write;
use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::{Change, Decimal, ExpiryChange, Keyspace, Ttl, whole_number};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use self::NumberCommand::{Delete, Expire, Float, Set, Whole};
use super::legacy::{old_map, old_shard};
use super::node::{KEY, TestNode};
use crate::builders::options;

const FIELD: &[u8] = b"f";

#[derive(Clone, Copy, Debug)]
enum NumberPlace {
    Key,
    Field,
}

const PLACES: [NumberPlace; 2] = [NumberPlace::Key, NumberPlace::Field];

#[derive(Clone, Copy, Debug)]
enum NumberCommand {
    Set(&'static str),
    Float(&'static str),
    /// Becomes a float increment if the value is no whole number.
    Whole(i64),
    Delete,
    Expire(u64),
}

fn units(text: &str) -> i128 {
    Decimal::parse(text).unwrap().units
}

impl NumberPlace {
    fn read(self, keys: &Keyspace<'_>) -> Option<String> {
        let bytes = match self {
            Self::Key => keys.string(KEY).unwrap()?.value.bytes().to_vec(),
            Self::Field => keys.element(KEY, Hash, FIELD).unwrap()?.to_vec(),
        };
        String::from_utf8(bytes).ok()
    }

    fn run(self, keys: &mut Keyspace<'_>, command: NumberCommand) {
        let old = self.read(keys).unwrap_or("0".into());
        let item = keys.get(KEY).unwrap();
        let mut raise = |amount: &str| {
            let sum = Decimal { units: units(&old) + units(amount) }.to_string();
            match self {
                Self::Key => keys.raise_float(KEY, item.as_ref(), sum.as_bytes()),
                Self::Field => keys.raise_float_field(KEY, FIELD, sum.as_bytes()),
            }
        };
        let outcome = match (command, self) {
            (Float(amount), _) => raise(amount),
            (Whole(amount), _) if whole_number(old.as_bytes()).is_none() => raise(&amount.to_string()),
            (Whole(amount), Self::Key) => keys.add(KEY, item, amount.into()),
            (Whole(amount), Self::Field) => keys.add_to_field(KEY, FIELD, amount.into()),
            (Set(text), Self::Key) => keys.set(KEY, text.as_bytes(), ExpiryChange::UNLIMITED),
            (Set(text), Self::Field) => keys.put_element(KEY, Hash, FIELD, text.as_bytes()).map(drop),
            (Delete, Self::Key) => keys.delete(KEY).map(drop),
            (Delete, Self::Field) => keys.remove_element(KEY, Hash, FIELD).map(drop),
            (Expire(ms), _) => keys.renew(KEY, Ttl::Millis(ms)),
        };
        outcome.unwrap();
    }
}

struct NumberCluster {
    place: NumberPlace,
    /// They have no configured peers, so each has its own time as its horizon.
    nodes: [TestNode; 3],
}

impl NumberCluster {
    fn new(place: NumberPlace) -> Self {
        let nodes = [0, 1, 2].map(|id| TestNode::new(options(id, 0), id.into()));
        Self { place, nodes }
    }

    fn pass(&mut self, ms: u64) {
        self.nodes.iter_mut().for_each(|node| _ = node.after(ms));
    }

    fn read(&self, node: usize) -> Option<String> {
        self.place.read(&self.nodes[node].keys())
    }

    /// Runs the commands as one op, which is newer than all others. The node must then show what the last of them saw.
    fn run(&mut self, node: usize, commands: &[NumberCommand]) {
        self.pass(1);
        let writer = &mut self.nodes[node];
        let op = writer.replica.staged_state(writer.now).op();
        let mut keys = writer.keys().for_op(op);
        for command in commands {
            self.place.run(&mut keys, *command);
        }
        let drafted = self.place.read(&keys);
        let write = Write::new(keys.into_changes().unwrap());
        if !write.is_empty() {
            writer.write(write);
        }
        assert_eq!(self.read(node), drafted, "{:?} after {commands:?}", self.place);
    }

    fn send(&mut self, from: usize, to: usize) {
        if let Ok([sender, receiver]) = self.nodes.get_disjoint_mut([from, to]) {
            receiver.receive(sender);
        }
    }

    /// Gives all ops to all nodes, and returns what they show.
    fn converge(&mut self) -> String {
        for (from, to) in [(0, 1), (1, 2), (2, 0), (2, 1)] {
            self.send(from, to);
        }
        assert_eq!([self.read(1), self.read(2)], [self.read(0), self.read(0)]);
        self.read(0).unwrap_or("nil".into())
    }

    /// Returns the value after two concurrent increments on top of `base`.
    fn add_twice(&mut self, base: &'static str, amount: &'static str) -> String {
        self.run(2, &[Set(base)]);
        self.converge();
        self.run(0, &[Float(amount)]);
        self.run(1, &[Float(amount)]);
        self.converge()
    }
}

#[test]
fn increments_add_up_within_the_range_of_a_base() {
    const LONG: &str = "00000000000000000000000000000000000000000000000000000000000000001";
    let cases = [
        ("10.5", "0.1", "10.7"),
        ("5.0", "0.5", "6"),
        ("1e3", "-0.25", "999.5"),
        ("9999999999999999999", "1", "10000000000000000001"),
        ("-1e19", "1", "-9999999999999999998"),
        (&LONG[1..], "1", "3"),
        // Beyond the range, the newer write wins.
        ("9999999999999999999", "1.00000000000000001", "10000000000000000000.00000000000000001"),
        ("-10000000000000000000.5", "1", "-9999999999999999999.5"),
        (LONG, "1", "2"),
    ];
    for place in PLACES {
        for (base, amount, sum) in cases {
            assert_eq!(NumberCluster::new(place).add_twice(base, amount), sum, "{place:?}");
        }
    }
}

#[test]
fn increments_count_on_top_of_legacy_forms() {
    let cases =
        [(NumberPlace::Key, old_shard(10), "10.5"), (NumberPlace::Field, old_map(&[(FIELD, b"10.25")]), "10.75")];
    for (place, first, sum) in cases {
        let mut cluster = NumberCluster::new(place);
        cluster.nodes[0].store(first);
        cluster.converge();
        cluster.run(0, &[Float("0.25")]);
        cluster.run(1, &[Float("0.25")]);
        assert_eq!(cluster.converge(), sum);
        cluster.run(0, &[Delete]);
        cluster.run(1, &[Float("0.1")]);
        assert_eq!(cluster.converge(), "0.1");
    }
}

#[test]
fn fraction_is_a_base_only_beside_a_decimal_shard() {
    for place in PLACES {
        let mut cluster = NumberCluster::new(place);
        cluster.run(0, &[Set("10.5")]);
        cluster.run(1, &[Whole(1)]);
        cluster.run(2, &[Float("0.25")]);
        cluster.send(0, 1);
        assert_eq!(cluster.read(1).unwrap(), "1");
        assert_eq!(cluster.converge(), "11.75");
    }
}

#[test]
fn whole_increment_keeps_the_base_of_a_removed_float() {
    for place in PLACES {
        let mut cluster = NumberCluster::new(place);
        cluster.run(0, &[Set("10.5")]);
        cluster.run(1, &[Float("0.5")]);
        cluster.send(1, 0);
        cluster.run(0, &[Whole(1)]);
        cluster.run(1, &[Delete]);
        assert_eq!(cluster.converge(), "11.5");
    }
}

#[test]
fn reaping_of_an_expired_float_changes_nothing() {
    let mut cluster = NumberCluster::new(NumberPlace::Key);
    cluster.run(0, &[Float("0.25"), Expire(100)]);
    cluster.pass(1_000);
    cluster.run(1, &[Set("10.5")]);
    cluster.run(2, &[Whole(1)]);
    assert_eq!(cluster.converge(), "1");
    cluster.pass(1_000_000_000);
    cluster.nodes[0].write(Write::new(vec![(KEY.into(), Change::ReapExpired(Vec::new()))]));
    assert_eq!(cluster.converge(), "1");
}

/// What a node knows of the commands so far: each by its index, with whether a delete has taken it.
type CommandHistory = BTreeMap<usize, (NumberCommand, bool)>;

/// Applies rules 1 and 2: of all that no delete had seen, the newest value counts, and every increment.
fn expected_units(history: &CommandHistory) -> Option<i128> {
    let mut base = None;
    let mut added = Vec::new();
    for (command, _) in history.values().filter(|(_, is_removed)| !is_removed) {
        match command {
            Set(text) => base = Some(units(text)),
            Float(amount) => added.push(units(amount)),
            Whole(amount) => added.push(units(&amount.to_string())),
            Delete | Expire(_) => {}
        }
    }
    base.into_iter().chain(added).reduce(|sum, amount| sum + amount)
}

/// For each step a node, the node whose ops it gets first, and the commands of its op.
fn any_schedule(commands: &'static [NumberCommand]) -> impl Strategy<Value = Vec<(usize, usize, Vec<NumberCommand>)>> {
    vec((0..3_usize, 0..3_usize, vec(proptest::sample::select(commands), 0..4)), 1..20)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(5), ..ProptestConfig::default() })]

    #[test]
    fn concurrent_increments_and_resets_follow_the_rules(
        place in proptest::sample::select(&PLACES[..]),
        schedule in prop_oneof![
            any_schedule(&[Float("0.1"), Float("-2.5"), Float("1e-17"), Float("7"), Set("10.5"), Set("1e3"), Delete]),
            any_schedule(&[Float("0.5"), Float("-3"), Whole(1), Whole(-20), Whole(300), Set("4000"), Delete]),
        ],
    ) {
        let mut cluster = NumberCluster::new(place);
        let mut histories: [CommandHistory; 3] = Default::default();
        let mut indexes = 0..;
        for (node, from, commands) in schedule {
            cluster.send(from, node);
            for (index, (command, is_removed)) in histories[from].clone() {
                histories[node].entry(index).or_insert((command, false)).1 |= is_removed;
            }
            let history = &mut histories[node];
            prop_assert_eq!(cluster.read(node).as_deref().map(units), expected_units(history));
            cluster.run(node, &commands);
            for (command, index) in commands.into_iter().zip(&mut indexes) {
                if matches!(command, Set(_) | Delete) {
                    history.values_mut().for_each(|(_, is_removed)| *is_removed = true);
                }
                history.insert(index, (command, false));
            }
            prop_assert_eq!(cluster.read(node).as_deref().map(units), expected_units(history));
        }
        cluster.converge();
    }
}
