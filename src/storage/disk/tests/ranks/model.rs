//! After any history, each read by rank agrees with a walk over all elements.

use std::ops::Bound::{Excluded, Included};

use causeway_protocol::types::Ttl;
use fastrand::Rng;

use super::*;

/// What the clients of one run write.
#[derive(Clone, Copy)]
struct Workload {
    kind: CollectionType,
    scores: u16,
    /// So many of the 600 members have long names with one beginning.
    long_names: u16,
}

impl Workload {
    fn member(self, random: &mut Rng) -> Vec<u8> {
        match random.u16(..600) {
            0 => vec![1; Name::SHORT_BYTES],
            long if long < self.long_names => [&[1; Name::SHORT_BYTES][..], &long.to_be_bytes()].concat(),
            short => short.to_le_bytes().into(),
        }
    }

    fn write(self, keys: &mut Keyspace<'_>, random: &mut Rng) {
        let length = keys.len(KEY, self.kind).unwrap();
        let end = if random.bool() { End::First } else { End::Last };
        let count = random.choice([1, 3, 40, 150]).unwrap();
        let first = random.u64(..=length);
        let some = Vec::from_iter(keys.ranked(KEY, self.kind, first..length.min(first + count / 2)).unwrap().1);
        let some = some.into_iter().map(Result::unwrap);
        match (random.u8(..32), self.kind) {
            (0, _) => drop(keys.delete(KEY).unwrap()),
            (1, _) => keys.renew(KEY, Ttl::Millis(50)).unwrap(),
            (2..6, _) => some.for_each(|it| assert!(keys.remove_element(KEY, self.kind, &it.name).unwrap())),
            (6..8, _) => (0..count.min(20)).for_each(|_| drop(keys.pop(KEY, self.kind, end).unwrap())),
            (8..12, List) => drop(keys.trim_in_bulk(KEY, List, first / 4..length - first / 8).unwrap()),
            (12..15, List) => some.for_each(|it| keys.insert(KEY, &it, end, &[random.u8(..)]).unwrap()),
            (15..18, List) => some.for_each(|it| _ = keys.put_element(KEY, List, &it.name, &[random.u8(..)]).unwrap()),
            (_, List) => (0..count).for_each(|_| keys.push(KEY, end, &[random.u8(..)]).unwrap()),
            (choice, _) => {
                for _ in 0..count {
                    let member = self.member(random);
                    let score = score(random.u16(..self.scores));
                    match choice {
                        ..20 => keys.raise_score(KEY, &member, score).unwrap(),
                        _ => drop(keys.put_score(KEY, &member, score).unwrap()),
                    }
                }
            }
        }
    }

    fn check(self, keys: &Keyspace<'_>, random: &mut Rng) {
        let from = if random.bool() { End::First } else { End::Last };
        let walk = |span: &Span, from| Vec::from_iter(keys.span(KEY, span, from).unwrap().map(Result::unwrap));
        let mut all = walk(&Span::all(self.kind), from);
        assert_eq!(all.len() as u64, keys.len(KEY, self.kind).unwrap());
        let mut spans = vec![(Span::all(self.kind), all.clone())];
        if self.kind == List {
            for searched in [u64::MAX, random.u64(..500), u64::MAX] {
                let value = [random.u8(..)];
                let expected = (0..searched).zip(all.clone()).filter(|(_, element)| *element.value == value);
                assert!(keys.search(KEY, from, &value, searched).map(Result::unwrap).eq(expected));
            }
        } else {
            let low = random.u16(..self.scores);
            let span = match random.bool() {
                true => Span::of_scores(Included(score(low / 2)), Excluded(score(low + 1))),
                false => Span::of_names(Excluded(&self.member(random)), Included(&self.member(random))),
            };
            spans.push((span.clone(), walk(&span, from)));
        }
        for (span, expected) in spans {
            assert_eq!(keys.count(KEY, &span), Ok(expected.len() as u64));
            let offset = random.usize(..expected.len() + 2);
            let found = keys.span_after(KEY, &span, from, offset as u64).unwrap().map(|it| it.unwrap().name);
            assert!(found.take(20).eq(expected.into_iter().map(|it| it.name).skip(offset).take(20)));
        }
        if from == End::Last {
            all.reverse();
        }
        for (rank, Element { name, .. }) in random.choose_multiple((0..).zip(all), 3) {
            assert_eq!(keys.rank(KEY, self.kind, &name), Ok(Some(rank)));
        }
    }

    fn run(self, seed: u64, steps: u64) {
        let random = &mut Rng::with_seed(seed);
        let [mut node, mut other] = [0, 1].map(ranking_node);
        for step in 2..steps {
            for now in [&mut node.now, &mut other.now] {
                *now = Now { mono: MonoMs(now.mono.0 + 10), wall: now.wall.plus(10) };
            }
            match random.u8(..24) {
                0 => node = node.restarted(step),
                1 => other.transfer_to(&mut node),
                2 => drop(node.store.run_gc_round().unwrap()),
                3..6 => other.push_to(&mut node),
                6..9 => std::mem::swap(&mut node, &mut other),
                9..11 => node.commit(),
                11..14 => {
                    let earlier = node.store.snapshot().unwrap();
                    node.settle();
                    self.check(&Keyspace::new(earlier.records(), LIMITS, node.now.wall), random);
                }
                _ => drop(node.stage(|keys| {
                    for _ in 0..random.u8(1..5) {
                        self.write(keys, random);
                        if random.bool() {
                            self.check(keys, random);
                        }
                    }
                })),
            }
            if random.bool() {
                node.stage(|keys| self.check(keys, random));
            }
        }
    }
}

fn run_seeds(seeds: std::ops::Range<u64>, steps: u64) {
    let workloads =
        [(List, 0, 0), (SortedSet, 500, 0), (SortedSet, 1, 60), (List, 0, 0), (SortedSet, 3, 60), (SortedSet, 1, 500)];
    for seed in seeds {
        println!("seed {seed}");
        let (kind, scores, long_names) = workloads[seed as usize % workloads.len()];
        Workload { kind, scores, long_names }.run(seed, steps);
    }
}

#[test]
fn ranks_agree_with_a_walk() {
    run_seeds(0..3, 30);
}

#[test]
#[ignore = "takes long"]
fn ranks_agree_with_a_walk_in_more_histories() {
    run_seeds(0..6, 80);
}

#[test]
#[ignore = "takes minutes"]
fn endurance_ranks_agree_with_a_walk() {
    run_seeds(6..120, 80);
}
