//! Sends the old values of the deleted keys to the node, in batches. Before each batch, the sender reads the node's new ops, and
//! drops the keys that those ops have changed.

use std::collections::BTreeSet;
use std::time::Duration;

use causeway_client::RawRequest;
use causeway_protocol::format::undo::UndoRequest;
use causeway_protocol::types::{Key, SavedKey};
use serde::Deserialize;
use tokio::time::sleep;

use super::mistaken_keys::LaterOutcome;
use super::reader::UndoReader;
use crate::backup::fetch::FETCH_PAUSE;
use crate::client::{check_status, parse};
use crate::failure::CliError;

/// The timeout for one batch. The node responds when all its peers have the keys, or after half of this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_ATTEMPTS: usize = 100;

#[derive(Deserialize)]
struct UndoAnswer {
    present: BTreeSet<Key>,
    unchecked: BTreeSet<Key>,
    everywhere: bool,
}

pub(super) struct KeySender<'a> {
    pub(super) reader: &'a mut UndoReader,
    batch: Vec<SavedKey>,
    weight: usize,
    /// The keys that are too large for the node, each with the node's error message.
    pub(super) refused: Vec<(Key, String)>,
}

impl<'a> KeySender<'a> {
    pub(super) fn new(reader: &'a mut UndoReader) -> Self {
        Self { reader, batch: Vec::new(), weight: 0, refused: Vec::new() }
    }

    /// Adds a value, or one page of a collection's elements, to the batch. If it does not fit, this first sends the batch. A full
    /// page fills a batch by itself, so no batch has two pages of one key.
    pub(super) async fn add(&mut self, saved: SavedKey) -> Result<(), CliError> {
        if self.weight + saved.weight() > SavedKey::FULL_WEIGHT {
            self.send().await?;
        }
        self.weight += saved.weight();
        self.batch.push(saved);
        Ok(())
    }

    pub(super) async fn send(&mut self) -> Result<(), CliError> {
        self.weight = 0;
        let mut keys = std::mem::take(&mut self.batch);
        for _ in 0..MAX_ATTEMPTS {
            self.reader.read_node().await?;
            keys.retain(|saved| self.is_wanted(saved));
            if !keys.is_empty() {
                keys = self.attempt(keys).await?;
            }
            if keys.is_empty() {
                return Ok(());
            }
        }
        Err(CliError::Failed("the node is too busy to accept the keys".to_owned()))
    }

    fn is_wanted(&self, saved: &SavedKey) -> bool {
        match &self.reader.mistaken_keys.keys[&saved.key].later_outcome {
            _ if self.refused.last().is_some_and(|(key, _)| *key == saved.key) => false,
            LaterOutcome::Lost => saved.begins_key(),
            LaterOutcome::Returned(returned) => !saved.begins_key() && !returned.is_closed,
            LaterOutcome::Written
            | LaterOutcome::Deleted
            | LaterOutcome::FlushedTwice
            | LaterOutcome::DeletedBeside => false,
        }
    }

    /// Sends the keys to the node once. Returns the keys that need another attempt.
    async fn attempt(&mut self, keys: Vec<SavedKey>) -> Result<Vec<SavedKey>, CliError> {
        let body = UndoRequest { checked: self.reader.checked.clone(), keys };
        let request = RawRequest::bytes("POST", "/backup/keys", body.encode()).timeout(ANSWER_TIMEOUT);
        let mut keys = body.keys;
        let answer = self.reader.node.client.send(&request).await?;
        match answer.problem() {
            Some(problem) if problem.status == 413 => {
                self.refused.extend(keys.drain(..).map(|saved| (saved.key, problem.detail.clone())))
            }
            Some(problem) if problem.problem_type == "/problems/overloaded" => sleep(FETCH_PAUSE).await,
            _ => {
                check_status(&answer, None)?;
                let UndoAnswer { present, unchecked, everywhere } = parse(&answer)?;
                if !everywhere {
                    return Err(CliError::Failed("a peer does not accept the keys".to_owned()));
                }
                // The keys in `present` exist at the node, although the undo has read no op that wrote them after the mistake.
                // Either a write was concurrent with the mistake and has survived it, or the write is in a gap of the archive.
                for name in present {
                    let key = &mut self.reader.mistaken_keys.keys[&name];
                    key.later_outcome = LaterOutcome::Written;
                    key.may_expire = true;
                }
                keys.retain(|saved| unchecked.contains(&saved.key));
            }
        }
        Ok(keys)
    }
}
