//! Converts between Lua values and the protocol, as Redis does.

use mlua::{IntoLua, Lua, LuaString, Result, Table, Value};

use super::limits::{self, StopReason};
use crate::error::CommandError;
use crate::wire::element_list::{ElementCell, ElementList, Grouping};
use crate::wire::numbers::{coordinate_text, double_text};
use crate::wire::reply::{Reply, ReplyBuffer, Resp};

/// A table at this depth of a result becomes an error. Tables may contain themselves.
const MAX_DEPTH: usize = 128;
/// The encoder checks the script's time limit once for this many values.
const VALUES_PER_CLOCK_READING: usize = 256;
/// The error codes that have a label in the metrics. Any other code of a script counts as `ERR`.
const COUNTED_CODES: [&str; 2] = ["ERR", "WRONGTYPE"];

/// Converts a Lua value to a command's argument, and passes it to `take`. Returns `None` unless the value is a string
/// or a number.
pub(crate) fn with_word<T>(value: &Value, take: impl FnOnce(&[u8]) -> T) -> Option<T> {
    Some(match value {
        Value::String(text) => take(&text.as_bytes()),
        Value::Integer(number) if number.unsigned_abs() < 1 << 53 => {
            take(itoa::Buffer::new().format(*number).as_bytes())
        }
        other => take(double_text(as_number(other)?).as_bytes()),
    })
}

fn as_number(value: &Value) -> Option<f64> {
    if let Value::Integer(number) = value { Some(*number as f64) } else { value.as_number() }
}

fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(tag, value)]).map(Value::Table)
}

pub(crate) fn error_to_lua(lua: &Lua, CommandError { code, message, .. }: &CommandError) -> Result<Value> {
    tagged(lua, "err", format!("{code} {message}"))
}

pub(crate) fn reply_to_lua(lua: &Lua, reply: &Reply, resp: Resp) -> Result<Value> {
    let convert = |reply: &Reply| reply_to_lua(lua, reply, resp);
    let sequence = |items: &mut dyn Iterator<Item = &Reply>, length| {
        let table = lua.create_table_with_capacity(length, 0)?;
        (1..).zip(items).try_for_each(|(index, item)| table.raw_seti(index, convert(item)?))?;
        Ok(Value::Table(table))
    };
    match (reply, resp) {
        (Reply::Status(text), _) => tagged(lua, "ok", *text),
        (Reply::Integer(number), _) => Ok(Value::Number(*number as f64)),
        (Reply::Double(number), Resp::Two) => double_text(*number).into_lua(lua),
        (Reply::Coordinate(degrees), Resp::Two) => coordinate_text(*degrees).into_lua(lua),
        (Reply::Double(number) | Reply::Coordinate(number), Resp::Three) => tagged(lua, "double", *number),
        (Reply::Bulk(bytes), _) => lua.create_string(bytes).map(Value::String),
        (Reply::Verbatim(text), Resp::Two) => text.as_str().into_lua(lua),
        (Reply::Verbatim(text), Resp::Three) => {
            tagged(lua, "verbatim_string", lua.create_table_from([("format", "txt"), ("string", text)])?)
        }
        (Reply::Null | Reply::NullArray, Resp::Two) => Ok(Value::Boolean(false)),
        (Reply::Array(items), _) | (Reply::Set(items), Resp::Two) => sequence(&mut items.iter(), items.len()),
        (Reply::Map(pairs), Resp::Two) => {
            sequence(&mut pairs.iter().flat_map(|(name, value)| [name, value]), 2 * pairs.len())
        }
        (Reply::Set(items), Resp::Three) => {
            let table = lua.create_table()?;
            items.iter().try_for_each(|item| table.raw_set(convert(item)?, true))?;
            tagged(lua, "set", table)
        }
        (Reply::Map(pairs), Resp::Three) => {
            let table = lua.create_table()?;
            pairs.iter().try_for_each(|(name, value)| table.raw_set(convert(name)?, convert(value)?))?;
            tagged(lua, "map", table)
        }
        (Reply::Null | Reply::NullArray, Resp::Three) => Ok(Value::Nil),
        (Reply::Elements(list, grouping), _) => elements_to_lua(lua, list, *grouping, resp),
        (Reply::Entries(list), _) => {
            let table = lua.create_table()?;
            list.pairs().try_for_each(|(name, content)| {
                table.raw_push(reply_to_lua(lua, &Reply::entry(name, content), resp)?)
            })?;
            Ok(Value::Table(table))
        }
        (Reply::Encoded(_), _) => Err(mlua::Error::runtime("a script can't read this reply")),
    }
}

fn elements_to_lua(lua: &Lua, list: &ElementList, grouping: Grouping, resp: Resp) -> Result<Value> {
    let convert = |cell| match cell {
        ElementCell::Bytes(bytes) => lua.create_string(bytes).map(Value::String),
        ElementCell::Score(score) => reply_to_lua(lua, &score.into(), resp),
    };
    let tag = match (grouping, resp) {
        (Grouping::Set, Resp::Three) => Some("set"),
        (Grouping::Map, Resp::Three) => Some("map"),
        _ => None,
    };
    let table = lua.create_table()?;
    for (number, mut row) in (1_usize..).zip(list.rows()) {
        if number.is_multiple_of(VALUES_PER_CLOCK_READING) {
            limits::check_time()?;
        }
        if tag.is_some() {
            let name = row.next().map(convert).transpose()?;
            table.raw_set(name, row.next().map_or(Ok(Value::Boolean(true)), convert)?)?;
        } else if grouping == Grouping::Nested {
            table.raw_push(row.map(convert).collect::<Result<Vec<_>>>()?)?;
        } else {
            row.try_for_each(|cell| table.raw_push(convert(cell)?))?;
        }
    }
    if let Some(tag) = tag { tagged(lua, tag, table) } else { Ok(Value::Table(table)) }
}

