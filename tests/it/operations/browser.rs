//! The console, tested in Chromium against real nodes.
//!
//! The tests run with `CAUSEWAY_TEST_BROWSER=1` (as `tests/run console` does), and need Debian's chromium and
//! chromium-driver. Screenshots, and questions for a reader with their answers, are kept in `target/console`.

mod driver;
mod feed;
mod links;
mod lost;
mod reader;
mod scripts;
mod settle;
mod tokens;
mod values;
mod writes;
