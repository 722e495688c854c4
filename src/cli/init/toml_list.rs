//! Edits a list in a configuration file, so that each comment stays with its entry.
//!
//! `toml_edit` attaches all text after a comma to the next entry. But a comment on the same line describes the entry before the comma.

use toml_edit::{Array, Item, RawString, Value};

use crate::comma_separated;

/// Returns a setting as a list. A number or a text with commas is first converted to a list, in place.
pub(super) fn of_setting(setting: &mut Item) -> Option<&mut Array> {
    let value = setting.as_value_mut()?;
    let mut list: Array = match &*value {
        Value::String(text) => comma_separated(text.value()).collect(),
        Value::Integer(number) => Array::from_iter([*number.value()]),
        _ => return value.as_array_mut(),
    };
    list.fmt();
    let decor = value.decor().clone();
    *value = Value::Array(list);
    *value.decor_mut() = decor;
    value.as_array_mut()
}

fn text(raw: Option<&RawString>) -> String {
    raw.and_then(RawString::as_str).unwrap_or_default().to_owned()
}

/// Removes the first entry for which `is_removed` is true, with the comments above and beside it.
pub(super) fn remove(list: &mut Array, is_removed: impl Fn(&str) -> bool) {
    let Some(index) = list.iter().position(|entry| entry.as_str().is_some_and(&is_removed)) else { return };
    let removed = list.remove(index);
    let before = text(removed.decor().prefix());
    let next = list.get(index).map_or(Some(list.trailing()), |next| next.decor().prefix());
    let after = text(removed.decor().suffix()) + &text(next);
    let joined = match (before.split_once('\n'), after.split_once('\n')) {
        (Some((of_previous, _)), Some((_, of_next))) => format!("{of_previous}\n{of_next}"),
        (Some(_), None) => before,
        (None, _) => after,
    };
    match list.get_mut(index) {
        Some(next) => next.decor_mut().set_prefix(joined),
        None => list.set_trailing(joined),
    }
}

/// Appends an entry. If the list's closing bracket is on a later line than its last entry, as it is after a comment, the new entry
/// starts a new line. Otherwise `gap` is the white space before the entry.
pub(super) fn push(list: &mut Array, entry: Value, gap: &str) {
    let mut end = text(Some(list.trailing()));
    if let Some(last) = list.iter_mut().last() {
        end.insert_str(0, &text(last.decor().suffix()));
        last.decor_mut().set_suffix("");
    }
    let (before, after) = match end.split_once('\n') {
        Some((of_previous, rest)) => (format!("{}\n    ", of_previous.trim_end()), format!("\n{rest}")),
        None => (gap.to_owned(), end),
    };
    list.push_formatted(entry.decorated(before, ""));
    list.set_trailing(after);
}
