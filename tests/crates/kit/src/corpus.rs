//! The corpus of the fuzz targets, and damaged copies of it.

use std::fs;
use std::path::Path;

use crate::random::Random;

/// Returns the corpus of a target again and again, with up to two changes in each input.
pub fn damaged_values(target: &str) -> impl Iterator<Item = Vec<u8>> + use<> {
    let mut random = Random::new(Random::seed(&format!("{target} fuzz")));
    inputs(target).into_iter().cycle().map(move |mut value| {
        for _ in 0..random.below(3) {
            let at = random.below(value.len() as u64) as usize;
            match random.below(4) {
                0 => value.truncate(at + 1),
                1 => value.insert(at, random.number() as u8),
                _ => value[at] ^= 1 << random.below(8),
            }
        }
        value
    })
}

/// Returns the corpus of the target `libraries` again and again, with up to three changes in each input.
pub fn damaged_inputs(seed: u64) -> impl Iterator<Item = Vec<u8>> {
    let (corpus, mut random) = (inputs("libraries"), Random::new(seed));
    corpus.clone().into_iter().cycle().map(move |mut input| {
        for _ in 0..random.below(4) {
            let source = if random.percent(50) { &input } else { random.pick(&corpus).unwrap() };
            let (start, length) = (random.below(source.len() as u64) as usize, random.below(6) as usize);
            let piece = source.iter().skip(start).take(length).copied();
            let piece = if random.percent(25) { vec![random.number() as u8] } else { piece.collect() };
            let at = random.below(input.len() as u64) as usize;
            input.splice(at..input.len().min(at + random.below(3) as usize), piece);
        }
        input
    })
}

/// Returns the files of a fuzz target's corpus.
pub fn inputs(target: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/corpus").join(target);
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}
