//! Writes the changes of elements to the engine.

use causeway_protocol::format::bulk_delete::GcPass;
use causeway_protocol::replica::{AppliedDelete, RecordChange};

use super::layout::ElementPrefix;
use crate::disk::engine::{Engine, EngineWrite};

/// A write of more records than this evicts its key from the element cache, instead of updating the cached records. That many updates
/// would delay other writes, and perhaps no reader needs them.
const MAX_CORRECTED_RECORDS: usize = 4_096;

impl Engine {
    /// Adds the masks that hide the records of these bulk deletes, and queues a GC pass for each delete.
    pub(crate) fn put_bulk_deletes(&self, write: &EngineWrite, bulk_deletes: &[(&str, &AppliedDelete)]) {
        if bulk_deletes.is_empty() {
            return;
        }
        self.versions.change_elements(|state| {
            for (key, AppliedDelete { mask, extents, gaps }) in
                bulk_deletes.iter().filter(|(_, delete)| !delete.extents.is_empty())
            {
                let prefix = ElementPrefix::new(key);
                self.element_cache.forget(&prefix, write.visible_from());
                for gap in gaps {
                    self.element_gaps.removed(write.visible_from(), prefix.values(&gap.names), gap.records);
                }
                let mut ranges = Vec::from_iter(mask.delete.kind.has_increments().then(|| prefix.reset_index()));
                ranges.extend(extents.iter().map(|extent| prefix.values(extent)));
                let gc_pass = self.add_gc_pass(write, GcPass { delete: Some(mask.delete.clone()), ranges });
                state.add_mask(prefix, gc_pass, mask.clone());
            }
        });
    }

    /// Writes the changed elements. Call after [`put_bulk_deletes`](Self::put_bulk_deletes), which caches the deleted ranges as
    /// empty. If a written element lies in such a range, this write must split the range, or reads would skip the element.
    pub(crate) fn put_elements(&self, write: &EngineWrite, elements: &[(&str, &[RecordChange])]) {
        for (key, changes) in elements {
            let prefix = ElementPrefix::new(key);
            if changes.len() > MAX_CORRECTED_RECORDS {
                self.element_cache.forget(&prefix, write.visible_from());
            }
            let mut is_cached = self.element_cache.begin_write(&prefix, write.visible_from());
            for RecordChange { name, before, after } in *changes {
                prefix.change(name, before, after, |stored, encoding| {
                    write.put(stored, encoding);
                    if is_cached {
                        is_cached = self.element_cache.put(&prefix, prefix.address(stored), encoding);
                    }
                });
            }
            let written = changes.iter().filter(|change| change.after.has_value());
            for ranges in [&self.element_gaps, &self.hidden_runs] {
                ranges.written_by(write.visible_from(), prefix.as_bytes(), written.clone(), |change| {
                    prefix.value(&change.name)
                });
            }
        }
    }
}
