//! Metrics of a node, its peers and its disk that are read at each scrape. To add one, add a line to its group below.
//!
//! A scrape costs about as much as `GET /status`. If the node can't read a value, the scrape omits that metric.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use causeway_node::{NodeHandle, NodeOptions, ServiceState, TransferProgress, TransferTotals, wall_now};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::replica::{LinkId, LinkView, OpRange, View};
use causeway_status::{FindingKind, Inspector, NodeStatus};
use causeway_storage::Damage;

use super::scrape::Scrape;
use super::{NodeMetrics, seconds_since};

pub(super) struct NodeCollector {
    pub(super) node: NodeHandle,
    pub(super) inspector: Inspector,
    pub(super) metrics: Arc<NodeMetrics>,
    /// When the collector was attached to the node. It stands for the node's start, on the monotonic clock.
    pub(super) attached: Instant,
}

impl NodeCollector {
    pub(super) fn collect(&self, scrape: &mut Scrape) {
        let status = self.inspector.status();
        self.add_node(&status.view, scrape);
        self.add_findings(scrape);
        self.add_backup(scrape);
        self.add_group(scrape);
        self.add_storage(&status.view, scrape);
        self.add_expiry(&status.view, scrape);
        self.add_caches(scrape);
        self.add_queues(&status, scrape);
        add_counters(&status, scrape);
        add_transfer("causeway_state_transfer_receiving", status.incoming, &[], scrape);
        for (index, (link, peer)) in status.view.links.iter().zip(&self.metrics.peers).enumerate() {
            let labels = [("peer", &*peer.label)];
            self.add_peer(&status.view, link, &labels, scrape);
            add_transfer("causeway_state_transfer_sending", status.sending[index], &labels, scrape);
            let traffic = self.node.contacts().traffic(LinkId(index));
            scrape.counter(
                "causeway_peer_sent_bytes_total",
                "Bytes sent to the peer, after compression.",
                &labels,
                traffic.sent(),
            );
            scrape.counter(
                "causeway_peer_received_bytes_total",
                "Bytes received from the peer.",
                &labels,
                traffic.received(),
            );
        }
    }

    fn add_node(&self, view: &View, scrape: &mut Scrape) {
        let members = self.node.members();
        let build = [
            ("version", env!("CARGO_PKG_VERSION")),
            ("revision", self.metrics.revision.unwrap_or("unknown")),
            ("node", &members.own.to_string()),
            ("cluster", &members.cluster),
        ];
        scrape.gauge("causeway_build_info", "Always 1; the labels name the version and the node.", &build, 1.0);
        let own = usize::from(view.duplicate_ids.contains_key(&members.own));
        for (of, ids) in [("self", own), ("others", view.duplicate_ids.len() - own)] {
            scrape.gauge("causeway_twins", "Duplicate node ids that this node knows of.", &[("of", of)], ids as f64);
        }
        let present = self.node.health().state();
        for state in ServiceState::ALL {
            let labels = [("state", state.name())];
            let value = (state == present).into();
            scrape.gauge("causeway_service_state", "1 for the state that the node is in.", &labels, value);
        }
        // The gauge shows how near a node is to its limit of incarnations. The Raft group writes its ops under a node id of its
        // own, which has no such limit and is left out.
        let of_nodes = view.incarnations().into_iter().filter(|(node, _)| *node != NodeId::GROUP);
        let incarnations = of_nodes.map(|(_, count)| count).max().unwrap_or(0) as f64;
        let ahead = seconds_since(wall_now(), self.metrics.newest_timestamp());
        let started = self.metrics.started.0 as f64 / 1e3;
        let unknown = view.unknown_members.len() as f64;
        let mut gauge = |name, help, value| scrape.gauge(name, help, &[], value);
        gauge("process_start_time_seconds", "Start of this process, as Unix time.", started);
        gauge(
            "causeway_incarnations",
            "Highest number of incarnations (starts followed by a write) of any node.",
            incarnations,
        );
        gauge("causeway_read_only", "1 after a failed commit, until a restart.", view.read_only.into());
        gauge("causeway_primary", "1 while this node is the primary.", self.node.roles().is_primary().into());
        let differing = self.inspector.differently_ordered_peers().len() as f64;
        gauge("causeway_ordered_differing_peers", "Peers with other settings for ordered databases.", differing);
        gauge("causeway_clock_ahead_seconds", "How far the newest op is ahead of this node's clock.", ahead);
        gauge("causeway_unknown_members", "Nodes that pushed to this node and are not in CAUSEWAY_PEERS.", unknown);
    }

