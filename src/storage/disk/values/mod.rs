//! Large values, which lie outside the records of their keys.
//!
//! Scans of keys don't read large values from the disk. Nor do commands that need only a key's type and expiry
//! (`Keyspace::outline`).

pub(super) mod out_of_line;
pub(super) mod pages;
pub(super) mod value_file_gc;
pub(super) mod value_files;
