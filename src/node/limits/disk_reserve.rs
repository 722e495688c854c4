//! The disk reserve: free space that clients' writes must leave. A write that would use it is rejected before anything is staged,
//! because a commit that finds no space makes the node read-only. Writes that help to free space may use a share of the reserve:
//! see [`Spender`].
//!
//! Applications often combine a delete with a publish, a rename or a write, for example in one script. Such a write is *exempt*: it
//! may use the reserve like a delete, but must leave 1.5 times as much space free as a delete. Until the whole reserve is free
//! again, all exempt writes together may add new data of only a sixteenth of the reserve. So they leave space in the reserve for
//! the peers' ops and for state transfers.
//!
//! Promises: threads that take space wait neither for each other nor for the disk, which may hang. A separate thread measures the
//! free space at each [`CHECK_INTERVAL`]. Bytes that were admitted since then are subtracted from the result.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use causeway_protocol::replica::{DiskShortage, Op, Write};
use causeway_util::background::PanicGuard;

/// Even deletes must leave some space free for flushes and compactions: a quarter of the reserve, or this many bytes if that is
/// less.
const MAX_LAST_SHARE_BYTES: u64 = 256 << 20;

/// The approximate disk space of a key, besides its name and value.
const RECORD_BYTES: usize = 128;

/// How often the free space is measured.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The write would use the disk reserve; there may be more space later. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("insufficient disk space: {free} bytes are free, and {min_free} must stay free")]
pub struct DiskReserveReached {
    /// The free bytes of the disk, less the bytes of accepted writes that are not on the disk yet.
    pub free: u64,
    /// The bytes of the disk reserve that this write must leave free.
    pub min_free: u64,
}

/// The kinds of writes that take disk space. Each kind may use more of the reserve than the kind listed above it. So when the disk
/// is too full for one kind, the kinds below it still have space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spender {
    ClientWrite,
    /// A peer's write. It may use part of the reserve, because rejecting it would keep the node from freeing space: the peer's
    /// later deletes can't overtake the write, and a node reaps expired values only once it has the peers' earlier writes.
    PeerWrite,
    /// A client's change of an expiry. It may use part of the reserve, because the key's expiry frees space later. It gets a
    /// smaller part than a delete, because such writes are frequent: session stores renew an expiry at every page view.
    Touch,
    /// A state transfer from a peer. It may fit on a disk that is too full for the peer's ops: the ops include the writes to keys
    /// that were deleted later, but the state omits these keys.
    TransferredState,
    /// A delete from a client or a peer, or the reaping of expired values. A peer's change of an expiry counts as a delete, too,
    /// because rejecting it would hold up that peer's later deletes.
    Delete,
}

impl Spender {
    pub(crate) fn of_write(write: &Write) -> Self {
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
            Self::TransferredState => reserve / 2,
            Self::Delete => (reserve / 4).min(MAX_LAST_SHARE_BYTES),
        }
    }
}

/// How the commands of a transaction can make the data grow. A transaction has the greatest `Growth` of its commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Growth {
    /// The commands only delete, move or publish.
    #[default]
    None,
    /// A script adds data after it has deleted some.
    AfterDelete,
    Any,
}

/// The space that a write or a push needs.
#[derive(Clone, Copy)]
pub(crate) struct SpaceDemand {
    bytes: usize,
    spender: Spender,
    /// Set if the write or push is *exempt*: it may use the disk reserve although it is not a plain delete, such as a rename (see
    /// the top of this file). The value is the size of the data that it adds to the keys. Unlike the op in the log, that data is
    /// not freed by log trimming.
    exempt_growth: Option<usize>,
}

impl SpaceDemand {
    /// Returns the demand of an ordinary write, which may use only as much of the disk reserve as its kind (`spender`) allows.
    pub(crate) fn new(bytes: usize, spender: Spender) -> Self {
        Self { bytes, spender, exempt_growth: None }
    }

    pub(crate) fn of_write(write: &Write, growth: Growth, bytes: usize) -> Self {
        let only_touches = write.messages.is_empty() && write.entries.iter().all(|(_, change)| change.is_touch());
        let adding = write.entries.iter().filter(|(_, change)| !change.only_removes() && !change.is_touch());
        let exempt_growth = match growth {
            _ if only_touches => None,
            Growth::None => Some(0),
            Growth::AfterDelete => Some(adding.map(|(key, change)| RECORD_BYTES + key.len() + change.size()).sum()),
            Growth::Any => None,
        };
        Self { bytes, spender: Spender::of_write(write), exempt_growth }
    }

