//! `CLIENT TRACKING`: tells a client when its copies of keys are out of date. `docs/redis/caches.md` describes it for users.
//!
//! The [`table`] knows which connection has read which key. The node reports each change of a key, whichever node or port has
//! written it, and the table passes the change to the [`Tracker`](tracker::Tracker) of each reader. The tracker makes a
//! [notice](crate::clients::notices) for its own connection, or for the one to which it redirects. If the receiver of a redirect has
//! another token than the reader, each notice invalidates all keys.
//!
//! The table may take half of `CAUSEWAY_MAX_PUBSUB_BYTES`, and unread notices may take as much again.
//!
//! A read and a write can meet in any order, so a connection does this around each batch:
//!
//! 1. It enters the batch's keys in the table, and lets its tracker hold the invalidations. No write after the read is missed.
//! 2. It runs the batch, and waits until the node has reported all commits that the batch could see.
//! 3. It sends the invalidations of the keys that the batch has not read. So no reply shows a write whose causes the client still has in their old state.
//! 4. It sends the replies, and then the invalidations of the keys that it has read, because a reply may be older than these.

mod prefixes;
mod table;
mod tracker;

pub(crate) use self::table::TrackingTable;
pub(crate) use self::tracker::{DeferredInvalidations, Tracker};
