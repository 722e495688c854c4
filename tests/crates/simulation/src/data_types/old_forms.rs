//! Ops in the forms of releases 0.2.0 and 0.3.0. No node writes them, but stores and logs have them.
//!
//! A node of such a release makes its op with today's code. The op is then rewritten, and the node starts again on its earlier volume
//! and gets the op like that of a peer.
//!
//! | today's entry | release | becomes |
//! |---|---|---|
//! | a counter shard | 0.2.0 | an old counter shard; a string if the increment began with a plain number |
//! | fields of a hash | 0.2.0 | an old map with all fields, and a mark for each removed one |
//! | a bulk delete of a whole collection | 0.3.0 | a clearing |

use std::sync::Arc;

use causeway_checker::data_types::{Millis, OpMask, Release};
use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::replica::{Op, Replaces, Seed};
use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::{
    Change, CounterShard, Element, ElementEntry, Entry, Expiry, Key, KeyStates, Keyspace, LegacyValue, Map, Meta,
    NameRange, Ttl, Value,
};

use super::member::SimulatedMember;
use super::ports::{LIMITS, READABLE};
use super::{Judgement, SmallCluster, rare_paths};
use crate::volume::Volume;
use crate::without_cause;

/// The time to live of a map that has only marks.
const MARK_TTL: Ttl = Ttl::Millis(86_400_000);

/// A write of a node that runs an earlier release, and has nothing staged.
pub(super) struct OldWrite {
    release: Release,
    before: Volume,
    ops_before: OpMask,
    now: WallMs,
    has_context: bool,
    /// The keys whose elements the write changes.
    collections: Vec<Key>,
}

impl OldWrite {
    pub(super) fn begin(node: &SimulatedMember, changes: &[(Key, Change)], replaces: &Replaces, now: Millis) -> Self {
        let has_elements = |change: &Change| matches!(without_cause(change), Change::Elements(..));
        Self {
            release: node.release,
            before: node.volume.clone(),
            ops_before: node.durable,
            now: WallMs(now),
            has_context: matches!(replaces, Replaces::Seen(_)),
            collections: changes
                .iter()
                .filter(|(_, change)| has_elements(change))
                .map(|(key, _)| key.clone())
                .collect(),
        }
    }

    /// `after` has today's form of the op.
    fn rewrite(&self, op: &Op, after: &Volume) -> Op {
        let rewrite = |entry: &Entry| match self.release {
            // A key that an upgraded node has given new forms keeps them.
            Release::V0_2 if self.before.siblings(&entry.key).expect(READABLE).summary().has_new_forms => entry.clone(),
            Release::V0_2 => match &entry.value {
                _ if self.collections.contains(&entry.key) => self.with_map(entry, op.hlc, after),
                Some(Value::CounterShard(shard)) => self.with_old_shard(entry, shard, after),
                _ => entry.clone(),
            },
            Release::V0_3 if !self.has_context && !self.collections.contains(&entry.key) => {
                self.with_clearings(entry, op.hlc)
            }
            Release::V0_3 | Release::Current => entry.clone(),
        };
        Op { entries: op.entries.iter().map(rewrite).collect(), ..op.clone() }
    }

    fn keyspace<'a>(&self, volume: &'a Volume) -> Keyspace<'a> {
        Keyspace::new(volume, LIMITS, self.now)
    }

    /// Returns the entry that writes a value in place of all siblings.
    fn overwrite(&self, key: &Key, value: Value, expiry: Expiry) -> Entry {
        let replaced = self.before.siblings(key).expect(READABLE).dots().collect();
        Entry { expiry, ..Entry::new(key.clone(), Some(value), replaced) }
    }

    /// The node starts again after each such op, so it has no counter shard of its own to continue.
    fn with_old_shard(&self, entry: &Entry, shard: &CounterShard, after: &Volume) -> Entry {
        if shard.base.is_none() && shard.continues.is_none() {
            let value = LegacyValue::CounterShard(shard.total.truncated().into()).into();
            return Entry { value: Some(value), meta: None, ..entry.clone() };
        }
        let sum =
            self.keyspace(after).string(&entry.key).expect(READABLE).map(|sum| Value::from_bytes(&sum.value.bytes()));
        self.overwrite(&entry.key, sum.unwrap_or_else(|| shard.total.to_string().into()), entry.expiry)
    }

    fn with_map(&self, entry: &Entry, hlc: Hlc, after: &Volume) -> Entry {
        let stamp = hlc.max(Hlc::at(self.now));
        let mut map = Map::default();
        for removed in self.fields(&self.before, &entry.key) {
            map.set(&removed.name, None, stamp);
        }
        let fields = self.fields(after, &entry.key);
        for field in &fields {
            map.set(&field.name, Some(&field.value), stamp);
        }
        let expiry = if fields.is_empty() { Expiry::new(hlc, self.now, MARK_TTL) } else { entry.expiry };
        self.overwrite(&entry.key, LegacyValue::Map(map.into()).into(), expiry)
    }

    /// Returns no fields if the key shows another type.
    fn fields(&self, volume: &Volume, key: &str) -> Vec<Element> {
        let keyspace = self.keyspace(volume);
        keyspace.elements(key, Hash, &NameRange::of(Hash)).map_or_else(|_| Vec::new(), |all| all.flatten().collect())
    }

    /// A clearing goes by time, and undoes no increments.
    fn with_clearings(&self, entry: &Entry, hlc: Hlc) -> Entry {
        let siblings = self.before.siblings(&entry.key).expect(READABLE);
        let written = siblings.iter().filter_map(|sibling| Some(sibling.meta.as_ref()?.written));
        let through = written.fold(self.now, WallMs::max);
        let meta = Some(Arc::new(Meta { written: through, ..Meta::default() }));
        let mut entry = entry.clone();
        for delete in std::mem::take(&mut entry.bulk_deletes) {
            entry.elements.retain(|element| element.name.kind() != delete.kind);
            entry.elements.push(ElementEntry {
                name: LegacyValue::clearing_address(delete.kind, through, hlc),
                value: Some(LegacyValue::Clearing.into()),
                replaces: Vec::new(),
                meta: meta.clone(),
                cause: None,
            });
            // A key with records of elements needs a sibling.
            if entry.value.is_none() {
                entry.value = Some(Value::Tombstone);
                entry.meta = meta.clone();
            }
        }
        entry
    }
}

impl SmallCluster {
    /// Replaces a node's last op, which is durable and which no peer has yet.
    pub(super) fn give_last_op_old_forms(&mut self, node: usize, write: OldWrite) -> Judgement {
        let number = self.ops.len() - 1;
        let member = &mut self.nodes[node];
        let op = write.rewrite(&self.ops[number].0, &member.volume);
        if op == *self.ops[number].0 {
            return Ok(());
        }
        self.ops[number].0 = op.into();
        member.volume = write.before;
        member.durable = write.ops_before;
        member.restart(self.layout, Seed { boot: self.rng.u64(..), random: self.rng.u64(..) }, self.time);
        self.push((node + 1) % self.nodes.len(), node, 1 << number)?;
        self.finish_deferred(node)?;
        rare_paths::count_last_op(&mut self.record.coverage, &self.nodes[node].staged);
        self.make_durable(node);
        Ok(())
    }
}
