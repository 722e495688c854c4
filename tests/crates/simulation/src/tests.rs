//! Tests of the simulation itself: the same seed gives the same run, and shrinking keeps the steps that matter.

use std::collections::BTreeSet;

use causeway_checker::data_types::Release;

use crate::data_types::scenario::{Forms, Types, generate_with};
use crate::schedule::{generate, generate_extended};
use crate::shrink::shrink;
use crate::{Suite, data_types, world};

fn check_traces(seeds: u64) {
    for seed in 0..seeds {
        let (first, second) = (world::play(&generate(seed), true), world::play(&generate(seed), true));
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert_eq!(first.history, second.history, "seed {seed}");
        assert!(first.trace.lines().count() > 200, "{}", first.trace);
        assert!(generate(seed).settings.nodes >= 3 && first.requests >= 200 && first.faults >= 5, "seed {seed}");
    }
}

fn check_journals(seeds: u64) {
    for seed in 0..seeds {
        let [first, second] = [true, false].map(|traced| world::play(&generate_extended(seed), traced).journal);
        assert_eq!(first, second, "seed {seed}");
        assert!(first.len() > 100, "seed {seed}");
    }
}

fn check_messages(seeds: u64) {
    for seed in 0..seeds {
        let report = Suite::Messages.play(seed, None, false).1;
        assert_eq!(report.violations, [], "seed {seed}");
        assert!(report.checked["messages-once"] > 10, "seed {seed}");
    }
}

#[test]
fn trace_is_deterministic_and_has_enough_nodes_requests_and_faults() {
    check_traces(4);
}

#[test]
fn journal_is_deterministic_per_seed() {
    check_journals(3);
}

#[test]
fn schedules_with_messages_pass() {
    check_messages(3);
}

#[test]
#[ignore = "takes long"]
fn more_seeds_are_deterministic_and_pass() {
    check_traces(20);
    check_journals(20);
    check_messages(10);
}

/// Seeds that once failed, and why:
/// - 913: events that were due while a node was paused were scheduled in the past.
/// - 34696: the checker ignored a copied volume whose node never answered anyone.
/// - 195: two processes with one id kept dropping each other's state transfer.
/// - 684: a sibling changed its place because it arrived during a state transfer that also contained it.
/// - 927: five processes had one id, and a node that remembered four of them was never sure.
#[test]
fn seeds_that_failed_once_pass() {
    for seed in [2, 144, 195, 684, 913, 927, 34_696] {
        assert_eq!(Suite::Plain.play(seed, None, false).1.violations, [], "seed {seed}");
    }
}

#[test]
fn trace_of_data_types_is_deterministic_per_seed() {
    for seed in 0..20 {
        let [first, second] = [(); 2].map(|()| Suite::Types.play(seed, None, true).0.trace);
        assert_eq!(first, second, "seed {seed}");
        assert!(first.lines().count() > 30, "{first}");
    }
}

/// Seeds that refuted a rule of the data types, in schedules without sorted sets and lists:
/// - 555: an end that a plain number had passed hid a later increment of it.
/// - 986: a touch moved the beginning of a plain number past the end of a concurrent counter.
/// - 936, 4161, 1323: the two ports did not agree on the lives of a counter, so a renewal or reaping changed it.
/// - 4687: reaping an expired hash uncovered fields of the old map beneath it.
/// - 10949: an increment that took a newer base left the older one as a sibling.
/// - 11184: with a clock that was behind, a renewal parted a counter from its base.
/// - 27348, 37991: an end that a write had replaced held again.
/// - 150975: when a node dropped an old map, the hash lost its end, too.
/// - 166013: a renewal moved the beginning of a number that had kept an earlier end.
#[test]
fn seeds_of_data_types_that_failed_once_pass() {
    for seed in [
        555, 936, 986, 1_323, 4_161, 4_687, 10_949, 11_184, 27_348, 37_991, 150_975, 166_013, 189_039, 300_502, 470_850,
    ] {
        let forms = if seed % 8 == 7 { Forms::OldAtFirst(Release::V0_2) } else { Forms::New };
        let scenario = generate_with(seed, forms, Types::Unranked);
        assert_eq!(data_types::play(&scenario, false).1.violations, [], "seed {seed}");
    }
}

/// The oracle once missed that a renewal of a string also renews the collection beside it.
#[test]
fn renewal_continues_the_life_of_a_hidden_collection() {
    let scenario = generate_with(131_883, Forms::New, Types::Ranked);
    assert_eq!(data_types::play(&scenario, false).1.violations, []);
}

/// - 5968: a collection that a clearing had emptied hid a string.
/// - 439688: one node ended a clearing while another deleted the key again, with an element that only the second one had.
#[test]
fn seeds_with_clearings_that_failed_once_pass() {
    for (seed, types) in [(5_968, Types::Unranked), (439_688, Types::Ranked)] {
        // These moves have no upgrade.
        let mut scenario = generate_with(seed, Forms::New, types);
        scenario.layout.forms = Forms::OldAtFirst(Release::V0_3);
        assert_eq!(data_types::play(&scenario, false).1.violations, [], "seed {seed}");
    }
}

/// Deleted increments and fields return, concurrent increments and ends are lost, and time brings older values back.
#[test]
#[ignore = "takes long"]
fn oracle_finds_the_faults_of_the_old_forms() {
    let violations = |seed| {
        data_types::play(&generate_with(seed, Forms::OldInSecret(Release::V0_2), Types::Unranked), false).1.violations
    };
    let broken: BTreeSet<_> = (0..1_000).flat_map(violations).map(|violation| violation.property).collect();
    for property in ["removed-stays-away", "nothing-lost", "one-end", "time-alone"] {
        assert!(broken.contains(property), "'{property}' is not among {broken:?}");
    }
    assert!(!broken.contains("no-panic") && !broken.contains("same-ops-same-values"), "{broken:?}");
}

#[test]
fn shrinking_keeps_only_needed_steps() {
    let needed = [3, 40, 41, 150];
    assert_eq!(shrink(250, |fewer| needed.iter().all(|place| fewer.contains(place))), needed);
}
