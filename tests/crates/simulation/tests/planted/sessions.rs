//! The planted bugs of session databases. Each is a simpler rule than the one that holds.

use crate::bugs::{Bug, bug};
use crate::extended::REAPING;

const CREATION_DOTS: &str = "src/protocol/types/record/creation_dots.rs";
const COLLECTION: &str = "src/protocol/types/write/collection.rs";
const GARBAGE: &str = "src/protocol/types/view/garbage.rs";
const KEYSPACE: &str = "src/protocol/types/transaction/keyspace.rs";
const MERGE: &str = "src/protocol/replica/state_transfer/merge.rs";
const SESSION: &str = "src/protocol/types/write/session.rs";

pub(crate) const SESSION_BUGS: &[Bug] = &[
    bug("birth-is-a-sibling", CREATION_DOTS).replace(
        "        «self.record_if_ended(position)»;",
        "self.creation_dots = self.creation_dots.iter().filter(|creation_dot| self.get(*creation_dot).is_some()).collect()",
    ),
    bug("only-stale-siblings-are-hidden", CREATION_DOTS).replace(
        "«self.iter().any(|sibling| self.is_stale(sibling))»",
        "!self.is_empty() && self.stale().count() == self.len()",
    ),
    bug("delete-and-write-are-an-overwrite", KEYSPACE)
        .replace("let follows_delete = «earlier.has_deleted()»;", "false"),
    bug("write-names-one-birth", SESSION).replace("«kept.clone()»", "kept.iter().take(1).collect()"),
    bug("new-hash-keeps-hidden-fields", COLLECTION).replace(
        "changes.continued = None;\n    «remove_collections(entry, Some(&changes))»?;",
        "if entry.siblings.is_ended() { Ok(()) } else { remove_collections(entry, Some(&changes)) }",
    ),
    bug("write-to-an-ended-key-ends-births", SESSION)
        .replace("= if «follows_delete» {", "follows_delete || key.is_ended()"),
    bug("session-is-removed-without-all", REAPING)
        .replace("«time.of_past(peer.shared()?)»", "Some(self.cluster_time())"),
    bug("merge-unites-births", MERGE).replace(
        "«self.merge_creation_dots(&own.creation_dots, &theirs.creation_dots)»",
        "own.creation_dots.iter().chain(theirs.creation_dots.iter()).collect()",
    ),
    bug("ended-key-stays", GARBAGE).replace("&& («is_settled» ||", "key.ended_at().is_none()"),
];
