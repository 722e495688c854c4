//! Pub/sub messages, which clients publish to channels. A message is replicated in an op, and changes no key.

use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub channel: Arc<[u8]>,
    pub payload: Arc<[u8]>,
    /// Whether `SPUBLISH` sent it. Sharded channels have subscribers of their own.
    pub is_sharded: bool,
}

impl Message {
    /// Returns the approximate size of the message in bytes, including a fixed overhead. Memory limits use this size.
    pub(crate) fn size(&self) -> usize {
        size_of_val(self) + self.channel.len() + self.payload.len()
    }
}
