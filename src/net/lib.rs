//! What every port of a node needs: the accept loop ([`listen`]), and the checks of who may connect ([`security`]).

pub mod listen;
pub mod security;
