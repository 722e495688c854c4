//! The data on which the measured commands run, and the options that vary that data.

use clap::{Args, ValueEnum, value_parser};
use fastrand::Rng;
use serde::Serialize;

/// The number of keys over which small writes rotate.
pub(super) const WRITTEN_KEYS: u64 = 100;

#[derive(Args, Serialize)]
pub(crate) struct Dataset {
    /// In `collections`: how the data was written.
    #[arg(long, value_enum, default_value_t = DatasetOrigin::Restarted)]
    pub(super) history: DatasetOrigin,
    /// In `collections`: the number of elements, in percent of the number that a case names.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
    pub(crate) percent: u64,
    /// In `collections`: the number of equal collections at which the reads of a case take turns.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    pub(super) copies: u64,
    /// In `collections`: the length of fields and members.
    #[arg(long, default_value_t = 12)]
    name_bytes: usize,
    /// In `collections`: the length of values.
    #[arg(long, default_value_t = 32)]
    value_bytes: usize,
    /// In `collections`: fields and members begin with random characters.
    #[arg(long)]
    random_names: bool,
}

#[derive(Clone, Copy, PartialEq, Serialize, ValueEnum)]
pub(super) enum DatasetOrigin {
    /// Before a restart
    Restarted,
    /// Just now
    Fresh,
    /// By three nodes in turns, before a restart
    ThreeNodes,
}

/// Says how many copies of a collection the uses need.
#[derive(Clone, Copy)]
enum CopyCount {
    One,
    ForReads,
    ForWrites,
    ForDeletes,
}

/// Key, command, the index of the first element, the number of elements, and copies. The key of a copy ends with its number.
const COLLECTIONS: [(&str, &str, u64, u64, CopyCount); 18] = [
    ("session:", "MSET", 0, 100_000, CopyCount::One),
    ("profile:", "HSET", 0, 100, CopyCount::ForReads),
    ("catalog:", "HSET", 0, 5_000, CopyCount::ForReads),
    ("tags:", "SADD", 0, 100, CopyCount::ForReads),
    ("friends:", "SADD", 0, 1_000, CopyCount::ForReads),
    ("followers:", "SADD", 500, 1_000, CopyCount::ForReads),
    ("users:", "SADD", 0, 50_000, CopyCount::ForReads),
    ("timeline:", "RPUSH", 0, 1_000, CopyCount::ForReads),
    ("scores:", "ZADD", 0, 100_000, CopyCount::ForReads),
    ("monday:", "ZADD", 0, 1_000, CopyCount::ForReads),
    ("tuesday:", "ZADD", 500, 1_000, CopyCount::ForReads),
    ("places:", "GEOADD", 0, 50_000, CopyCount::ForReads),
    ("pool:", "SADD", 0, 50_000, CopyCount::One),
    ("settings:", "HSET", 0, 100, CopyCount::ForWrites),
    ("feed:", "RPUSH", 0, 100, CopyCount::ForWrites),
    ("small:", "SADD", 0, 5_000, CopyCount::ForDeletes),
    ("large:", "SADD", 0, 50_000, CopyCount::ForDeletes),
    ("moved:", "SADD", 0, 50_000, CopyCount::One),
];

impl Dataset {
    pub(super) fn scaled(&self, elements: u64) -> u64 {
        elements * self.percent / 100
    }

    pub(super) fn name(&self, index: u64) -> String {
        let number = format!("{index:07}");
        let padding = self.name_bytes.saturating_sub(number.len());
        let prefix = if self.random_names { random_text(index, padding) } else { "m".repeat(padding) };
        prefix + &number
    }

    pub(super) fn value(&self, seed: u64) -> String {
        random_text(seed, self.value_bytes)
    }

    /// Passes `write` the commands that load the wanted keys.
    pub(super) fn load(&self, is_wanted: impl Fn(&str) -> bool, rounds: u64, mut write: impl FnMut(&str)) {
        for (key, command, first, elements, copies) in COLLECTIONS.into_iter().filter(|(key, ..)| is_wanted(key)) {
            let copies = match copies {
                CopyCount::One => 1,
                CopyCount::ForReads => self.copies,
                CopyCount::ForWrites => WRITTEN_KEYS,
                // The check of the answers deletes one copy, and each round deletes two copies.
                CopyCount::ForDeletes => 1 + 2 * rounds,
            };
            let indexes = self.scaled(first)..self.scaled(first + elements);
            let arguments = Vec::from_iter(indexes.map(|index| self.arguments(command, key, index)));
            for copy in 0..copies {
                let head = if command == "MSET" { command.to_owned() } else { format!("{command} {key}{copy}") };
                // A batch has at most a third of the elements, so that each node of a cluster writes some of them.
                for batch in arguments.chunks(arguments.len().div_ceil(3).min(1_000)) {
                    write(&format!("{head} {}", batch.join(" ")));
                }
            }
        }
    }

    fn arguments(&self, command: &str, key: &str, index: u64) -> String {
        let name = self.name(index);
        match command {
            "MSET" => format!("{key}{name} {}", self.value(index)),
            "HSET" => format!("{name} {}", self.value(index)),
            "RPUSH" => self.value(index),
            "ZADD" => format!("{} {name}", Rng::with_seed(index).u32(..1_000_000)),
            "GEOADD" => format!("{} {name}", point(&mut Rng::with_seed(index))),
            _ => name,
        }
    }
}

/// Returns a longitude and a latitude in an area of about 70 by 110 km.
pub(super) fn point(random: &mut Rng) -> String {
    format!("{:.6} {:.6}", 13.0 + random.f64(), 52.0 + random.f64())
}

fn random_text(seed: u64, bytes: usize) -> String {
    let mut random = Rng::with_seed(seed);
    (0..bytes).map(|_| random.alphanumeric()).collect()
}
