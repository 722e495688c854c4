//! `CLIENT TRACKING`: tells a client when its copies of keys are out of date. `docs/redis/caches.md` describes it for users.
//!
//! The [`table`] knows which connection has read which key. The node reports each change of a key, whichever node or port has
//! written it, and the table passes the change to the [`Tracker`] of each reader. The tracker makes a
//! [notice](crate::clients::notices) for its own connection, or for the one to which it redirects. If that other connection has
//! a different token than the reader, each notice invalidates all keys instead of naming any.
//!
//! The table may take half of `CAUSEWAY_MAX_PUBSUB_BYTES`, and unread notices may take as much again.
//!
//! A read can race with a write, so a connection does this around each batch:
//!
//! 1. It adds the batch's keys to the table, and lets its tracker defer invalidations. So it misses no write after the
//!    read.
//! 2. It runs the batch, and waits until the node has reported all commits that the batch could see.
//! 3. It sends the invalidations of the keys that the batch has not read. So the client never sees a write while it
//!    still caches stale copies of keys that the write depends on.
//! 4. It sends the replies, and then the invalidations of the keys that it has read, because a reply may be older than
//!    these invalidations.

mod table;
mod tracker;

pub(crate) use self::table::TrackingTable;
pub(crate) use self::tracker::{DeferredInvalidations, Tracker};
