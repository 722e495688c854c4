//! The planted bugs that only mixed schedules, or those with caches, can find.

use crate::bugs::{Bug, WRITE, bug};
use crate::extended::REAPING;

const CACHES: &str = "src/protocol/replica/caches.rs";
const CAUSES: &str = "src/protocol/types/transaction/causes.rs";
const DATABASES: &str = "src/protocol/types/record/database_set.rs";
const INCOMING: &str = "src/protocol/replica/state_transfer/incoming.rs";
const INVALIDATION: &str = "src/protocol/replica/invalidation.rs";
const LINK: &str = "src/protocol/replica/link.rs";
const LINK_CACHES: &str = "src/protocol/replica/link/caches.rs";
const LOG: &str = "src/protocol/replica/log.rs";
const STABLE: &str = "src/protocol/types/view/stable.rs";

pub(crate) const CACHE_BUGS: &[Bug] = &[
    bug("http-write-skips-its-sync", WRITE).replace("if «!may_skip_sync» {", "false"),
    bug("any-key-skips-its-sync", CACHES).replace("all(|entry| «self.has_key(&entry.key)»)", "true"),
    bug("one-node-makes-a-cache", DATABASES).replace("«self.0 & other.0»", "self.0 | other.0"),
    bug("unsynced-ops-of-a-peer-count", LINK).replace("«peer_state.synced.as_ref()».unwrap_or", "None"),
    bug("sync-covers-later-commits", LOG).replace("«synced.position < self.applied.position»", "false"),
];

pub(crate) const INVALIDATION_BUGS: &[Bug] = &[
    bug("missing-key-gets-no-mark", CAUSES)
        .replace("if «self.op.invalidated.has_key(key)» &&", "had_value && self.op.invalidated.has_key(key)"),
    bug("later-write-drops-the-mark", CAUSES).replace(
        "Some(earlier) if earlier.source.cause == self.cause => «earlier.source»,",
        "DraftSource { invalidation: None, ..earlier.source }",
    ),
    bug("eviction-invalidates", INVALIDATION)
        .replace("«entry.invalidation.is_some()» && leaves_value()", "entry.is_delete()"),
    bug("each-invalidation-cleans-up", INVALIDATION).replace("is_some() && «leaves_value()»", "true"),
    bug("own-value-comes-back-for-good", INVALIDATION).replace("(«has_come_back» && !is_postponed)", "false"),
    bug("suspect-value-is-continued", INVALIDATION)
        .replace("«replaces_unread || replaces_suspect(&entry.replaces, &before.siblings)»", "false"),
    bug("elements-are-not-searched", INVALIDATION)
        .replace("«self.merged_in(database_of(key)).is_some()» && !siblings", "false"),
    bug("new-collection-goes-with-a-found-one", INVALIDATION)
        .replace("«search.may_hide_suspect(key, &siblings)» ||", "!siblings.element_counts.is_empty()"),
    // Only a search before the flush finds a key that has no stale write, and so must stay.
    bug("new-collection-goes-with-a-found-one", INVALIDATION).replace("«self.vector != *before»", "true"),
    bug("search-ends-a-later-flush", INVALIDATION)
        .replace("«walked.flushed.get(database) != Some(ops)»", "!walked.flushed.contains_key(database)"),
    bug("restart-forgets-suspects", LOG).replace("suspects: «self.suspects.clone()»", "Suspects::default()"),
    bug("state-makes-no-suspects", INCOMING).replace("merged: «Some(self.vector.clone())»", "None"),
];

pub(crate) const MIXED_BUGS: &[Bug] = &[
    bug("unheard-member-confirms-a-cache", LINK_CACHES).replace("confirmed: «self.common_caches()»", "undisputed"),
    bug("unheard-member-disputes-a-cache", LINK_CACHES)
        .replace("«of_heard_peers.unwrap_or(named)»", "if self.links.iter().all(|link| link.progress.is_some()) { of_heard_peers.unwrap_or(named) } else { self.common_caches() }"),
    bug("postponed-clean-up-is-dropped", INVALIDATION).replace("«self.postponed.union(caches)»", "self.postponed"),
    bug("removal-skips-an-unheard-member", REAPING).replace("«Some(least.min(peer?))»", "Some(peer.map_or(least, |peer| least.min(peer)))"),
    bug("outage-counts-as-a-wait", REAPING).replace("is_low && «has_waited» &&", "true"),
    bug("freeze-counts-as-a-wait", REAPING).replace("> «FREEZE_MS» {", "u64::MAX"),
    bug("removal-is-forced-on-any-disk", REAPING).replace("= «is_low» &&", "true"),
    bug("new-disk-speaks-for-the-old-one", STABLE).replace("«self.writers.contains(&reset.shard.origin)»", "true"),
];
