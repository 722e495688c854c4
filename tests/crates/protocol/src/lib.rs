//! Tests of the protocol through its public interface.
//!
//! They have a package of their own because `cargo test` optimizes the protocol's package. Optimizing the tests, too, takes
//! longer than running them.

#![cfg(test)]
#![allow(clippy::unwrap_used)]

mod builders;
mod cases;
mod format;
mod node;
mod replica;
mod types;
