//! Builds the state of the keys from elsewhere: from the log, from a peer's state, or from a backup.

pub(super) mod directory_builder;
pub(super) mod recovery;
mod replay_pace;
mod replayed;
pub(super) mod state_transfer;
