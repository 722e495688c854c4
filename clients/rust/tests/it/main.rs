//! Tests of the client with real nodes, which are killed and cut off from each other, and whose answers are lost.
#![allow(clippy::unwrap_used)]

mod examples;
mod failover;
mod faults;
mod nodes;
mod readme;
mod sessions;
#[cfg(feature = "rustls")]
mod tls;
mod values;
mod watches;
