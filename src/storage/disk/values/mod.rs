//! Large values, which lie outside the records of their keys.
//!
//! Walks over keys leave large values on the disk, and so do commands that need only a key's type and expiry (`Keyspace::outline`).

pub(super) mod out_of_line;
pub(super) mod pages;
pub(super) mod value_file_gc;
pub(super) mod value_files;
