//! HyperLogLogs, in the format of Redis 7.0. The hash of an element chooses one of 16,384 *registers*, and a rank. A register keeps
//! the highest rank that it has received, so the union of two HyperLogLogs is the maximum of each register.
//!
//! ```text
//! header  "HYLL", the encoding, 3 unused bytes, a cached count (8 bytes, little endian; stale if its highest bit is set)
//! dense   6 bits for each register, the lowest bits first
//! sparse  runs of equal registers, with lengths (l) and ranks (r) less 1:
//!         00llllll zeros     01llllll llllllll zeros     1rrrrrll other ranks
//! ```

use std::f64::consts::LOG2_E;

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const COUNT_AT: usize = 8;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const MAX_RANK: u32 = u64::BITS - INDEX_BITS + 1;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS / 4 * 3;

/// The default of Redis' setting `hll-sparse-max-bytes`.
const MAX_SPARSE_BYTES: usize = 3_000;
const MAX_SPARSE_RANK: u8 = 32;
/// One byte of the sparse encoding holds a run of at most `MAX_SHORT_ZEROS` empty registers, or of at most `MAX_EQUAL_RANKS`
/// registers with the same non-zero rank.
const MAX_SHORT_ZEROS: usize = 64;
const MAX_EQUAL_RANKS: usize = 4;
/// How many times Redis tries to join two adjacent runs after it has changed a register.
const JOIN_ATTEMPTS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HyperLogLogError {
    /// The string has another header, or is dense and has the wrong length.
    OtherString,
    /// The runs of the sparse encoding add up to too few or too many registers.
    Damaged,
}

type Result<T> = std::result::Result<T, HyperLogLogError>;

/// A string with a valid HyperLogLog header. Its sparse runs may be corrupt. As in Redis, a method fails only if it has to read
/// these runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HyperLogLog(Vec<u8>);

impl Default for HyperLogLog {
    fn default() -> Self {
        let mut bytes = new_header();
        RegisterRun { rank: 0, length: REGISTERS }.write(&mut bytes);
        Self(bytes)
    }
}

impl HyperLogLog {
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        encoding_of(bytes).map(|_| Self(bytes.to_vec()))
    }

    /// Whether a string is a HyperLogLog whose header and runs are valid.
    pub fn is_valid(bytes: &[u8]) -> bool {
        checked_encoding_of(bytes).is_ok()
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Estimates the number of distinct elements.
    pub fn count(&self) -> Result<i64> {
        let cached = little_endian(&self.0[COUNT_AT..HEADER_BYTES]).cast_signed();
        if cached >= 0 { Ok(cached) } else { Ok(Registers::of(&self.0)?.count()) }
    }

    /// Adds an element, and returns whether that changed a register.
    pub fn add(&mut self, element: &[u8]) -> Result<bool> {
        let hash = murmur_hash_64a(element);
        let rank = MAX_RANK.min((hash >> INDEX_BITS).trailing_zeros() + 1);
        self.raise(hash as usize % REGISTERS, rank as u8)
    }

    fn raise(&mut self, index: usize, rank: u8) -> Result<bool> {
        let has_changed = match self.0[ENCODING_AT] {
            DENSE => self.raise_dense(index, rank),
            _ if rank > MAX_SPARSE_RANK => self.make_dense()?.raise_dense(index, rank),
            _ => self.raise_sparse(index, rank)?,
        };
        if has_changed {
            mark_stale(&mut self.0);
        }
        Ok(has_changed)
    }

    fn make_dense(&mut self) -> Result<&mut Self> {
        Registers::of(&self.0)?.write_dense(&mut self.0);
        Ok(self)
    }

    fn raise_dense(&mut self, index: usize, rank: u8) -> bool {
        let group = &mut self.0[HEADER_BYTES..].as_chunks_mut().0[index / 4];
        let mut ranks = unpack(*group);
        if ranks[index % 4] >= rank {
            return false;
        }
        ranks[index % 4] = rank;
        *group = pack(ranks);
        true
    }

    /// Raises a register to `rank` in the sparse encoding. That splits the run of equal registers that contains it into up to three
    /// runs.
    fn raise_sparse(&mut self, index: usize, rank: u8) -> Result<bool> {
        let mut previous = HEADER_BYTES;
        let mut start = HEADER_BYTES;
        let mut before = index;
        let (run, end) = loop {
            let (run, end) = RegisterRun::read(&self.0, start).ok_or(HyperLogLogError::Damaged)?;
            if before < run.length {
                break (run, end);
            }
            before -= run.length;
            previous = start;
            start = end;
        };
        if run.rank >= rank {
            return Ok(false);
        }
        let mut split = Vec::new();
        RegisterRun { length: before, ..run }.write(&mut split);
        RegisterRun { rank, length: 1 }.write(&mut split);
        RegisterRun { length: run.length - before - 1, ..run }.write(&mut split);
        let growth = split.len().saturating_sub(end - start);
        if growth > 0 && self.0.len() + growth > MAX_SPARSE_BYTES {
            return Ok(self.make_dense()?.raise_dense(index, rank));
        }
        self.0.splice(start..end, split);
        self.join_runs(previous);
        Ok(true)
    }

    fn join_runs(&mut self, mut start: usize) {
        for _ in 0..JOIN_ATTEMPTS {
            let Some((run, end)) = RegisterRun::read(&self.0, start) else { return };
            let Some((next, _)) = RegisterRun::read(&self.0, end) else { return };
            if run.rank > 0 && run.rank == next.rank && run.length + next.length <= MAX_EQUAL_RANKS {
                self.0[start] += next.length as u8;
                self.0.remove(end);
            } else {
                start = end;
            }
        }
    }
}

