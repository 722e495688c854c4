//! Walks over elements through their [cache](crate::disk::caches::elements). A walk reads from the engine only the ranges that are
//! not cached, and then adds these ranges to the cache.

use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::format::siblings::EncodedRecord;
use causeway_protocol::types::{ElementRecord, ElementRecords, Name, NameRange, RecordCursor, Siblings, Unreadable};

use super::layout::ElementPrefix;
use super::read::record_damage;
use crate::StorageError;
use crate::disk::caches::cached_range::{Addresses, CachedRange};
use crate::disk::caches::empty_ranges::Listing;
use crate::disk::caches::is_admitted;
use crate::disk::engine::read_versions::ReadVersion;
use crate::disk::engine::{Engine, UserKey, UserValue};

pub(crate) struct CachedWalk<'a> {
    engine: &'a Engine,
    version: &'a ReadVersion,
    prefix: ElementPrefix,
    is_reverse: bool,
    subrange: Option<WalkedRange<'a>>,
    /// The element names (as bytes) that remain to be walked after `subrange`.
    rest: Addresses,
    /// The records that this walk has read from the engine, and not yet given to the cache.
    passed: CachedRange,
    /// The range of element names that this walk has yet to add to the cache. It covers the records that were read but not cached
    /// yet, and the unread rest of the current subrange. `None` if the walk has stopped caching for this subrange.
    uncached: Option<Addresses>,
    /// Whether the walk caches its records even if the cache is full.
    is_read_ahead: bool,
}

enum WalkedRange<'a> {
    Cached {
        cached_range: Arc<CachedRange>,
        current: usize,
        left: Range<usize>,
    },
    Stored {
        current: Option<(UserKey, UserValue)>,
        left: Box<dyn Iterator<Item = Result<(UserKey, UserValue), StorageError>> + 'a>,
    },
}

/// Splits `range` at `bound`. Returns the side that a walk passes first, and leaves the other side in `range`.
fn take_until(range: &mut Addresses, bound: Vec<u8>, is_reverse: bool) -> Addresses {
    if is_reverse {
        bound.clone()..std::mem::replace(&mut range.end, bound)
    } else {
        std::mem::replace(&mut range.start, bound.clone())..bound
    }
}

/// Returns the range bound that lies directly after `address`, in the direction of the walk.
fn bound_after(address: &[u8], is_reverse: bool) -> Vec<u8> {
    if is_reverse { address.into() } else { [address, &[0]].concat() }
}

impl<'a> CachedWalk<'a> {
    /// Returns `None` if the cache can't serve this read.
    pub(crate) fn new(engine: &'a Engine, version: &'a ReadVersion, key: &str, names: &NameRange) -> Option<Self> {
        let prefix = ElementPrefix::new(key);
        if names.has_tombstones || names.life.is_some() || !version.elements.is_settled(&prefix) {
            return None;
        }
        let rest = ElementPrefix::addresses(names);
        let is_reverse = names.is_reverse;
        Some(Self {
            engine,
            version,
            prefix,
            is_reverse,
            subrange: None,
            rest,
            passed: CachedRange::default(),
            uncached: None,
            is_read_ahead: false,
        })
    }

