//! Formats: the bytes of ops, key records, messages and causal contexts.
//!
//! Everything stored or sent is a [`frame`]: a version, a payload, a checksum. Payloads are CBOR with numbered fields;
//! only [`context`] has a denser encoding, because its size matters. Golden bytes in the tests hold every released
//! version.
//!
//! Equal values always have equal bytes. A decoder returns a well-formed value, or an error that says what is wrong; no
//! input makes it panic. This module must not do I/O, nor decide anything about causality.

pub mod ancestry;
pub mod archive;
pub mod backup;
pub mod base;
pub mod block_counts;
pub mod bulk_delete;
pub mod checkpoint;
pub mod context;
mod cursor;
mod dto;
pub mod dump;
mod error;
pub mod fetched_ops;
pub mod file_usage;
mod fingerprint;
pub mod forwarding;
pub mod frame;
pub mod group;
pub mod identity;
pub mod message;
pub mod op;
pub mod report;
pub mod role;
pub mod siblings;
pub mod state_transfer;
pub mod undo;
mod value;
mod writer;

pub use error::{FormatError, MAX_COUNTER, UPGRADE_ADVICE};
