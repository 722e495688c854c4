//! Finds the keys that a script increments, by searching its source. A rate limiter often creates its counter with `SET key 1`, and
//! uses `INCR` afterwards. The node stores that `SET` as an increment, so that concurrent first hits at several nodes add up
//! instead of counting once (`commands/scripting/first_hit.rs`).

use super::compiler::lexer::{Lexeme, LexemeKind, Lexer, with_plain_line_breaks};

/// A bitmap that says which of the first 64 `KEYS` a script increments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IncrementedKeys(u64);

impl IncrementedKeys {
    /// Finds calls such as `redis.call("INCR", KEYS[1])`. Misses a call that gets its key from a variable.
    pub(crate) fn of(source: &[u8]) -> Self {
        let text = bare_code(source);
        let calls = ["(incr,keys[", "(incrby,keys["].into_iter().flat_map(|call| text.split(call).skip(1));
        let bits = calls.filter_map(|rest| {
            let (number, _) = rest.split_once(']').filter(|(_, after)| after.starts_with([',', ')']))?;
            1_u64.checked_shl(number.parse::<u32>().ok()?.checked_sub(1)?)
        });
        Self(bits.fold(0, |all, bit| all | bit))
    }

    /// Whether the script increments the key with this index in `KEYS`, counted from 0.
    pub(crate) fn has(self, index: u32) -> bool {
        (self.0 >> index) & 1 == 1
    }
}

/// Returns a script in lower case, without spaces and comments. A string literal that is one word loses its quotes, and
/// any other becomes `?`. So `f("INCR", 'a, b') -- c` becomes `f(incr,?)`.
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
