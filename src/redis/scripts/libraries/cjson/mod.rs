//! `cjson`: JSON, with the results and the messages of Lua CJSON 2.1.0.
//!
//! No crate for JSON fits. Strings are bytes that need not be UTF-8, numbers are those of `strtod` (`0x1f`, `+1`, `nan`), and
//! an error names the token that it expected.

mod decode;
mod encode;

use std::cell::Cell;
use std::ops::RangeInclusive;

use super::stack::{CallStack, NativeFunction, Result, StackValue};
use crate::error::shown;
use crate::scripts::decimal::LUA_DIGITS;

const MAX_INT: usize = i32::MAX as usize;

/// How `encode` treats NaN and the infinities.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InvalidNumbers {
    Refuse,
    Print,
    Null,
}

#[derive(Clone, Copy)]
struct JsonSettings {
    sparse_convert: bool,
    sparse_ratio: usize,
    sparse_safe: usize,
    encode_max_depth: usize,
    decode_max_depth: usize,
    encode_number_precision: usize,
    /// Scripts can set and read this option, but it has no effect.
    encode_keep_buffer: bool,
    encode_invalid_numbers: InvalidNumbers,
    decode_invalid_numbers: bool,
}

impl Default for JsonSettings {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_max_depth: 1_000,
            decode_max_depth: 1_000,
            encode_number_precision: LUA_DIGITS,
            encode_keep_buffer: true,
            encode_invalid_numbers: InvalidNumbers::Refuse,
            decode_invalid_numbers: true,
        }
    }
}

thread_local! {
    /// The settings of the global `cjson`, for the script that runs.
    static GLOBAL_SETTINGS: Cell<JsonSettings> = Cell::default();
}

#[derive(Clone, Copy)]
enum JsonInstance {
    Global,
    /// A result of `cjson.new`.
    Separate(JsonSettings),
}

impl JsonInstance {
    fn settings(self) -> JsonSettings {
        match self {
            Self::Global => GLOBAL_SETTINGS.get(),
            Self::Separate(settings) => settings,
        }
    }
}

static FUNCTIONS: [NativeFunction<JsonInstance>; 10] = [
    ("encode", |stack, json| encode::encode(stack, &json.get().settings(), only_argument(stack)?)),
    ("decode", |stack, json| {
        only_argument(stack)?;
        decode::decode(stack, &json.get().settings(), &stack.string(1)?)
    }),
    ("new", |stack, _| {
        push_instance(stack, JsonInstance::Separate(JsonSettings::default()));
        Ok(())
    }),
    ("encode_max_depth", |stack, json| {
        configure(json, |settings| set_integer(stack, 1, &mut settings.encode_max_depth, 1..=MAX_INT))
    }),
    ("decode_max_depth", |stack, json| {
        configure(json, |settings| set_integer(stack, 1, &mut settings.decode_max_depth, 1..=MAX_INT))
    }),
    ("encode_number_precision", |stack, json| {
        configure(json, |settings| set_integer(stack, 1, &mut settings.encode_number_precision, 1..=LUA_DIGITS))
    }),
    ("encode_keep_buffer", |stack, json| {
        configure(json, |settings| set_switch(stack, &mut settings.encode_keep_buffer))
    }),
    ("decode_invalid_numbers", |stack, json| {
        configure(json, |settings| set_switch(stack, &mut settings.decode_invalid_numbers))
    }),
    ("encode_invalid_numbers", |stack, json| {
        configure(json, |settings| set_invalid_numbers(stack, &mut settings.encode_invalid_numbers))
    }),
    ("encode_sparse_array", |stack, json| {
        configure(json, |settings| {
            set_switch(stack, &mut settings.sparse_convert)?;
            set_integer(stack, 2, &mut settings.sparse_ratio, 0..=MAX_INT)?;
            set_integer(stack, 3, &mut settings.sparse_safe, 0..=MAX_INT)
        })
    }),
];

pub(super) fn push_library(stack: &mut CallStack) {
    push_instance(stack, JsonInstance::Global);
}

pub(super) fn reset_settings() {
    GLOBAL_SETTINGS.take();
}

fn push_instance(stack: &mut CallStack, json: JsonInstance) {
    stack.push_library(&FUNCTIONS, json);
    stack.name_library("cjson", "2.1.0");
    stack.push_string(b"null");
    stack.push_null();
    stack.set_pair();
}

fn only_argument<'s>(stack: &CallStack<'s>) -> Result<StackValue<'s>> {
    match (stack.argument(1), stack.argument(2)) {
        (Some(value), None) => Ok(value),
        _ => Err(stack.bad_argument(1, "expected 1 argument")),
    }
}

fn configure(json: &Cell<JsonInstance>, change: impl FnOnce(&mut JsonSettings) -> Result<()>) -> Result<()> {
    let mut settings = json.get().settings();
    change(&mut settings)?;
    match json.get() {
        JsonInstance::Global => GLOBAL_SETTINGS.set(settings),
        JsonInstance::Separate(_) => json.set(JsonInstance::Separate(settings)),
    }
    Ok(())
}

/// Changes the setting to the argument at `position`, unless that argument is nil. Then pushes the setting's value as a result. The
/// other `set_` functions work the same way.
fn set_integer(
    stack: &mut CallStack,
    position: usize,
    setting: &mut usize,
    range: RangeInclusive<usize>,
) -> Result<()> {
    let value = usize::try_from(stack.integer_or(position, *setting as i64)?).ok();
    let expected = || format!("expected integer between {} and {}", range.start(), range.end());
    *setting = value.filter(|value| range.contains(value)).ok_or_else(|| stack.bad_argument(1, &expected()))?;
    stack.push_number(*setting as f64);
    Ok(())
}

fn set_switch(stack: &mut CallStack, setting: &mut bool) -> Result<()> {
    if !stack.is_nil(1) {
        *setting = is_on(stack)?;
    }
    stack.push_boolean(*setting);
    Ok(())
}

fn set_invalid_numbers(stack: &mut CallStack, setting: &mut InvalidNumbers) -> Result<()> {
    *setting = match stack.argument(1) {
        None | Some(StackValue::Nil) => *setting,
        Some(StackValue::String(b"null")) => InvalidNumbers::Null,
        _ if is_on(stack)? => InvalidNumbers::Print,
        _ => InvalidNumbers::Refuse,
    };
    match *setting {
        InvalidNumbers::Null => stack.push_string(b"null"),
        other => stack.push_boolean(other == InvalidNumbers::Print),
    }
    Ok(())
}

fn is_on(stack: &CallStack) -> Result<bool> {
    if let Some(StackValue::Boolean(is_on)) = stack.argument(1) {
        return Ok(is_on);
    }
    match &*stack.string(1)? {
        b"on" => Ok(true),
        b"off" => Ok(false),
        other => Err(stack.bad_argument(1, &format!("invalid option '{}'", shown(other)))),
    }
}
