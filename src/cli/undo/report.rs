//! What `causeway undo` prints: a line for each key that the user should look at, and a summary.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::Dot;
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::{database_of, name_of};
use itertools::Itertools;

use super::mistaken_keys::{LaterOutcome, MistakenKey, MistakenKeys};
use crate::failure::CliError;
use crate::output::{self, counted, escaped_bytes};

/// The warning that the command prints after an undo. The undo's writes bypass Raft, so they can break ids, locks and job queues.
/// The undo can't tell which keys are used for those, so the user must check.
const IDS_AND_LOCKS: &str = "check ids, locks and queues: a counter may be lower than ids that clients already use, a \
    restored lock may have no holder, and a restored job may run again";

/// The outcome of the undo for one key. Each key that the mistaken delete has removed gets exactly one outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyOutcome {
    Returned,
    ReturnedEarlier,
    Changed,
    Expired,
    LeftOut,
    Refused,
    FlushedTwice,
    Lost,
}

#[derive(Default)]
pub(super) struct UndoReport {
    pub(super) is_dry_run: bool,
    /// The keys that the node has rejected, with its reason.
    pub(super) refused: BTreeMap<Key, String>,
    /// The counters that a client has written since the delete that is being undone, and that are now below their old values. Each
    /// has `[new, old]`.
    pub(super) low_counters: BTreeMap<Key, [i128; 2]>,
    /// The other database flushes that have deleted the same values as the delete that is being undone. Each is named by the dot of
    /// its first op.
    pub(super) rivals: BTreeSet<Dot>,
}

impl UndoReport {
    /// Prints the report. Fails if a key could not be restored. `exclusion` returns the reason why the undo excludes a database.
    pub(super) fn print(
        &self,
        mistaken_keys: &MistakenKeys,
        exclusion: impl Fn(usize) -> Option<String>,
    ) -> Result<(), CliError> {
        let mut counts = BTreeMap::new();
        for (name, key) in &mistaken_keys.keys {
            let outcome = self.outcome(name, key);
            *counts.entry(outcome).or_insert(0) += 1;
            if let Some((verb, why)) = self.remark(name, key, outcome, mistaken_keys) {
                line(&format!("{verb} '{}' in database {}: {why}", escaped_bytes(&name_of(name)), database_of(name)))?;
            }
        }
        for (database, keys) in mistaken_keys.left_out.iter().filter(|(_, keys)| **keys > 0) {
            line(&format!(
                "left out database {database} with {}: {}",
                counted(*keys, "key"),
                exclusion(*database).unwrap_or_default()
            ))?;
        }
        if let Some(dot) = mistaken_keys.later_flush.filter(|dot| !self.rivals.contains(dot)) {
            line(&format!("left out the later flush {dot}: if that was a mistake, too, undo it"))?;
        }
        let count = |outcome| counts.get(&outcome).copied().unwrap_or(0);
        if count(KeyOutcome::FlushedTwice) == 0 && count(KeyOutcome::Returned) > 0 {
            for dot in &self.rivals {
                line(&format!("left out the concurrent flush {dot}: the keys lack what only that flush has deleted"))?;
            }
        }
        if mistaken_keys.keys.values().any(|key| key.later_outcome == LaterOutcome::Deleted) {
            line(
                "to recover a deleted key, find its deletes with 'causeway backup --list DIR --deleted KEY'. Undo all \
                 mistaken ones in one command, or restore the archive with --before the first",
            )?;
        }
        line(&self.summary(count))?;
        if count(KeyOutcome::Returned) > 0 {
            output::note(IDS_AND_LOCKS);
        }
        self.verdict(count)
    }

    fn outcome(&self, name: &Key, key: &MistakenKey) -> KeyOutcome {
        let is_gone = key.is_missing && !key.may_expire;
        match &key.later_outcome {
            _ if self.refused.contains_key(name) => KeyOutcome::Refused,
            LaterOutcome::DeletedBeside => KeyOutcome::LeftOut,
            LaterOutcome::FlushedTwice => KeyOutcome::FlushedTwice,
            LaterOutcome::Written if is_gone => KeyOutcome::Lost,
            LaterOutcome::Written | LaterOutcome::Deleted => KeyOutcome::Changed,
            LaterOutcome::Returned(returned) if is_gone && !returned.has_changed => KeyOutcome::Lost,
            LaterOutcome::Returned(_) if key.is_saved => KeyOutcome::Returned,
            LaterOutcome::Returned(returned) if returned.is_closed => KeyOutcome::Changed,
            LaterOutcome::Returned(_) => KeyOutcome::ReturnedEarlier,
            LaterOutcome::Lost if self.is_dry_run && key.is_saved => KeyOutcome::Returned,
            LaterOutcome::Lost if key.is_missing => KeyOutcome::Lost,
            LaterOutcome::Lost => KeyOutcome::Expired,
        }
    }

