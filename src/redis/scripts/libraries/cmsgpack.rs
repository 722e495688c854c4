//! `cmsgpack`: MessagePack without binary and extension types, with the results and the messages of lua-cmsgpack 0.4.0.

use rmp::Marker;
use rmp::encode::{self, ByteBuf};

use super::native::{MAX_NESTING, MAX_VALUES, ScriptMeter};
use super::stack::{CallStack, NativeFunction, Result, StackTable, StackValue};

/// A table that is nested deeper is packed as nil. This also ends the recursion if a table contains itself.
const MAX_PACKED_DEPTH: usize = 16;
/// The input may lie about a length, so the unpacker preallocates at most this many entries of a table.
const MAX_RESERVED_ENTRIES: usize = 32;

static FUNCTIONS: [NativeFunction<()>; 4] = [
    ("pack", |stack, _| pack(stack)),
    ("unpack", |stack, _| unpack(stack, 0, 0)),
    ("unpack_one", |stack, _| unpack(stack, 1, stack.integer_or(2, 0)?)),
    ("unpack_limit", |stack, _| unpack(stack, stack.integer(2)?, stack.integer_or(3, 0)?)),
];

pub(super) fn push_library(stack: &mut CallStack) {
    stack.push_library(&FUNCTIONS, ());
    stack.name_library("cmsgpack", "lua-cmsgpack 0.4.0");
}

