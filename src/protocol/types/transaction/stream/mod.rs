//! The commands for streams: [`entries`], consumer [`groups`], their [`delivery`] and [`lag`], and [`pending`] entries. This file
//! reads and writes their *notes*: the records with a stream's metadata.

mod delivery;
mod dump;
mod entries;
mod groups;
mod lag;
mod pending;

use std::ops::RangeInclusive;

pub use delivery::{DeliveryLimits, GroupDelivery};
pub use entries::NewId;
pub use groups::{GroupName, GroupStart};
pub use lag::{GroupLag, StreamSummary};
use minicbor::{Decode, Encode};

use super::elements::NewElement;
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Result};
use super::walk::Elements;
use crate::types::record::CollectionType::Stream;
use crate::types::record::{Lanes, Name, NameRange, StreamId, decode_note, encode_note};

fn decoded<T: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> Result<T> {
    decode_note(bytes).ok_or_else(|| KeyspaceError::Unreadable("a record of a stream is malformed".into()))
}

/// Returns the range of encoded element names for a range of stream ids. `name` converts an id to the name of its element.
fn addresses<N: AsRef<[u8]>>(ids: RangeInclusive<StreamId>, name: impl Fn(StreamId) -> N) -> NameRange {
    let address = |id: &StreamId| Name::new(Stream, name(*id).as_ref());
    NameRange::inclusive(address(ids.start()), address(ids.end()))
}

impl Keyspace<'_> {
    fn note<T: for<'b> Decode<'b, ()>>(&self, key: &str, name: &[u8]) -> Result<Option<T>> {
        self.element(key, Stream, name)?.as_deref().map(decoded).transpose()
    }

    fn concurrent_notes<T: for<'b> Decode<'b, ()>>(&self, key: &str, name: &[u8]) -> Result<Vec<T>> {
        self.find_element(key, Stream, name)?.concurrent_values().into_iter().map(decoded).collect()
    }

    fn notes(&self, key: &str, prefix: &[u8]) -> Result<Elements<'_>> {
        self.elements(key, Stream, &NameRange::with_prefix(Stream, prefix))
    }

    fn put_note(&mut self, key: &str, name: &[u8], note: &impl Encode<()>) -> Result<()> {
        self.write_element(key, Stream, name, NewElement::written(Some(&encode_note(note)), None)).map(drop)
    }

    /// Returns all [`Lanes`] of a stream or a group (a lane is the entries that one process has added): the `recent` ones, merged
    /// with the old ones from the record `old_lanes_name`.
    fn with_old_lanes(&self, key: &str, old_lanes_name: &[u8], recent: &Lanes) -> Result<Lanes> {
        let old: Option<Lanes> = if recent.has_old_lanes { self.note(key, old_lanes_name)? } else { None };
        Ok(old.unwrap_or_default().merged(recent))
    }

    /// Moves the [`Lanes`] of each node's earlier processes (a lane tracks the entries that one process has added) from `lanes` to
    /// the record `old_lanes_name`, so that `lanes` does not grow with each restart. The caller must write the record that holds
    /// `lanes`.
    fn retire_lanes(&mut self, key: &str, old_lanes_name: &[u8], lanes: &mut Lanes) -> Result<()> {
        let Some(old) = lanes.take_old() else { return Ok(()) };
        let before: Lanes = self.note(key, old_lanes_name)?.unwrap_or_default();
        let after = before.clone().merged(&old);
        if after == before { Ok(()) } else { self.put_note(key, old_lanes_name, &after) }
    }
}
