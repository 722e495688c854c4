//! Compares Causeway with servers that show the limits of HTTP and the disk. `docs/internals/benchmarks.md` explains how to run
//! it, and has the results.
//!
//! One binary, `bench`, is the driver, the load generator and the reference servers. The driver starts every system as
//! a separate process, and plays the same load against one after the other for a few seconds, again and again. It
//! reports medians, and the ratios within each round: on a shared machine, the ratio of two neighbouring measurements
//! says more than a single number. A wrong answer ends the run, but no time is ever judged.

pub mod bench;
pub mod client;
pub mod container;
pub mod core;
pub mod delay;
pub mod instructions;
pub mod load;
pub mod network;
pub mod process;
pub mod references;
pub mod report;
pub mod resp_client;
pub mod scenarios;
pub mod systems;
pub mod usage;
pub mod waiting;
