//! The decoder of HyperLogLogs.

use causeway_protocol::types::{HyperLogLog, Registers};

const DENSE_BYTES: usize = 12_304;

/// Reads a string, and adds its own pieces to it. That must equal the union with a HyperLogLog of these pieces.
pub fn hyperloglog(input: &[u8]) {
    check(input, input);
    // No fuzzer finds the length of a dense value.
    check(&Vec::from_iter(input.iter().copied().cycle().take(DENSE_BYTES)), input);
}

fn check(string: &[u8], elements: &[u8]) {
    let registers = Registers::of(string);
    assert_eq!(registers.is_ok(), HyperLogLog::is_valid(string));
    let Ok(mut value) = HyperLogLog::parse(string) else { return };
    assert!(value.count().is_ok() || registers.is_err());
    let mut added = HyperLogLog::default();
    for element in elements.chunks(3) {
        added.add(element).expect("it began empty");
        assert!(value.add(element).is_ok() || registers.is_err());
    }
    let Ok(mut union) = registers else { return };
    union.merge(added.as_bytes()).expect("adding keeps a value valid");
    for result in [value, union.encode()] {
        assert!(Registers::of(result.as_bytes()).is_ok_and(|decoded| decoded.ranks() == union.ranks()));
    }
}