    fn remark(
        &self,
        name: &Key,
        key: &MistakenKey,
        outcome: KeyOutcome,
        mistaken_keys: &MistakenKeys,
    ) -> Option<(&str, String)> {
        let first_delete = mistaken_keys.rewritten.get(name);
        let copy = || {
            let dot = first_delete.unwrap_or(&key.lost_by);
            format!("restore the archive with --before {dot}, and copy the key from there")
        };
        Some(match (outcome, &key.later_outcome) {
            (KeyOutcome::Refused, _) => ("left out", self.refused[name].clone()),
            (KeyOutcome::LeftOut, _) => {
                let why = "another command of the flush's write has changed it, and may have been a logout";
                ("left out", format!("{why}. To recover it, {}", copy()))
            }
            (KeyOutcome::Lost, _) => ("lost", format!("it has no value. To recover it, {}", copy())),
            (_, LaterOutcome::Written) => match self.low_counters.get(name) {
                Some([new, old]) => {
                    ("kept", format!("a client has written it since. It is {new}, and was {old}, so it may repeat ids"))
                }
                None => ("kept", "a client has written it since".to_owned()),
            },
            (_, LaterOutcome::Deleted) => ("kept", "another write has deleted it, too".to_owned()),
            (_, LaterOutcome::Returned(_)) if key.is_mixed => (
                "check",
                "a client has changed it during the undo, so it may have siblings or the old value".to_owned(),
            ),
            _ if key.is_saved && first_delete.is_some() => {
                let why = "a client has written it between two deletes, and only that value is restored";
                ("check", format!("{why}. A counter may repeat ids. For the older value, {}", copy()))
            }
            _ if key.is_saved && key.had_siblings => {
                ("check", "it had concurrent values, and only the newest is restored".to_owned())
            }
            _ => return None,
        })
    }

    fn summary(&self, count: impl Fn(KeyOutcome) -> u64) -> String {
        let verb = if self.is_dry_run { "would restore" } else { "restored" };
        let returned = counted(count(KeyOutcome::Returned), "key");
        let rare = [
            (count(KeyOutcome::ReturnedEarlier), "already restored"),
            (count(KeyOutcome::LeftOut), "left out"),
            (count(KeyOutcome::Lost) + count(KeyOutcome::FlushedTwice), "lost"),
        ];
        let rare =
            rare.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")).join("");
        let changed = count(KeyOutcome::Changed);
        format!("{verb} {returned}; {changed} changed since, {} expired{rare}", count(KeyOutcome::Expired))
    }

    fn verdict(&self, count: impl Fn(KeyOutcome) -> u64) -> Result<(), CliError> {
        let keys = |outcome| counted(count(outcome), "key");
        let failure = if count(KeyOutcome::FlushedTwice) > 0 {
            let words = std::env::args_os().skip(1).map(|word| output::quoted(&word.to_string_lossy()));
            format!(
                "another flush has deleted {} at the same time. This command undoes both: causeway {}",
                keys(KeyOutcome::FlushedTwice),
                words.chain(self.rivals.iter().map(Dot::to_string)).join(" ")
            )
        } else if count(KeyOutcome::Refused) > 0 {
            format!("the node has rejected {}", keys(KeyOutcome::Refused))
        } else if count(KeyOutcome::Lost) > 0 {
            format!("the undo could not restore {}", keys(KeyOutcome::Lost))
        } else {
            return Ok(());
        };
        Err(CliError::Negative(failure))
    }
}

/// Prints a line. Ignores a closed standard output, so that the exit code still reports the outcome of the undo.
fn line(text: &str) -> Result<(), CliError> {
    match output::line(text) {
        Err(CliError::Closed) => Ok(()),
        printed => printed,
    }
}
