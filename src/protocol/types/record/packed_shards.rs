//! Packed counter shards. A number has one shard for each process that has ever added to it, and no process may take over the shard
//! of an earlier process. A node *packs* the old shards of a record into one sibling, so that an increment need not read and write
//! all of them:
//!
//! ```text
//! the record on any node                 the same record, packed
//! a1: shard 5   (first start of a)       a7: shard 8, which packs a1 and a7
//! a7: shard 3   (second start)
//! a9: shard 1   (third start)            a9: shard 1
//! ```
//!
//! Readers treat the packed sibling like any other shard. It has the dot of the newest packed shard, and the sum of all packed
//! shards.
//!
//! Packing is local to a node, like the order in which siblings arrived: ops, state transfers and fingerprints (the hashes by which
//! nodes' data is compared) never contain packed shards. Code that treats some of the packed shards differently from the others
//! must [unpack](Siblings::unpacked) the record first. No reset in a record applies to a packed shard.

use std::borrow::Cow;
use std::sync::Arc;

use minicbor::data::Type;
use minicbor::{Decoder, Encoder, decode};

use super::counter_shard::CounterShard;
use super::meta::Meta;
use super::number::{Decimal, Number};
use super::siblings::{Sibling, Siblings};
use super::value::Value;
use crate::causality::{Dot, Hlc, Incarnation, NodeId, Origin, WallMs};

const INFALLIBLE: &str = "writing to memory can't fail";

/// Old counter shards, encoded into one sibling. None of them has a [start value](CounterShard::base), and they [differ
/// only](Sibling::is_like) in the fields that are encoded for each shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedShards {
    pub(crate) count: usize,
    /// A sequence of CBOR items for each shard. A shard's clock reading, write time and log position are delta-encoded against the
    /// previous shard.
    pub(crate) bytes: Box<[u8]>,
}

/// Three numbers of a counter shard: its hybrid logical clock, the wall time of its write, and its position in this node's log.
type Moments = [u64; 3];

impl PackedShards {
    pub(crate) fn of(shards: &[Sibling]) -> Self {
        let mut to = Encoder::new(Vec::new());
        let mut previous = Moments::default();
        for sibling in shards {
            let shard = sibling.value.shard().expect("only counter shards are packed");
            let Dot { origin, counter } = sibling.dot;
            to.u32(origin.node.0).and_then(|to| to.u64(origin.incarnation.0)).expect(INFALLIBLE);
            to.u64(counter).and_then(|to| to.u64(shard.run)).expect(INFALLIBLE);
            let moments = [sibling.hlc.0, sibling.meta().written.0, sibling.arrival];
            for (moment, before) in moments.into_iter().zip(previous) {
                to.i64(moment.wrapping_sub(before).cast_signed()).expect(INFALLIBLE);
            }
            previous = moments;
            write_total(&mut to, shard);
        }
        Self { count: shards.len(), bytes: to.into_writer().into() }
    }

    /// Decodes the shards. `packed` is the sibling that holds them; it supplies the fields that all shards share.
    fn shards(&self, packed: &Sibling, continues: Option<Dot>) -> Result<Vec<Sibling>, decode::Error> {
        let mut from = Decoder::new(&self.bytes);
        let mut moments = Moments::default();
        let mut shards = Vec::with_capacity(self.count);
        while from.position() < self.bytes.len() {
            let origin = Origin::new(NodeId(from.u32()?), Incarnation(from.u64()?));
            let dot = origin.dot(from.u64()?);
            let run = from.u64()?;
            for moment in &mut moments {
                *moment = moment.wrapping_add_signed(from.i64()?);
            }
            let [hlc, written, arrival] = moments;
            let (total, is_float) = read_total(&mut from)?;
            let value =
                Value::CounterShard(CounterShard { total, continues, is_float, ..CounterShard::empty(run) }.into());
            let meta = Meta { written: WallMs(written), ..packed.meta().clone() }.shared();
            shards.push(Sibling { dot, hlc: Hlc(hlc), arrival, value, expiry: packed.expiry, meta });
        }
        Ok(shards)
    }
}

