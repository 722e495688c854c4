//! Incidents: faults that are single events, such as a duplicate delivery. The node reports each incident as a finding for a while
//! after its last event.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_node::wall_now;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::Symptom;
use causeway_protocol::types::key_name::database_of;
use parking_lot::Mutex;

use super::{FindingKind, add_key};

pub struct Incidents {
    lifetime: Duration,
    /// Each kind has one incident for each database and text. No text comes from a client, so the number of incidents is bounded.
    by_kind: Mutex<BTreeMap<FindingKind, Vec<Incident>>>,
}

struct Incident {
    symptom: Symptom,
    last_event: Instant,
}

impl Incidents {
    /// A finding omits keys that are longer than this.
    pub const MAX_KEY_BYTES: usize = super::MAX_KEY_BYTES;

    pub(crate) fn new(lifetime: Duration) -> Self {
        Self { lifetime, by_kind: Mutex::default() }
    }

    /// Returns how long an incident lasts after its last event.
    pub fn lifetime(&self) -> Duration {
        self.lifetime
    }

    /// Records that a fault of this kind has occurred `events` times at this node. `text` completes a sentence that begins with "At
    /// node 1, ".
    pub fn record(&self, kind: FindingKind, text: &str, key: Option<&str>, events: u64) {
        let database = key.map(|key| database_of(key) as u32);
        let now = Instant::now();
        let mut by_kind = self.by_kind.lock();
        let incidents = by_kind.entry(kind).or_default();
        incidents.retain(|incident| now - incident.last_event < self.lifetime);
        let is_same = |incident: &Incident| incident.symptom.database == database && incident.symptom.text == text;
        let index = incidents.iter().position(is_same).unwrap_or(incidents.len());
        if index == incidents.len() {
            // The node id 0 is a placeholder: `recent` fills in the real one.
            let symptom = Symptom { database, since_ms: Some(wall_now().0), ..kind.at(0, text) };
            incidents.push(Incident { symptom, last_event: now });
        }
        let incident = &mut incidents[index];
        incident.last_event = now;
        *incident.symptom.count.get_or_insert(0) += events;
        if let Some(key) = key {
            add_key(&mut incident.symptom.keys, key);
        }
    }

    pub(super) fn recent(&self, own: NodeId) -> Vec<Symptom> {
        let by_kind = self.by_kind.lock();
        let recent = by_kind.values().flatten().filter(|incident| incident.last_event.elapsed() < self.lifetime);
        recent.map(|incident| Symptom { node: own.0, ..incident.symptom.clone() }).collect()
    }
}
