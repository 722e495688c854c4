//! The disk reserve: free space that clients' writes must leave. A write that would use it is refused before anything is
//! staged, because a commit that finds no space makes the node read-only. What helps to free space may use a part of the
//! reserve: see [`Spender`].
//!
//! Promises: threads that take space ask the disk, at most once in [`CHECK_INTERVAL_MS`], and never wait for each
//! other. Bytes that were admitted since then are subtracted from its answer.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use crate::replica::{DiskShortage, Write};

/// The most that deletes leave to flushes and compactions.
const MAX_LAST_PART_BYTES: u64 = 256 << 20;

/// How long the disk's answer is used, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 200;

/// The write would use the disk reserve; there may be more space later. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too little room on the disk: {free} bytes are free, and {min_free} have to stay free")]
pub struct DiskReserveReached {
    /// Free bytes, less those on their way to the disk.
    pub free: u64,
    /// The part of the disk reserve that this write must leave, in bytes.
    pub min_free: u64,
}

/// What takes space. Each may use more of the reserve than the one before, so none locks out the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spender {
    ClientWrite,
    /// A peer's deletes can't pass its earlier writes, and a node removes expired values only if it has these.
    PeerWrite,
    /// A client's new expiry. It may free space later, but session stores renew with every page.
    Touch,
    /// The state of a peer lacks what was deleted there, so it may fit where the ops don't.
    PeerState,
    /// A delete from a client or a peer, or the removal of expired values. Also a peer's new expiry, which must not
    /// hold up the deletes after it.
    Delete,
}

impl Spender {
    pub(super) fn of_write(write: &Write) -> Self {
        if write.only_removes() {
            Self::Delete
        } else if write.only_removes_or_touches() {
            Self::Touch
        } else {
            Self::ClientWrite
        }
    }

    fn must_leave(self, reserve: u64) -> u64 {
        match self {
            Self::ClientWrite => reserve,
            Self::PeerWrite => reserve - reserve / 4,
            Self::Touch => reserve / 2 + reserve / 8,
            Self::PeerState => reserve / 2,
            Self::Delete => (reserve / 4).min(MAX_LAST_PART_BYTES),
        }
    }
}

/// The free space of a disk, and how much of it must stay free.
pub(super) struct DiskReserve {
    min_free: u64,
    /// Returns the free bytes of the disk, less those of the writes that wait for it.
    ask: Box<dyn Fn() -> u64 + Send + Sync>,
    started: Instant,
    /// When to ask the disk again, in milliseconds since `started`.
    next_check: AtomicU64,
    /// Free bytes, less those admitted since the disk was asked.
    free: AtomicU64,
    /// The free bytes that the largest refused write of a client needed; 0 once they were there.
    needed: AtomicU64,
    /// Whether a peer's write or state was refused, and none was taken since.
    refuses_peers: AtomicBool,
    /// Whether the last shortage was [`DiskShortage::PeerOps`], and no state was installed since.
    asks_for_state: AtomicBool,
}

impl DiskReserve {
    /// Keeps `min_free` bytes free. With 0, it admits everything and never asks the disk.
    pub(super) fn new(min_free: u64, ask: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let reserve = Self {
            min_free,
            ask: Box::new(ask),
            started: Instant::now(),
            next_check: AtomicU64::new(0),
            free: AtomicU64::new(0),
            needed: AtomicU64::new(0),
            refuses_peers: AtomicBool::new(false),
            asks_for_state: AtomicBool::new(false),
        };
        if min_free > 0 {
            reserve.check(0);
        }
        reserve
    }

    pub(super) fn min_free(&self) -> u64 {
        self.min_free
    }

    pub(super) fn take(&self, bytes: usize, spender: Spender) -> Result<(), DiskReserveReached> {
        if self.min_free == 0 {
            return Ok(());
        }
        self.take_at(self.started.elapsed().as_millis() as u64, bytes, spender)
    }

