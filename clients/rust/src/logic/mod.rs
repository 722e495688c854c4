//! All decisions of the client: requests, the meaning of responses, retries and waits.
//!
//! These modules reach the network and the clock only through [`io::Io`], so their tests need no real nodes and no real time.

pub(crate) mod calls;
pub(crate) mod events;
pub(crate) mod io;
pub(crate) mod nodes;
pub(crate) mod operations;
#[cfg(test)]
mod tests;
pub(crate) mod watching;
