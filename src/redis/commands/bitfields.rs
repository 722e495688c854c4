//! `BITFIELD`: integers of any width, at any [bit](super::bits) of a string.

use super::Call;
use super::bits::{self, bit, set_bit};
use crate::error::{CommandError, Result, SYNTAX, error};
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

const BAD_TYPE: CommandError =
    error("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.");

#[derive(Clone, Copy)]
struct BitField {
    is_signed: bool,
    width: usize,
    offset: usize,
}

#[derive(Clone, Copy)]
enum OverflowRule {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum FieldAction {
    Get,
    Set(i64, OverflowRule),
    Add(i64, OverflowRule),
}

impl BitField {
    fn take(call: &mut Call) -> Result<Self> {
        let (letter, digits) = call.bytes()?.split_first().ok_or(BAD_TYPE)?;
        let width = match (letter, integer(digits)) {
            (b'i', Some(width @ 1..=64)) | (b'u', Some(width @ 1..=63)) => width as usize,
            _ => return Err(BAD_TYPE),
        };
        let offset = match call.bytes()? {
            [b'#', index @ ..] => bits::offset(index, width)?,
            offset => bits::offset(offset, 1)?,
        };
        Ok(Self { is_signed: *letter == b'i', width, offset })
    }

    fn least(self) -> i128 {
        if self.is_signed { -(1 << (self.width - 1)) } else { 0 }
    }

    fn wrap(self, number: i128) -> i64 {
        ((number - self.least()).rem_euclid(1 << self.width) + self.least()) as i64
    }

    fn read(self, bytes: &[u8]) -> i64 {
        let offsets = self.offset..self.offset + self.width;
        self.wrap(offsets.fold(0, |number, offset| number << 1 | i128::from(bit(bytes, offset))))
    }

    /// Writes the field, and returns its new value. Returns `None` if the number overflows and the rule is `FAIL`.
    fn write(self, bytes: &mut [u8], number: i128, rule: OverflowRule) -> Option<i64> {
        let nearest = number.clamp(self.least(), self.least() + (1 << self.width) - 1);
        let written = match rule {
            OverflowRule::Wrap => self.wrap(number),
            OverflowRule::Fail if nearest != number => return None,
            OverflowRule::Saturate | OverflowRule::Fail => nearest as i64,
        };
        for place in 0..self.width {
            set_bit(bytes, self.offset + self.width - 1 - place, written >> place & 1 == 1);
        }
        Some(written)
    }

    fn apply(self, bytes: &mut [u8], action: FieldAction) -> Option<i64> {
        let old = self.read(bytes);
        match action {
            FieldAction::Get => Some(old),
            FieldAction::Add(amount, rule) => self.write(bytes, i128::from(old) + i128::from(amount), rule),
            FieldAction::Set(number, rule) => {
                // For an unsigned field, Redis takes a negative number for a very large one.
                let number = if self.is_signed { number.into() } else { number.cast_unsigned().into() };
                self.write(bytes, number, rule).map(|_| old)
            }
        }
    }
}

fn take_actions(call: &mut Call) -> Result<Vec<(BitField, FieldAction)>> {
    let mut actions = Vec::new();
    let mut rule = OverflowRule::Wrap;
    while let Some(word) = call.option() {
        match (&word[..], call.args.len()) {
            ("get", 2..) => actions.push((BitField::take(call)?, FieldAction::Get)),
            ("set", 3..) => actions.push((BitField::take(call)?, FieldAction::Set(call.integer()?, rule))),
            ("incrby", 3..) => actions.push((BitField::take(call)?, FieldAction::Add(call.integer()?, rule))),
            ("overflow", 1..) => {
                rule = match call.option().as_deref() {
                    Some("wrap") => OverflowRule::Wrap,
                    Some("sat") => OverflowRule::Saturate,
                    Some("fail") => OverflowRule::Fail,
                    _ => return Err(error("Invalid OVERFLOW type specified")),
                }
            }
            _ => return Err(SYNTAX),
        }
        call.keys.count_read(0)?;
    }
    Ok(actions)
}

pub(super) fn bitfield(call: &mut Call, is_read_only: bool) -> Result<Reply> {
    let key = call.key()?;
    let actions = take_actions(call)?;
    let written = actions.iter().filter(|(_, action)| !matches!(action, FieldAction::Get));
    match written.map(|(field, _)| field.offset + field.width).max() {
        None => {
            let mut string = call.keys.string_reader(&key)?;
            let read = |(field, _): &(BitField, _)| {
                let indexes = field.offset / 8..(field.offset + field.width).div_ceil(8);
                let bytes = string.as_mut().map_or(Ok(&[][..]), |string| string.read(indexes))?;
                Ok(BitField { offset: field.offset % 8, ..*field }.read(bytes).into())
            };
            actions.iter().map(read).collect::<Result<_>>().map(Reply::Array)
        }
        Some(_) if is_read_only => Err(error("BITFIELD_RO only supports the GET subcommand")),
        Some(length) => bits::edit(call, &key, length, |bytes| {
            Reply::array(actions.iter().map(|(field, action)| field.apply(bytes, *action)))
        }),
    }
}
