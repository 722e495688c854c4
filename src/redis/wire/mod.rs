//! RESP, the wire format of Redis: parsing of requests, and encoding of replies. No module here knows a command.

pub(crate) mod byte_queue;
pub(crate) mod element_list;
pub(crate) mod framing;
pub(crate) mod numbers;
pub(crate) mod reply;
#[cfg(test)]
mod tests;

/// The version of Redis whose commands and replies the node implements. Libraries choose their commands by this version.
pub(crate) const REDIS_VERSION: &str = "7.2.0";
