//! What the commands of all collections share.

use std::sync::Arc;

use super::scans::{ScanOptions, UNKNOWN_CURSOR, take_cursor};
use crate::redis::call::Call;
use crate::redis::error::Result;
use crate::redis::numbers::double_text;
use crate::redis::reply::{Reply, Resp, check_size};
use crate::types::{CollectionType, Element, KeyspaceError, Name, NameRange};

/// Redis returns a collection up to this size in one step of a scan, and some programs rely on that.
pub(super) const SMALL_COLLECTION: usize = 128;

/// A list with room for so many elements seldom has to grow.
const USUAL_ELEMENTS: usize = 16;

/// The least memory of an element in a reply.
pub(super) const ELEMENT_BYTES: usize = 16;

/// Elements for one reply.
pub(super) struct ElementList {
    pub(super) elements: Vec<Element>,
    bytes: usize,
    limit: usize,
}

impl ElementList {
    pub(super) fn new(call: &Call) -> Self {
        Self { elements: Vec::new(), bytes: 0, limit: call.server.options.limits.answer_bytes }
    }

    /// Refuses to add to a list that is over the limit of a reply already.
    pub(super) fn push(&mut self, element: Element) -> Result<()> {
        check_size(self.bytes, self.limit)?;
        self.bytes += ELEMENT_BYTES + element.name.len() + element.value.len();
        self.elements.push(element);
        Ok(())
    }

    pub(super) fn of(
        call: &Call,
        elements: impl Iterator<Item = Result<Element, KeyspaceError>>,
    ) -> Result<Vec<Element>> {
        let mut list = Self::new(call);
        list.elements.reserve(USUAL_ELEMENTS);
        for element in elements {
            list.push(element?)?;
        }
        Ok(list.elements)
    }
}

/// Returns the name of an element, and its value or score.
pub(super) fn pair(element: Element) -> [Reply; 2] {
    let is_scored = element.address.kind() == CollectionType::SortedSet;
    let value = if is_scored { element.score().into() } else { element.value.into() };
    [element.name.into(), value]
}

/// Replies with the names of elements, and with their values if these are wanted. RESP3 has them in pairs.
pub(super) fn listed(pairs: impl Iterator<Item = [Reply; 2]>, with_values: bool, resp: Resp) -> Reply {
    match (with_values, resp) {
        (false, _) => Reply::array(pairs.map(|[name, _]| name)),
        (true, Resp::Two) => Reply::array(pairs.flatten()),
        (true, Resp::Three) => Reply::array(pairs.map(Reply::array)),
    }
}

/// Returns all elements of a collection, unless they are too large for a reply. Without `with_values`, the values are empty.
pub(super) fn all(call: &Call, key: &str, kind: CollectionType, with_values: bool) -> Result<Vec<Element>> {
    let wanted = |element| if with_values { element } else { Element { value: Default::default(), ..element } };
    ElementList::of(call, call.keys.elements(key, kind, &NameRange::of(kind))?.map(|element| element.map(wanted)))
}

pub(super) fn count(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let key = call.key()?;
    Ok(call.keys.len(&key, kind)?.cast_signed().into())
}

pub(super) fn contains(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let (key, name) = (call.key()?, call.bytes()?);
    Ok(call.keys.element(&key, kind, name)?.is_some().into())
}

/// Replies with `reply` of the value of each named element.
pub(super) fn look_up(call: &mut Call, kind: CollectionType, reply: fn(Option<Arc<[u8]>>) -> Reply) -> Result<Reply> {
    let (key, mut replies, mut bytes) = (call.key()?, Vec::new(), 0);
    for name in call.args.clone() {
        check_size(bytes, call.server.options.limits.answer_bytes)?;
        let value = call.keys.element(&key, kind, name)?;
        bytes += size_of::<Reply>() + value.as_ref().map_or(0, |value| value.len());
        replies.push(reply(value));
    }
    Ok(Reply::Array(replies))
}

pub(super) fn remove(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let (key, mut removed) = (call.key()?, 0_usize);
    for name in call.args.clone() {
        removed += usize::from(call.keys.remove_element(&key, kind, name)?);
    }
    Ok(removed.into())
}

/// `HSCAN`, `SSCAN` and `ZSCAN`. A pattern that begins with plain text reads only the elements with that prefix.
pub(super) fn scan(call: &mut Call, kind: CollectionType) -> Result<Reply> {
    let (key, cursor) = (call.key()?, take_cursor(call)?);
    if call.keys.collection(&key, kind)?.is_none() {
        return Ok(Reply::array(["0".into(), Reply::Array(Vec::new())]));
    }
    let options = ScanOptions::take(call, false)?;
    let is_small = call.keys.is_at_most(&key, kind, SMALL_COLLECTION)?;
    let mut range = NameRange::with_prefix(kind, &options.pattern.prefix());
    match call.server.cursors.find(cursor).and_then(|name| Name::from_bytes(&name)) {
        Some(last) if range.contains(&last) => range = range.after(last),
        _ if cursor == 0 || is_small => {}
        _ => return Err(UNKNOWN_CURSOR),
    }
    let limits = call.server.options.limits;
    let count = if is_small { SMALL_COLLECTION } else { options.count.min(limits.entries) };
    let (mut found, mut bytes, mut last, mut cursor) = (Vec::new(), 0, None::<Name>, 0);
    for (visited, element) in call.keys.elements(&key, kind, &range)?.enumerate() {
        let element = element?;
        if let Some(last) = last.filter(|_| visited >= count || bytes > limits.answer_bytes / 2) {
            cursor = call.server.cursors.remember(last.as_bytes().into());
            break;
        }
        (bytes, last) =
            (bytes + ELEMENT_BYTES + element.name.len() + element.value.len(), Some(element.address.clone()));
        found.extend(options.pattern.matches(&element.name).then_some(element));
    }
    let items = if kind == CollectionType::SortedSet {
        found.sort_by_key(Element::score);
        Reply::array(found.iter().flat_map(|it| [it.name.clone(), double_text(it.score().get()).as_bytes().into()]))
    } else {
        listed(found.into_iter().map(pair), kind == CollectionType::Hash, Resp::Two)
    };
    Ok(Reply::array([cursor.to_string()[..].into(), items]))
}