/// The decoded union of some HyperLogLogs.
#[derive(Clone, Debug)]
pub struct Registers {
    ranks: Vec<u8>,
    has_dense_source: bool,
}

impl Default for Registers {
    fn default() -> Self {
        Self { ranks: vec![0; REGISTERS], has_dense_source: false }
    }
}

impl Registers {
    pub fn of(bytes: &[u8]) -> Result<Self> {
        let mut registers = Self::default();
        registers.merge(bytes).map(|()| registers)
    }

    pub fn ranks(&self) -> &[u8] {
        &self.ranks
    }

    /// Adds the elements of a HyperLogLog. After an error, nothing has changed.
    pub fn merge(&mut self, bytes: &[u8]) -> Result<()> {
        if checked_encoding_of(bytes)? == DENSE {
            self.has_dense_source = true;
            for (ranks, group) in self.ranks.chunks_exact_mut(4).zip(bytes[HEADER_BYTES..].as_chunks().0) {
                for (rank, other) in ranks.iter_mut().zip(unpack(*group)) {
                    *rank = other.max(*rank);
                }
            }
            return Ok(());
        }
        let mut first = 0;
        for run in runs(bytes) {
            for rank in &mut self.ranks[first..first + run.length] {
                *rank = run.rank.max(*rank);
            }
            first += run.length;
        }
        Ok(())
    }

    /// Encodes the registers. The result is sparse if all merged HyperLogLogs were sparse, and if it fits into `MAX_SPARSE_BYTES`.
    pub fn encode(&self) -> HyperLogLog {
        let mut bytes = new_header();
        if !self.has_dense_source {
            for equal in self.ranks.chunk_by(u8::eq) {
                let rank = equal[0];
                for run in equal.chunks(if rank == 0 { REGISTERS } else { MAX_EQUAL_RANKS }) {
                    RegisterRun { rank, length: run.len() }.write(&mut bytes);
                }
            }
        }
        if self.has_dense_source || bytes.len() > MAX_SPARSE_BYTES {
            self.write_dense(&mut bytes);
        }
        HyperLogLog(bytes)
    }

    /// Writes the registers in the dense encoding, in place of everything after the header in `bytes`.
    fn write_dense(&self, bytes: &mut Vec<u8>) {
        bytes[ENCODING_AT] = DENSE;
        bytes.truncate(HEADER_BYTES);
        bytes.extend(self.ranks.as_chunks().0.iter().copied().flat_map(pack));
    }

    /// The improved estimator of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017.
    pub fn count(&self) -> i64 {
        let mut histogram = [0_u32; 64];
        for rank in &self.ranks {
            histogram[usize::from(*rank)] += 1;
        }
        let with_rank = |rank: u32| f64::from(histogram[rank as usize]);
        let all = REGISTERS as f64;
        let mut sum = all * tau(1.0 - with_rank(MAX_RANK) / all);
        for rank in (1..MAX_RANK).rev() {
            sum = (sum + with_rank(rank)) / 2.0;
        }
        sum += all * sigma(with_rank(0) / all);
        (LOG2_E / 2.0 * all * all / sum).round() as i64
    }
}

/// Corrects for the share of empty registers: x + Σ x^(2^k) · 2^(k − 1).
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let terms =
        std::iter::successors(Some((share * share, 1.0)), |(power, weight)| Some((power * power, weight * 2.0)));
    sum_of_series(share, terms.map(|(power, weight)| power * weight))
}

/// Corrects for the share of registers that are not full: (1 − x − Σ (1 − x^(2^−k))² · 2^−k) / 3.
fn tau(share: f64) -> f64 {
    if share == 0.0 {
        return 0.0;
    }
    let terms = std::iter::successors(Some((share.sqrt(), 0.5)), |(root, weight)| Some((root.sqrt(), weight / 2.0)));
    sum_of_series(1.0 - share, terms.map(|(root, weight)| -(1.0 - root) * (1.0 - root) * weight)) / 3.0
}

