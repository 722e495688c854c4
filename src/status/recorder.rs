//! [`Recorder`]: the observer that keeps a node's recent events for its [`Inspector`](crate::Inspector).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use causeway_node::{NodeIncident, Observer, PushAttempt, wall_now};
use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{LinkId, OpRange, PeerChange};
use parking_lot::Mutex;

use crate::findings::{CatchUpRates, FindingKind, Incidents, Outages};
use crate::timings::WriteTimings;

#[derive(Clone, Debug)]
pub struct StatusOptions {
    /// How long an incident remains a finding.
    pub incident_lifetime: Duration,
    /// The age above which the continuous backup is a finding; `None` if no backup is expected.
    pub backup_max_age_ms: Option<u64>,
    /// The settings that all nodes should share, by the names of their variables.
    pub shared_settings: BTreeMap<String, String>,
}

impl Default for StatusOptions {
    fn default() -> Self {
        Self { incident_lifetime: Duration::MAX, backup_max_age_ms: None, shared_settings: BTreeMap::new() }
    }
}

/// Records a node's recent events. Start the node with the recorder among its observers, and then pass the recorder to
/// [`Inspector::new`](crate::Inspector::new).
pub struct Recorder {
    pub(crate) options: StatusOptions,
    pub(crate) timings: WriteTimings,
    pub(crate) incidents: Incidents,
    pub(crate) catch_up_rates: CatchUpRates,
    pub(crate) outages: Mutex<Outages>,
}

impl Recorder {
    pub fn new(options: StatusOptions) -> Arc<Self> {
        let incidents = Incidents::new(options.incident_lifetime);
        Arc::new(Self {
            options,
            timings: WriteTimings::default(),
            incidents,
            catch_up_rates: CatchUpRates::default(),
            outages: Mutex::default(),
        })
    }
}

impl Observer for Recorder {
    fn advancing(&self, after: u64, through: u64) {
        self.timings.visible(after, through, wall_now());
    }

    fn acknowledged(&self, peer: NodeId, _ops: &[OpRange], _by_state: bool, latencies: &[(u64, Duration)]) {
        if !latencies.is_empty() {
            self.timings.acknowledged(peer, latencies, wall_now());
        }
    }

    fn peer(&self, link: LinkId, _node: Option<NodeId>, change: PeerChange) {
        self.outages.lock().record_change(link, change, wall_now());
    }

    fn tried(&self, attempt: &PushAttempt) {
        if let Some((_, error)) = &attempt.error {
            self.outages.lock().record_error(attempt.link, error);
        } else if let Some(node) = attempt.node {
            self.outages.lock().record_response(attempt.link, node, wall_now());
        }
    }

    fn catching_up(&self, links: &[LinkId]) {
        self.catch_up_rates.follow(links.iter().map(|link| link.0));
    }

    fn incident(&self, incident: NodeIncident<'_>) {
        let record_event = |kind, text, key, events| self.incidents.record(kind, text, key, events);
        match incident {
            NodeIncident::DuplicateDelivery(key) => {
                let text = "consumers received elements that another node also delivered";
                record_event(FindingKind::DuplicateDeliveries, text, Some(&**key), 1);
            }
            NodeIncident::LostUpdate(key) => {
                let text = "updates were lost, because two nodes changed a key at once";
                record_event(FindingKind::LostUpdates, text, Some(&**key), 1);
            }
            NodeIncident::ConcurrentOrderedWrite { key, cause } => {
                record_event(FindingKind::ConcurrentOrderedWrites, cause, Some(&**key), 1);
            }
            NodeIncident::UnknownOverlap => {
                let text = "it is unknown whether both sides of a partition have written the same keys";
                record_event(FindingKind::WroteWithoutQuorum, text, None, 1);
            }
            NodeIncident::ForcedExpiry { keys } => {
                let text = "disk space is low, so expired values were removed without waiting for all members";
                record_event(FindingKind::ExpiryForced, text, None, keys);
            }
            NodeIncident::CacheExcess => {
                record_event(FindingKind::CacheExcess, "the caches were far over their limit", None, 1)
            }
        }
    }
}
