//! All integration tests: one binary with a module for each topic.
#![allow(clippy::unwrap_used)]

mod api;
mod cluster;
mod deploy;
mod faults;
mod local;
mod operations;
mod redis;
mod repo;
