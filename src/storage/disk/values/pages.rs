//! Reads chunks of large values. A stored checksum covers a whole value, so the first read of a chunk reads and checks the whole
//! value, and adds its *pages* to a cache. For a value in a [value file](super::value_files), the cache has the checksum of each
//! page, and later reads fetch only the pages that they need. The engine can't read a chunk of a value in a table, so for such a
//! value the cache has the bytes of the pages.
//!
//! The cache identifies a value by its key and by the dot of the op that wrote it. That value never changes, so no entry becomes
//! stale.

use std::ops::Range;
use std::sync::Arc;

use causeway_protocol::causality::Dot;
use causeway_protocol::format::siblings::ValuePointer;
use causeway_protocol::types::{Key, StringChunk};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;

use super::value_files::ValueFiles;

const PAGE_BYTES: usize = 16 << 10;

pub(crate) struct PagedValue {
    pub(crate) key: Key,
    pub(crate) dot: Dot,
    /// Where the value lies in a value file; `None` if it is stored in a table of the LSM tree.
    pub(crate) pointer: Option<ValuePointer>,
}

impl PagedValue {
    fn page(&self, index: usize) -> PageId {
        PageId { dot: self.dot, key: self.key.clone(), index }
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct PageId {
    dot: Dot,
    key: Key,
    index: usize,
}

#[derive(Clone)]
enum CachedPage {
    Checksum(u32),
    Bytes(Arc<[u8]>),
}

struct PageWeighter;

impl Weighter<PageId, CachedPage> for PageWeighter {
    fn weight(&self, id: &PageId, page: &CachedPage) -> u64 {
        let bytes = if let CachedPage::Bytes(bytes) = page { bytes.len() } else { 0 };
        (2 * size_of::<(PageId, CachedPage)>() + id.key.len() + bytes) as u64
    }
}

pub(crate) struct PageCache(Mutex<Cache<PageId, CachedPage, PageWeighter>>);

impl PageCache {
    pub(crate) fn new(bytes: u64) -> Self {
        let estimate = usize::try_from(bytes).unwrap_or(usize::MAX) / PAGE_BYTES;
        Self(Cache::with_weighter(estimate, bytes, PageWeighter).into())
    }

    /// Returns the pages that cover `range`. Returns `None` if a page is not cached, can't be read, or fails its checksum. The caller
    /// then reads the whole value, which reports any damage.
    pub(crate) fn read(&self, files: &ValueFiles, value: &PagedValue, range: Range<usize>) -> Option<StringChunk> {
        let indexes = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        let pages: Vec<_> = indexes.clone().map(|index| self.page(files, value, index)).collect::<Option<_>>()?;
        let bytes = if let [only] = &pages[..] { only.clone() } else { pages.concat().into() };
        Some(StringChunk { offset: indexes.start * PAGE_BYTES, bytes })
    }

    fn page(&self, files: &ValueFiles, value: &PagedValue, index: usize) -> Option<Arc<[u8]>> {
        let cached = self.0.lock().get(&value.page(index))?.clone();
        match cached {
            CachedPage::Bytes(bytes) => Some(bytes),
            CachedPage::Checksum(checksum) => {
                let whole = value.pointer?;
                let start = index * PAGE_BYTES;
                let length = PAGE_BYTES.min((whole.length as usize).checked_sub(start)?) as u32;
                let page = ValuePointer { offset: whole.offset + start as u64, length, checksum, ..whole };
                files.read(&value.key, page).ok().map(Arc::from)
            }
        }
    }

    /// Adds all pages of a value to the cache. The caller must have verified the checksum of `whole`.
    pub(crate) fn keep(&self, value: &PagedValue, whole: &[u8]) {
        for (index, bytes) in whole.chunks(PAGE_BYTES).enumerate() {
            let page = match value.pointer {
                Some(_) => CachedPage::Checksum(crc32fast::hash(bytes)),
                None => CachedPage::Bytes(bytes.into()),
            };
            self.0.lock().insert(value.page(index), page);
        }
    }
}
