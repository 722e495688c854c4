//! The planted bugs that only the schedules for HyperLogLogs can find.

use crate::bugs::{Bug, at, one};
use crate::extended::KEY_WRITE;

const VIEW: &str = "src/protocol/types/view/hyperloglog.rs";

pub(crate) const HYPERLOGLOG_BUGS: &[Bug] = &[
    one("newest-hyperloglog-wins", &[at(VIEW, "if «strings.clone().count() < 2» {", "true")]),
    one("expired-hyperloglog-is-united", &[at(VIEW, "«head.meta().since >= life.since»", "true")]),
    one("expire-is-lost-to-pfadd", &[at(KEY_WRITE, "|| «value.is_hyperloglog()»", "false")]),
    one("new-hyperloglog-continues-the-old", &[at(KEY_WRITE, "«write.is_continued»", "true")]),
];
