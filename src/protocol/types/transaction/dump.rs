//! `DUMP` and `RESTORE`. A *dump* lists what clients see of a value, and nothing of how it is stored. It is restored with the same
//! operations that other commands use, so a forged dump can only make a value that these commands could have made.

use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};

use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::types::record::{CollectionType, CompactBytes, End, Score, StreamId, Ttl};
use crate::types::view::ShownValue;
use crate::types::write::ExpiryChange;

/// A part of a dump. Users may store dumps, so the numbers must not change.
#[derive(Clone, Copy, Debug, PartialEq, Encode, Decode)]
pub enum DumpItem<'a> {
    /// The only item of a string or a counter.
    #[n(0)]
    String(#[b(0)] &'a ByteSlice),
    /// A field and its value: of a hash, or of the preceding entry of a stream.
    #[n(1)]
    Field(#[b(0)] &'a ByteSlice, #[b(1)] &'a ByteSlice),
    #[n(2)]
    Member(#[b(0)] &'a ByteSlice),
    #[n(3)]
    ScoredMember(#[b(0)] &'a ByteSlice, #[n(1)] f64),
    #[n(4)]
    ListElement(#[b(0)] &'a ByteSlice),
    /// The first item of a stream. Its entries follow, and then its groups.
    #[n(5)]
    Stream {
        #[n(0)]
        last_id: StreamId,
        #[n(1)]
        max_deleted_id: StreamId,
        #[n(2)]
        entries_added: i64,
    },
    #[n(6)]
    Entry(#[n(0)] StreamId),
    /// A consumer group. Its consumers and its pending entries follow.
    #[n(7)]
    Group {
        #[b(0)]
        name: &'a ByteSlice,
        #[n(1)]
        last_delivered_id: StreamId,
        #[n(2)]
        entries_read: Option<i64>,
    },
    #[n(8)]
    Consumer(#[b(0)] &'a ByteSlice),
    #[n(9)]
    Pending {
        #[n(0)]
        id: StreamId,
        #[b(1)]
        consumer: &'a ByteSlice,
        #[n(2)]
        delivered_ms: u64,
        #[n(3)]
        deliveries: u64,
    },
}

/// The items of a dump don't describe one value.
#[derive(Debug)]
pub struct InvalidDump;

/// The result of a restore. After either kind of error, the keyspace must be dropped.
pub(super) type RestoreResult = Result<Result<(), InvalidDump>>;

impl Keyspace<'_> {
    /// Passes the items of a key's value to `write`. Returns whether the key has a value.
    pub fn dump<E: From<KeyspaceError>>(
        &self,
        key: &str,
        mut write: impl FnMut(DumpItem<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        let Some(Item { value, .. }) = self.get(key)? else { return Ok(false) };
        let kind = match value {
            ShownValue::Collection(collection) => collection.kind,
            string => return write(DumpItem::String(string.bytes()[..].into())).map(|()| true),
        };
        if kind == CollectionType::Stream {
            return self.dump_stream(key, write).map(|()| true);
        }
        for element in self.elements_in_redis_order(key, kind)? {
            let element = element?;
            let [name, value] = [&element.name, &element.value].map(|bytes| bytes[..].into());
            write(match kind {
                CollectionType::Hash => DumpItem::Field(name, value),
                CollectionType::Set => DumpItem::Member(name),
                CollectionType::SortedSet => DumpItem::ScoredMember(name, element.score().get()),
                CollectionType::List | CollectionType::Stream => DumpItem::ListElement(value),
            })?;
        }
        Ok(true)
    }

    /// Replaces a key's value with that of a dump. After an error of either kind, the keyspace must be dropped.
    pub fn restore<'d>(
        &mut self,
        key: &str,
        items: impl Iterator<Item = DumpItem<'d>> + Clone,
        ttl: Ttl,
    ) -> RestoreResult {
        let mut rest = items.clone();
        let kind = match (rest.next(), rest.next()) {
            (Some(DumpItem::String(bytes)), None) => {
                self.check(Limit::ValueBytes, bytes.len())?;
                let item = Item { value: ShownValue::String(bytes[..].into()), expiry: ExpiryChange::Set(ttl) };
                return self.draft(key, Some(item), Edit::Write).map(Ok);
            }
            (Some(DumpItem::Field(..)), _) => CollectionType::Hash,
            (Some(DumpItem::Member(_)), _) => CollectionType::Set,
            (Some(DumpItem::ScoredMember(..)), _) => CollectionType::SortedSet,
            (Some(DumpItem::ListElement(_)), _) => CollectionType::List,
            (Some(DumpItem::Stream { .. }), _) => CollectionType::Stream,
            _ => return Ok(Err(InvalidDump)),
        };
        let mut outcome = Ok(());
        self.overwrite(key, |keys| {
            keys.delete(key)?;
            outcome = match kind {
                CollectionType::Stream => keys.restore_stream(key, items)?,
                _ => keys.restore_elements(key, kind, items)?,
            };
            Ok(())
        })?;
        if ttl != Ttl::Unlimited {
            self.renew(key, ttl)?;
        }
        Ok(outcome)
    }

    fn restore_elements<'d>(
        &mut self,
        key: &str,
        kind: CollectionType,
        items: impl Iterator<Item = DumpItem<'d>> + Clone,
    ) -> RestoreResult {
        self.check_capacity_for(items.clone().count())?;
        let mut elements: Vec<(CompactBytes, CompactBytes)> = Vec::new();
        for item in items {
            let (name, value): (&[u8], &[u8]) = match (kind, item) {
                (CollectionType::Hash, DumpItem::Field(name, value)) => (name, value),
                (CollectionType::Set, DumpItem::Member(name)) => (name, &[]),
                (CollectionType::List, DumpItem::ListElement(value)) => (&[], value),
                (CollectionType::SortedSet, DumpItem::ScoredMember(name, score))
                    if let Some(score) = Score::new(score) =>
                {
                    elements.push((name[..].into(), score.to_bytes().into()));
                    continue;
                }
                _ => return Ok(Err(InvalidDump)),
            };
            self.check(Limit::ValueBytes, value.len())?;
            elements.push((name.into(), value.into()));
        }
        let written = match kind {
            CollectionType::List => self.push_all(key, End::Last, elements.iter().map(|(_, value)| &value[..])),
            _ => self.fill(key, kind, elements.into_iter()),
        };
        match written {
            Err(KeyspaceError::NameCollision) => Ok(Err(InvalidDump)),
            written => written.map(Ok),
        }
    }
}
