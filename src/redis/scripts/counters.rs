//! The first hit of a rate limiter.
//!
//! Some limiters begin a window with `SET key 1`, and continue it with `INCR key`. Of concurrent values only the newest is
//! shown, so first hits at several nodes would count once. Therefore, if a script's code increments `KEYS[n]` and that key
//! has no value, the script's `SET` of 1 is stored as an increment. On one node, the replies are the same.

use std::borrow::Cow;
use std::iter::Take;

use causeway_protocol::types::key_name::stored_key;
use causeway_protocol::types::{Item, ShownValue};

use super::compiler::lexer::{Lexeme, LexemeKind, Lexer, with_plain_line_breaks};
use crate::call::Call;
use crate::error::Result;
use crate::framing::Words;

/// Those of the first 64 `KEYS` that a script increments, as bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IncrementedKeys(u64);

impl IncrementedKeys {
    /// Finds calls such as `redis.call("INCR", KEYS[1])`, but no key that a variable holds.
    pub(super) fn of(source: &[u8]) -> Self {
        let text = bare_code(source);
        let calls = ["(incr,keys[", "(incrby,keys["].into_iter().flat_map(|call| text.split(call).skip(1));
        let bits = calls.filter_map(|rest| {
            let (number, _) = rest.split_once(']').filter(|(_, after)| after.starts_with([',', ')']))?;
            1_u64.checked_shl(number.parse::<u32>().ok()?.checked_sub(1)?)
        });
        Self(bits.fold(0, |all, bit| all | bit))
    }

    pub(super) fn among(self, keys: Take<Words<'_>>) -> ScriptCounters<'_> {
        ScriptCounters { keys, incremented: self }
    }
}

/// Returns a script in lower case, without blanks and comments. A string literal that is one word loses its quotes, and any
/// other becomes `?`. So `f("INCR", 'a, b') -- c` becomes `f(incr,?)`.
fn bare_code(source: &[u8]) -> String {
    let source = with_plain_line_breaks(source);
    let mut lexer = Lexer::new(&source);
    let mut code = Vec::new();
    // The script has compiled, so the lexer finds no error.
    while let Ok(Lexeme { kind, text, .. }) = lexer.read() {
        match (kind, &*text) {
            (LexemeKind::End, _) => break,
            (LexemeKind::String, [_, word @ .., _]) if word.iter().all(u8::is_ascii_alphabetic) => code.extend(word),
            (LexemeKind::String, _) => code.push(b'?'),
            (_, token) => code.extend(token),
        }
    }
    String::from_utf8_lossy(&code).to_ascii_lowercase()
}

/// The `KEYS` of one run, and which of them the script increments.
pub(super) struct ScriptCounters<'a> {
    keys: Take<Words<'a>>,
    incremented: IncrementedKeys,
}

impl ScriptCounters<'_> {
    /// Returns the key of a `SET` with these arguments, if it is the first hit of a counter.
    pub(super) fn first_hit<'w>(&self, call: &Call, mut args: Words<'w>) -> Result<Option<Cow<'w, str>>> {
        let (Some(name), Some(b"1")) = (args.next(), args.next()) else { return Ok(None) };
        let mut keys = (0..u64::BITS).zip(self.keys.clone());
        if !keys.any(|(bit, key)| (self.incremented.0 >> bit) & 1 == 1 && key == name) {
            return Ok(None);
        }
        let key = stored_key(call.session.database, name);
        Ok(call.keys.outline(&key)?.is_none().then_some(key))
    }
}

/// Turns the value that a first hit has written into an increment of 0. The key keeps its expiry.
pub(super) fn count_first_hit(call: &mut Call, key: &str) -> Result<()> {
    let Some(written) = call.keys.outline(key)? else { return Ok(()) };
    Ok(call.keys.add(key, Some(Item { value: ShownValue::Counter(0), expiry: written.expiry }), 1)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_strings_are_not_code() {
        let texts = [
            "-- @\n",
            "-- it's @\r",
            "--[ @\n",
            "---[[ @\n",
            "--[[\n@\n]]",
            "--[==[ ]] ]=]\n@ ]==]",
            r#"s = "@""#,
            r#"s = "\" @ \\""#,
            "s = [[@]]",
            "s = [=[ ]] @ ]=]",
            "s = '--'",
            "s = '[['",
            "s = '(incr, KEYS[1])'",
        ];
        for text in texts {
            let before = text.replace('@', "redis.call('INCR', KEYS[1])");
            let source = format!("{before} redis.call([[INCR]], --[[ the key ]] KEYS[2]) --");
            assert_eq!(IncrementedKeys::of(source.as_bytes()), IncrementedKeys(0b10), "{source}");
        }
    }

    #[test]
    fn only_increments_of_whole_keys_are_found() {
        let cases = [
            ("redis.call(\"INCR\", KEYS[1])", 0b1),
            ("redis.pcall ( 'incrby',\n KEYS[3], n) redis.call('incr',KEYS[2])", 0b110),
            ("redis.call('INCR', KEYS[64]) redis.call('INCR', KEYS[65]) redis.call('INCR', KEYS[0])", 1 << 63),
            ("redis.call('INCR', KEYS[1] .. ':hits') redis.call('INCR', KEYS[i]) redis.call('INCR', KEYS[1", 0),
            (
                "redis.call('HINCRBY', KEYS[1], 'n', 1) redis.call('DECR', KEYS[1]) redis.call('INCRBYFLOAT', KEYS[1], 1)",
                0,
            ),
        ];
        for (source, bits) in cases {
            assert_eq!(IncrementedKeys::of(source.as_bytes()), IncrementedKeys(bits), "{source}");
        }
    }
}
