//! The planted bugs of the consensus group, which the simulation in `tests/crates/consensus` finds. Each breaks one rule.

use crate::bugs::{Bug, bug};

const CLUSTER_CLOCK: &str = "src/protocol/replica/cluster_clock.rs";
const TENTATIVE: &str = "src/protocol/replica/tentative.rs";
const CONTEXT: &str = "src/consensus/context.rs";
const DRIVER: &str = "src/consensus/driver.rs";
const EARLY_APPLY: &str = "src/consensus/early_apply.rs";
const FORMING: &str = "src/consensus/rules/forming.rs";
const GROUP: &str = "src/consensus/group.rs";
const INBOUND: &str = "src/consensus/inbound.rs";
const JOURNAL: &str = "src/consensus/journal.rs";
const LEADERSHIP: &str = "src/consensus/leadership.rs";
const LIFECYCLE: &str = "src/consensus/lifecycle.rs";
const LOG: &str = "src/consensus/log.rs";
const MACHINE: &str = "src/consensus/machine.rs";
const MEMBER: &str = "src/consensus/member.rs";
const MEMBERSHIP: &str = "src/consensus/rules/membership.rs";
const OPEN_BATCHES: &str = "src/consensus/open_batches.rs";
const PROPOSER: &str = "src/consensus/proposer.rs";
const RECOVERY: &str = "src/consensus/recovery.rs";
const REMOVALS: &str = "src/protocol/replica/members.rs";
const REPORTS: &str = "src/consensus/reports.rs";
const RIVALRY: &str = "src/consensus/rules/rivalry.rs";
const SIDE: &str = "src/consensus/rules/side.rs";
const GROUP_STATE: &str = "src/consensus/rules/group_state.rs";
const SUBMISSION: &str = "src/consensus/submission.rs";
const TERM: &str = "src/consensus/term.rs";
const WATCHDOG: &str = "src/consensus/watchdog.rs";

/// The bugs, and the options of the simulator that find them.
pub(crate) const CONSENSUS_SUITES: [(&[Bug], &[&str]); 6] = [
    (FAULTS_BUGS, &[]),
    (LINKS_BUGS, &["--kind", "links"]),
    (POWER_CUT_BUGS, &["--kind", "power-cuts"]),
    (SUPERSEDED_BUGS, &["--kind", "superseded"]),
    (RIVALS_BUGS, &["--kind", "rivals"]),
    (UNDONE_BUGS, &["--kind", "undone"]),
];

const FAULTS_BUGS: &[Bug] = &[
    // Propose and apply. Two guards keep a draft in its term, and each covers the other.
    bug("draft-proposed-in-a-later-term", PROPOSER)
        .replace("«WriteOption::expect_leader(term)»", "WriteOption::default()"),
    bug("draft-proposed-in-a-later-term", TERM).replace(
        "«*self.member.leading.lock() = None»",
        "self.proposer.detach_all(); *self.member.leading.lock() = None",
    ),
    bug("draft-before-the-blank-entry", TERM).replace("|| «!has_begun» ||", "false"),
    bug("entry-applied-before-it-is-durable", MACHINE)
        .replace("«timeout(REDELIVERY, context.until_has(&wanted)).await.is_ok()»", "true"),
    bug("vote-granted-before-it-is-durable", JOURNAL)
        .replace("«self.0.flush().await»", "self.0.when_written(|| {}); Ok(())"),
    bug("entry-taken-before-it-is-durable", JOURNAL).replace(
        "«self.0.when_written(move || callback.io_completed(Ok(())))»",
        "callback.io_completed(Ok(())); self.0.when_written(|| {})",
    ),
    // Origin.
    bug("terms-share-an-incarnation", PROPOSER).replace("random: «context.random()» }", "7"),
    bug("ops-of-a-term-share-an-id", TENTATIVE).replace("position: «self.writer.writes»", "0"),
    // Dependencies.
    bug("entry-taken-without-its-dependencies", INBOUND).replace("«has_dependencies(writes, before, view)»", "true"),
    bug("old-entry-forgets-its-ops", LOG).replace("let vector = «writes.vector_after()»", "writes.vector.clone()"),
    bug("primary-lacks-the-dependencies", PROPOSER)
        .replace("«context.until_on_disk(&writes.vector.above(&in_log).collect()).await»", "()"),
    bug("snapshot-taken-without-its-ops", INBOUND).replace(
        "«timeout(DEPENDENCY_TIMEOUT, member.state.context.until_on_disk(&snapshot.vector)).await.ok()?»",
        "()",
    ),
    bug("batch-runs-without-what-its-client-has-read", LEADERSHIP)
        .replace("«timeout(DEPENDENCY_TIMEOUT, self.context.until_has(&vector)).await.is_err()»", "false"),
    // Replies.
    bug("batch-sent-again-after-a-snapshot", OPEN_BATCHES)
        .replace("self.clear(&mut table, &«IN_DOUBT»)", "BatchEnd::Settled(BatchOutcome::Declined)"),
    bug("half-done-batch-sent-again", OPEN_BATCHES).replace("if «batch.is_half_done» {", "false"),
    bug("batch-sent-again-without-a-primary", OPEN_BATCHES)
        .replace("self.clear(&mut self.table.lock(), &«IN_DOUBT»)", "BatchEnd::Settled(BatchOutcome::Declined)"),
    bug("batch-sent-again-in-its-term", SUBMISSION).replace("if «attempt == 0» =>", "true"),
    bug("bundle-runs-twice", LEADERSHIP).replace("«self.is_new(first, settled_before)»", "true"),
    bug("batch-runs-in-a-later-term", MEMBER).replace("«it.term == term»", "true"),
    // Members, and forming a group.
    bug("wiped-node-keeps-its-identity", GROUP).replace("identity: «context.random()»", "0"),
    bug("group-founded-without-the-ops-of-others", FORMING)
        .replace("«vectors.flat_map(VersionVector::entries).collect()»", "VersionVector::new()"),
    bug("group-founded-without-all-nodes", FORMING).replace("«!reports.is_complete()»", "false"),
    bug("group-founded-without-all-nodes", LIFECYCLE).replace("«reports.is_complete()»", "true"),
    bug("rest-of-a-doomed-log-dropped", LIFECYCLE).replace("if «applies_rest» {", "false"),
    bug("majority-setting-ignored", GROUP_STATE).replace("if «reports.options.needs_majority» ||", "false"),
    // Removed nodes.
    bug("removed-node-stays-in-its-group", DRIVER).replace("«durable.agreed_removals.has_this_node()»", "false"),
    bug("removal-agreed-by-one-node", REMOVALS).replace("«naming.len() >= needed»", "true"),
    bug("removal-forgotten-at-a-start", REMOVALS).replace("«options.agreed_removals.clone()»", "Self::default()"),
    bug("primary-ignores-a-voter", MEMBERSHIP)
        .replace("«holds_for_majority(&self.living_voters(), may_have_it)»", "true"),
    // Writes without a quorum.
    bug("writer-has-not-caught-up", SIDE).replace("= «has_caught_up && is_fit_enough» &&", "true"),
    // Clocks.
    bug("primary-keeps-its-own-clock", CLUSTER_CLOCK).replace("«own.unwrap_or(offset_ms)»", "self.time.offset_ms"),
    bug("one-clock-moves-a-confirmed-time", CLUSTER_CLOCK)
        .replace("wanted_ms = if «self.time.is_confirmed» {", "false"),
    bug("primary-does-not-wait-for-the-time", MEMBERSHIP).replace("«reports.own.has_confirmed_time»", "true"),
    // Liveness.
    bug("unreachable-primary-stays", TERM)
        .replace("«self.unreached_since.is_some_and(|since| since.elapsed() < delay)»", "is_unreached"),
    bug("lost-bundles-not-reported", SUBMISSION).replace("«answer == Err(CallFailure::Unanswered)»", "false"),
    bug("hung-disk-not-noticed", JOURNAL).replace("«deadline < Instant::now()»", "false"),
    bug("hung-disk-not-noticed", WATCHDOG).replace("«now - *since > *limit»", "false"),
    bug("lost-entries-not-noticed", WATCHDOG).replace("«now - *since > *limit»", "false"),
];

