//! The repository itself: source rules, documentation, and the fuzzing corpus.

pub(crate) mod corpus;
pub(crate) mod links;
pub(crate) mod readme;
pub(crate) mod tidy;
