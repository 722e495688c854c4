//! The records of elements. They always contain their values.
//!
//! [`layout`] says where they lie. A bulk removal changes none of them at first: [`read`] shows them through its [`masks`], and
//! [`gc`] rewrites them later.

pub(super) mod gc;
pub(super) mod layout;
pub(super) mod masks;
mod read;
pub(super) mod small;
mod write;
