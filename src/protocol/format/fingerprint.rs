//! The fields of a sibling that go into its *fingerprint*, a hash with which nodes compare their data. Nodes of different releases
//! must compute the same hash. So a sibling contributes only the fields of the oldest protocol version that can express it.

use crate::types::{CreationDots, Expiry, LegacyValue, Meta, MinProtocol, Reset, Sibling, Value};

impl Sibling {
    /// Calls `field` for each field of the sibling that must be equal on every node.
    pub fn fingerprint(&self, field: &mut impl FnMut(&[u8])) {
        field(self.dot.to_string().as_bytes());
        field(&self.value.bytes());
        if let Value::Legacy(LegacyValue::Map(map)) = &self.value {
            // A legacy map is a whole hash in one value, as release 0.2.0 stored it. `value.bytes()` omits the timestamps of its
            // fields, and its deleted fields, so add them to the fingerprint here.
            for (name, stored) in map.stored() {
                field(name);
                field(&stored.stamp.0.to_be_bytes());
            }
        }
        if self.min_protocol() >= MinProtocol::V3 {
            // A counter shard in the form of release 0.2.0 can have the same bytes as a string, so a flag tells them apart.
            let is_old_shard = matches!(self.value, Value::Legacy(LegacyValue::CounterShard(_)));
            let Expiry { stamp, at, ttl_ms } = self.expiry;
            field([is_old_shard.into(), stamp.0, at.0, ttl_ms].map(u64::to_be_bytes).as_flattened());
        }
        if self.min_protocol() >= MinProtocol::V4 {
            of_meta(self.meta(), field);
        }
    }
}

fn of_meta(meta: &Meta, field: &mut impl FnMut(&[u8])) {
    let Meta { since, written, resets, name, ignores_shards, over, ordinal, is_hyperloglog, creation_dots } = meta;
    field([since.0, written.0, (*ignores_shards).into(), over.0].map(u64::to_be_bytes).as_flattened());
    field(name.as_deref().unwrap_or_default());
    for Reset { shard, run, total, at } in resets {
        field(format!("{shard} {run} {total} {}", at.0).as_bytes());
    }
    if *ordinal > 0 {
        field(&ordinal.to_be_bytes());
    }
    if *is_hyperloglog {
        field(b"hyperloglog");
    }
    creation_dots.fingerprint("names", field);
}

impl CreationDots {
    /// Calls `field` for each creation dot. Both a record and a sibling can have creation dots; the prefix `role` keeps the two
    /// lists apart in the hash.
    pub fn fingerprint(&self, role: &str, field: &mut impl FnMut(&[u8])) {
        for creation_dot in self.iter() {
            field(format!("{role} {creation_dot}").as_bytes());
        }
    }
}
