//! Reads a key from one keyspace and writes it to another, as `causeway undo` does.
//!
//! A collection is copied in *pages*, in the order in which its elements are stored. Clients may write to the collection as soon as
//! its first page is restored, so a later page never replaces an existing element. The first page of a stream also has the stream's
//! metadata, from which a new entry gets its id and its *lane* (the series of entries that one process adds).

use super::draft::{Draft, Edit, Item};
use super::elements::NewElement;
use super::keyspace::Keyspace;
use super::limits::Result;
use super::redis_order::sort_in_redis_order;
use super::stream::GroupName;
use crate::types::record::{
    CollectionType, CompactBytes, Entry, Expiry, Key, Name, NameRange, NoteKind, Score, Ttl, encode_note, whole_number,
};
use crate::types::view::{Element, ShownValue};
use crate::types::write::ExpiryChange;

/// The overhead in bytes that each key and each element adds to the estimated size ([weight](SavedKey::weight)) of a saved key. It
/// limits how many short keys and elements fit into one op, and so how long other writes wait for that op.
const KEY_WEIGHT: usize = 512;
const ELEMENT_WEIGHT: usize = 128;

/// The *notes* (metadata elements) that make up the state of a stream.
const STATE_NOTES: [NoteKind; 3] = [NoteKind::State, NoteKind::OldLanes, NoteKind::Writer];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedKey {
    pub key: Key,
    pub expiry: Expiry,
    pub value: SavedValue,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SavedValue {
    String(Vec<u8>),
    Counter(i128),
    /// The names and values of at least one element.
    Page {
        kind: CollectionType,
        is_first: bool,
        elements: Vec<(CompactBytes, CompactBytes)>,
    },
}

/// What `causeway undo` must know of a key to check that it has restored the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPresence {
    Missing,
    /// A counter, or a string that `INCR` would accept as one.
    Counter(i128),
    Other,
}

/// How much of a collection has been copied: the encoded name of the last copied element, or `None` if there is none yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavingProgress(Option<Name>);

impl SavingProgress {
    /// Returns how far a collection is copied once `entry`, which restores a saved key or one of its pages, is applied.
    pub fn after(entry: &Entry) -> Self {
        let written =
            entry.elements.iter().filter(|element| element.value.as_ref().is_some_and(|value| !value.is_tombstone()));
        Self(written.map(|element| &element.name).filter(|address| !is_of_state(address)).max().cloned())
    }
}

fn is_of_state(address: &Name) -> bool {
    NoteKind::at(address).is_some_and(|kind| STATE_NOTES.contains(&kind))
}

impl SavedKey {
    /// The estimated size in bytes ([weight](Self::weight)) at which a *page*, one part of a copied collection, ends. It is also a
    /// good size for one op.
    pub const FULL_WEIGHT: usize = 512 << 10;

    pub fn weight(&self) -> usize {
        let of_value = match &self.value {
            SavedValue::String(bytes) => bytes.len(),
            SavedValue::Counter(_) => 0,
            SavedValue::Page { elements, .. } => elements.iter().map(|(name, value)| weight_of(name, value)).sum(),
        };
        KEY_WEIGHT + self.key.len() + of_value
    }

    /// Whether this is a whole key, or its first page.
    pub fn begins_key(&self) -> bool {
        !matches!(self.value, SavedValue::Page { is_first: false, .. })
    }
}

fn weight_of(name: &[u8], value: &[u8]) -> usize {
    ELEMENT_WEIGHT + name.len() + value.len()
}

impl SavedValue {
    /// Whether each element has the form that its type needs in an op.
    pub(crate) fn is_well_formed(&self) -> bool {
        let Self::Page { kind, elements, .. } = self else { return true };
        let fits = |(name, value): &(CompactBytes, CompactBytes)| match kind {
            CollectionType::Hash => true,
            CollectionType::Set => value.is_empty(),
            CollectionType::SortedSet => Score::from_bytes(value).is_some(),
            CollectionType::List | CollectionType::Stream => !name.is_empty(),
        };
        !elements.is_empty() && elements.iter().all(fits)
    }
}

