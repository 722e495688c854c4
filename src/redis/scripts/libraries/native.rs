//! Helpers for the Lua libraries that are written in Rust: checks of arguments, and the [`ScriptMeter`] that enforces a script's
//! limits of time and memory.

use std::borrow::Cow;

use super::stack::{CallStack, Result, StackTable, StackValue};
use crate::scripts::decimal::{self, LUA_DIGITS};
use crate::scripts::limits::{self, StopReason};

/// How many values a function of Lua 5.1's library can have on its stack.
pub(super) const MAX_VALUES: usize = 8_000;
/// The deepest nesting of tables that the libraries accept. It approximates the limit in Redis, which needs about two slots of its
/// Lua stack for each level.
pub(super) const MAX_NESTING: usize = MAX_VALUES / 2;

/// A [`ScriptMeter`] checks the script's limits each time it has counted this many bytes.
const BYTES_PER_CHECK: usize = 16 << 10;
/// A [`ScriptMeter`] adds this many bytes for each operation, so that it checks the limits at least every 32 operations. Even an
/// operation on few bytes can take milliseconds, if it makes a large table grow.
const CALL_BYTES: usize = BYTES_PER_CHECK / 32;

impl StackValue<'_> {
    pub(super) fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Null => "userdata",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Other(name) => name,
        }
    }
}

impl<'s> CallStack<'s> {
    pub(super) fn bad_argument(&self, position: usize, why: &str) -> String {
        format!("bad argument #{position} to '{}' ({why})", self.function_name)
    }

    fn wrong_type(&self, position: usize, expected: &str) -> String {
        let actual = self.argument(position).map_or("no value", StackValue::type_name);
        self.bad_argument(position, &format!("{expected} expected, got {actual}"))
    }

    pub(super) fn is_nil(&self, position: usize) -> bool {
        matches!(self.argument(position), None | Some(StackValue::Nil))
    }

    pub(super) fn string(&self, position: usize) -> Result<Cow<'s, [u8]>> {
        match self.argument(position) {
            Some(StackValue::String(text)) => Ok(text.into()),
            Some(StackValue::Number(number)) => {
                let mut text = Vec::new();
                decimal::print(&mut text, number, LUA_DIGITS);
                Ok(text.into())
            }
            _ => Err(self.wrong_type(position, "string")),
        }
    }

    pub(super) fn integer(&self, position: usize) -> Result<i64> {
        let number = match self.argument(position) {
            Some(StackValue::Number(number)) => Some(number),
            Some(StackValue::String(text)) => decimal::parse(text.trim_ascii()),
            _ => None,
        };
        number.map(|number| number as i64).ok_or_else(|| self.wrong_type(position, "number"))
    }

    pub(super) fn integer_or(&self, position: usize, default: i64) -> Result<i64> {
        if self.is_nil(position) { Ok(default) } else { self.integer(position) }
    }

    /// Gives the last pushed table the name and the version of a library.
    pub(super) fn name_library(&mut self, name: &str, version: &str) {
        for (key, value) in [("_NAME", name), ("_VERSION", version)] {
            self.push_string(key.as_bytes());
            self.push_string(value.as_bytes());
            self.set_pair();
        }
    }

    /// Returns the number of a table's keys and its highest key; `None` unless all keys are positive 32-bit integers.
    pub(super) fn indices(&self, table: StackTable) -> Option<TableIndices> {
        let mut indices = TableIndices { count: 0, highest: 0 };
        let walk = self.for_each_pair(table, |key, _| match key {
            StackValue::Number(index) if index >= 1.0 && f64::from(index as i32) == index => {
                indices.count += 1;
                indices.highest = indices.highest.max(index as usize);
                Ok(())
            }
            _ => Err(()),
        });
        walk.ok().and(Some(indices))
    }
}

pub(super) struct TableIndices {
    pub(super) count: usize,
    pub(super) highest: usize,
}

/// Checks the script's time while Rust code runs, and counts a buffer outside of Lua's heap towards its memory.
#[derive(Default)]
pub(super) struct ScriptMeter {
    unchecked_bytes: usize,
}

impl ScriptMeter {
    /// Counts an operation that needs `bytes` of memory in addition to `buffer`. At intervals, checks the script's time and memory,
    /// and fails if either exceeds its limit.
    #[inline]
    pub(super) fn count(&mut self, stack: &CallStack, buffer: &[u8], bytes: usize) -> Result<()> {
        self.unchecked_bytes += CALL_BYTES + bytes;
        if self.unchecked_bytes < BYTES_PER_CHECK {
            return Ok(());
        }
        self.unchecked_bytes = 0;
        check_limits(stack, buffer.len() + bytes)
    }

    /// Counts an iteration over all keys of a table. Such an iteration can't be interrupted and may take long. So it counts as a
    /// quarter of `BYTES_PER_CHECK`, and four of them make a check of the limits due.
    pub(super) fn count_walk(&mut self) {
        self.unchecked_bytes += BYTES_PER_CHECK / 4;
    }

    /// Copies the buffer into Lua's heap.
    pub(super) fn push_buffer(&mut self, stack: &mut CallStack, buffer: &[u8]) -> Result<()> {
        self.count(stack, buffer, buffer.len())?;
        stack.push_string(buffer);
        Ok(())
    }
}

#[cold]
fn check_limits(stack: &CallStack, bytes: usize) -> Result<()> {
    limits::check_time().map_err(|error| error.to_string())?;
    let has_capacity = || stack.heap_bytes() + bytes <= limits::max_heap_bytes();
    if has_capacity() {
        return Ok(());
    }
    stack.collect_garbage();
    if has_capacity() { Ok(()) } else { Err(limits::stop(StopReason::Memory).to_string()) }
}
