//! The console, tested in Chromium against real nodes.
//!
//! `tests/run console` installs Debian's chromium and chromium-driver, and runs the tests. Screenshots, and questions
//! for a reader with their answers, are kept in `target/console`.

mod cluster;
mod driver;
mod feed;
mod findings;
mod history;
mod keys;
mod merging;
mod reader;
mod reading;
mod scripts;
mod settle;
mod tokens;
mod traces;
mod tutorial;
mod values;
mod writes;