/// Encodes the total of a shard. A decimal begins with a flag that says whether a float increment wrote it. A large number is
/// written without its trailing zero bytes, because of sorted sets: the increments of a score are stored as counter shards, too.
/// Their totals hold the bits of two `f64`, and often end in many zero bytes.
fn write_total(to: &mut Encoder<Vec<u8>>, shard: &CounterShard) {
    let bits = match shard.total {
        Number::Whole(whole) => whole,
        Number::Decimal(decimal) => to.bool(shard.is_float).map(|_| decimal.units).expect(INFALLIBLE),
    };
    let length = size_of::<i128>() - bits.trailing_zeros() as usize / 8;
    match i64::try_from(bits) {
        Ok(small) => to.i64(small).expect(INFALLIBLE),
        Err(_) => to.bytes(&bits.to_be_bytes()[..length]).expect(INFALLIBLE),
    };
}

fn read_total(from: &mut Decoder<'_>) -> Result<(Number, bool), decode::Error> {
    let is_float = if from.datatype()? == Type::Bool { Some(from.bool()?) } else { None };
    let bits = if from.datatype()? == Type::Bytes {
        let mut all = [0; size_of::<i128>()];
        all.iter_mut().zip(from.bytes()?).for_each(|(byte, stored)| *byte = *stored);
        i128::from_be_bytes(all)
    } else {
        from.i64()?.into()
    };
    Ok(match is_float {
        Some(is_float) => (Number::Decimal(Decimal { units: bits }), is_float),
        None => (Number::Whole(bits), false),
    })
}

impl Sibling {
    pub fn packed_shards(&self) -> Option<&Arc<PackedShards>> {
        self.value.shard()?.packed_shards.as_ref()
    }

    /// Whether two counter shards can be packed together: they differ only in the fields that [`PackedShards`] stores for each
    /// shard.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let shared = |sibling: &Self| Meta { written: WallMs(0), ..sibling.meta().clone() };
        let continues = |sibling: &Self| sibling.value.shard().map(|shard| shard.continues);
        self.expiry == other.expiry && continues(self) == continues(other) && shared(self) == shared(other)
    }

    /// Returns the counter shards that are packed into this sibling, or the sibling itself if it has none.
    pub(crate) fn unpacked(&self) -> Cow<'_, [Self]> {
        match self.value.shard() {
            Some(CounterShard { packed_shards: Some(packed_shards), continues, .. }) => packed_shards
                .shards(self, *continues)
                .expect("this node has written the archive, with a checksum")
                .into(),
            _ => std::slice::from_ref(self).into(),
        }
    }
}

impl Siblings {
    pub fn all_packed_shards(&self) -> impl Iterator<Item = &Arc<PackedShards>> {
        self.iter().filter_map(Sibling::packed_shards)
    }

    pub fn is_packed(&self) -> bool {
        self.all_packed_shards().next().is_some()
    }

    /// Returns the record with one sibling for each packed counter shard. This form is the same on every node.
    pub fn unpacked(&self) -> Cow<'_, Self> {
        if !self.is_packed() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(self.with(self.iter().flat_map(|sibling| sibling.unpacked().into_owned()).collect()))
    }

    /// Returns the number of siblings that the [unpacked](Self::unpacked) record has.
    pub fn unpacked_len(&self) -> usize {
        self.iter().map(|sibling| sibling.packed_shards().map_or(1, |packed_shards| packed_shards.count)).sum()
    }

    /// Unpacks the record if an op's change to it may affect a packed counter shard. `names` yields the dots of the siblings that the
    /// op replaces or gives a new expiry, and `meta` holds the resets that the op writes.
    pub(super) fn unpack_for<'a>(&mut self, mut names: impl Iterator<Item = &'a Dot>, meta: Option<&Meta>) {
        if !self.is_packed() {
            return;
        }
        let is_loose = |dot: &Dot| self.get(*dot).is_some_and(|sibling| sibling.packed_shards().is_none());
        let has_new_reset = meta.is_some_and(|meta| meta.resets.iter().any(|new| self.resets().all(|old| old != new)));
        if has_new_reset || !names.all(is_loose) {
            *self = self.unpacked().into_owned();
        }
    }
}
