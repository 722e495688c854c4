//! Access control for a node: request signatures of peers, tokens of clients, TLS, and the files that these need. No message, log
//! line or trace shows the content of such a file.

pub mod auth;
pub mod guard;
pub mod secrets;
pub mod tls;
