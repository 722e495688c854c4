//! `SORT` and `SORT_RO`. The client's token must allow access to each key that a `BY` or `GET` pattern resolves to.

mod bounded;

use std::borrow::Cow;

use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::{CompactBytes, DataType, Element, End, Item, KeyspaceError, Score, Span};

use self::bounded::BoundedSort;
use super::Call;
use super::slots::check_pattern;
use crate::error::{Result, SYNTAX, error};
use crate::wire::element_list::{Columns, ElementList, Grouping, ReplySize};
use crate::wire::numbers::lenient_double;
use crate::wire::reply::Reply;

#[derive(Default)]
struct SortOptions<'a> {
    by: Option<&'a [u8]>,
    /// Whether the client asks to skip the sorting, which it does with a `BY` pattern that has no `*`.
    keeps_order: bool,
    gets: Vec<&'a [u8]>,
    is_descending: bool,
    is_alphabetic: bool,
    offset: usize,
    count: Option<usize>,
    target: Option<Cow<'a, str>>,
}

impl<'a> SortOptions<'a> {
    fn take(call: &mut Call<'a, '_>, is_read_only: bool) -> Result<Self> {
        let mut options = Self::default();
        while let Some(word) = call.option() {
            match &word[..] {
                "asc" | "desc" => options.is_descending = word == "desc",
                "alpha" => options.is_alphabetic = true,
                "limit" if call.args.len() >= 2 => {
                    options.offset = call.integer()?.try_into().unwrap_or(0);
                    options.count = call.integer()?.try_into().ok();
                }
                "store" if !is_read_only => options.target = Some(call.key()?),
                "by" => options.keeps_order |= !options.by.insert(call.bytes()?).contains(&b'*'),
                "get" => options.gets.push(call.bytes()?),
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }

    /// Returns the element's sort key: bytes whose lexicographic order is the ascending order of the elements.
    fn weight(&self, call: &Call, element: &[u8]) -> Result<Vec<u8>> {
        let found = match self.by {
            None if self.is_alphabetic => return Ok(Vec::new()),
            None => Some(element.into()),
            Some(pattern) => look_up(call, pattern, element)?,
        };
        if self.is_alphabetic {
            // The leading byte makes an empty value sort after a missing one.
            return Ok(found.map_or(Vec::new(), |text| [&[1], &*text].concat()));
        }
        let score = found.map_or(Some(Score::ZERO), |text| Score::new(lenient_double(&text)?));
        Ok(score.ok_or(error("One or more scores can't be converted into double"))?.to_bytes().into())
    }

    /// Passes the elements that `LIMIT` selects to `take`, in sorted order.
    fn select(&self, call: &Call, key: &str, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let kind = match call.keys.outline(key)?.map(|outline| outline.data_type) {
            None => return Ok(()),
            Some(DataType::Collection(kind @ (List | Set | SortedSet))) => kind,
            Some(_) => return Err(KeyspaceError::WrongType.into()),
        };
        let count = self.count.unwrap_or(usize::MAX);
        let text = |element: Element| if kind == List { element.value } else { element.name };
        if self.keeps_order && kind != Set {
            let from = if self.is_descending { End::Last } else { End::First };
            let elements = call.keys.span_after(key, &Span::all(kind), from, self.offset as u64)?;
            return elements.take(count).try_for_each(|element| take(&text(element?)));
        }
        // A set has no order to keep. So with `STORE`, Redis sorts it by name even if `BY` asks to skip the sorting.
        let is_sorted = !self.keeps_order || self.target.is_some();
        let length = call.keys.len(key, kind)? as usize;
        // An offset beyond the end selects nothing. The sort still runs, because Redis reports an invalid weight even then.
        let wanted = if self.offset < length { self.offset..self.offset.saturating_add(count) } else { 0..0 };
        if !is_sorted {
            for (rank, element) in (0..wanted.end).zip(call.keys.elements_in_redis_order(key, kind)?) {
                let element = text(element?);
                if wanted.contains(&rank) {
                    take(&element)?;
                }
            }
            return Ok(());
        }
        let mut sort = BoundedSort::new(self.is_descending, wanted, call.server.options.limits.result_bytes);
        while !sort.is_done() {
            for element in call.keys.elements_in_redis_order(key, kind)? {
                let element = text(element?);
                let weight = if self.keeps_order { Vec::new() } else { self.weight(call, &element)? };
                sort.offer(call.supervisor, &element, &weight)?;
            }
            sort.end_pass(&mut take)?;
        }
        Ok(())
    }
}

/// Resolves a `BY` or `GET` pattern for an element, which replaces the `*`. For the element `7`, `w_*` gives the string at the key
/// `w_7`, and `w_*->f` gives the field `f` of the hash `w_7`. The pattern `#` gives the element itself.
fn look_up(call: &Call, pattern: &[u8], element: &[u8]) -> Result<Option<CompactBytes>> {
    if pattern == b"#" {
        return Ok(Some(element.into()));
    }
    let Some(star) = memchr::memchr(b'*', pattern) else { return Ok(None) };
    let rest = &pattern[star + 1..];
    let arrow = memchr::memmem::find(rest, b"->").filter(|arrow| arrow + 2 < rest.len());
    let name = [&pattern[..star], element, &rest[..arrow.unwrap_or(rest.len())]].concat();
    let key = call.key_in(call.session.database, &name)?;
    let Some(arrow) = arrow else {
        return Ok(call.keys.get(&key)?.filter(Item::is_string).map(|item| item.value.bytes()[..].into()));
    };
    match call.keys.element(&key, Hash, &rest[arrow + 2..]) {
        Err(KeyspaceError::WrongType) => Ok(None),
        field => Ok(field?),
    }
}

pub(super) fn sort(call: &mut Call, is_read_only: bool) -> Result<Reply> {
    let name = call.bytes()?;
    let key = call.key_in(call.session.database, name)?;
    let options = SortOptions::take(call, is_read_only)?;
    if call.server.options.sharding.is_some() {
        options.by.iter().try_for_each(|pattern| check_pattern("BY", pattern, name))?;
        options.gets.iter().try_for_each(|pattern| check_pattern("GET", pattern, name))?;
    }
    if options.gets.is_empty() {
        let mut elements = ElementList::new(Columns::Names);
        options.select(call, &key, |element| elements.push(call.supervisor, element, &[]))?;
        return match &options.target {
            Some(target) => store(call, target, elements.len(), elements.names()),
            None => Ok(elements.grouped(Grouping::Flat)),
        };
    }
    let mut values = Vec::new();
    let mut size = ReplySize::default();
    options.select(call, &key, |element| {
        for pattern in &options.gets {
            call.keys.count_read(pattern.len())?;
            let value = look_up(call, pattern, element)?;
            size.add(call.supervisor, 1, value.as_deref().map_or(0, <[u8]>::len))?;
            values.push(value);
        }
        Ok(())
    })?;
    match &options.target {
        Some(target) => store(call, target, values.len(), values.iter().map(|it| it.as_deref().unwrap_or_default())),
        None => Ok(Reply::array(values)),
    }
}

fn store<'v>(call: &mut Call, key: &str, count: usize, values: impl Iterator<Item = &'v [u8]>) -> Result<Reply> {
    call.keys.check_capacity_for(count)?;
    call.keys.overwrite(key, |keys| {
        keys.delete(key)?;
        keys.push_all(key, End::Last, values)
    })?;
    Ok(count.into())
}