    fn add_findings(&self, scrape: &mut Scrape) {
        let found = self.inspector.last_finding_kinds();
        for kind in FindingKind::ALL {
            let labels = [("kind", kind.name()), ("severity", kind.severity().name())];
            let count = found.iter().filter(|found| *found == kind).count();
            scrape.gauge(
                "causeway_findings",
                "Findings about the cluster that this node shows.",
                &labels,
                count as f64,
            );
        }
    }

    fn add_backup(&self, scrape: &mut Scrape) {
        let progress = self.inspector.backup().progress;
        let age = progress.map_or(f64::INFINITY, |progress| progress.age_ms as f64 / 1e3);
        scrape.gauge("causeway_backup_age_seconds", "Age of the continuous backup; infinite if unknown.", &[], age);
    }

    /// Adds the metrics of the Raft group. Without ordered databases, they are all 0.
    fn add_group(&self, scrape: &mut Scrape) {
        let status = self.node.ordering().status();
        let present = status.as_ref().map(|status| status.group_state);
        for group_state in GroupState::ALL {
            let labels = [("standing", group_state.name())];
            let value = (Some(group_state) == present).into();
            scrape.gauge("causeway_ordered_standing", "1 for this node's state in its Raft group.", &labels, value);
        }
        let status = status.unwrap_or_default();
        scrape.gauge(
            "causeway_ordered_term",
            "The Raft term, which rises with each new primary.",
            &[],
            status.term as f64,
        );
        let own = self.node.members().own;
        for member in status.voters.iter().chain(&status.learners).chain([&own]).collect::<BTreeSet<_>>() {
            let name = format!("node{member}");
            let mut gauge = |metric, help, is_so: bool| scrape.gauge(metric, help, &[("member", &name)], is_so.into());
            gauge("causeway_ordered_voter", "1 while the member votes.", status.voters.contains(member));
            gauge(
                "causeway_ordered_lagging",
                "1 while the member is unreachable, has no primary, or is over a second behind it.",
                status.lagging.contains(member),
            );
        }
        let without_quorum =
            self.node.ordering().writes_without_quorum().map_or(0, |without_quorum| without_quorum.writes);
        scrape.counter(
            "causeway_ordered_apart_writes_total",
            "Ordered writes run without a quorum.",
            &[],
            without_quorum,
        );
    }

    fn add_storage(&self, view: &View, scrape: &mut Scrape) {
        let Damage { keys, log, found } = self.node.damage();
        for (part, damaged) in [("keys", keys), ("log", log)] {
            scrape.gauge("causeway_damage", "1 while this part has known damage.", &[("part", part)], damaged.into());
        }
        scrape.counter("causeway_damaged_records_total", "Reads that found a damaged record.", &[], found);
        let mut gauge = |name, help, value: u64| scrape.gauge(name, help, &[], value as f64);
        gauge("causeway_keys", "Keys that have a value.", view.totals.keys);
        gauge("causeway_siblings", "Values of all keys together.", view.totals.siblings);
        gauge("causeway_conflicts", "Keys that have more than one value.", view.totals.conflicts);
        let reads = self.node.disk_reads();
        gauge("causeway_slow_reads", "1 while reads of files are slow, and run on a pool.", reads.are_slow().into());
        gauge("causeway_pool_reads", "Reads that are under way on the pool for slow reads.", reads.under_way() as u64);
        if let Ok(log) = self.node.disk().log_size() {
            gauge("causeway_log_ops", "Ops in the op log.", log.ops);
            gauge("causeway_log_bytes", "Encoded size of the ops in the op log.", log.bytes);
        }
        if let Ok(bytes) = self.node.disk().disk_bytes() {
            gauge("causeway_disk_bytes", "Size of the node's data on disk.", bytes);
        }
        let reserve = self.node.min_free_bytes();
        gauge(
            "causeway_disk_reserve_bytes",
            "Disk reserve: with less available space, the node rejects writes.",
            reserve,
        );
        if let Some(space) = self.node.disk_space() {
            gauge("causeway_disk_size_bytes", "Size of the data's file system.", space.size);
            gauge("causeway_disk_free_bytes", "Available space on the data's file system.", space.free);
        }
    }

