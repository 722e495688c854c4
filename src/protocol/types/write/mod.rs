//! Turns a [`Change`] into an entry. [`writer`] chooses the module for the change, which fills a [`builder`].

mod builder;
mod change;
mod collection;
mod counter;
mod delete;
mod garbage;
mod key;
mod legacy;
mod next_op;
mod seen;
mod session;
mod writer;

pub(crate) use builder::{DeleteNotes, PreparedEntry};
pub(crate) use change::ChangeError;
pub use change::{Add, Change, ElementChanges, ExpiryChange, HyperLogLogWrite, Restart, SessionMarks};
pub(super) use change::{ElementChange, ElementEdit, ListTrim};
pub use delete::{DeleteBudgets, NamingBudget, READ_BYTES_PER_BYTE};
pub(crate) use next_op::NextOp;
pub(crate) use seen::ClientKnowledge;
pub(crate) use session::SessionWrite;
pub(crate) use writer::{EntryWriter, PeerKnowledge};