fn pack(stack: &mut CallStack) -> Result<()> {
    if stack.argument(1).is_none() {
        return Err(stack.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut packer = LuaPacker { stack, meter: ScriptMeter::default(), output: ByteBuf::with_capacity(512) };
    for value in (1..).map_while(|position| stack.argument(position)) {
        packer.value(value, 0)?;
    }
    let LuaPacker { mut meter, output, .. } = packer;
    meter.push_buffer(stack, output.as_slice())
}

struct LuaPacker<'a> {
    stack: &'a CallStack<'a>,
    meter: ScriptMeter,
    /// Writes to this buffer can't fail.
    output: ByteBuf,
}

impl LuaPacker<'_> {
    fn value(&mut self, value: StackValue, depth: usize) -> Result<()> {
        self.meter.count(self.stack, self.output.as_slice(), 0)?;
        match value {
            StackValue::String(text) => self.string(text)?,
            StackValue::Table(table) if depth < MAX_PACKED_DEPTH => self.table(table, depth)?,
            StackValue::Number(number) => self.number(number),
            StackValue::Boolean(truth) => Ok(()) = encode::write_bool(&mut self.output, truth),
            _ => Ok(()) = encode::write_nil(&mut self.output),
        }
        Ok(())
    }

    fn number(&mut self, number: f64) {
        // The cast saturates: it turns 2^63 into `i64::MAX`. No double is exactly `i64::MAX`, so that result means that the number
        // is out of range.
        let whole = number as i64;
        if whole as f64 == number && whole != i64::MAX {
            let Ok(_) = encode::write_sint(&mut self.output, whole);
        } else if f64::from(number as f32) == number {
            let Ok(()) = encode::write_f32(&mut self.output, number as f32);
        } else {
            let Ok(()) = encode::write_f64(&mut self.output, number);
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.meter.count(self.stack, self.output.as_slice(), text.len())?;
        let Ok(_) = encode::write_str_len(&mut self.output, text.len() as u32);
        self.output.as_mut_vec().extend_from_slice(text);
        Ok(())
    }

    fn table(&mut self, table: StackTable, depth: usize) -> Result<()> {
        self.meter.count_walk();
        if let Some(indices) = self.stack.indices(table)
            && indices.count == indices.highest
        {
            let Ok(_) = encode::write_array_len(&mut self.output, indices.count as u32);
            return self.stack.for_each_item(table, indices.count, |item| self.value(item, depth + 1));
        }
        let mut count = 0;
        self.stack.for_each_pair(table, |_, _| {
            count += 1;
            self.meter.count(self.stack, self.output.as_slice(), 0)
        })?;
        let Ok(_) = encode::write_map_len(&mut self.output, count);
        self.stack.for_each_pair(table, |key, value| {
            self.value(key, depth + 1)?;
            self.value(value, depth + 1)
        })
    }
}

/// Decodes up to `limit` values, from `offset` in the input. The first result is the offset at which decoding can continue, or -1
/// at the end of the input; the values follow. If `limit` and `offset` are both 0, the results are all values, without an offset.
fn unpack(stack: &mut CallStack, limit: i64, offset: i64) -> Result<()> {
    let input = stack.string(1)?;
    let length = input.len();
    if offset < 0 || limit < 0 {
        return Err(format!("Invalid request to unpack with offset of {offset} and limit of {length}."));
    }
    let Some(rest) = input.get(offset as usize..) else {
        return Err(format!("Start offset {offset} greater than input length {length}."));
    };
    let wants_all = limit == 0 && offset == 0;
    let mut unpacker = LuaUnpacker { stack, meter: ScriptMeter::default(), rest };
    let mut count = 0;
    while !unpacker.rest.is_empty() && (wants_all || count < limit as usize) {
        count += 1;
        if count == MAX_VALUES {
            return Err(
                "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)".into()
            );
        }
        unpacker.value(0)?;
    }
    if !wants_all {
        let next = if unpacker.rest.is_empty() { -1.0 } else { (length - unpacker.rest.len()) as f64 };
        stack.push_number(next);
        stack.move_to_front();
    }
    Ok(())
}

/// Decodes MessagePack, and pushes each value onto Lua's stack.
struct LuaUnpacker<'a, 's> {
    stack: &'a mut CallStack<'s>,
    meter: ScriptMeter,
    rest: &'a [u8],
}

impl<'a> LuaUnpacker<'a, '_> {
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..length).ok_or_else(|| "Missing bytes in input.".into())
    }

    /// Reads the next MessagePack marker (type byte), and the number or length that belongs to it, as raw bits.
    fn header(&mut self) -> Result<(Marker, u64)> {
        let marker = Marker::from_u8(self.take(1)?[0]);
        let size = match marker {
            Marker::FixPos(bits) | Marker::FixStr(bits) | Marker::FixArray(bits) | Marker::FixMap(bits) => {
                return Ok((marker, bits.into()));
            }
            Marker::U8 | Marker::I8 | Marker::Str8 => 1,
            Marker::U16 | Marker::I16 | Marker::Str16 | Marker::Array16 | Marker::Map16 => 2,
            Marker::U32 | Marker::I32 | Marker::F32 | Marker::Str32 | Marker::Array32 | Marker::Map32 => 4,
            Marker::U64 | Marker::I64 | Marker::F64 => 8,
            _ => 0,
        };
        Ok((marker, self.take(size)?.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte))))
    }

    fn value(&mut self, depth: usize) -> Result<()> {
        self.meter.count(self.stack, &[], 0)?;
        let (marker, bits) = self.header()?;
        match marker {
            Marker::Null => self.stack.push_nil(),
            Marker::True | Marker::False => self.stack.push_boolean(marker == Marker::True),
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => self.string(bits as usize)?,
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => self.array(bits as usize, depth)?,
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => self.map(bits as usize, depth)?,
            _ => self.stack.push_number(number_of(marker, bits).ok_or("Bad data format in input.")?),
        }
        Ok(())
    }

    fn string(&mut self, length: usize) -> Result<()> {
        let text = self.take(length)?;
        self.meter.count(self.stack, &[], length)?;
        self.stack.push_string(text);
        Ok(())
    }

    fn push_table(&mut self, items: usize, pairs: usize, depth: usize) -> Result<()> {
        if depth == MAX_NESTING {
            return Err("stack overflow (too many nested tables)".into());
        }
        self.stack.push_table(items.min(MAX_RESERVED_ENTRIES) as u16, pairs.min(MAX_RESERVED_ENTRIES) as u16);
        Ok(())
    }

    fn array(&mut self, length: usize, depth: usize) -> Result<()> {
        self.push_table(length, 0, depth)?;
        for index in 1..=length {
            self.value(depth + 1)?;
            self.stack.set_item(index);
        }
        Ok(())
    }

    fn map(&mut self, length: usize, depth: usize) -> Result<()> {
        self.push_table(0, length, depth)?;
        for _ in 0..length {
            self.value(depth + 1)?;
            self.value(depth + 1)?;
            self.stack.set_pair();
        }
        Ok(())
    }
}

fn number_of(marker: Marker, bits: u64) -> Option<f64> {
    Some(match marker {
        // Redis reads the largest unsigned integers as negative ones.
        Marker::FixPos(_) | Marker::U8 | Marker::U16 | Marker::U32 | Marker::U64 | Marker::I64 => bits as i64 as f64,
        Marker::FixNeg(number) => number.into(),
        Marker::I8 => (bits as i8).into(),
        Marker::I16 => (bits as i16).into(),
        Marker::I32 => (bits as i32).into(),
        Marker::F32 => f32::from_bits(bits as u32).into(),
        Marker::F64 => f64::from_bits(bits),
        _ => return None,
    })
}
