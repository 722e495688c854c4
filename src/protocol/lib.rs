//! The protocol of Causeway, without I/O: causality, data types, the replication state machine, and the formats of
//! everything stored or sent. ARCHITECTURE.md shows how the modules fit together.

#![deny(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::print_stderr)]

pub mod causality;
pub mod format;
pub mod members;
pub mod replica;
pub mod roles;
pub mod types;
