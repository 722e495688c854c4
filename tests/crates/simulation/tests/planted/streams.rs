//! The planted bugs that only schedules for streams can find.

use crate::bugs::{Bug, bug};

const ID: &str = "src/protocol/types/record/stream/id.rs";
const LEGACY: &str = "src/protocol/types/record/legacy/mod.rs";
const NOTES: &str = "src/protocol/types/record/stream/notes.rs";
const DELIVERY: &str = "src/protocol/types/transaction/stream/delivery.rs";
const GROUPS: &str = "src/protocol/types/transaction/stream/groups.rs";
const STREAM: &str = "src/protocol/types/transaction/stream/mod.rs";

pub(crate) const STREAM_BUGS: &[Bug] = &[
    bug("nodes-share-stream-ids", ID).replace("«u64::from(node.0)»", "0"),
    bug("lanes-of-earlier-processes-ignored", STREAM).replace("«recent.has_old_lanes»", "false"),
    bug("group-passes-the-end-of-a-lane", DELIVERY).replace("«self.lane.last <= reached»", "false"),
    bug("concurrent-delivery-forgotten", NOTES).replace("«self.positions.merged(&other.positions)»", "other.positions"),
    bug("removed-group-moves-the-new-one", GROUPS).replace("«values.iter().any(is_current)»", "false"),
    bug("read-keeps-a-removed-group", LEGACY).replace("«self.creation() == 0»", "true"),
];