    fn add_expiry(&self, view: &View, scrape: &mut Scrape) {
        let help = "Keys from which this node removed expired values.";
        scrape.counter("causeway_expired_keys_total", help, &[], view.expired_keys);
        let offset = view.time.own_skew_ms as f64 / 1e3;
        let lag = match view.horizon {
            Some(horizon) => seconds_since(horizon.majority, self.node.cluster_time()),
            None => self.attached.elapsed().as_secs_f64(),
        };
        let mut gauge = |name, help, value| scrape.gauge(name, help, &[], value);
        gauge("causeway_clock_offset_seconds", "This node's clock minus the median of the members' clocks.", offset);
        gauge("causeway_horizon_lag_seconds", "Time since this node had all ops of a majority.", lag);
    }

    /// Adds the metrics of the cache databases. Without such databases, they are all 0.
    fn add_caches(&self, scrape: &mut Scrape) {
        let report = self.node.caches().report().unwrap_or_default();
        let differing = (report.configured & !report.common).count_ones().into();
        let mut gauge = |name, help, value: u64| scrape.gauge(name, help, &[], value as f64);
        gauge("causeway_redis_cache_bytes", "Size of the keys and values in cache databases.", report.bytes);
        gauge("causeway_redis_cache_max_bytes", "Limit of that size; lower while disk space is low.", report.max_bytes);
        gauge("causeway_redis_cache_differing_databases", "Caches that some member has not reported.", differing);
        let mut counter = |name, help, value| scrape.counter(name, help, &[], value);
        counter("causeway_redis_cache_hits_total", "Reads in cache databases that found a key.", report.hits);
        counter("causeway_redis_cache_misses_total", "Reads in cache databases that found no key.", report.misses);
        counter("causeway_redis_cache_evicted_keys_total", "Keys that any node has evicted.", report.evicted_keys);
    }

    fn add_queues(&self, status: &NodeStatus, scrape: &mut Scrape) {
        let NodeOptions { admission, replica, .. } = &self.metrics.options;
        let mut gauge = |name, help, value: usize| scrape.gauge(name, help, &[], value as f64);
        gauge("causeway_waiting_requests", "Writes and pushes that wait for the disk.", status.waiting_requests);
        gauge("causeway_waiting_bytes", "Size of the keys and values that wait for the disk.", status.waiting_bytes);
        gauge("causeway_max_waiting_requests", "Limit for waiting writes, and for waiting pushes.", admission.requests);
        gauge("causeway_may_wait_requests", "Limit for waiting writes; lower while the disk is slow.", status.may_wait);
        gauge("causeway_max_waiting_bytes", "Size limit for keys and values that wait for the disk.", admission.bytes);
        gauge("causeway_delivery_buffer_ops", "Received ops that wait for dependencies.", status.view.waiting_ops);
        gauge("causeway_delivery_buffer_bytes", "Size of ops that wait for dependencies.", status.view.waiting_bytes);
        gauge("causeway_max_delivery_buffer_ops", "Limit for ops in the delivery buffer.", replica.max_waiting_ops);
        gauge("causeway_max_delivery_buffer_bytes", "Size limit of the delivery buffer.", replica.max_waiting_bytes);
        // [`crate::requests`] registers this metric for other limits. The registry requires the same help text in both places.
        let help = "Requests rejected because the node was overloaded, by limit.";
        scrape.counter("causeway_overload_refusals_total", help, &[("limit", "waiting")], status.refused_requests);
        scrape.counter(
            "causeway_overload_waits_total",
            crate::requests::WAITS_HELP,
            &[("limit", "waiting")],
            status.delayed_requests,
        );
    }

