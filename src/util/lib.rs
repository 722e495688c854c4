//! Small utilities that several crates of the node share. They know nothing of keys, ops or peers.

pub mod background;
pub mod budget;
pub mod prefixes;
pub mod text;
pub mod throttle;
