//! The side effects of ops: pub/sub messages and keyspace notifications, wakeups for blocked clients, the recent deletes that
//! `WATCH` needs, and the queue of tombstones to reap.

pub(crate) mod keyspace_events;
pub(crate) mod messages;
pub(crate) mod recent_deletes;
pub(crate) mod tombstone_queue;
pub(crate) mod waiters;
