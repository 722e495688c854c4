//! Causeway: a replicated key-value store that never refuses a write. ARCHITECTURE.md describes its modules.

pub mod background;
pub mod backup;
pub mod budget;
pub mod cli;
pub mod config;
pub mod console;
pub mod http;
pub mod listen;
pub mod node;
pub mod observability;
pub mod redis;
pub mod replication;
pub mod requests;
pub mod security;
pub mod signals;
pub mod storage;
pub mod text;
mod usage;

pub use causeway_protocol::{causality, format, replica, roles, types};
