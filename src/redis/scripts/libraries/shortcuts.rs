//! Fast paths for the most used library functions. For some arguments, Luau's built-in function gives the same result
//! as Lua 5.1. A call with such arguments skips the replacement in `standard.lua`, which takes several times as long.

use mlua::{Error, Function, Lua, Result};

use super::native::MAX_VALUES;
use super::stack::{CallStack, StackValue, create_shortcut};

/// `string.find` with the flag `plain` uses Luau's built-in function only for a text of up to this many bytes. In such a text, any
/// search is fast.
const MAX_SEARCHED_BYTES: usize = 4 << 10;

/// Returns a function that calls Luau's `builtin` if that gives Lua 5.1's result for the arguments, and otherwise calls the slower
/// `replacement`.
pub(super) fn shortcut(lua: &Lua, (name, builtin, replacement): (String, Function, Function)) -> Result<Function> {
    let applies: fn(&CallStack) -> bool = match &name[..] {
        "sub" | "rep" => |stack| length(stack, 1).is_some() && is_int(stack, 2) && is_int_or_nil(stack, 3),
        "byte" => |stack| {
            let has_few_results = |length| length <= MAX_VALUES - 3 || stack.is_nil(3);
            length(stack, 1).is_some_and(has_few_results) && is_int_or_nil(stack, 2) && is_int_or_nil(stack, 3)
        },
        "find" => |stack| match (length(stack, 1), length(stack, 2), stack.argument(3), stack.argument(4)) {
            (Some(length), Some(_), Some(StackValue::Number(start)), Some(StackValue::Boolean(true))) => {
                length <= MAX_SEARCHED_BYTES && start.abs() <= (length + 1) as f64
            }
            _ => false,
        },
        "insert" => |stack| match (stack.argument(2), stack.argument(3)) {
            (Some(StackValue::Number(index)), Some(_)) => is_table(stack, 1) && index >= 1.0 && is_int(stack, 2),
            (_, value) => is_table(stack, 1) && value.is_none(),
        },
        "remove" => |stack| is_table(stack, 1) && is_int_or_nil(stack, 2),
        _ => return Err(Error::runtime(format!("{name} has no shortcut"))),
    };
    create_shortcut(lua, applies, builtin, replacement)
}

/// Returns the length of an argument that is a string.
fn length(stack: &CallStack, position: usize) -> Option<usize> {
    if let StackValue::String(text) = stack.argument(position)? { Some(text.len()) } else { None }
}

fn is_int(stack: &CallStack, position: usize) -> bool {
    matches!(stack.argument(position), Some(StackValue::Number(number)) if number.abs() <= i32::MAX.into())
}

fn is_int_or_nil(stack: &CallStack, position: usize) -> bool {
    is_int(stack, position) || stack.is_nil(position)
}

fn is_table(stack: &CallStack, position: usize) -> bool {
    matches!(stack.argument(position), Some(StackValue::Table(_)))
}
