//! One key of a single Redis server. It gives the replies, and notes what the commands mean for other nodes.

use super::event::{Intent, KEY, element_slot};
use super::reading::{Datum, FOREVER, Millis, NAMES, Scalar, ValueKind, ValueReading};
use super::request::{RedisCommand, RedisReply};

type Elements = [Option<Scalar>; NAMES];

pub(super) struct RedisKey {
    pub(super) value: Option<ValueReading>,
    pub(super) intent: Intent,
    now: Millis,
}

impl RedisKey {
    pub(super) fn new(value: Option<ValueReading>, now: Millis) -> Self {
        Self { value, intent: Intent::default(), now }
    }

    pub(super) fn execute(&mut self, command: RedisCommand) -> RedisReply {
        self.try_execute(command).unwrap_or_else(|error| error)
    }

    fn try_execute(&mut self, command: RedisCommand) -> Result<RedisReply, RedisReply> {
        let exists = self.value.is_some();
        Ok(match command {
            RedisCommand::Set { only_if_absent: true, .. } if exists => RedisReply::Flag(false),
            RedisCommand::Set { value, ttl, .. } => {
                let end = ttl.map_or(self.end(), |ttl| self.now.saturating_add(ttl));
                self.intent = Intent::of_write(value, ttl.map_or(self.intent.sets_end, |ttl| ttl != FOREVER));
                self.value = Some(ValueReading { datum: Datum::Plain(value), end });
                RedisReply::Flag(true)
            }
            RedisCommand::IncrBy(amount) => {
                let sum = added(self.string()?, amount)?;
                self.write(Datum::Plain(sum));
                self.intent.add(KEY, amount);
                RedisReply::Value(Some(sum))
            }
            RedisCommand::GetDel => RedisReply::Value(self.string()?.inspect(|_| self.delete())),
            RedisCommand::Del => {
                self.delete();
                RedisReply::Flag(exists)
            }
            RedisCommand::Expire(ttl) => RedisReply::Flag(self.renew(self.now + ttl)),
            RedisCommand::Persist => RedisReply::Flag(self.end() != FOREVER && self.renew(FOREVER)),
            RedisCommand::Put(kind, name, value) => {
                let is_new = self.replace(kind, name, Some(value))?.is_none();
                self.intent.overwrite(element_slot(kind, name), Some(value));
                RedisReply::Flag(is_new)
            }
            RedisCommand::Remove(kind, name) => RedisReply::Flag(self.remove(kind, name)?),
            RedisCommand::HIncrBy(name, amount) => {
                let sum = added(self.elements(ValueKind::Hash)?[name], amount)?;
                self.replace(ValueKind::Hash, name, Some(sum))?;
                self.intent.add(element_slot(ValueKind::Hash, name), amount);
                RedisReply::Value(Some(sum))
            }
            RedisCommand::Get(kind, name) => RedisReply::Value(self.elements(kind)?[name]),
            RedisCommand::Read => RedisReply::Whole(self.value),
        })
    }

    fn end(&self) -> Millis {
        self.value.map_or(FOREVER, |value| value.end)
    }

    fn string(&self) -> Result<Option<Scalar>, RedisReply> {
        match self.value.map(|value| value.datum) {
            None => Ok(None),
            Some(Datum::Plain(scalar)) => Ok(Some(scalar)),
            Some(_) => Err(RedisReply::WrongType),
        }
    }

    fn elements(&self, wanted: ValueKind) -> Result<Elements, RedisReply> {
        match self.value.map(|value| value.datum) {
            None => Ok([None; NAMES]),
            Some(Datum::Collection { kind, elements, .. }) if kind == wanted => Ok(elements),
            Some(_) => Err(RedisReply::WrongType),
        }
    }

    /// Changes the value, and keeps the end.
    fn write(&mut self, datum: Datum) {
        if self.value.is_none() {
            self.delete();
        }
        self.intent.writes_value = true;
        self.value = Some(ValueReading { datum, end: self.end() });
    }

    fn delete(&mut self) {
        (self.value, self.intent) = (None, Intent::of_delete());
    }

    fn renew(&mut self, end: Millis) -> bool {
        let Some(value) = &mut self.value else { return false };
        (value.end, self.intent.sets_end) = (end, true);
        true
    }

    /// Returns the element's previous value.
    fn replace(&mut self, kind: ValueKind, name: usize, value: Option<Scalar>) -> Result<Option<Scalar>, RedisReply> {
        let mut elements = self.elements(kind)?;
        let old = std::mem::replace(&mut elements[name], value);
        self.write(Datum::Collection { kind, len: elements.iter().flatten().count(), elements });
        Ok(old)
    }

    fn remove(&mut self, kind: ValueKind, name: usize) -> Result<bool, RedisReply> {
        let elements = self.elements(kind)?;
        if elements[name].is_none() {
            return Ok(false);
        }
        if elements.iter().flatten().count() == 1 {
            self.delete();
        } else {
            self.replace(kind, name, None)?;
            self.intent.overwrite(element_slot(kind, name), None);
        }
        Ok(true)
    }
}

fn added(old: Option<Scalar>, amount: i64) -> Result<Scalar, RedisReply> {
    match old.unwrap_or(Scalar::Number(0)) {
        Scalar::Number(number) => Ok(Scalar::Number(number + amount)),
        Scalar::Text(_) | Scalar::Member => Err(RedisReply::NotANumber),
    }
}