    /// Returns the space that a peer's ops need. A write that was [exempt](Self::exempt_growth) at the peer could use the reserve
    /// there, and should be able to use it here, too. Otherwise it would hold up that peer's later deletes. An op does not say
    /// which commands made it, so it counts as exempt if it deletes something or adds nothing.
    pub(crate) fn of_ops(ops: &[Arc<Op>], bytes: usize) -> Self {
        if ops.iter().all(|op| op.only_removes_or_touches()) {
            return Self::new(bytes, Spender::Delete);
        }
        let is_exempt = ops.iter().all(|op| op.removes() || op.adding_entries().next().is_none());
        let growth = || ops.iter().flat_map(|op| op.adding_entries()).map(|entry| RECORD_BYTES + entry.size()).sum();
        Self { bytes, spender: Spender::PeerWrite, exempt_growth: is_exempt.then(growth) }
    }
}

/// The free space of a disk, and how much of it must stay free.
pub(crate) struct DiskReserve {
    min_free: u64,
    /// Measures the free bytes of the disk, and subtracts the bytes of the writes that still wait for their commit.
    ask: Box<dyn Fn() -> u64 + Send + Sync>,
    /// The free bytes of the disk at the last measurement, minus the size of the writes that were admitted since then.
    free: AtomicU64,
    /// How many free bytes the disk would have needed to accept the largest client write that was rejected. Reset to 0 once that
    /// many bytes are free.
    needed: AtomicU64,
    /// The bytes of new data that [exempt](SpaceDemand::exempt_growth) writes have added since the whole reserve was last free.
    exempt_bytes: AtomicU64,
    /// Whether a peer's write or state transfer was rejected, and none was accepted since.
    refuses_peers: AtomicBool,
    /// Whether the node asks its peers for a state transfer, because the disk had no space for their ops at the last check
    /// ([`DiskShortage::PeerOps`]). A completed state transfer clears this.
    asks_for_state: AtomicBool,
}

impl DiskReserve {
    /// Keeps `min_free` bytes free. With 0, it admits everything and never measures the free space.
    pub(crate) fn new(min_free: u64, ask: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let reserve = Self {
            min_free,
            ask: Box::new(ask),
            free: AtomicU64::new(0),
            needed: AtomicU64::new(0),
            exempt_bytes: AtomicU64::new(0),
            refuses_peers: AtomicBool::new(false),
            asks_for_state: AtomicBool::new(false),
        };
        if min_free > 0 {
            reserve.check();
        }
        reserve
    }

    pub(crate) fn min_free(&self) -> u64 {
        self.min_free
    }

    pub(crate) fn take(&self, bytes: usize, spender: Spender) -> Result<(), DiskReserveReached> {
        self.take_for(SpaceDemand::new(bytes, spender))
    }

    pub(crate) fn take_for(&self, demand: SpaceDemand) -> Result<(), DiskReserveReached> {
        if self.min_free == 0 {
            return Ok(());
        }
        let SpaceDemand { bytes, spender, exempt_growth } = demand;
        let bytes = bytes as u64;
        let min_free = spender.must_leave(self.min_free);
        let taken = self.subtract(bytes, min_free).or_else(|free| match exempt_growth {
            Some(growth) if self.take_exempt(bytes, growth as u64) => Ok(()),
            _ => Err(free),
        });
        match (spender, taken.is_err()) {
            (Spender::ClientWrite, true) => _ = self.needed.fetch_max(min_free + bytes, Ordering::Relaxed),
            (Spender::PeerWrite, is_refused) | (Spender::TransferredState, is_refused @ true) => {
                self.refuses_peers.store(is_refused, Ordering::Relaxed);
            }
            _ => {}
        }
        taken.map_err(|free| DiskReserveReached { free, min_free })
    }

    /// Subtracts `bytes` from the free bytes. If fewer than `min_free` would be left, changes nothing and fails with the free bytes.
    fn subtract(&self, bytes: u64, min_free: u64) -> Result<(), u64> {
        let left = |free: u64| free.checked_sub(bytes).filter(|left| *left >= min_free);
        self.free.fetch_update(Ordering::Relaxed, Ordering::Relaxed, left).map(drop)
    }

    /// Takes space for an [exempt](SpaceDemand::exempt_growth) write: one that may use the reserve although it is not a plain
    /// delete. Returns whether there was enough space. Exempt writes together may add only a sixteenth of the reserve as new data.
    /// That check is not atomic, so concurrent callers may exceed the limit by one write each.
    fn take_exempt(&self, bytes: u64, growth: u64) -> bool {
        let may_grow = growth == 0 || self.exempt_bytes.load(Ordering::Relaxed) + growth <= self.min_free / 16;
        let is_taken = may_grow && self.subtract(bytes, Spender::Delete.must_leave(self.min_free) * 3 / 2).is_ok();
        if is_taken {
            self.exempt_bytes.fetch_add(growth, Ordering::Relaxed);
        }
        is_taken
    }