    pub(crate) fn whole_records(mut self) -> ElementRecords<'a> {
        let mut next = move || self.advance()?.then(|| self.whole()).transpose();
        Box::new(std::iter::from_fn(move || next().transpose()))
    }

    /// Reads up to `records` records into the cache. Stops at a record that is already cached or too large. Ignores an error,
    /// because the read that needs the record will get the same error.
    pub(crate) fn read_ahead(mut self, records: usize) {
        self.is_read_ahead = true;
        for _ in 0..records {
            if self.advance() != Ok(true) || self.uncached.is_none() {
                break;
            }
        }
    }

    /// Goes to the next record. Returns `false` at the end.
    #[inline]
    fn advance(&mut self) -> Result<bool, Unreadable> {
        loop {
            let has_record = match &mut self.subrange {
                Some(WalkedRange::Cached { current, left, .. }) => {
                    let next = if self.is_reverse { left.next_back() } else { left.next() };
                    next.map(|next| *current = next).is_some()
                }
                // A cached range must not span a record that could not be read.
                _ => self.advance_in_engine().inspect_err(|_| self.uncached = None)?,
            };
            if has_record {
                return Ok(true);
            }
            self.subrange = self.next_subrange();
            if self.subrange.is_none() {
                return Ok(false);
            }
        }
    }

    #[inline(never)]
    fn advance_in_engine(&mut self) -> Result<bool, Unreadable> {
        let Some(WalkedRange::Stored { current, left }) = &mut self.subrange else { return Ok(false) };
        *current = left.next().transpose()?;
        let Some((stored, encoding)) = current else {
            if let Some(addresses) = self.uncached.take() {
                self.keep(addresses);
            }
            return Ok(false);
        };
        EncodedRecord::open(encoding).map_err(|error| record_damage(&self.engine.reader, &self.prefix, error))?;
        if encoding.len() > CachedRange::MAX_RECORD_BYTES {
            // This record is too large to cache. The walk does not cache the rest of the subrange either, because that would leave a
            // hole between two cached ranges, and each hole costs later walks a seek in the engine.
            self.uncached = None;
        } else if self.uncached.is_some() {
            self.passed.push(self.prefix.address(stored), encoding, self.is_reverse);
            if self.passed.used_bytes() >= CachedRange::FULL_BYTES {
                self.keep_passed();
            }
        }
        Ok(true)
    }

    #[inline]
    fn current(&self) -> (&[u8], EncodedRecord<'_>) {
        match &self.subrange {
            Some(WalkedRange::Cached { cached_range, current, .. }) => cached_range.record(*current),
            Some(WalkedRange::Stored { current: Some((stored, encoding)), .. }) => {
                (self.prefix.address(stored), EncodedRecord::reopen(encoding))
            }
            _ => unreachable!("the walk has advanced to a record"),
        }
    }

    fn whole(&self) -> Result<(Name, Siblings), Unreadable> {
        let (address, record) = self.current();
        let reader = &self.engine.reader;
        let name =
            Name::from_bytes(address).ok_or_else(|| record_damage(reader, &self.prefix, "its address is invalid"))?;
        Ok((name, record.siblings().map_err(|error| record_damage(reader, &self.prefix, error))?))
    }

    #[inline(never)]
    fn next_subrange(&mut self) -> Option<WalkedRange<'a>> {
        let Self { engine, version, is_reverse, ref prefix, ref mut rest, .. } = *self;
        if rest.is_empty() {
            return None;
        }
        let uncached = match engine.element_cache.first_in(prefix, rest, is_reverse, version.seqno) {
            None => std::mem::take(rest),
            Some(ahead) if is_reverse && ahead.addresses.end < rest.end => {
                take_until(rest, ahead.addresses.end.clone(), true)
            }
            Some(ahead) if !is_reverse && ahead.addresses.start > rest.start => {
                take_until(rest, ahead.addresses.start.clone(), false)
            }
            Some(cached_range) => {
                let left = cached_range.indexes(rest);
                match is_reverse {
                    true => rest.end.clone_from(&cached_range.addresses.start),
                    false => rest.start.clone_from(&cached_range.addresses.end),
                }
                return Some(WalkedRange::Cached { cached_range, current: 0, left });
            }
        };
        let read = move |subrange: Range<&[u8]>| engine.reader.range(version, subrange, is_reverse);
        let keys = prefix.stored(&uncached);
        let is_kept =
            self.is_read_ahead || !engine.element_cache.is_full() || is_admitted(&engine.directory.read_speed);
        self.uncached = is_kept.then_some(uncached);
        self.passed.clear();
        let left = Box::new(Listing::new(engine.element_gaps.clone(), keys, is_reverse, version.seqno, read));
        Some(WalkedRange::Stored { current: None, left })
    }

    /// Caches the records that the walk has read from the engine and not cached yet. The cached range ends with the last of these
    /// records.
    fn keep_passed(&mut self) {
        if let Some(last) = self.passed.last_pushed(self.is_reverse)
            && let Some(uncached) = &mut self.uncached
        {
            let addresses = take_until(uncached, bound_after(last, self.is_reverse), self.is_reverse);
            self.keep(addresses);
        }
    }

    fn keep(&mut self, addresses: Addresses) {
        self.engine.element_cache.keep(&self.prefix, self.passed.take(addresses), self.version.seqno);
    }
}

impl RecordCursor for CachedWalk<'_> {
    fn next(&mut self) -> Result<Option<ElementRecord<'_>>, Unreadable> {
        if !self.advance()? {
            return Ok(None);
        }
        let (address, record) = self.current();
        if let Some(plain) = record.plain_at(address) {
            return Ok(Some(ElementRecord::Plain(address, plain)));
        }
        self.whole().map(|(name, record)| Some(ElementRecord::Whole(name, record)))
    }

    fn count(&mut self) -> Result<u64, Unreadable> {
        let mut count = 0;
        while self.advance()? {
            count += 1;
            if let Some(WalkedRange::Cached { left, .. }) = &mut self.subrange {
                count += std::mem::take(left).len() as u64;
            }
        }
        Ok(count)
    }
}

impl Drop for CachedWalk<'_> {
    fn drop(&mut self) {
        self.keep_passed();
    }
}
