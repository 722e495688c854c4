//! What the two ports make of the records, in the checker's own types. Commands use the keyspace as the Redis port does.

use std::ops::Range;

use causeway_checker::data_types::{
    Datum, FOREVER, Millis, NAMES, NamedValue, PortReadings, RedisCommand, RedisReply, Scalar, ValueKind, ValueReading,
};
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{
    Cause, CollectionType, Element, ExpiryChange, Item, KeyStates, Keyspace, KeyspaceError, KeyspaceLimits, Name,
    NameRange, Score, ShownValue, Ttl, whole_number,
};

use super::ranked;

pub(crate) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 10, op_keys: 100, op_bytes: 1 << 20 };

/// The second is too long for an address.
const ELEMENT_NAMES: [&[u8]; NAMES] = [b"", &[b'n'; 257], b"\xff", b"a"];

/// The members of sorted sets, in order. The addresses of the two long ones have the opposite order.
const MEMBER_NAMES: [&[u8]; NAMES] = [b"", &[b'n'; 257], &[b'n'; 259], b"\xff"];

const KINDS: [(ValueKind, CollectionType); 4] = [
    (ValueKind::Hash, CollectionType::Hash),
    (ValueKind::Set, CollectionType::Set),
    (ValueKind::SortedSet, CollectionType::SortedSet),
    (ValueKind::List, CollectionType::List),
];

pub(super) const READABLE: &str = "nothing damages simulated records";

pub(super) fn bytes(scalar: Scalar) -> Vec<u8> {
    match scalar {
        Scalar::Number(number) => number.to_string().into_bytes(),
        Scalar::Text(id) => [&b"t"[..], &id.to_be_bytes()].concat(),
        Scalar::Member => Vec::new(),
    }
}

fn scalar(bytes: &[u8]) -> Scalar {
    match *bytes {
        [] => Scalar::Member,
        [b't', a, b, c, d] => Scalar::Text(u32::from_be_bytes([a, b, c, d])),
        _ => Scalar::Number(whole_number(bytes).expect("no client wrote such bytes")),
    }
}

fn string(value: &ShownValue) -> Scalar {
    if let ShownValue::Counter(sum) = value { Scalar::Number(*sum as i64) } else { scalar(&value.bytes()) }
}

pub(super) fn ttl(ms: Millis) -> Ttl {
    if ms == FOREVER { Ttl::Unlimited } else { Ttl::Millis(ms) }
}

pub(super) fn collection_type(kind: ValueKind) -> CollectionType {
    KINDS.into_iter().find(|(other, _)| *other == kind).expect("only collections have elements").1
}

fn value_kind(kind: CollectionType) -> ValueKind {
    KINDS.into_iter().find(|(_, other)| *other == kind).expect("the oracle knows all types").0
}

pub(super) fn names(kind: CollectionType) -> [&'static [u8]; NAMES] {
    if kind == CollectionType::SortedSet { MEMBER_NAMES } else { ELEMENT_NAMES }
}

pub(super) fn score(quarters: i64) -> Score {
    Score::new(quarters as f64 / 4.0).expect("it is a number")
}

fn element_value(kind: CollectionType, bytes: &[u8]) -> Scalar {
    if kind != CollectionType::SortedSet {
        return scalar(bytes);
    }
    let quarters = Score::from_bytes(bytes).expect("a member has a score").get() * 4.0;
    assert!(quarters.fract() == 0.0, "no client wrote {quarters} quarters");
    Scalar::Number(quarters as i64)
}

/// Returns the value of an element of a list. It begins with the name by which the oracle knows the element.
pub(super) fn list_value(name: usize, value: Scalar) -> Vec<u8> {
    [vec![name as u8], bytes(value)].concat()
}

pub(super) fn named_value(Element { address, name, value, .. }: &Element) -> NamedValue {
    let kind = address.kind();
    if kind == CollectionType::List {
        return (value[0].into(), scalar(&value[1..]));
    }
    let name = names(kind).iter().position(|known| **known == **name).expect("no client wrote such a name");
    (name, element_value(kind, value))
}

