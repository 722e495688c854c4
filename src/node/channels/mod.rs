//! The ways to and from the owner. Commands wait in its inbox or its backlog, and it sends replies and publishes views.

pub(crate) mod backlog;
pub(crate) mod command;
pub(crate) mod group_commit;
pub(crate) mod inbox;
pub(crate) mod replies;
pub(crate) mod views;
