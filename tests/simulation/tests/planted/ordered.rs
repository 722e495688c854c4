//! The planted bugs that only schedules for ordered databases can find.

use crate::bugs::{Bug, at, one};

const CHOICE: &str = "src/protocol/roles/mod.rs";
const HANDOVER: &str = "src/protocol/roles/handover.rs";

pub(crate) const ORDERED_BUGS: &[Bug] = &[
    // The five rules of the handover. The third has two halves.
    one("reply-without-the-primarys-ops", &[at(HANDOVER, "«own.include(primary)»", "true")]),
    one("reply-without-a-witness", &[at(HANDOVER, "«handover.unwitnessed(view)»", "ReplyVerdict::Send")]),
    one("tenure-begins-without-followers", &[at(HANDOVER, "«self.is_settled() && view.is_apart(report)»", "true")]),
    one("tenure-begins-without-their-ops", &[at(HANDOVER, "«held.include(&order.had)»", "true")]),
    one("old-answer-awaited", &[at(HANDOVER, "«self.ticket != Some(ticket)»", "false")]),
    one(
        "report-of-an-old-tenure-counts",
        &[at(
            HANDOVER,
            "«peer.followed() == Some(tenure)»",
            "peer.followed().is_some_and(|it| it.node == tenure.node)",
        )],
    ),
    // Drains and stops.
    one("open-writes-not-finished", &[at(HANDOVER, "«self.open_writes == 0» && !needs_witness", "true")]),
    one("refusal-not-awaited", &[at(HANDOVER, "«now.since(since) >= REFUSAL_MS»", "true")]),
    // Cuts.
    one("primary-followed-one-way", &[at(CHOICE, "self.orders(node) && «self.is_linked(node)»", "true")]),
    one("other-side-awaited", &[at(HANDOVER, "«self.is_settled() && view.is_apart(report)»", "false")]),
    Bug {
        name: "old-reports-believed",
        places: &[
            at(HANDOVER, "«self.updated.since(self.reach_changed) >= SETTLE_MS»", "true"),
            at(HANDOVER, "«self.updated.since(self.reach_changed) >= timeout_ms»", "true"),
        ],
    },
    one("tenure-outlasts-its-majority", &[at(HANDOVER, "«order.boot.wrapping_add(1)»", "order.boot")]),
];