    fn add_peer(&self, view: &View, link: &LinkView, labels: &[(&str, &str)], scrape: &mut Scrape) {
        let lacks = view.lacks(link);
        let now = wall_now();
        let ops: u64 = lacks.iter().map(OpRange::count).sum();
        let silence = seconds_since(link.heard.unwrap_or(self.metrics.started), now);
        let mut gauge = |name, help, value| scrape.gauge(name, help, labels, value);
        gauge("causeway_peer_away", "1 while the peer is unreachable.", link.unreachable_since.is_some().into());
        gauge("causeway_peer_since_heard_seconds", "Time since the peer's last message, or since the start.", silence);
        gauge("causeway_peer_to_ship_ops", "Ops in this node's log that the peer lacks.", ops as f64);
        if let Ok(Some(bytes)) = self.inspector.op_bytes(&lacks) {
            gauge("causeway_peer_to_ship_bytes", "Encoded size of the ops that the peer lacks.", bytes as f64);
        }
        let oldest = if lacks.is_empty() { Some(now) } else { self.inspector.oldest(&lacks).ok().flatten() };
        if let Some(age) = oldest.map(|oldest| seconds_since(oldest, now)) {
            gauge("causeway_peer_to_ship_oldest_seconds", "Age of the oldest op that the peer lacks, or 0.", age);
        }
    }
}

fn add_counters(status: &NodeStatus, scrape: &mut Scrape) {
    let TransferTotals { sent_keys, sent_bytes, received_keys, received_bytes } = status.moved;
    let view = &status.view;
    let mut counter = |name, help, value| scrape.counter(name, help, &[], value);
    counter(
        "causeway_redis_cache_stale_keys_total",
        "Keys that this node removed because a delete won.",
        view.stale_keys,
    );
    counter("causeway_received_ops_total", "Ops received from peers, including redundant ones.", view.received_ops);
    counter("causeway_redundant_ops_total", "Received ops that this node already had.", view.redundant_ops);
    counter("causeway_received_pushes_total", "Received pushes that contained ops.", view.received_pushes);
    counter(
        "causeway_late_messages_total",
        "Pub/sub messages from peers that arrived too late to be delivered.",
        view.late_messages,
    );
    let duplicates = view.duplicate_deliveries + view.duplicate_stream_deliveries;
    counter(
        "causeway_double_pops_total",
        "Duplicate deliveries: elements that two nodes have popped, or delivered to a consumer group.",
        duplicates,
    );
    counter(
        "causeway_stale_session_writes_total",
        "Writes to sessions that a delete has overridden.",
        view.stale_writes,
    );
    counter("causeway_lost_updates_total", "Updates that a concurrent write hides.", view.lost_updates);
    counter(
        "causeway_late_stream_entries_total",
        "Entries that reached a stream after one with a greater id.",
        view.late_entries,
    );
    let concurrent = view.two_primaries.as_ref().map_or(0, |counted| counted.writes);
    counter("causeway_ordered_concurrent_writes_total", "Ordered writes from another side of a partition.", concurrent);
    counter("causeway_state_transfer_sent_keys_total", "Keys that peers accepted in state transfers.", sent_keys);
    counter("causeway_state_transfer_sent_bytes_total", "Bytes that peers accepted in state transfers.", sent_bytes);
    counter("causeway_state_transfer_received_keys_total", "Keys received in state transfers.", received_keys);
    counter("causeway_state_transfer_received_bytes_total", "Bytes received in state transfers.", received_bytes);
    counter("causeway_state_transfer_adoptions_total", "Completed state transfers to this node.", view.installations);
}

fn add_transfer(name: &str, progress: Option<TransferProgress>, labels: &[(&str, &str)], scrape: &mut Scrape) {
    let left = progress.map_or(0, |progress| progress.all_keys.saturating_sub(progress.keys));
    scrape.gauge(name, "1 during a state transfer in this direction.", labels, progress.is_some().into());
    scrape.gauge(&format!("{name}_keys_left"), "Estimated keys that remain in the transfer.", labels, left as f64);
}
