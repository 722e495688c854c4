//! The code that all ports of a node share: the accept loop ([`listen`]), authentication and TLS ([`security`]), and the map of
//! which shard owns which keys ([`shards`]).

pub mod listen;
pub mod security;
pub mod shards;
