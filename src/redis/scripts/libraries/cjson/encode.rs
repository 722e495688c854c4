//! `cjson.encode`.

use super::{InvalidNumbers, JsonSettings};
use crate::scripts::decimal;
use crate::scripts::libraries::native::{MAX_NESTING, ScriptMeter, TableIndices};
use crate::scripts::libraries::stack::{CallStack, Result, StackTable, StackValue};

/// The encoder escapes a string in pieces of this size, and counts each piece towards the script's limits. Escapes can make a
/// string six times as long.
const PIECE_BYTES: usize = 16 << 10;

/// For each byte, the letter of its escape, or 0.
static ESCAPES: [u8; 256] = {
    let mut letters = [0; 256];
    letters.split_at_mut(32).0.copy_from_slice(b"uuuuuuuubtnufruuuuuuuuuuuuuuuuuu");
    letters[b'"' as usize] = b'"';
    letters[b'/' as usize] = b'/';
    letters[b'\\' as usize] = b'\\';
    letters[0x7f] = b'u';
    letters
};

pub(super) fn encode(stack: &mut CallStack, settings: &JsonSettings, value: StackValue) -> Result<()> {
    let mut encoder = JsonEncoder { stack, meter: ScriptMeter::default(), settings, output: Vec::with_capacity(512) };
    encoder.value(value, 1)?;
    let JsonEncoder { mut meter, output, .. } = encoder;
    meter.push_buffer(stack, &output)
}

fn refuse<T>(type_name: &str, why: &str) -> Result<T> {
    Err(format!("Cannot serialise {type_name}: {why}"))
}

struct JsonEncoder<'a> {
    stack: &'a CallStack<'a>,
    meter: ScriptMeter,
    settings: &'a JsonSettings,
    output: Vec<u8>,
}

impl JsonEncoder<'_> {
    fn value(&mut self, value: StackValue, depth: usize) -> Result<()> {
        self.meter.count(self.stack, &self.output, 0)?;
        let word: &[u8] = match value {
            StackValue::String(text) => return self.string(text),
            StackValue::Number(number) => return self.number(number),
            StackValue::Table(table) => return self.table(table, depth),
            StackValue::Boolean(true) => b"true",
            StackValue::Boolean(false) => b"false",
            StackValue::Nil | StackValue::Null => b"null",
            other => return refuse(other.type_name(), "type not supported"),
        };
        self.output.extend_from_slice(word);
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.output.push(b'"');
        for mut piece in text.chunks(PIECE_BYTES) {
            self.meter.count(self.stack, &self.output, piece.len())?;
            while let Some(at) = piece.iter().position(|byte| ESCAPES[usize::from(*byte)] != 0) {
                let byte = usize::from(piece[at]);
                self.output.extend_from_slice(&piece[..at]);
                self.output.extend_from_slice(&[b'\\', ESCAPES[byte]]);
                if ESCAPES[byte] == b'u' {
                    let digits = b"0123456789abcdef";
                    self.output.extend_from_slice(&[b'0', b'0', digits[byte / 16], digits[byte % 16]]);
                }
                piece = &piece[at + 1..];
            }
            self.output.extend_from_slice(piece);
        }
        self.output.push(b'"');
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match self.settings.encode_invalid_numbers {
            InvalidNumbers::Refuse if !number.is_finite() => return refuse("number", "must not be NaN or Inf"),
            InvalidNumbers::Null if !number.is_finite() => self.output.extend_from_slice(b"null"),
            _ => decimal::print(&mut self.output, number, self.settings.encode_number_precision),
        }
        Ok(())
    }

    fn table(&mut self, table: StackTable, depth: usize) -> Result<()> {
        if depth > self.settings.encode_max_depth.min(MAX_NESTING) {
            return Err(format!("Cannot serialise, excessive nesting ({depth})"));
        }
        match self.array_length(table)? {
            0 => self.object(table, depth),
            length => self.array(table, length, depth),
        }
    }

    /// Returns the length of the JSON array that encodes a table; 0 if the table must be encoded as a JSON object.
    fn array_length(&mut self, table: StackTable) -> Result<usize> {
        self.meter.count_walk();
        let Some(TableIndices { count, highest }) = self.stack.indices(table) else { return Ok(0) };
        let JsonSettings { sparse_convert, sparse_ratio, sparse_safe, .. } = *self.settings;
        let is_sparse = sparse_ratio > 0 && highest > count * sparse_ratio && highest > sparse_safe;
        match (is_sparse, sparse_convert) {
            (false, _) => Ok(highest),
            (true, true) => Ok(0),
            (true, false) => refuse("table", "excessively sparse array"),
        }
    }

    fn array(&mut self, table: StackTable, length: usize, depth: usize) -> Result<()> {
        self.output.push(b'[');
        self.stack.for_each_item(table, length, |item| self.member(item, depth))?;
        self.close(b']');
        Ok(())
    }

    fn object(&mut self, table: StackTable, depth: usize) -> Result<()> {
        self.output.push(b'{');
        self.stack.for_each_pair(table, |key, value| {
            self.key(key)?;
            self.output.push(b':');
            self.member(value, depth)
        })?;
        self.close(b'}');
        Ok(())
    }

    fn member(&mut self, value: StackValue, depth: usize) -> Result<()> {
        self.value(value, depth + 1)?;
        self.output.push(b',');
        Ok(())
    }

    fn close(&mut self, bracket: u8) {
        self.output.pop_if(|last| *last == b',');
        self.output.push(bracket);
    }

    fn key(&mut self, key: StackValue) -> Result<()> {
        let number = match key {
            StackValue::String(text) => return self.string(text),
            StackValue::Number(number) => number,
            other => return refuse(other.type_name(), "table key must be a number or string"),
        };
        self.output.push(b'"');
        self.number(number)?;
        self.output.push(b'"');
        Ok(())
    }
}
