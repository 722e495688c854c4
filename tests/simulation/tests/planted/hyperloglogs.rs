//! The planted bugs that only the schedules for HyperLogLogs can find.

use crate::bugs::{Bug, bug};
use crate::extended::KEY_WRITE;

const VIEW: &str = "src/protocol/types/view/hyperloglog.rs";

pub(crate) const HYPERLOGLOG_BUGS: &[Bug] = &[
    bug("newest-hyperloglog-wins", VIEW).replace("if «strings.clone().count() < 2» {", "true"),
    bug("expired-hyperloglog-is-united", VIEW).replace("«head.meta().since >= life.since»", "true"),
    bug("expire-is-lost-to-pfadd", KEY_WRITE).replace("|| «value.is_hyperloglog()»", "false"),
    bug("new-hyperloglog-continues-the-old", KEY_WRITE).replace("«write.is_continued»", "true"),
];
