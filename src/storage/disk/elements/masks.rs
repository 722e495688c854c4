//! The state that a reader of elements needs besides their records, such as the masks of bulk deletes and the block counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::types::{BlockCounts, DeleteMask, Name, Siblings};
use rpds::RedBlackTreeMapSync;

use super::counts::CountsId;
use super::layout::ElementPrefix;

/// The masks and block counts of all collections, as of one snapshot of the engine. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ElementState {
    /// Whether some elements still await their [migration](crate::disk::migration::elements). The [reset index](super::layout), which
    /// lists the elements for which a bulk delete must leave resets, is then incomplete.
    pub(crate) is_migrating: bool,
    masks: RedBlackTreeMapSync<ElementPrefix, KeyMasks>,
    pub(super) counts: RedBlackTreeMapSync<CountsId, Arc<BlockCounts>>,
}

/// The masks of those bulk deletes of a key whose GC pass has not finished, each with the id of that pass. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct KeyMasks(Option<Arc<BTreeMap<u64, Arc<DeleteMask>>>>);

impl KeyMasks {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn apply(&self, name: &Name, stored: Siblings) -> Siblings {
        let Some(masks) = &self.0 else { return stored };
        masks.values().fold(stored, |record, mask| mask.apply(name, record))
    }
}

impl ElementState {
    pub(super) fn masks_of(&self, prefix: &ElementPrefix) -> KeyMasks {
        self.masks.get(prefix).cloned().unwrap_or_default()
    }

    pub(crate) fn mask_count(&self, key: &str) -> usize {
        self.masks_of(&ElementPrefix::new(key)).0.map_or(0, |masks| masks.len())
    }

    /// Whether no GC pass will change the key's element records: no bulk delete masks any of them, and no migration is running.
    pub(super) fn is_settled(&self, prefix: &ElementPrefix) -> bool {
        !self.is_migrating && !self.masks.contains_key(prefix)
    }

    pub(super) fn add_mask(&mut self, prefix: ElementPrefix, gc_pass: u64, mask: Arc<DeleteMask>) {
        let KeyMasks(mut masks) = self.masks_of(&prefix);
        Arc::make_mut(masks.get_or_insert_default()).insert(gc_pass, mask);
        self.masks.insert_mut(prefix, KeyMasks(masks));
    }

    pub(super) fn remove_mask(&mut self, prefix: &ElementPrefix, gc_pass: u64) {
        let Some(KeyMasks(Some(masks))) = self.masks.get_mut(prefix) else { return };
        Arc::make_mut(masks).remove(&gc_pass);
        if masks.is_empty() {
            self.masks.remove_mut(prefix);
        }
    }
}
