//! The planted bugs that only schedules with caches can find.

use crate::bugs::{Bug, WRITE, bug};

const CACHES: &str = "src/protocol/replica/caches.rs";
const LINK: &str = "src/protocol/replica/link.rs";
const LOG: &str = "src/protocol/replica/log.rs";

pub(crate) const CACHE_BUGS: &[Bug] = &[
    bug("http-write-skips-its-sync", WRITE).replace("if «!may_skip_sync» {", "false"),
    bug("any-key-skips-its-sync", CACHES).replace("all(|entry| «self.has_key(&entry.key)»)", "true"),
    bug("one-node-makes-a-cache", CACHES).replace("«self.0 & other.0»", "self.0 | other.0"),
    bug("unsynced-ops-of-a-peer-count", LINK).replace("«statement.synced.as_ref()».unwrap_or", "None"),
    bug("sync-covers-later-commits", LOG).replace("«synced.position < self.applied.position»", "false"),
];
