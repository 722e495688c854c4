//! Turns a client's [`Change`] of one key into an `Entry`, the part of an op that changes that key. [`writer`] chooses the module
//! that handles the change, and that module assembles the entry with a [`builder`].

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
