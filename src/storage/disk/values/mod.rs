//! Large values, which lie outside the records of their keys.

pub(super) mod out_of_line;
pub(super) mod pages;
pub(super) mod value_file_gc;
pub(super) mod value_files;
