//! Nodes that are drained, removed or unknown. tests/system changes the members of a cluster under load.

mod drained;
mod refused;
