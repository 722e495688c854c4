//! What every port of a node needs: the accept loop ([`listen`]), the checks of who may connect ([`security`]), and the map that
//! says which keys belong elsewhere ([`shards`]).

pub mod listen;
pub mod security;
pub mod shards;
