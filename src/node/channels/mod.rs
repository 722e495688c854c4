//! The channels to and from the owner. Commands wait in the inbox or the backlog. The owner sends replies and publishes views.

pub(crate) mod backlog;
pub(crate) mod command;
pub(crate) mod group_commit;
pub(crate) mod inbox;
pub(crate) mod replies;
pub(crate) mod views;