    /// Whether the last ops of a peer were rejected for lack of disk space.
    pub(crate) fn refuses_peers(&self) -> bool {
        self.refuses_peers.load(Ordering::Relaxed)
    }

    pub(crate) fn record_installed_state(&self) {
        self.refuses_peers.store(false, Ordering::Relaxed);
        self.asks_for_state.store(false, Ordering::Relaxed);
    }

    pub(crate) fn shortage(&self, is_receiving_state: bool) -> DiskShortage {
        let has_capacity = self.take(0, Spender::ClientWrite).is_ok();
        let refuses_peers = self.refuses_peers.fetch_and(!has_capacity, Ordering::Relaxed);
        // A node that has no space for its peers' ops asks for a state transfer instead. During that transfer, a few small ops may
        // still fit, which clears `refuses_peers`. The node must keep asking anyway, or the peer would abort the transfer.
        let awaits_state = is_receiving_state && self.asks_for_state.load(Ordering::Relaxed);
        let asks_for_state = !has_capacity && (refuses_peers || awaits_state);
        self.asks_for_state.store(asks_for_state, Ordering::Relaxed);
        if asks_for_state {
            return DiskShortage::PeerOps;
        }
        if self.free.load(Ordering::Relaxed) < 2 * self.min_free { DiskShortage::Low } else { DiskShortage::Nothing }
    }

    /// Whether the log may exceed its size limit, to keep ops for a peer that is catching up. The free space must be at least three
    /// times the disk reserve, which leaves a margin before the disk counts as low (at twice the reserve).
    pub(crate) fn has_capacity_for_backlogs(&self) -> bool {
        self.free.load(Ordering::Relaxed) / 3 >= self.min_free
    }

    /// Whether the disk is still too full for the largest client write that it has rejected. A large write may not fit even while
    /// the whole reserve is free.
    pub(crate) fn lacks_capacity_for_a_write(&self) -> bool {
        let if_met = |needed| (needed <= self.free.load(Ordering::Relaxed)).then_some(0);
        self.needed.fetch_update(Ordering::Relaxed, Ordering::Relaxed, if_met).is_err()
    }

    /// Measures the free space. If the whole reserve is free, also resets the count of the data that
    /// [exempt](SpaceDemand::exempt_growth) writes have added.
    fn check(&self) {
        let free = (self.ask)();
        self.free.store(free, Ordering::Relaxed);
        if free >= self.min_free {
            self.exempt_bytes.store(0, Ordering::Relaxed);
        }
    }
}

/// The thread that measures the free space for a [`DiskReserve`]. The thread ends when this value is dropped.
pub(crate) struct SpaceWatch {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl SpaceWatch {
    pub(crate) fn start(reserve: Arc<DiskReserve>) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("disk-space".to_owned()).spawn(move || {
            let _guard = PanicGuard::new("the check of the disk's space");
            while reserve.min_free > 0 && stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                reserve.check();
            }
        })?;
        Ok(Self { stop, thread })
    }

    /// Stops the thread and waits for its end, so that the thread no longer keeps the store open.
    pub(crate) fn stop(self) {
        drop(self.stop);
        // `join` fails only after a panic, which the thread's `PanicGuard` has already reported.
        let _ = self.thread.join();
    }
}

#[cfg(test)]
mod tests {
    use super::Spender::{ClientWrite, Delete, PeerWrite, Touch, TransferredState};
    use super::*;

    impl DiskReserve {
        fn takes_exempt(&self, bytes: usize, growth: usize) -> bool {
            self.take_for(SpaceDemand { bytes, spender: ClientWrite, exempt_growth: Some(growth) }).is_ok()
        }
    }

    /// A reserve of 100 bytes, the disk's answer, and how often the disk was asked.
    fn reserve(free: u64) -> (DiskReserve, Arc<AtomicU64>, Arc<AtomicU64>) {
        let free = Arc::new(AtomicU64::new(free));
        let asked = Arc::new(AtomicU64::new(0));
        let disk = free.clone();
        let count = asked.clone();
        let ask = move || {
            count.fetch_add(1, Ordering::Relaxed);
            disk.load(Ordering::Relaxed)
        };
        (DiskReserve::new(100, ask), free, asked)
    }

    #[test]
    fn reserve_holds_between_disk_checks() {
        let (reserve, ..) = reserve(130);
        let take = |bytes| reserve.take(bytes, ClientWrite);
        assert_eq!(take(31), Err(DiskReserveReached { free: 130, min_free: 100 }), "too large for what is left");
        assert_eq!(take(20), Ok(()));
        assert_eq!(take(11), Err(DiskReserveReached { free: 110, min_free: 100 }));
        assert_eq!(take(10), Ok(()));
        assert_eq!(take(0), Ok(()), "just as much is left as has to be");
        assert_eq!(take(1), Err(DiskReserveReached { free: 100, min_free: 100 }));
    }