    fn take_at(&self, now: u64, bytes: usize, spender: Spender) -> Result<(), DiskReserveReached> {
        self.check(now);
        let (bytes, min_free) = (bytes as u64, spender.must_leave(self.min_free));
        let left = |free: u64| free.checked_sub(bytes).filter(|left| *left >= min_free);
        let taken = self.free.fetch_update(Ordering::Relaxed, Ordering::Relaxed, left);
        match (spender, taken.is_err()) {
            (Spender::ClientWrite, true) => _ = self.needed.fetch_max(min_free + bytes, Ordering::Relaxed),
            (Spender::PeerWrite, is_refused) | (Spender::PeerState, is_refused @ true) => {
                self.refuses_peers.store(is_refused, Ordering::Relaxed);
            }
            _ => {}
        }
        taken.map(drop).map_err(|free| DiskReserveReached { free, min_free })
    }

    /// Whether the last ops of a peer had no room.
    pub(super) fn refuses_peers(&self) -> bool {
        self.refuses_peers.load(Ordering::Relaxed)
    }

    pub(super) fn note_installed_state(&self) {
        self.refuses_peers.store(false, Ordering::Relaxed);
        self.asks_for_state.store(false, Ordering::Relaxed);
    }

    /// Returns what the disk has no room for. A little more than the reserve may be free, and still too little for the
    /// writes that come.
    pub(super) fn shortage(&self, is_receiving_state: bool) -> DiskShortage {
        let has_room = self.take(0, Spender::ClientWrite).is_ok();
        let refuses_peers = self.refuses_peers.fetch_and(!has_room, Ordering::Relaxed);
        // A few ops may fit while the state comes. If the node stopped asking for it then, the peer would give it up.
        let awaits_state = is_receiving_state && self.asks_for_state.load(Ordering::Relaxed);
        let asks_for_state = !has_room && (refuses_peers || awaits_state);
        self.asks_for_state.store(asks_for_state, Ordering::Relaxed);
        if asks_for_state {
            return DiskShortage::PeerOps;
        }
        let if_met = |needed| (needed <= self.free.load(Ordering::Relaxed)).then_some(0);
        match self.needed.fetch_update(Ordering::Relaxed, Ordering::Relaxed, if_met) {
            Ok(_) => DiskShortage::Nothing,
            Err(_) => DiskShortage::ClientWrites,
        }
    }

