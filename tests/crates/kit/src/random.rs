//! Random numbers that are reproducible from a seed.

#[derive(Clone, Debug)]
pub struct Random(fastrand::Rng);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Returns and prints the seed of this run: `CAUSEWAY_TEST_SEED`, or a random one.
    pub fn seed(test: &str) -> u64 {
        let seed = match std::env::var("CAUSEWAY_TEST_SEED") {
            Ok(text) => text.parse().expect("CAUSEWAY_TEST_SEED is a whole number"),
            Err(_) => fastrand::u64(..),
        };
        eprintln!("{test}: CAUSEWAY_TEST_SEED={seed}");
        seed
    }

    pub fn number(&mut self) -> u64 {
        self.0.u64(..)
    }

    /// Returns a number below `end`, which must not be 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.u64(..end)
    }

    /// Returns `true` with a chance of `chance` percent.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        self.0.choice(items)
    }
}
