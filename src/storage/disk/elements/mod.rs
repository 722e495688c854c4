//! The records of elements. An element's value is always stored inline, in its record.
//!
//! [`layout`] defines their keys in the engine. A bulk delete changes no record at first: [`read`] applies the delete's [`masks`] to
//! the records, and [`gc`] rewrites them later. [`counts`] finds elements by rank, and clients read elements through [`cached`].

pub(super) mod cached;
pub(super) mod counts;
pub(super) mod gc;
pub(super) mod layout;
pub(super) mod masks;
mod read;
mod write;
