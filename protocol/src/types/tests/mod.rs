//! Rules that the simulation of data types does not reach.

#![allow(clippy::unwrap_used)]

mod collisions;
mod node;
mod removals;
