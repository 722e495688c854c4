//! Tests of the checker with small handmade histories, and with long ones of a small cluster, with and without planted
//! bugs.
#![allow(clippy::unwrap_used)]

mod builder;
mod cluster;
mod json;
mod linearizability;
mod properties;
mod random;
mod speed;
mod synthetic;
mod volumes;
