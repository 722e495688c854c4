//! A client of Causeway, a replicated key-value store that stays writable in every partition.
//!
//! A [`Client`] knows the nodes. Its [`Session`]s pass the causal context from answer to answer, read all [`Siblings`]
//! of a key, and merge them. A [`Watch`] is a stream that reports every change as an [`Event`]. If a node is
//! unavailable, the client asks another one. It never makes a write twice. [`Client::send`] reaches all other routes.
//!
//! ```no_run
//! use causeway_client::{Client, Values, WriteOptions};
//!
//! # async fn run() -> Result<(), causeway_client::Error> {
//! let client = Client::new(["http://127.0.0.1:8000", "http://127.0.0.1:8001", "http://127.0.0.1:8002"])?;
//! let mut session = client.session();
//! let values = Values::new().set("greeting", "hello").set("farewell", "bye");
//! session.write(values, WriteOptions::new()).await?; // all or none
//! assert_eq!(session.read("greeting").await?.value(), Some("hello"));
//! # Ok(())
//! # }
//! ```
//!
//! The crate needs a tokio runtime with time and I/O.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod binary;
mod client;
mod decode;
mod element;
mod error;
mod http;
mod logic;
mod raw;
mod session;
mod values;
mod watch;

pub use binary::{BinarySibling, BinarySiblings, Item};
pub use client::{Client, ClientBuilder};
pub use element::Element;
pub use error::{Error, Lack, OutcomeUnknown, Problem, ProblemKind};
pub use logic::events::RawEvent;
pub use logic::io::Failure;
pub use raw::{RawRequest, RawResponse};
pub use session::{Listing, Session};
pub use values::{Acks, Change, Deleted, Entry, Event, Replaces, Sibling, Siblings, Values, WriteOptions, Written};
pub use watch::Watch;
