//! Checks histories in files with one JSON event a line.
//!
//! The exit code is 0 if all are correct, 1 if one has violations, and 2 if one can't be read.

use std::env;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::process::ExitCode;

use causeway_checker::{Report, check, history};

fn main() -> ExitCode {
    let files: Vec<_> = env::args_os().skip(1).collect();
    if files.is_empty() {
        eprintln!("usage: causeway-check FILE...");
        return ExitCode::from(2);
    }
    let mut code = 0;
    for file in &files {
        let path = Path::new(file);
        match File::open(path).map(BufReader::new).and_then(history::read) {
            Ok(events) => {
                let report = check(&events);
                code = code.max(u8::from(!report.violations.is_empty()));
                print(path, events.len(), &report);
            }
            Err(error) => {
                eprintln!("{}: {error}", path.display());
                code = 2;
            }
        }
    }
    ExitCode::from(code)
}

fn print(path: &Path, events: usize, report: &Report) {
    println!("{}: {events} events, {} violations", path.display(), report.violations.len());
    for violation in &report.violations {
        println!("  {} at events {:?}: {}", violation.property, violation.events, violation.message);
    }
    for (property, checks) in &report.checked {
        println!("  {property}: {checks} checks");
    }
}
