//! The oracle for one key of a session database. It knows only the requests, what their nodes showed, and which node has which op.
//! Each write leaves a token of its own in the value.
//!
//! | property | what holds |
//! |---|---|
//! | `log-out` | A node that has a delete shows no write that continued the session which the delete's node showed. |
//! | `write-stays` | Without expiries, a key has a value if its last changes are all writes that have seen every delete. |
//!
//! A session is *protected* from the first write that a Redis client makes at a node which has heard all members name the database.

use std::collections::{BTreeMap, BTreeSet};

use crate::Violation;
use crate::data_types::OpMask;
use crate::invalidations::Token;

/// What an op has done to the key.
#[derive(Clone, Debug, Default)]
pub struct SessionChange {
    /// The ops that its node had.
    pub past: OpMask,
    /// The tokens that its node showed before.
    pub read: BTreeSet<Token>,
    /// Whether the key disappeared, even if the op then writes it. Reaping by a node counts, too.
    pub deletes: bool,
    /// The token of the value, if the op has written one.
    pub written: Option<Token>,
    /// Whether that write begins the protection.
    pub protects: bool,
}

#[derive(Default)]
pub struct SessionOracle {
    /// By the number of the op.
    changes: BTreeMap<usize, SessionChange>,
    /// For each token, the protecting writes that it is or continues.
    sessions: BTreeMap<Token, OpMask>,
    /// How many reads were judged after a delete had ended a session, and how many had to find a value.
    pub reads_after_log_outs: u64,
    pub needed_values: u64,
}

impl SessionOracle {
    pub fn record(&mut self, op: usize, change: SessionChange) {
        if let Some(token) = change.written {
            let continued = if change.deletes { 0 } else { self.sessions_of(&change.read) };
            self.sessions.insert(token, continued | OpMask::from(change.protects) << op);
        }
        self.changes.insert(op, change);
    }

    fn sessions_of(&self, tokens: &BTreeSet<Token>) -> OpMask {
        tokens.iter().fold(0, |all, token| all | self.sessions[token])
    }

    fn among(&self, ops: OpMask) -> impl Iterator<Item = (usize, &SessionChange)> + Clone {
        self.changes.iter().filter(move |(op, _)| ops >> **op & 1 == 1).map(|(op, change)| (*op, change))
    }

    /// Whether each of these ops has seen the earlier ones, as at one Redis server.
    pub fn is_sequence(&self, ops: OpMask) -> bool {
        self.among(ops).zip(self.among(ops).skip(1)).all(|((earlier, _), (_, next))| next.past >> earlier & 1 == 1)
    }

    /// Judges the tokens that a node with these ops shows.
    pub fn judge_log_outs(&mut self, ops: OpMask, shown: &BTreeSet<Token>) -> Result<(), Violation> {
        let deletes = self.among(ops).filter(|(_, change)| change.deletes);
        let ended = deletes.fold(0, |all, (_, delete)| all | self.sessions_of(&delete.read));
        self.reads_after_log_outs += u64::from(ended != 0);
        match shown.iter().find(|token| self.sessions[token] & ended != 0) {
            Some(token) => {
                Err(violation("log-out", format!("the write {token} is shown, but its session was deleted")))
            }
            None => Ok(()),
        }
    }

    /// Like [`judge_log_outs`](Self::judge_log_outs), for a key that never had an expiry.
    pub fn judge_last_writes(&mut self, ops: OpMask, shown: &BTreeSet<Token>) -> Result<(), Violation> {
        let seen = self.among(ops).fold(0, |all, (_, change)| all | change.past);
        let deletes = self.among(ops).filter(|(_, change)| change.deletes).fold(0, |all, (op, _)| all | 1 << op);
        let stays = |(op, change): (usize, &SessionChange)| {
            change.written.is_some() && deletes & !(change.past | 1 << op) == 0_u128
        };
        let last = self.among(ops & !seen);
        if last.clone().next().is_none() || !last.clone().all(stays) {
            return Ok(());
        }
        drop(last);
        self.needed_values += 1;
        if shown.is_empty() {
            return Err(violation("write-stays", "the last writes have seen all deletes, but are hidden".to_owned()));
        }
        Ok(())
    }
}

fn violation(property: &'static str, message: String) -> Violation {
    Violation { property, events: Vec::new(), message }
}