/// Encodes the result of a script as a reply. A small Lua table can expand to a huge reply, for example if it refers to one large
/// string many times. So the encoder enforces the limits, too.
pub(crate) struct ResultEncoder {
    buffer: ReplyBuffer,
    client: Resp,
    script: Resp,
    max_bytes: usize,
    values: usize,
}

impl ResultEncoder {
    pub(crate) fn encode(result: &Value, client: Resp, script: Resp, max_bytes: usize) -> Result<Reply> {
        let mut encoder = Self { buffer: ReplyBuffer::new(), client, script, max_bytes, values: 0 };
        encoder.value(result, 0)?;
        if let Some(text) = encoder.buffer.bytes.strip_prefix(b"-") {
            let code = COUNTED_CODES.into_iter().find(|code| text.starts_with(code.as_bytes()));
            encoder.buffer.errors.push(code.unwrap_or(COUNTED_CODES[0]).into());
        }
        Ok(Reply::Encoded(Box::new(encoder.buffer)))
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.values += 1;
        if self.values.is_multiple_of(VALUES_PER_CLOCK_READING) {
            limits::check_time()?;
        }
        match (value, self.script, self.client) {
            (Value::String(text), ..) => self.buffer.string(b'$', &text.as_bytes()),
            (Value::Integer(number), ..) => self.buffer.number(b':', *number),
            // Redis truncates with a C cast, which gives `i64::MIN` for every number out of range.
            (Value::Number(number), ..) if number.abs() < i64::MAX as f64 => self.buffer.number(b':', *number as i64),
            (Value::Number(_), ..) => self.buffer.number(b':', i64::MIN),
            (Value::Boolean(truth), Resp::Three, Resp::Three) => {
                self.buffer.line(b'#', if *truth { b"t" } else { b"f" })
            }
            (Value::Boolean(truth), Resp::Three, _) | (Value::Boolean(truth @ true), ..) => {
                self.buffer.number(b':', u8::from(*truth));
            }
            (Value::Table(_), ..) if depth == MAX_DEPTH => self.buffer.line(b'-', b"ERR reached lua stack limit"),
            (Value::Table(table), ..) => self.table(table, depth + 1)?,
            (.., Resp::Two) => self.buffer.number(b'$', -1),
            (.., Resp::Three) => self.buffer.line(b'_', b""),
        }
        if self.buffer.bytes.len() > self.max_bytes { Err(limits::stop(StopReason::Memory)) } else { Ok(()) }
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if let Value::String(text) = table.raw_get("err")? {
            let last = text.as_bytes().iter().rposition(|byte| !is_line_break(*byte));
            self.buffer.line(b'-', &one_line(&text)[..last.map_or(0, |last| last + 1)]);
        } else if let Value::String(text) = table.raw_get("ok")? {
            self.buffer.line(b'+', &one_line(&text));
        } else if let Some(number) = as_number(&table.raw_get("double")?) {
            self.scalar(b',', double_text(number).as_bytes());
        } else if let Value::String(digits) = table.raw_get("big_number")? {
            self.scalar(b'(', &one_line(&digits));
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let (Value::String(format), Value::String(text)) =
                (verbatim.raw_get("format")?, verbatim.raw_get("string")?)
        {
            let format: Vec<u8> = format.as_bytes().iter().chain(b"   ").take(3).copied().collect();
            match self.client {
                Resp::Two => self.buffer.string(b'$', &text.as_bytes()),
                Resp::Three => self.buffer.string(b'=', &[&format[..], b":", &text.as_bytes()].concat()),
            }
        } else if let Value::Table(map) = table.raw_get("map")? {
            match self.client {
                Resp::Two => self.buffer.begin_array(2 * count(&map)?),
                Resp::Three => self.buffer.number(b'%', count(&map)?),
            }
            map.for_each(|name, value| self.value(&name, depth).and_then(|()| self.value(&value, depth)))?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.buffer.number(if self.client == Resp::Two { b'*' } else { b'~' }, count(&set)?);
            set.for_each(|member, _: Value| self.value(&member, depth))?;
        } else {
            let length = table.sequence_values::<Value>().count();
            self.buffer.begin_array(length);
            (1..=length).try_for_each(|index| self.value(&table.raw_get(index)?, depth))?;
        }
        limits::check_time()
    }

    /// Adds a value of a type that only RESP3 has, such as a double. `kind` is its RESP3 type byte. A RESP2 client gets a bulk
    /// string instead.
    fn scalar(&mut self, kind: u8, text: &[u8]) {
        match self.client {
            Resp::Two => self.buffer.string(b'$', text),
            Resp::Three => self.buffer.line(kind, text),
        }
    }
}

fn count(table: &Table) -> Result<usize> {
    let mut pairs = 0;
    let add_one = |_: Value, _: Value| {
        pairs += 1;
        Ok(())
    };
    table.for_each(add_one).map(|()| pairs)
}

fn is_line_break(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// Replaces line breaks with spaces. A line break would end the reply, and let the script forge the next one.
fn one_line(text: &LuaString) -> Vec<u8> {
    text.as_bytes().iter().map(|byte| if is_line_break(*byte) { b' ' } else { *byte }).collect()
}
