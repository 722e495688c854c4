//! The integration tests of `cargo test`: one program with a module for each topic.
#![allow(clippy::unwrap_used)]

mod api;
mod cluster;
mod deploy;
mod faults;
mod local;
mod operations;
mod redis;
mod releases;
mod repo;
