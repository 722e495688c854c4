//! What `causeway undo` prints: a line for each key that the user should look at, and a summary.

use std::collections::BTreeMap;

use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::{database_of, name_of};

use super::fates::{KeyFate, KeyFates};
use crate::failure::CliError;
use crate::output::{self, counted, escaped_bytes};

pub(super) struct UndoReport {
    pub(super) is_dry_run: bool,
    /// The keys of which this run had something to bring back, and whether each had concurrent values.
    saved: BTreeMap<Key, bool>,
    /// The keys that the node has refused, with its reason.
    pub(super) refused: BTreeMap<Key, String>,
}

impl UndoReport {
    pub(super) fn new(is_dry_run: bool) -> Self {
        Self { is_dry_run, saved: BTreeMap::new(), refused: BTreeMap::new() }
    }

    pub(super) fn note_saved(&mut self, key: &Key, had_siblings: bool) {
        self.saved.insert(key.clone(), had_siblings);
    }

    /// `exclusion` says why a database is left out.
    pub(super) fn print(&self, fates: &KeyFates, exclusion: impl Fn(usize) -> Option<String>) -> Result<(), CliError> {
        for (key, fate) in &fates.keys {
            if let Some((verb, why)) = self.remark(key, fate) {
                line(&format!("{verb} '{}' in database {}: {why}", escaped_bytes(&name_of(key)), database_of(key)))?;
            }
        }
        for (database, keys) in fates.left_out.iter().filter(|(_, keys)| **keys > 0) {
            line(&format!(
                "left out database {database} with {}: {}",
                counted(*keys, "key"),
                exclusion(*database).unwrap_or_default()
            ))?;
        }
        if let Some(dot) = fates.later_flush {
            line(&format!("left out the later flush {dot}: if that was a mistake, too, undo it"))?;
        }
        line(&self.summary(fates))?;
        match self.refused.len() {
            0 => Ok(()),
            count => Err(CliError::Negative(format!("the node has refused {}", counted(count as u64, "key")))),
        }
    }

    fn remark(&self, key: &Key, fate: &KeyFate) -> Option<(&str, &str)> {
        if let Some(why) = self.refused.get(key) {
            return Some(("left out", why));
        }
        match fate {
            KeyFate::Written => Some(("kept", "a client has written it since")),
            KeyFate::Deleted => Some(("kept", "another write has deleted it, too")),
            KeyFate::Returned(returned) if returned.is_mixed => {
                Some(("check", "a client has changed it while it came back, so it may have siblings or the old value"))
            }
            _ if self.saved.get(key) == Some(&true) => {
                Some(("check", "it had concurrent values, and only the newest comes back"))
            }
            _ => None,
        }
    }

    fn summary(&self, fates: &KeyFates) -> String {
        let [mut returned, mut earlier, mut changed, mut expired] = [0; 4];
        for (key, fate) in fates.keys.iter().filter(|(key, _)| !self.refused.contains_key(*key)) {
            match (fate, self.saved.contains_key(key)) {
                (KeyFate::Written | KeyFate::Deleted, _) => changed += 1,
                (KeyFate::Returned(_), true) => returned += 1,
                (KeyFate::Returned(earlier), false) if earlier.progress.is_none() => changed += 1,
                (KeyFate::Returned(_), false) => earlier += 1,
                (KeyFate::Lost(_), true) if self.is_dry_run => returned += 1,
                (KeyFate::Lost(_), _) => expired += 1,
            }
        }
        let verb = if self.is_dry_run { "would bring" } else { "brought" };
        let earlier = if earlier > 0 { format!(", {earlier} back already") } else { String::new() };
        format!("{verb} back {}; {changed} changed since, {expired} expired{earlier}", counted(returned, "key"))
    }
}

/// Prints a line. Ignores a closed standard output, so that the exit code still reports the outcome of the undo.
fn line(text: &str) -> Result<(), CliError> {
    match output::line(text) {
        Err(CliError::Closed) => Ok(()),
        printed => printed,
    }
}
