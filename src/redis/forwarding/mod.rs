//! A step that may write to an ordered database runs at the primary. `docs/redis/ordered.md` describes these databases for users.
//!
//! The executor [finds](crate::exec::plan::split) such steps. A local batch that turns out to use an ordered database, as `MOVE`
//! can, is dropped and forwarded, too. The steps and a part of their session become a [`message`]. The [`forwarder`] takes it to
//! the [`primary`], even if this node is the primary. There the steps write to the group's tentative entry
//! ([`proposed`](crate::exec::proposed)). A [`blocking`] command waits at its client's node. `WATCH` records the state of its keys
//! at the client's node, and the primary compares that state at `EXEC`.
//!
//! Invariants:
//! - The client's node sends a batch again only if it knows that no part of it has run.
//! - The client's node reserves the memory for the replies before it sends a batch. The primary never waits for that
//!   memory.

mod blocking;
mod cancellation;
mod forwarder;
mod message;
mod primary;

pub(crate) use self::forwarder::ClientRequester;
