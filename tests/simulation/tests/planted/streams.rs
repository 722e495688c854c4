//! The planted bugs that only schedules for streams can find.

use crate::bugs::{Bug, at, one};

const ID: &str = "src/protocol/types/record/stream/id.rs";
const LEGACY: &str = "src/protocol/types/record/legacy/mod.rs";
const NOTES: &str = "src/protocol/types/record/stream/notes.rs";
const DELIVERY: &str = "src/protocol/types/transaction/stream/delivery.rs";
const GROUPS: &str = "src/protocol/types/transaction/stream/groups.rs";
const STREAM: &str = "src/protocol/types/transaction/stream/mod.rs";

pub(crate) const STREAM_BUGS: &[Bug] = &[
    one("nodes-share-stream-ids", &[at(ID, "«u64::from(node.0)»", "0")]),
    one("lanes-of-earlier-processes-ignored", &[at(STREAM, "«recent.has_archive»", "false")]),
    one("group-passes-the-end-of-a-lane", &[at(DELIVERY, "«self.lane.last <= reached»", "false")]),
    one("concurrent-delivery-forgotten", &[at(NOTES, "«self.positions.merged(&other.positions)»", "other.positions")]),
    one("removed-group-moves-the-new-one", &[at(GROUPS, "«values.iter().any(is_current)»", "false")]),
    one("read-keeps-a-removed-group", &[at(LEGACY, "«self.creation() == 0»", "true")]),
];
