//! Compresses large pushes and chunks on links that are *long* (high latency) or *slow* (low bandwidth).
//!
//! A compressed body is one Zstandard frame that states its unpacked size. No plain message begins with Zstandard's magic number.
//! So no header has to mark a compressed body, and the body's signature also covers the fact that it is compressed.
//!
//! The response to each accepted push or chunk has a header that says how long the receiver took to process the request. The
//! sender subtracts that from the duration of the exchange (the request and its response). The remaining network time shows
//! whether compression is worthwhile.

use std::io::Write;
use std::time::Duration;

use super::connection::CallBody;

/// The header with the receiver's processing time, in microseconds.
pub(super) const WORK_TIME_HEADER: &str = "causeway-zstd";

/// The sizes of the bodies that may be compressed. A smaller body takes only a few packets anyway, and the compressed copy of a
/// larger one would need too much memory.
const MIN_BYTES: usize = 16 << 10;
pub(super) const MAX_BYTES: usize = 16 << 20;

/// The Zstandard level. Higher levels take much longer, and hardly make ops smaller.
const LEVEL: i32 = 1;
const MAGIC: [u8; 4] = zstd::zstd_safe::MAGICNUMBER.to_le_bytes();

/// An exchange (a request and its response) counts as slow if it takes longer than `FAST_ROUND_TRIP` plus the time to send its plain
/// body at `FAST_BYTES_PER_SECOND`.
const FAST_ROUND_TRIP: Duration = Duration::from_millis(5);
const FAST_BYTES_PER_SECOND: f64 = 50e6;

/// After this many slow exchanges (a request and its response) in a row, a link counts as having a high latency. A busy processor
/// alone can cause a shorter series.
const LONG_AFTER: u32 = 4;
/// After this many slow exchanges of large bodies in a row, a link counts as having a low bandwidth.
const SLOW_AFTER: u32 = 2;

/// Decides whether to compress the bodies for one peer, from the times of recent exchanges.
#[derive(Default)]
pub(super) struct CompressionChoice {
    slow_exchanges: u32,
    slow_large_exchanges: u32,
}

impl CompressionChoice {
    pub(super) fn compresses(&self, bytes: usize) -> bool {
        let pays = self.slow_exchanges >= LONG_AFTER || self.slow_large_exchanges >= SLOW_AFTER;
        pays && (MIN_BYTES..=MAX_BYTES).contains(&bytes)
    }

    /// Records an exchange (a request and its response) whose request body had `bytes` before compression and `sent_bytes` on the
    /// wire. `network_time` is `None` if the exchange failed, or its response had no processing time.
    pub(super) fn record(&mut self, bytes: usize, sent_bytes: usize, network_time: Option<Duration>) {
        let Some(time) = network_time else { return };
        let seconds_if_plain = time.as_secs_f64() * bytes as f64 / sent_bytes as f64;
        let is_slow = seconds_if_plain > FAST_ROUND_TRIP.as_secs_f64() + bytes as f64 / FAST_BYTES_PER_SECOND;
        let count = |in_a_row: u32| if is_slow { in_a_row.saturating_add(1) } else { 0 };
        self.slow_exchanges = count(self.slow_exchanges);
        if bytes >= MIN_BYTES {
            self.slow_large_exchanges = count(self.slow_large_exchanges);
        }
    }
}

/// Compresses a body. Returns `None` unless it shrinks by at least an eighth. A failed attempt costs little: Zstandard processes
/// incompressible data at gigabytes a second.
pub(super) fn compress(body: &CallBody) -> Option<CallBody> {
    let mut encoder = zstd::Encoder::new(Vec::new(), LEVEL).ok()?;
    encoder.set_pledged_src_size(Some(body.len() as u64)).ok()?;
    body.0.iter().try_for_each(|piece| encoder.write_all(piece)).ok()?;
    let compressed = encoder.finish().ok()?;
    (compressed.len() <= body.len() - body.len() / 8).then(|| compressed.into())
}

/// Returns the unpacked size that a compressed body states, or `usize::MAX` if it states none. Returns `None` for a plain body.
pub(super) fn unpacked_size(body: &[u8]) -> Option<usize> {
    let stated = || zstd::zstd_safe::get_frame_content_size(body).ok()??.try_into().ok();
    body.starts_with(&MAGIC).then(|| stated().unwrap_or(usize::MAX))
}

/// Decompresses a body. Fails as soon as the output exceeds `size`.
pub(super) fn unpack(body: &[u8], size: usize) -> std::io::Result<Vec<u8>> {
    zstd::bulk::decompress(body, size)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const MIB: usize = 1 << 20;

    fn ms(millis: u64) -> Option<Duration> {
        Some(Duration::from_millis(millis))
    }

    #[test]
    fn long_link_compresses_large_bodies() {
        let mut choice = CompressionChoice::default();
        for time in [40, 40, 40, 5, 6, 6, 6, 6] {
            assert!(!choice.compresses(MIB));
            choice.record(100, 100, ms(time));
        }
        assert_eq!(
            [MIN_BYTES - 1, MIN_BYTES, MAX_BYTES, MAX_BYTES + 1].map(|bytes| choice.compresses(bytes)),
            [false, true, true, false]
        );
        choice.record(MIB, 100, None);
        assert!(choice.compresses(MIB), "a failure says nothing about the link's speed");
    }

    #[test]
    fn short_link_compresses_for_as_long_as_it_is_slow() {
        let mut choice = CompressionChoice::default();
        for (sent, time, compresses) in
            [(MIB, 25, false), (MIB, 27, false), (MIB, 27, true), (MIB / 10, 3, true), (MIB / 10, 2, false)]
        {
            choice.record(MIB, sent, ms(time));
            choice.record(100, 100, ms(1));
            assert_eq!(choice.compresses(MIB), compresses, "{sent} bytes in {time} ms");
        }
    }

    #[test]
    fn only_a_body_that_shrinks_is_compressed() {
        let random = Vec::from_iter((0..MIB / 8).flat_map(|_| crate::calls::unique_number().to_le_bytes()));
        let with_zeros = |zeros| CallBody(vec![random.clone().into(), vec![0; zeros].into()]);
        assert!(compress(&with_zeros(MIB / 10)).is_none());
        let body = with_zeros(MIB / 5);
        let compressed = compress(&body).unwrap().0.concat();
        assert_eq!(unpack(&compressed, unpacked_size(&compressed).unwrap()).unwrap(), body.0.concat());
        assert!(unpack(&compressed, body.len() - 1).is_err());
    }
}
