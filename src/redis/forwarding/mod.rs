//! Ordered databases: the steps that may write to one run at the primary. `docs/redis/ordered.md` describes them for users.
//!
//! The executor [finds](crate::exec::plan::split) these steps. A local batch that turns out to use an ordered database, as `MOVE` can,
//! is dropped and forwarded, too. The steps and a part of their session become a [`message`]. The [`forwarder`] takes it to
//! the [`primary`], even if this node is the primary. There the steps write to the group's tentative entry
//! ([`proposed`](crate::exec::proposed)). A [`blocking`] command waits at its client's node. `WATCH` notes the state of its keys at the client's node,
//! and the primary compares that state at `EXEC`.
//!
//! Invariants:
//! - A batch is sent again only if it is known that nothing of it has run.
//! - This node has room for the replies before it sends a batch. The primary never waits for such room.

mod blocking;
mod cancellation;
mod forwarder;
mod message;
mod primary;

pub(crate) use self::forwarder::ClientRequester;
