//! The repository itself: source rules, documentation, and the fuzzing corpus.

pub(crate) mod corpus;
mod links;
mod readme;
mod tidy;
