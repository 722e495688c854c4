//! The packages and the files that deploy them.

mod packaging;
