//! The rare situations that a long run must contain.

use clap::ValueEnum;

use crate::schedule::ScheduleKind;

pub(crate) fn situations(kind: ScheduleKind) -> &'static [&'static str] {
    match kind {
        ScheduleKind::Faults => OF_FAULTS,
        ScheduleKind::Links => &[
            "call relayed",
            "bundle taken twice",
            "handover: stop",
            "handover: serves fewer",
            "only voter",
            "write apart",
            "write apart at a peer",
            "connected again",
            "history judged",
            "history excused",
        ],
        ScheduleKind::PowerCuts => &[
            "entry applied early",
            "shown ops lost",
            "recovered through a primary",
            "recovered without a primary",
            "retired journal recovered",
            "batch sent again in a later term",
            "history judged",
        ],
        ScheduleKind::Superseded => &[
            "superseded group returns",
            "lost group writes",
            "group left for a rival",
            "doomed group left",
            "write answered",
            "history judged",
            "history excused",
        ],
        ScheduleKind::Rivals => {
            &["operator ends one of two groups", "lost group writes", "group left for a rival", "history judged"]
        }
        ScheduleKind::Undone => &["removal undone", "doomed group left", "append in conflict", "history judged"],
    }
}

pub(crate) fn is_listed(situation: &str) -> bool {
    ScheduleKind::value_variants().iter().any(|kind| situations(*kind).contains(&situation))
}

const OF_FAULTS: &[&str] = &[
    // Clients.
    "write answered",
    "write refused",
    "write without a client",
    "write apart",
    "write apart at a peer",
    "write before the last node has the setting",
    "write of a node without peers",
    "batch sent again in a later term",
    "batch taken back",
    "command of several ops answered",
    "large reply fetched",
    "in doubt: majority lost",
    "in doubt: entries skipped",
    "in doubt: large reply lost",
    "in doubt: half done",
    "history judged",
    "history excused",
    "primary within five seconds of a fault",
    // Calls.
    "request lost",
    "answer lost",
    "large message lost",
    "request arrives after its timeout",
    "call ends with its caller",
    "append taken in part",
    "append in conflict",
    "snapshot taken",
    "snapshot declined",
    "call relayed",
    "bundle declined",
    "bundle taken twice",
    // Disks.
    "journal torn",
    "journal write lost",
    "journal write failed",
    "commit lost",
    "commit failed",
    "committed ops without room",
    "disk wiped",
    "two disks lost at once",
    "all nodes restored",
    "directory rolled back",
    // Members.
    "joint voters applied",
    "voters equal a changed list",
    "doomed group left",
    "group founded",
    "handover: hung disk",
    "handover: writes not taken",
    "handover: stop",
    "handover: unfit",
    "handover: other list",
    "handover: not reached",
    // Edges.
    "node wrongly removed by one peer",
    "removed majority returns",
    "write apart beside a node that is behind",
    "time judged at a primary with a wrong clock",
];

/// Words of the product's log, and the situation that they show. No verdict depends on them.
pub(crate) const LOGGED: [(&str, &str); 10] = [
    ("more voters reach that node", "handover: serves fewer"),
    ("joins another Raft group", "group left for a rival"),
    ("leaves its Raft group", "doomed group left"),
    ("creates a Raft group", "group founded"),
    ("because its disk accepts no writes", "handover: hung disk"),
    ("does not accept its writes", "handover: writes not taken"),
    ("because it is stopping", "handover: stop"),
    ("because it is draining", "handover: unfit"),
    ("don't reach it", "handover: not reached"),
    ("another CAUSEWAY_PEERS", "handover: other list"),
];
