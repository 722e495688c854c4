//! What a reader must know of the elements, besides their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::layout::{ElementLayout, ElementPrefix};
use crate::types::{Name, RemovalMask, Siblings};

/// Each read version has its own.
#[derive(Clone, Default)]
pub(in crate::storage::disk) struct ElementState {
    pub(super) layout: ElementLayout,
    masks: BTreeMap<Arc<ElementPrefix>, KeyMasks>,
}

/// The bulk removals of a key whose records are not rewritten yet, each with the id of its sweep. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct KeyMasks(Option<Arc<BTreeMap<u64, Arc<RemovalMask>>>>);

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

    pub(super) fn add_mask(&mut self, prefix: ElementPrefix, sweep: u64, mask: Arc<RemovalMask>) {
        let KeyMasks(masks) = self.masks.entry(prefix.into()).or_default();
        Arc::make_mut(masks.get_or_insert_default()).insert(sweep, mask);
    }

    pub(super) fn remove_mask(&mut self, prefix: &ElementPrefix, sweep: u64) {
        let Some(KeyMasks(Some(masks))) = self.masks.get_mut(prefix) else { return };
        Arc::make_mut(masks).remove(&sweep);
        if masks.is_empty() {
            self.masks.remove(prefix);
        }
    }
}
