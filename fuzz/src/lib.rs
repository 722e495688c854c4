//! Fuzzing: see docs/internals/testing.md. The targets are in [`targets`]. The tests of the main crate include that
//! module, too, to replay the committed corpus without a fuzzer.

#[cfg(feature = "server")]
pub mod body;
#[cfg(feature = "server")]
pub mod libraries;
#[cfg(feature = "server")]
pub mod redis;
pub mod targets;
