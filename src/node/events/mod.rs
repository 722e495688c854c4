//! What follows from ops for others: messages and notifications for subscribers, wakeups for blocked clients, and the deletes that
//! `WATCH` and the removal of tombstones need.

pub(crate) mod keyspace_events;
pub(crate) mod messages;
pub(crate) mod recent_deletes;
pub(crate) mod tombstone_queue;
pub(crate) mod waiters;
