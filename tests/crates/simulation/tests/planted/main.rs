//! Planted bugs: activates one after the other, and checks that the simulation finds each.
//!
//! One program contains all bugs; `CAUSEWAY_PLANTED` names the active one. `seeds.txt` has for each bug a seed that finds
//! it. If a change to the simulation makes one useless, the test searches for another and says how to store it.
//! The bugs of the consensus group have a simulator and a file of seeds of their own. The copy of the workspace with the bugs shares
//! the compiled dependencies of the tests.

#![allow(clippy::unwrap_used)]

mod bugs;
mod caches;
mod consensus;
mod data_types;
mod extended;
mod membership;
mod messages;
mod plant;
mod sessions;
mod streams;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use bugs::{BUGS, Bug};
use consensus::CONSENSUS_SUITES;
use plant::planted;

/// How many schedules the simulation may need to find a bug.
const SCHEDULES: u64 = 10_000;
const SEEDS: &str = "tests/crates/simulation/tests/planted/seeds.txt";
const CONSENSUS_SEEDS: &str = "tests/crates/simulation/tests/planted/consensus-seeds.txt";

/// The bugs, and the options of the simulator that find them.
const SUITES: [(&[Bug], &[&str]); 11] = [
    (BUGS, &[]),
    (extended::EXTENDED_BUGS, &["--extended"]),
    (data_types::TYPES_BUGS, &["--types"]),
    (messages::MESSAGE_BUGS, &["--messages"]),
    (data_types::HYPERLOGLOG_BUGS, &["--hyperloglogs"]),
    (streams::STREAM_BUGS, &["--streams"]),
    (caches::CACHE_BUGS, &["--caches"]),
    (caches::INVALIDATION_BUGS, &["--invalidations"]),
    (caches::MIXED_BUGS, &["--mixed"]),
    (sessions::SESSION_BUGS, &["--mixed"]),
    (membership::MEMBERSHIP_BUGS, &["--membership"]),
];

/// The directory of the two simulators that have all bugs.
static SIMULATORS: LazyLock<PathBuf> = LazyLock::new(|| build(&copy_with_bugs()));

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."))
}

fn read(file: &str) -> String {
    std::fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn all_bugs() -> impl Iterator<Item = &'static Bug> {
    SUITES.into_iter().chain(CONSENSUS_SUITES).flat_map(|(bugs, _)| bugs)
}

/// Returns the name of each bug once.
fn names(bugs: &[Bug]) -> impl Iterator<Item = &'static str> {
    bugs.chunk_by(|one, next| one.name == next.name).map(|places| places[0].name)
}

#[test]
fn every_planted_bug_changes_its_files() {
    for (file, text) in planted(all_bugs(), read) {
        assert_ne!(text, read(&file));
    }
    assert!(names(BUGS).count() >= 20);
}

#[test]
#[ignore = "it compiles the protocol and the simulators again"]
fn every_bug_is_found() {
    assert_all_are_found(&SUITES, SEEDS, &SIMULATORS.join("simulate"));
}

#[test]
#[ignore = "it compiles the protocol and the simulators again"]
fn every_bug_of_the_consensus_group_is_found() {
    assert_all_are_found(&CONSENSUS_SUITES, CONSENSUS_SEEDS, &SIMULATORS.join("simulate-consensus"));
}

fn assert_all_are_found(suites: &[(&[Bug], &[&str])], seeds_file: &str, simulator: &Path) {
    let stored = read(seeds_file);
    let seeds: BTreeMap<&str, u64> = stored
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(bug, seed)| (bug, seed.parse().unwrap()))
        .collect();
    let (mut current, mut missed) = (String::new(), Vec::new());
    for (bugs, flags) in suites {
        let play = |bug, seed| failing_seed(simulator, flags, bug, seed, 1);
        let search = |bug| failing_seed(simulator, flags, bug, 0, SCHEDULES);
        for name in names(bugs) {
            match seeds.get(name).and_then(|seed| play(name, *seed)).or_else(|| search(name)) {
                Some(seed) => {
                    assert_eq!(play("none", seed), None, "the seed of '{name}' fails without a bug");
                    current += &format!("{name} {seed}\n");
                }
                None => missed.push(name),
            }
        }
    }
    let updated = Path::new(env!("CARGO_TARGET_TMPDIR")).join(Path::new(seeds_file).file_name().unwrap());
    std::fs::write(&updated, &current).unwrap();
    assert!(missed.is_empty(), "not found in {SCHEDULES} schedules: {missed:?}");
    assert!(current == stored, "all bugs are found, but by other seeds: cp {} {seeds_file}", updated.display());
}

/// Plays schedules with one active bug, and returns a seed in which the checker finds a violation.
fn failing_seed(program: &Path, flags: &[&str], bug: &str, first: u64, schedules: u64) -> Option<u64> {
    let arguments = ["run", &schedules.to_string(), "--first", &first.to_string(), "--few", "--no-shrink"];
    let output = Command::new(program).args(arguments).args(flags).env("CAUSEWAY_PLANTED", bug).output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    // The line is like "seed 3 breaks 'durability': …".
    let seed = report.lines().find_map(|line| line.strip_prefix("seed ")?.split_once(" breaks '")?.0.parse().ok());
    assert_eq!(seed.is_none(), output.status.success(), "with the bug '{bug}': {report}");
    seed
}

/// Makes a copy of the workspace that has all bugs, and links to the packages without any.
fn copy_with_bugs() -> PathBuf {
    let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted");
    if copy.exists() {
        std::fs::remove_dir_all(&copy).unwrap();
    }
    for part in ["src", "tests/crates"] {
        copy_all(&root().join(part), &copy.join(part));
    }
    for part in ["Cargo.toml", "Cargo.lock", "benches", "clients", "tests/it", "tests/system"] {
        std::os::unix::fs::symlink(root().join(part), copy.join(part)).unwrap();
    }
    for (file, text) in planted(all_bugs(), read) {
        std::fs::write(copy.join(file), text).unwrap();
    }
    copy
}

/// Builds the simulators of the copy, and returns their directory.
fn build(copy: &Path) -> PathBuf {
    let programs = copy.with_extension("programs");
    // The example turns on the features of dev-dependencies, so no dependency is compiled again. The wrapper changes the file names of
    // the copy's crates, so they don't replace the sound ones.
    let built = cargo()
        .args(["build", "--locked", "--bin", "simulate", "--bin", "simulate-consensus", "--example", "presence"])
        .arg("--manifest-path")
        .arg(copy.join("Cargo.toml"))
        .current_dir(root())
        .env("CARGO_TARGET_DIR", &programs)
        .env("CARGO_BUILD_BUILD_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap())
        .env("RUSTC_WORKSPACE_WRAPPER", "env")
        .output()
        .unwrap();
    assert!(built.status.success(), "{} does not build: {}", copy.display(), String::from_utf8_lossy(&built.stderr));
    programs.join("debug")
}

/// Returns cargo without the variables that describe this test's package. The crate ring watches them, so cargo would build ring
/// and all crates above it again, here and in the next build of the tests.
fn cargo() -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        if name == "CARGO_MANIFEST_DIR" || name.to_string_lossy().starts_with("CARGO_PKG_") {
            cargo.env_remove(name);
        }
    }
    cargo
}

fn copy_all(from: &Path, to: &Path) {
    if from.is_dir() {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(from).unwrap() {
            let name = entry.unwrap().file_name();
            copy_all(&from.join(&name), &to.join(&name));
        }
    } else {
        std::fs::copy(from, to).unwrap();
    }
}