    #[test]
    fn each_spender_leaves_capacity_for_the_next() {
        let (reserve, ..) = reserve(125);
        let shares = [
            (ClientWrite, 25, 100),
            (PeerWrite, 25, 75),
            (Touch, 13, 62),
            (TransferredState, 12, 50),
            (Delete, 25, 25),
        ];
        for (spender, bytes, min_free) in shares {
            assert_eq!(reserve.take(bytes, spender), Ok(()));
            assert_eq!(reserve.take(1, spender), Err(DiskReserveReached { free: min_free, min_free }));
        }
    }

    #[test]
    fn exempt_writes_leave_capacity_for_deletes() {
        let (reserve, ..) = reserve(99);
        assert!(reserve.takes_exempt(62, 0));
        assert!(!reserve.takes_exempt(1, 0));
        assert_eq!(reserve.take(12, Delete), Ok(()));
    }

    #[test]
    fn exempt_writes_add_a_sixteenth_until_the_disk_has_capacity_again() {
        let (reserve, free, _) = reserve(110);
        assert!(reserve.takes_exempt(10, 10), "it does not use the reserve");
        assert!(reserve.takes_exempt(6, 6));
        assert!(!reserve.takes_exempt(1, 1));
        assert!(reserve.takes_exempt(1, 0));
        for bytes in [99, 100] {
            free.store(bytes, Ordering::Relaxed);
            reserve.check();
            assert_eq!(reserve.takes_exempt(6, 6), bytes == 100);
        }
    }

    #[test]
    fn capacity_is_lacking_until_the_refused_write_fits() {
        let (reserve, free, _) = reserve(210);
        assert!(!reserve.lacks_capacity_for_a_write());
        assert!(reserve.take(120, ClientWrite).is_err());
        for (bytes, is_lacking) in [(219, true), (220, false), (210, false)] {
            free.store(bytes, Ordering::Relaxed);
            reserve.check();
            assert_eq!(reserve.lacks_capacity_for_a_write(), is_lacking, "{bytes}");
        }
    }

    #[test]
    fn disk_is_low_below_twice_the_reserve_and_full_without_capacity_for_peers() {
        let (reserve, free, _) = reserve(200);
        let shortage_at = |bytes| {
            free.store(bytes, Ordering::Relaxed);
            reserve.check();
            reserve.shortage(false)
        };
        assert_eq!(shortage_at(200), DiskShortage::Nothing);
        assert_eq!(shortage_at(199), DiskShortage::Low);
        assert_eq!(shortage_at(70), DiskShortage::Low, "no peer has sent anything");
        assert!(reserve.take(10, PeerWrite).is_err());
        assert_eq!(shortage_at(85), DiskShortage::PeerOps);
        assert!(reserve.take(10, PeerWrite).is_ok());
        assert_eq!(shortage_at(70), DiskShortage::Low);
        assert!(reserve.take(30, TransferredState).is_err());
        assert_eq!(shortage_at(99), DiskShortage::PeerOps);
        assert_eq!(shortage_at(100), DiskShortage::Low);
        assert_eq!(shortage_at(99), DiskShortage::Low);
    }

    #[test]
    fn ops_that_fit_during_a_state_transfer_do_not_end_the_shortage() {
        let (reserve, ..) = reserve(90);
        let refuse_and_take = || {
            assert!(reserve.take(20, PeerWrite).is_err());
            assert_eq!(reserve.shortage(false), DiskShortage::PeerOps);
            assert!(reserve.take(1, PeerWrite).is_ok());
            assert_eq!(reserve.shortage(true), DiskShortage::PeerOps);
        };
        refuse_and_take();
        assert_eq!(reserve.shortage(false), DiskShortage::Low, "the transfer was dropped");
        refuse_and_take();
        reserve.record_installed_state();
        assert_eq!(reserve.shortage(true), DiskShortage::Low);
    }

    #[test]
    fn reserve_recovers_at_the_next_periodic_check() {
        let (reserve, free, asked) = reserve(99);
        assert!(reserve.take(0, ClientWrite).is_err());
        free.store(1_000, Ordering::Relaxed);
        assert!(reserve.take(1, ClientWrite).is_err());
        reserve.check();
        assert_eq!(reserve.take(1, ClientWrite), Ok(()));
        assert_eq!(asked.load(Ordering::Relaxed), 2);
        free.store(0, Ordering::Relaxed);
        reserve.check();
        assert!(reserve.take(0, ClientWrite).is_err());
    }

    #[test]
    fn zero_reserve_never_checks_the_disk() {
        let reserve = DiskReserve::new(0, || panic!("it is never asked"));
        assert_eq!(reserve.take(usize::MAX, ClientWrite), Ok(()));
        assert_eq!(reserve.shortage(false), DiskShortage::Nothing);
    }
}
