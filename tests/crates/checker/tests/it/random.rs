//! The checker accepts random histories of a correct cluster, and rejects those of a cluster with a planted bug.

use std::collections::{BTreeMap, BTreeSet};

use causeway_checker::history::Event;
use causeway_checker::{Report, check};

use crate::cluster::{Bug, Cluster};

/// Checks that no property is violated.
#[track_caller]
pub(crate) fn assert_passes(events: &[Event]) -> Report {
    let report = check(events);
    assert!(report.violations.is_empty(), "{:#?}", report.violations);
    report
}

#[test]
fn a_correct_cluster_passes() {
    check_correct_cluster(150, 1_000);
}

#[test]
fn planted_bugs_are_found() {
    check_planted_bugs(40, 0);
}

#[test]
#[ignore = "takes long"]
fn more_seeds_pass_and_find_each_bug_several_times() {
    check_correct_cluster(1_500, 10_000);
    check_planted_bugs(200, 2);
}

fn check_correct_cluster(seeds: u64, too_few_checks: u64) {
    let mut checked: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..seeds {
        let report = assert_passes(&Cluster::history(seed, 100 + (seed as usize % 5) * 100, None));
        report.checked.iter().for_each(|(property, checks)| *checked.entry(property).or_default() += checks);
    }
    // Every property was checked often.
    assert!(checked.values().all(|checks| *checks > too_few_checks), "{checked:?}");
}

#[test]
fn one_seed_is_one_history() {
    assert_eq!(Cluster::history(7, 300, None), Cluster::history(7, 300, None));
}

fn check_planted_bugs(seeds: u64, too_few_finds: u64) {
    let bugs: [(Bug, &[&str]); 11] = [
        (Bug::ReplacesUnseen, &["exact-reads", "final-state"]),
        (Bug::IgnoresContext, &["read-your-writes", "monotonic-reads"]),
        (Bug::DeliversEarly, &["causal-delivery", "monotonic-writes", "writes-follow-reads"]),
        (Bug::TearsWrites, &["atomicity"]),
        (Bug::ForgetsAtRestart, &["durability"]),
        (Bug::ReusesNames, &["dot-reuse"]),
        (Bug::ReplacesNothing, &["exact-reads", "final-state"]),
        (Bug::ForgetsArrivals, &["arrival-order"]),
        (Bug::ChangesClocks, &["convergence"]),
        (Bug::Refuses, &["availability"]),
        (Bug::Invents, &["no-phantoms"]),
    ];
    for (bug, expected) in bugs {
        let mut found: BTreeMap<&str, u64> = BTreeMap::new();
        for seed in 0..seeds {
            let report = check(&Cluster::history(seed, 300, Some(bug)));
            let broken: BTreeSet<_> = report.violations.iter().map(|violation| violation.property).collect();
            broken.into_iter().for_each(|property| *found.entry(property).or_default() += 1);
        }
        println!("{bug:?}: {found:?}");
        for property in expected {
            assert!(
                found.get(property).is_some_and(|finds| *finds > too_few_finds),
                "{bug:?} is not found as {property}: {found:?}"
            );
        }
    }
}
