//! How many random cases a property gets: few in `cargo test`, and more in an ignored test.

use std::process::Command;

use proptest::prelude::ProptestConfig;

/// `PROPTEST_CASES` overrides this.
pub(crate) fn few() -> ProptestConfig {
    ProptestConfig::with_cases(32)
}

/// Runs the tests whose names contain `filter`, with so many cases for each property.
pub(crate) fn run_again(filter: &str, cases: u32) {
    let program = std::env::current_exe().unwrap();
    let output = Command::new(program).arg(filter).env("PROPTEST_CASES", cases.to_string()).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !report.contains("running 0 tests"), "{report}");
}
