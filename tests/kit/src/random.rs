//! Random numbers that are reproducible from a seed.

/// The generator SplitMix64: small, fast, and good enough for tests.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns and prints the seed of this run: `CAUSEWAY_TEST_SEED`, or a random one.
    pub fn seed(test: &str) -> u64 {
        let seed = match std::env::var("CAUSEWAY_TEST_SEED") {
            Ok(text) => text.parse().expect("CAUSEWAY_TEST_SEED is a whole number"),
            Err(_) => getrandom::u64().unwrap(),
        };
        eprintln!("{test}: CAUSEWAY_TEST_SEED={seed}");
        seed
    }

    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `end`, which must not be 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.number() % end
    }

    /// Returns `true` with a chance of `chance` percent.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        (!items.is_empty()).then(|| &items[self.below(items.len() as u64) as usize])
    }
}