fn collection(kind: CollectionType, len: u64, found: impl Iterator<Item = Element>) -> Datum {
    Datum::collection(value_kind(kind), len as usize, &Vec::from_iter(found.map(|it| named_value(&it))))
}

/// Reads a key on both ports. HTTP reads the elements in reverse.
pub(super) fn read(records: &dyn KeyStates, key: &str, now: Millis) -> PortReadings {
    let redis = read_whole(&Keyspace::new(records, LIMITS, WallMs(now)), key).expect(READABLE);
    let mut http = Vec::new();
    for sibling in records.siblings(key).expect(READABLE).show(WallMs(now)).iter() {
        let datum = match &sibling.value {
            ShownValue::String(_) | ShownValue::Float(_) => Datum::Plain(string(&sibling.value)),
            ShownValue::Counter(sum) => Datum::Counter(*sum as i64),
            ShownValue::Collection(it) if it.is_empty(key, records).expect(READABLE) => continue,
            ShownValue::Collection(it) => {
                let elements = it.elements(key, records, &NameRange::of(it.kind).reversed()).flatten();
                collection(it.kind, it.len(key, records).expect(READABLE), Vec::from_iter(elements).into_iter().rev())
            }
        };
        http.push(ValueReading { datum, end: sibling.expiry.at.0 });
    }
    http.sort_unstable();
    PortReadings { redis, http }
}

pub(super) fn read_whole(keys: &Keyspace<'_>, key: &str) -> Result<Option<ValueReading>, KeyspaceError> {
    let Some(item) = keys.get(key)? else { return Ok(None) };
    let datum = match item.collection().map(|it| it.kind) {
        Some(kind) => collection(kind, keys.len(key, kind)?, keys.elements(key, kind, &NameRange::of(kind))?.flatten()),
        None => Datum::Plain(string(&item.value)),
    };
    Ok(Some(ValueReading { datum, end: item.expiry.end(keys.now()).map_or(FOREVER, |end| end.0) }))
}

/// Describes what a key shows before any end, and its records.
pub(super) fn describe(records: &dyn KeyStates, key: &str) -> String {
    let elements = records.elements(key, &NameRange::all()).flatten();
    let elements = elements.map(|(name, record)| (describe_name(&name), record));
    let mut text = format!("{:?}", read(records, key, 0));
    for (address, record) in records.siblings(key).map(|record| (key.to_owned(), record)).into_iter().chain(elements) {
        for it in record.iter() {
            let dot = crate::recorder::short_dot(it.dot);
            text += &format!("\n{:16}{address} {dot} {:?} {:?} {:?} {:?}", "", it.hlc, it.value, it.expiry, it.meta);
        }
    }
    text
}

