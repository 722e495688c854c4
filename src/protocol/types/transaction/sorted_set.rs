//! The commands for the scores of sorted sets.

use super::elements::NewElement;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::CollectionType::SortedSet;
use crate::types::record::Score;
use crate::types::view::ScoreChange;
use crate::types::write::ElementEdit;

/// The largest magnitude of a score that an increment stores as a counter shard. An increment from or to a larger score writes the
/// whole score instead, because the shard could overflow.
const MAX_ADDED: f64 = 1e300;

impl Keyspace<'_> {
    pub fn score(&self, key: &str, member: &[u8]) -> Result<Option<Score>> {
        Ok(self.element(key, SortedSet, member)?.as_deref().and_then(Score::from_bytes))
    }

    /// Writes a score, and returns whether the member is new.
    pub fn put_score(&mut self, key: &str, member: &[u8], score: Score) -> Result<bool> {
        self.write_element(key, SortedSet, member, NewElement::written(Some(&score.to_bytes()), None))
    }

    /// Increments a member's score by the amount that makes it equal to `sum`. A missing member has the score 0.
    pub fn raise_score(&mut self, key: &str, member: &[u8], sum: Score) -> Result<()> {
        let slot = self.find_element(key, SortedSet, member)?;
        let old = slot.value.as_deref().and_then(Score::from_bytes);
        let from = old.unwrap_or(Score::ZERO);
        let raised = |earlier: ScoreChange| earlier.plus(ScoreChange::between(from, sum));
        let edit = match slot.edit {
            _ if from.get().abs().max(sum.get().abs()) > MAX_ADDED => ElementEdit::Write,
            None => ElementEdit::AddScore(raised(ScoreChange::default())),
            Some(ElementEdit::AddScore(earlier)) => ElementEdit::AddScore(raised(earlier)),
            Some(ElementEdit::RestartScore { base, change }) => {
                ElementEdit::RestartScore { base, change: raised(change) }
            }
            Some(_) => ElementEdit::RestartScore { base: old, change: raised(ScoreChange::default()) },
        };
        self.change_element(slot, NewElement { value: Some(sum.to_bytes().into()), edit, cause: None })
    }
}