/// Adds terms until one is too small to change the sum.
fn sum_of_series(mut sum: f64, terms: impl Iterator<Item = f64>) -> f64 {
    for term in terms {
        if sum + term == sum {
            break;
        }
        sum += term;
    }
    sum
}

#[derive(Clone, Copy)]
struct RegisterRun {
    rank: u8,
    length: usize,
}

impl RegisterRun {
    /// Returns the run that starts at this byte, and where it ends.
    fn read(bytes: &[u8], start: usize) -> Option<(Self, usize)> {
        let first = *bytes.get(start)?;
        let low_bits = usize::from(first & 0x3f);
        Some(match first >> 6 {
            0 => (Self { rank: 0, length: low_bits + 1 }, start + 1),
            1 => {
                // Redis treats a missing second byte as 0.
                let second = usize::from(bytes.get(start + 1).copied().unwrap_or(0));
                (Self { rank: 0, length: (low_bits << 8 | second) + 1 }, bytes.len().min(start + 2))
            }
            _ => (Self { rank: (first >> 2 & 0x1f) + 1, length: (low_bits & 3) + 1 }, start + 1),
        })
    }

    /// Appends the run in the sparse encoding. Appends nothing for an empty run.
    fn write(self, to: &mut Vec<u8>) {
        debug_assert!(self.rank == 0 || (self.rank <= MAX_SPARSE_RANK && self.length <= MAX_EQUAL_RANKS));
        let Some(stored) = self.length.checked_sub(1) else { return };
        match self.rank {
            0 if self.length <= MAX_SHORT_ZEROS => to.push(stored as u8),
            0 => to.extend((0x4000 | stored as u16).to_be_bytes()),
            rank => to.push(0x80 | (rank - 1) << 2 | stored as u8),
        }
    }
}

fn runs(bytes: &[u8]) -> impl Iterator<Item = RegisterRun> {
    let first = RegisterRun::read(bytes, HEADER_BYTES);
    std::iter::successors(first, |(_, end)| RegisterRun::read(bytes, *end)).map(|(run, _)| run)
}

fn encoding_of(bytes: &[u8]) -> Result<u8> {
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return Err(HyperLogLogError::OtherString);
    }
    match bytes[ENCODING_AT] {
        DENSE if bytes.len() == DENSE_BYTES => Ok(DENSE),
        SPARSE => Ok(SPARSE),
        _ => Err(HyperLogLogError::OtherString),
    }
}

/// Like [`encoding_of`], but also checks the runs.
fn checked_encoding_of(bytes: &[u8]) -> Result<u8> {
    let encoding = encoding_of(bytes)?;
    if encoding == SPARSE && runs(bytes).take(REGISTERS + 1).map(|run| run.length).sum::<usize>() != REGISTERS {
        return Err(HyperLogLogError::Damaged);
    }
    Ok(encoding)
}

fn new_header() -> Vec<u8> {
    let mut header = [MAGIC, &[SPARSE]].concat();
    header.resize(HEADER_BYTES, 0);
    mark_stale(&mut header);
    header
}

fn mark_stale(header: &mut [u8]) {
    header[HEADER_BYTES - 1] |= 0x80;
}

fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    [a & 0x3f, (a >> 6 | b << 2) & 0x3f, (b >> 4 | c << 4) & 0x3f, c >> 2]
}

fn pack([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

/// Reads up to 8 bytes.
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// Austin Appleby's hash function, with the seed of Redis.
fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let shift = |word: u64| word ^ word >> 47;
    let (words, rest) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for word in words {
        hash = multiply(hash ^ multiply(shift(multiply(u64::from_le_bytes(*word)))));
    }
    if !rest.is_empty() {
        hash = multiply(hash ^ little_endian(rest));
    }
    shift(multiply(shift(hash)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rank_above_32_needs_the_dense_encoding() {
        for (rank, encoding) in [(32, SPARSE), (33, DENSE)] {
            let mut value = HyperLogLog::default();
            assert_eq!(value.raise(REGISTERS - 1, rank), Ok(true));
            assert_eq!(encoding_of(&value.0), Ok(encoding));
            assert_eq!(Registers::of(&value.0).map(|all| all.ranks[REGISTERS - 1]), Ok(rank));
        }
    }

    #[test]
    fn sparse_value_or_union_has_up_to_3000_bytes() -> Result<()> {
        let mut value = HyperLogLog::default();
        // Each register takes one byte, and the zeros after them two.
        let fitting = 3_000 - HEADER_BYTES - 2;
        for index in 0..fitting {
            value.raise(index, 1 + index as u8 % 2)?;
        }
        let mut union = Registers::of(&value.0)?;
        assert_eq!((value.0.len(), &value), (3_000, &union.encode()));
        value.raise(fitting, 3)?;
        union.ranks[fitting] = 3;
        assert_eq!((value.0.len(), &value), (DENSE_BYTES, &union.encode()));
        Ok(())
    }
}