/// A long name ends with its hash.
fn describe_name(name: &Name) -> String {
    let bytes = name.as_bytes();
    let shown = if name.short().is_some() { bytes } else { &[bytes[0], bytes[bytes.len() - 1]] };
    shown.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

pub(super) fn execute(keys: &mut Keyspace<'_>, key: &str, command: RedisCommand) -> RedisReply {
    match try_execute(keys, key, command) {
        Ok(reply) => reply,
        Err(KeyspaceError::WrongType) => RedisReply::WrongType,
        Err(error) => panic!("the commands are valid and small, but {error:?}"),
    }
}

fn try_execute(keys: &mut Keyspace<'_>, key: &str, command: RedisCommand) -> Result<RedisReply, KeyspaceError> {
    let value_of = |item: &Option<Item>| item.as_ref().map(|item| string(&item.value));
    Ok(match command {
        RedisCommand::Set { value, ttl: given, only_if_absent } => {
            let old = keys.get(key)?;
            let writes = old.is_none() || !only_if_absent;
            if writes {
                keys.set(
                    key,
                    &bytes(value),
                    given.map_or(ExpiryChange::kept(old.as_ref()), |ms| ExpiryChange::Set(ttl(ms))),
                )?;
            }
            RedisReply::Flag(writes)
        }
        RedisCommand::IncrBy(amount) => match keys.string(key)? {
            old if matches!(value_of(&old), Some(Scalar::Text(_))) => RedisReply::NotANumber,
            old => {
                keys.add(key, old, amount.into())?;
                RedisReply::Value(value_of(&keys.get(key)?))
            }
        },
        RedisCommand::GetDel => {
            let old = value_of(&keys.string(key)?);
            old.map(|_| keys.delete(key)).transpose()?;
            RedisReply::Value(old)
        }
        RedisCommand::Del => RedisReply::Flag(keys.delete(key)?),
        RedisCommand::Expire(ms) => renew(keys, key, Ttl::Millis(ms))?,
        RedisCommand::Persist => renew(keys, key, Ttl::Unlimited)?,
        RedisCommand::Put(ValueKind::SortedSet, name, Scalar::Number(quarters)) => {
            RedisReply::Flag(keys.put_score(key, MEMBER_NAMES[name], score(quarters))?)
        }
        RedisCommand::Put(kind, name, value) => {
            RedisReply::Flag(keys.put_element(key, collection_type(kind), ELEMENT_NAMES[name], &bytes(value))?)
        }
        RedisCommand::Remove(kind, name) => {
            let kind = collection_type(kind);
            RedisReply::Flag(keys.remove_element(key, kind, names(kind)[name])?)
        }
        RedisCommand::Raise(kind, name, amount) => raise(keys, key, collection_type(kind), name, amount)?,
        RedisCommand::Get(kind, name) => RedisReply::Value(element(keys, key, collection_type(kind), name)?),
        RedisCommand::Read => RedisReply::Whole(read_whole(keys, key)?),
        RedisCommand::CopyOf(_) => unreachable!("a copy is a command on two keys"),
        RedisCommand::Ranked(kind, command) => ranked::execute(keys, key, collection_type(kind), command)?,
    })
}

/// `LTRIM`. The `kept` ranks lie within the list. They may be none or all, and the key may have no value.
pub(super) fn trim(keys: &mut Keyspace<'_>, key: &str, kept: Range<u64>) -> Result<(), KeyspaceError> {
    if keys.trim_in_bulk(key, CollectionType::List, kept.clone())? {
        return Ok(());
    }
    let kind = CollectionType::List;
    let all = keys.elements(key, kind, &NameRange::of(kind))?.collect::<Result<Vec<_>, _>>()?;
    for (rank, element) in (0..).zip(all) {
        if !kept.contains(&rank) {
            keys.remove_element_for(Some(Cause::Trim), key, kind, &element.name)?;
        }
    }
    Ok(())
}

fn element(keys: &Keyspace<'_>, key: &str, kind: CollectionType, name: usize) -> Result<Option<Scalar>, KeyspaceError> {
    Ok(keys.element(key, kind, names(kind)[name])?.map(|value| element_value(kind, &value)))
}

fn raise(
    keys: &mut Keyspace<'_>,
    key: &str,
    kind: CollectionType,
    name: usize,
    amount: i64,
) -> Result<RedisReply, KeyspaceError> {
    let Scalar::Number(old) = element(keys, key, kind, name)?.unwrap_or(Scalar::Number(0)) else {
        return Ok(RedisReply::NotANumber);
    };
    match kind {
        CollectionType::SortedSet => keys.raise_score(key, MEMBER_NAMES[name], score(old + amount))?,
        _ => keys.add_to_field(key, ELEMENT_NAMES[name], amount.into())?,
    }
    Ok(RedisReply::Value(element(keys, key, kind, name)?))
}

fn renew(keys: &mut Keyspace<'_>, key: &str, ttl: Ttl) -> Result<RedisReply, KeyspaceError> {
    let item = keys.get(key)?.filter(|item| ttl != Ttl::Unlimited || item.expiry.end(keys.now()).is_some());
    Ok(RedisReply::Flag(item.map(|_| keys.renew(key, ttl)).transpose()?.is_some()))
}