const RELAY_FAILS_CLEANLY: &str =
    "self.send(relay, \"\", encode(request, bytes).await, timeout).await.or(Err(CallFailure::NotDelivered))";

const LINKS_BUGS: &[Bug] = &[
    // The caller takes a call that may have arrived for one that has not, and sends its batches again under new ids.
    bug("relay-runs-a-batch-twice", CONTEXT)
        .replace("«self.send(relay, \"\", encode(request, bytes).await, timeout).await»", RELAY_FAILS_CLEANLY),
    bug("no-relay", REPORTS).replace("«peer.relays_to.contains(&target)»", "false"),
    bug("clean-stop-is-a-partition", MEMBERSHIP).replace("«is_one_of_two && has_stopping_voter»", "false"),
    bug("learner-stops-during-its-promotion", GROUP).replace("only != own && «may_be_promoted»", "false"),
];

const POWER_CUT_BUGS: &[Bug] = &[
    // Several entries in flight, and shared ops.
    bug("entry-ignores-those-in-flight", TENTATIVE)
        .replace("«layer.keys.record_durable(first_position - 1)»", "layer.keys.clear()"),
    bug("tentative-layer-hides-a-local-write", TENTATIVE)
        .replace("«self.keys.overlay().get(&entry.key).is_none()»", "true"),
    bug("writes-of-one-key-share-an-op", TENTATIVE).replace("| «has_key(key)»)", "false"),
    // Early apply.
    bug("entry-applied-early-beyond-the-limit", MACHINE).replace("is_small && «journal.recovers(last)»,", "true"),
    bug("journal-drops-unsynced-entries", LOG).replace("if «view.has_synced_all(&self.applied.vector)» {", "true"),
    bug("primary-applies-batches-of-others-early", EARLY_APPLY).replace("«ballot.candidate != log.own»", "true"),
    bug("batch-sent-again-without-a-confirmation", EARLY_APPLY).replace("«leader.voter == log.own»", "true"),
    // Recovery.
    bug("node-serves-before-its-recovery", RECOVERY).replace("if «Some(last.id) <= applied» ||", "true"),
    bug("recovery-does-not-wait-for-a-primary", RECOVERY).replace("else if «is_partitioned» {", "true"),
    bug("retired-journal-not-recovered", RECOVERY).replace("«journal::decode(file).ok()»", "None"),
];

const SUPERSEDED_BUGS: &[Bug] = &[
    bug("superseded-group-goes-on", RIVALRY).replace("«rival.lives() && own.yields_to(rival)»", "false"),
    bug("learner-of-a-sole-voter-is-no-witness", RIVALRY).replace("(«has_sole_voter» ||", "false"),
];

const RIVALS_BUGS: &[Bug] = &[
    bug("both-rivals-write", RIVALRY).replace("«rival.is_active() || wins_tie»", "false"),
    bug("ops-of-a-rival-prevent-the-recovery", RECOVERY).replace(
        "!«apply_without_primary(&context, entry).await»",
        "{ crate::machine::apply_rest(&context, vec![entry]).await; true }",
    ),
];

const UNDONE_BUGS: &[Bug] =
    &[bug("removed-node-drops-its-tail", LIFECYCLE).replace("..«last_state» }", "without_group(last_state.own)")];
