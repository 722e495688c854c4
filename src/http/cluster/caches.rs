//! The cache databases of a node, as `/status` and `/cluster` show them.

use causeway_protocol::format::report::CacheReport;
use causeway_protocol::replica::DatabaseSet;
use serde::Serialize;
use utoipa::ToSchema;

/// The cache databases of a node. The counts begin at its start.
#[derive(Serialize, PartialEq, ToSchema)]
#[schema(as = Caches)]
pub(super) struct CachesView {
    /// The databases that all members last reported as caches.
    databases: Vec<usize>,
    /// The other databases that the node's settings name as caches. They are active-active databases until all members agree.
    differing: Vec<usize>,
    /// The size of the keys and values.
    bytes: u64,
    /// Its limit. That is below the setting while the disk is nearly full.
    max_bytes: u64,
    /// Reads over the Redis protocol that found a key.
    hits: u64,
    misses: u64,
    /// The keys that any node has evicted.
    evicted_keys: u64,
}

impl From<CacheReport> for CachesView {
    fn from(CacheReport { configured, common, bytes, max_bytes, hits, misses, evicted_keys }: CacheReport) -> Self {
        let [databases, differing] = [common, configured & !common].map(|bits| DatabaseSet(bits).numbers().collect());
        Self { databases, differing, bytes, max_bytes, hits, misses, evicted_keys }
    }
}
