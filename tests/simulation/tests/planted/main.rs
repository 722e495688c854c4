//! Planted bugs: activates one after the other, and checks that the simulation finds each.
//!
//! One program contains all bugs; `CAUSEWAY_PLANTED` names the active one.

#![allow(clippy::unwrap_used)]

mod bugs;
mod extended;
mod plant;

use std::path::{Path, PathBuf};
use std::process::Command;

use bugs::{BUGS, Bug};
use extended::EXTENDED_BUGS;
use plant::planted;

/// How many schedules the simulation may need to find a bug.
const SCHEDULES: u64 = 10_000;

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

fn read(file: &str) -> String {
    std::fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

#[test]
fn every_bug_has_its_places() {
    for (file, text) in planted(BUGS.iter().chain(EXTENDED_BUGS), read) {
        assert_ne!(text, read(&file));
    }
    assert!(BUGS.len() >= 20);
}

#[test]
#[ignore = "it builds a copy of the workspace: tests/run planted"]
fn every_bug_is_found() {
    let program = build();
    let missed = [missed(&program, BUGS, &[]), missed(&program, EXTENDED_BUGS, &["--extended"])].concat();
    assert_eq!(missed, [""; 0], "not found in {SCHEDULES} schedules");
}

/// Returns the bugs that the simulator does not find with these flags, and prints a line for each of the others.
fn missed(program: &Path, bugs: &[Bug], flags: &[&str]) -> Vec<&'static str> {
    let plays = |bug: &str, schedules: u64| {
        let schedules = schedules.to_string();
        let arguments = ["run", &schedules, "--few", "--no-shrink"];
        let output = Command::new(program).args(arguments).args(flags).env("CAUSEWAY_PLANTED", bug).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    let (healthy, said) = plays("none", 100);
    assert!(healthy, "with all bugs asleep: {said}");
    let mut missed = Vec::new();
    for Bug { name, .. } in bugs {
        let (healthy, said) = plays(name, SCHEDULES);
        match found(&said) {
            Some((seed, property)) if !healthy => println!("| `{name}` | {} | `{property}` |", seed + 1),
            _ => missed.push(*name),
        }
    }
    missed
}

/// The seed and the property in a line like "seed 3 breaks 'durability': …".
fn found(said: &str) -> Option<(u64, &str)> {
    let line = said.lines().find_map(|line| line.strip_prefix("seed "))?;
    let (seed, rest) = line.split_once(" breaks '")?;
    Some((seed.parse().ok()?, rest.split_once('\'')?.0))
}

/// Builds the simulator from a copy of the workspace that contains all bugs.
fn build() -> PathBuf {
    let target = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("planted");
    let copy = target.join("workspace");
    if copy.exists() {
        std::fs::remove_dir_all(&copy).unwrap();
    }
    std::fs::create_dir_all(&copy).unwrap();
    for part in ["Cargo.toml", "Cargo.lock", "benches", "clients/rust", "protocol", "src", "tests"] {
        copy_all(&root().join(part), &copy.join(part));
    }
    for (file, text) in planted(BUGS.iter().chain(EXTENDED_BUGS), read) {
        std::fs::write(copy.join(file), text).unwrap();
    }
    let built = Command::new(env!("CARGO"))
        .args(["build", "--release", "--locked", "--package", "causeway-simulation", "--bin", "simulate"])
        .current_dir(&copy)
        .env("CARGO_TARGET_DIR", &target)
        .env("RUSTFLAGS", "-Awarnings")
        .status()
        .unwrap();
    assert!(built.success(), "the copy in {} does not build", copy.display());
    target.join("release/simulate")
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
