//! One key of a single Redis server. It gives the replies, and records what the commands mean for other nodes.

use super::event::{Intent, KEY, element_slot, slots_of};
use super::list_order::Placement;
use super::pops::RequestPops;
use super::reading::{Datum, FOREVER, Millis, NamedValue, Scalar, ValueKind, ValueReading, value_of};
use super::request::{RedisCommand, RedisReply};

pub(super) struct RedisKey {
    pub(super) value: Option<ValueReading>,
    pub(super) intent: Intent,
    pub(super) placements: Vec<Placement>,
    pub(super) pops: RequestPops,
    now: Millis,
}

impl RedisKey {
    pub(super) fn new(value: Option<ValueReading>, now: Millis) -> Self {
        Self { value, intent: Intent::default(), placements: Vec::new(), pops: RequestPops::default(), now }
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
                self.pops.lasting.clear();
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
                self.pops.lasting.clear();
                RedisReply::Flag(exists)
            }
            RedisCommand::Expire(ttl) => RedisReply::Flag(self.renew(self.now + ttl)),
            RedisCommand::Persist => RedisReply::Flag(self.end() != FOREVER && self.renew(FOREVER)),
            RedisCommand::Put(kind, name, value) => RedisReply::Flag(self.put(kind, name, value)?),
            RedisCommand::Remove(kind, name) => RedisReply::Flag(self.remove(kind, name)?),
            RedisCommand::Raise(kind, name, amount) => {
                let sum = added(value_of(&self.elements(kind)?, name), amount)?;
                self.replace(kind, name, sum)?;
                self.intent.add(element_slot(kind, name), amount);
                RedisReply::Value(Some(sum))
            }
            RedisCommand::Get(kind, name) => RedisReply::Value(value_of(&self.elements(kind)?, name)),
            RedisCommand::Read => RedisReply::Whole(self.value),
            RedisCommand::CopyOf(source) => {
                self.copy(source);
                RedisReply::Flag(true)
            }
            RedisCommand::Ranked(kind, command) => self.execute_ranked(kind, command)?,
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

    pub(super) fn elements(&self, wanted: ValueKind) -> Result<Vec<NamedValue>, RedisReply> {
        match self.value.map(|value| value.datum) {
            None => Ok(Vec::new()),
            Some(datum) if datum.kind() == wanted => Ok(datum.elements()),
            Some(_) => Err(RedisReply::WrongType),
        }
    }

    /// Changes the value, and keeps the end.
    fn write(&mut self, datum: Datum) {
        if self.value.is_none() {
            self.delete();
        }
        self.intent.writes_value = true;
        self.pops.lasting.retain(|slot| slots_of(datum.kind()).contains(slot));
        self.value = Some(ValueReading { datum, end: self.end() });
    }

    fn delete(&mut self) {
        (self.value, self.intent) = (None, Intent::of_delete());
    }

    /// Exception `copies`: a copy overwrites the key with plain values, also where the source has sums.
    fn copy(&mut self, source: ValueReading) {
        self.delete();
        self.pops.lasting.clear();
        self.value = Some(source);
        self.intent.writes_value = true;
        if let Datum::Plain(value) = source.datum {
            self.intent.writes[KEY] = Some(value);
        }
        for (name, value) in source.datum.elements() {
            self.intent.overwrite(element_slot(source.datum.kind(), name), Some(value));
        }
    }

    fn renew(&mut self, end: Millis) -> bool {
        let Some(value) = &mut self.value else { return false };
        (value.end, self.intent.sets_end) = (end, true);
        true
    }

    pub(super) fn store(&mut self, kind: ValueKind, elements: &[NamedValue]) {
        self.write(Datum::collection(kind, elements.len(), elements));
    }

    /// Returns whether the element is new.
    pub(super) fn put(&mut self, kind: ValueKind, name: usize, value: Scalar) -> Result<bool, RedisReply> {
        let is_new = self.replace(kind, name, value)?;
        self.intent.overwrite(element_slot(kind, name), Some(value));
        Ok(is_new)
    }

    fn replace(&mut self, kind: ValueKind, name: usize, value: Scalar) -> Result<bool, RedisReply> {
        let mut elements = self.elements(kind)?;
        let rank = elements.iter().position(|(other, _)| *other == name);
        match rank {
            Some(rank) => elements[rank].1 = value,
            None => elements.push((name, value)),
        }
        self.store(kind, &elements);
        self.pops.lasting.retain(|slot| *slot != element_slot(kind, name));
        Ok(rank.is_none())
    }

    pub(super) fn remove(&mut self, kind: ValueKind, name: usize) -> Result<bool, RedisReply> {
        let mut elements = self.elements(kind)?;
        if value_of(&elements, name).is_none() {
            return Ok(false);
        }
        elements.retain(|(other, _)| *other != name);
        if elements.is_empty() {
            self.delete();
        } else {
            self.store(kind, &elements);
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
