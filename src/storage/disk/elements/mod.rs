//! The records of elements. They always contain their values.
//!
//! [`layout`] says where they lie. A bulk removal changes none of them at first: [`read`] shows them through its [`masks`], and
//! [`gc`] rewrites them later. [`counts`] gives the elements their ranks, and clients read them through [`cached`].

pub(super) mod cached;
pub(super) mod counts;
pub(super) mod gc;
pub(super) mod layout;
pub(super) mod masks;
mod read;
mod write;
