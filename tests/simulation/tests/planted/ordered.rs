//! The planted bugs that only schedules for ordered databases can find.

use crate::bugs::{Bug, bug};

const CHOICE: &str = "src/protocol/roles/mod.rs";
const HANDOVER: &str = "src/protocol/roles/handover.rs";

pub(crate) const ORDERED_BUGS: &[Bug] = &[
    // The five rules of the handover. The third has two halves.
    bug("reply-without-the-primarys-ops", HANDOVER).replace("«own.include(primary)»", "true"),
    bug("reply-without-a-witness", HANDOVER).replace("«handover.unwitnessed(view)»", "ReplyVerdict::Send"),
    bug("tenure-begins-without-followers", HANDOVER).replace("«self.is_settled() && view.is_apart(report)»", "true"),
    bug("tenure-begins-without-their-ops", HANDOVER).replace("«held.include(&order.had)»", "true"),
    bug("old-answer-awaited", HANDOVER).replace("«self.ticket != Some(ticket)»", "false"),
    bug("report-of-an-old-tenure-counts", HANDOVER)
        .replace("«peer.followed() == Some(tenure)»", "peer.followed().is_some_and(|it| it.node == tenure.node)"),
    // Drains and stops.
    bug("open-writes-not-finished", HANDOVER).replace("«self.open_writes == 0» && !needs_witness", "true"),
    bug("refusal-not-awaited", HANDOVER).replace("«now.since(since) >= REFUSAL_MS»", "true"),
    // Cuts.
    bug("primary-followed-one-way", CHOICE).replace("self.orders(node) && «self.is_linked(node)»", "true"),
    bug("other-side-awaited", HANDOVER).replace("«self.is_settled() && view.is_apart(report)»", "false"),
    bug("old-reports-believed", HANDOVER).replace("«self.updated.since(self.reach_changed) >= SETTLE_MS»", "true"),
    bug("old-reports-believed", HANDOVER).replace("«self.updated.since(self.reach_changed) >= timeout_ms»", "true"),
    bug("tenure-outlasts-its-majority", HANDOVER).replace("«order.boot.wrapping_add(1)»", "order.boot"),
];
