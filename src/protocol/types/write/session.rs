//! Decides how an entry changes the [creation dots](crate::types::CreationDots) of its key.

use super::change::SessionMarks;
use crate::types::record::{CreationDotChange, CreationDots, Siblings, Value};

#[derive(Clone, Copy)]
pub(crate) struct SessionWrite {
    /// Whether this node's settings list the key's database as a session database. If not, a write stores no creation dots in its
    /// sibling. A delete still removes the creation dots that the key has.
    pub(crate) is_listed: bool,
    pub(crate) marks: SessionMarks,
}

impl SessionWrite {
    /// Returns how an entry that writes `value` changes the creation dots.
    ///
    /// A write to an expired key, or to an [ended](Siblings::is_ended) one (a deleted session), keeps the key's creation dots. If
    /// it replaced them, each concurrent write would become stale and end the key again. So two busy nodes could hide each other's
    /// writes forever.
    pub(super) fn of_value(self, key: &Siblings, value: &Value) -> Option<Box<CreationDotChange>> {
        let SessionMarks { follows_delete, may_begin } = self.marks;
        if key.creation_dots.is_empty() && !may_begin {
            return None;
        }
        let (ended, kept) = if follows_delete {
            (&key.creation_dots, &CreationDots::NONE)
        } else {
            (&CreationDots::NONE, &key.creation_dots)
        };
        let is_session = self.is_listed && value.names_creation_dots();
        let named = if is_session { kept.clone() } else { CreationDots::NONE };
        CreationDotChange { ended: ended.clone(), named, is_creation: is_session && may_begin && kept.is_empty() }
            .boxed()
    }
}

pub(super) fn of_delete(key: &Siblings) -> Option<Box<CreationDotChange>> {
    CreationDotChange { ended: key.creation_dots.clone(), ..CreationDotChange::default() }.boxed()
}
