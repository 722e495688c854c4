//! Compiles Lua 5.1 for Luau.
//!
//! Luau refuses some valid Lua 5.1, and gives some another meaning. So the source is first translated, token by token. Each
//! token stays on its line. The functions with the prefix `_51_` are globals from `libraries/operators.lua`.
//!
//! | Lua 5.1 | Luau | why |
//! |---|---|---|
//! | `'App\user'` | `'Appuser'` | Lua 5.1 drops the backslash of an unknown escape, but Luau knows more escapes, such as `\u` |
//! | `function(...) f(arg) end` | `function(...) local arg = _51_pack(...) f(arg) end` | Luau has no `arg` |
//! | `'at ' .. time` | `'at ' .. _51_text(time)` | Luau prints numbers with more digits |
//! | `a .. b`, if the source has the word `__concat` | `_51_concat(a, b)` | `__concat` must get numbers, not their text |
//! | `#a`, if the source has the word `__len` | `_51_length(a)` | Luau calls a table's `__len`, and Lua 5.1 does not |
//! | `a + b + c + d + e`, if it is long | `_51_take{_51_hold(a + b), _51_hold(_51_take() + c + d)} + e` | Luau limits the length of such a chain |
//! | one `elseif` of many | `else _51_hold(true) end if not _51_take() then elseif` | Luau limits that chain, too |
//!
//! The translator accepts only Lua 5.1, so Luau's own syntax, such as `+=`, is a compile error, as in Redis.
//!
//! Some differences from Lua 5.1 remain. For a table with the metamethod `__eq`, `a == a` calls that metamethod. Generated
//! code fails above 32,768 functions inside one function, about 280,000 operands of `..`, or 255 values that a nested
//! expression holds at once, which is 64 levels of `a .. f(…)`.

pub(crate) mod lexer;
mod translator;

use std::time::Duration;

use self::translator::translate;
use super::libraries::compiler;

pub(crate) const MAX_SOURCE_BYTES: usize = 1 << 20;
const TIME_PER_BYTE: Duration = Duration::from_nanos(250);

/// Makes `KEYS` and `ARGV` locals, so that all scripts can share one read-only table of globals.
const PREAMBLE: &[u8] = b"local KEYS, ARGV = ...; ";

/// An error is a message that begins with its line number.
type Result<T> = std::result::Result<T, String>;

/// Estimates how long compiling takes. The caller must check the time limit first, because the compiler can't be
/// interrupted.
pub(crate) fn expected_time(source: &[u8]) -> Duration {
    TIME_PER_BYTE * source.len() as u32
}

/// Returns the bytecode of a function that takes `KEYS` and `ARGV`.
pub(crate) fn compile_script(source: &[u8]) -> Result<Vec<u8>> {
    // Wrap the script in a function of its own. Then `KEYS` and `ARGV` don't count towards its limit of 200 locals, and its `...`
    // is empty.
    compile_luau(&[PREAMBLE, b"return (function(...) ", &translate(source)?, b" end)()"].concat())
}

/// Returns the bytecode for `loadstring`.
pub(crate) fn compile_chunk(source: &[u8]) -> Result<Vec<u8>> {
    compile_luau(&translate(source)?)
}

fn compile_luau(code: &[u8]) -> Result<Vec<u8>> {
    // Don't optimize. Constant folding can make the bytecode a thousand times as large as the source, and optimized
    // calls of built-in functions don't check the time limit.
    compiler().set_optimization_level(0).compile(code).map_err(|error| match error {
        mlua::Error::SyntaxError { message, .. } => message,
        other => other.to_string(),
    })
}