    /// Asks the disk if its last answer is too old.
    fn check(&self, now: u64) {
        let due = self.next_check.load(Ordering::Relaxed);
        let next = now + CHECK_INTERVAL_MS;
        let is_mine = || self.next_check.compare_exchange(due, next, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if due <= now && is_mine() {
            self.free.store((self.ask)(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::Spender::{ClientWrite, Delete, PeerState, PeerWrite, Touch};
    use super::*;

    /// A reserve of 100 bytes, the disk's answer, and how often the disk was asked.
    fn reserve(free: u64) -> (DiskReserve, Arc<AtomicU64>, Arc<AtomicU64>) {
        let (free, asked) = (Arc::new(AtomicU64::new(free)), Arc::new(AtomicU64::new(0)));
        let (disk, count) = (free.clone(), asked.clone());
        let ask = move || {
            count.fetch_add(1, Ordering::Relaxed);
            disk.load(Ordering::Relaxed)
        };
        (DiskReserve::new(100, ask), free, asked)
    }

    #[test]
    fn reserve_holds_between_disk_checks() {
        let (reserve, ..) = reserve(130);
        let take = |bytes| reserve.take_at(1, bytes, ClientWrite);
        assert_eq!(take(31), Err(DiskReserveReached { free: 130, min_free: 100 }), "too large for what is left");
        assert_eq!(take(20), Ok(()));
        assert_eq!(take(11), Err(DiskReserveReached { free: 110, min_free: 100 }));
        assert_eq!(take(10), Ok(()));
        assert_eq!(take(0), Ok(()), "just as much is left as has to be");
        assert_eq!(take(1), Err(DiskReserveReached { free: 100, min_free: 100 }));
    }

    #[test]
    fn each_spender_leaves_room_for_the_next() {
        let (reserve, ..) = reserve(125);
        let parts =
            [(ClientWrite, 25, 100), (PeerWrite, 25, 75), (Touch, 13, 62), (PeerState, 12, 50), (Delete, 25, 25)];
        for (spender, bytes, min_free) in parts {
            assert_eq!(reserve.take_at(1, bytes, spender), Ok(()));
            assert_eq!(reserve.take_at(1, 1, spender), Err(DiskReserveReached { free: min_free, min_free }));
        }
    }

    #[test]
    fn shortage_lasts_until_the_refused_write_fits() {
        let (reserve, free, _) = reserve(110);
        // These checks are far in the future, so `shortage` does not ask the disk.
        let mut checks = (1..).map(|check| check * 1_000_000_000);
        let mut shortage_at = |bytes| {
            free.store(bytes, Ordering::Relaxed);
            reserve.check(checks.next().expect("the range has no end"));
            reserve.shortage(false)
        };
        assert_eq!(shortage_at(110), DiskShortage::Nothing);
        assert!(reserve.take_at(0, 20, ClientWrite).is_err());
        assert_eq!(shortage_at(119), DiskShortage::ClientWrites);
        assert_eq!(shortage_at(120), DiskShortage::Nothing);
        assert_eq!(shortage_at(110), DiskShortage::Nothing);
        assert_eq!(shortage_at(70), DiskShortage::ClientWrites, "no peer has sent anything");
        assert!(reserve.take_at(0, 10, PeerWrite).is_err());
        assert_eq!(shortage_at(85), DiskShortage::PeerOps);
        assert!(reserve.take_at(0, 10, PeerWrite).is_ok());
        assert_eq!(shortage_at(70), DiskShortage::ClientWrites);
        assert!(reserve.take_at(0, 30, PeerState).is_err());
        assert_eq!(shortage_at(99), DiskShortage::PeerOps);
        assert_eq!(shortage_at(100), DiskShortage::Nothing);
        assert_eq!(shortage_at(99), DiskShortage::ClientWrites);
    }

    #[test]
    fn ops_that_fit_during_a_state_transfer_do_not_end_the_shortage() {
        let (reserve, ..) = reserve(90);
        let refuse_and_take = || {
            assert!(reserve.take_at(0, 20, PeerWrite).is_err());
            assert_eq!(reserve.shortage(false), DiskShortage::PeerOps);
            assert!(reserve.take_at(0, 1, PeerWrite).is_ok());
            assert_eq!(reserve.shortage(true), DiskShortage::PeerOps);
        };
        refuse_and_take();
        assert_eq!(reserve.shortage(false), DiskShortage::ClientWrites, "the transfer was dropped");
        refuse_and_take();
        reserve.note_installed_state();
        assert_eq!(reserve.shortage(true), DiskShortage::ClientWrites);
    }

    #[test]
    fn reserve_recovers_at_the_next_periodic_check() {
        let (reserve, free, asked) = reserve(99);
        assert!(reserve.take_at(0, 0, ClientWrite).is_err());
        free.store(1_000, Ordering::Relaxed);
        assert!(reserve.take_at(CHECK_INTERVAL_MS - 1, 1, ClientWrite).is_err());
        assert_eq!(asked.load(Ordering::Relaxed), 1);
        assert_eq!(reserve.take_at(CHECK_INTERVAL_MS, 1, ClientWrite), Ok(()));
        assert_eq!(reserve.take_at(CHECK_INTERVAL_MS, 1, ClientWrite), Ok(()));
        assert_eq!(asked.load(Ordering::Relaxed), 2);
        free.store(0, Ordering::Relaxed);
        assert!(reserve.take_at(2 * CHECK_INTERVAL_MS, 0, ClientWrite).is_err());
    }

    #[test]
    fn zero_reserve_never_checks_the_disk() {
        let reserve = DiskReserve::new(0, || panic!("it is never asked"));
        assert_eq!(reserve.take(usize::MAX, ClientWrite), Ok(()));
        assert_eq!(reserve.shortage(false), DiskShortage::Nothing);
    }
}