impl Keyspace<'_> {
    pub fn presence(&self, key: &str) -> Result<KeyPresence> {
        Ok(match self.get_blanked(key)? {
            None => KeyPresence::Missing,
            Some(Item { value: ShownValue::Counter(sum), .. }) => KeyPresence::Counter(sum),
            Some(Item { value: string @ ShownValue::String(_), .. }) => {
                whole_number(&string.bytes()).map_or(KeyPresence::Other, |number| KeyPresence::Counter(number.into()))
            }
            Some(_) => KeyPresence::Other,
        })
    }

    /// Returns a whole key, or the next part (*page*) of a collection. `done` says how much of it earlier calls have returned. Also
    /// returns the progress to pass to the next call, or `None` if the key is complete.
    pub fn save(&self, key: &Key, done: Option<&SavingProgress>) -> Result<Option<(SavedKey, Option<SavingProgress>)>> {
        let Some(Item { value, expiry: ExpiryChange::Keep(expiry) }) = self.get(key)? else { return Ok(None) };
        let saved = |value| SavedKey { key: key.clone(), expiry, value };
        Ok(match value {
            ShownValue::Collection(collection) => {
                let (page, progress) = self.page(key, collection.kind, done)?;
                let is_empty = page.is_empty();
                let elements = page.into_iter().map(|element| (element.name, element.value)).collect();
                let page = SavedValue::Page { kind: collection.kind, is_first: done.is_none(), elements };
                (!is_empty).then(|| (saved(page), progress))
            }
            _ if done.is_some() => None,
            ShownValue::Counter(sum) => Some((saved(SavedValue::Counter(sum)), None)),
            string => Some((saved(SavedValue::String(string.bytes().to_vec())), None)),
        })
    }

    fn page(
        &self,
        key: &str,
        kind: CollectionType,
        done: Option<&SavingProgress>,
    ) -> Result<(Vec<Element>, Option<SavingProgress>)> {
        let mut page = Vec::new();
        if kind == CollectionType::Stream && done.is_none() {
            for note in STATE_NOTES {
                page.extend(
                    self.elements(key, kind, &NameRange::with_prefix(kind, &note.name(&[])))?
                        .collect::<Result<Vec<_>>>()?,
                );
            }
        }
        let range = match done {
            Some(SavingProgress(Some(last))) => NameRange::of(kind).after(last.clone()),
            _ => NameRange::of(kind),
        };
        let mut weight = 0;
        for element in self.elements(key, kind, &range)? {
            let Some(element) = self.element_to_save(key, element?)? else { continue };
            weight += weight_of(&element.name, &element.value);
            let progress = (weight >= SavedKey::FULL_WEIGHT).then(|| SavingProgress(Some(element.address.clone())));
            page.push(element);
            if progress.is_some() {
                return Ok((page, progress));
            }
        }
        sort_in_redis_order(&mut page);
        Ok((page, None))
    }

    fn element_to_save(&self, key: &str, element: Element) -> Result<Option<Element>> {
        if NoteKind::at(&element.address) != Some(NoteKind::Group) {
            return Ok((!is_of_state(&element.address)).then_some(element));
        }
        // This element holds a consumer group. Save the merge of its concurrent values instead of the newest one, which may belong
        // to a destroyed group.
        let group = self.group(GroupName { key, name: &element.name[1..] })?;
        Ok(group.map(|group| Element { value: encode_note(&group)[..].into(), ..element }))
    }

    /// Writes a saved key or page, unless it has expired. Returns `false` and writes nothing if the key already has a value,
    /// except when a later page continues a collection of its type.
    pub fn put_back(&mut self, SavedKey { key, expiry, value }: SavedKey) -> Result<bool> {
        if !expiry.is_live(self.now()) {
            return Ok(true);
        }
        let present = self.get_blanked(&key)?.map(|item| item.collection().map(|collection| collection.kind));
        match (value, present) {
            (SavedValue::Page { kind, is_first: false, elements }, Some(Some(found))) if found == kind => {
                for (name, value) in elements {
                    let slot = self.find_element(&key, kind, &name)?;
                    if slot.value.is_none() {
                        self.change_element(slot, NewElement::written(Some(&value), None))?;
                    }
                }
            }
            (_, Some(_)) => return Ok(false),
            // Each part (page) of a collection creates the key if it is missing, because clients may have removed all elements that
            // the earlier pages restored, as the consumers of a queue do.
            (SavedValue::Page { kind, elements, .. }, None) => {
                self.fill(&key, kind, elements.into_iter())?;
                if let Some(Draft { item: Some(filled), .. }) = self.drafts.get_mut(&key) {
                    filled.expiry = ExpiryChange::Keep(expiry);
                }
            }
            (SavedValue::String(bytes), None) => {
                let item = Item { value: ShownValue::String(bytes[..].into()), expiry: ExpiryChange::Keep(expiry) };
                self.draft(&key, Some(item), Edit::Write)?;
            }
            (SavedValue::Counter(sum), None) => {
                self.add(&key, None, sum)?;
                if let Some(end) = expiry.end() {
                    self.renew(&key, Ttl::Millis(end.0 - self.now().0))?;
                }
            }
        }
        Ok(true)
    }
}
