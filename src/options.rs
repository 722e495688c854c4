//! Derives the options of the node, its status and its senders from the configuration.

use std::num::NonZero;
use std::time::Duration;

use causeway_cli::config::Config;
use causeway_net::listen::ExpressThread;
use causeway_node::{AdmissionLimit, NodeOptions};
use causeway_protocol::replica::{COMMON_OP_BYTES, CacheSettings, ReplicaOptions, Seed};
use causeway_protocol::types::DeleteBudgets;
use causeway_replication::SenderOptions;
use causeway_status::StatusOptions;
use causeway_util::budget::MemoryPool;

pub(super) fn node_options(config: &Config) -> Result<NodeOptions, getrandom::Error> {
    let peers = config.peers.iter().map(|peer| peer.id).collect();
    Ok(NodeOptions {
        replica: ReplicaOptions {
            removed: config.removed.clone(),
            max_siblings: config.limits.siblings,
            max_op_bytes: max_op_bytes(config),
            max_waiting_ops: config.replication.delivery_buffer_ops,
            max_waiting_bytes: config.replication.delivery_buffer_bytes,
            dot_cache_bytes: config.disk.cache_bytes / 3,
            forward_after_ms: config.replication.forward_after_ms,
            expiry_wait_ms: config.replication.expiry_wait_ms,
            max_message_age_ms: config.replication.max_message_age_ms,
            sessions: config.kinds.sessions,
            caches: CacheSettings {
                databases: config.kinds.caches,
                max_bytes: if config.kinds.caches.is_empty() { 0 } else { config.redis_cache_max_bytes },
            },
            digest_interval_ms: config.replication.digest_interval_ms,
            ..ReplicaOptions::new(&config.cluster, config.node, peers)
        },
        seed: Seed { boot: getrandom::u64()?, random: getrandom::u64()? },
        admission: AdmissionLimit {
            requests: config.waiting.requests,
            bytes: config.waiting.bytes,
            wait: Duration::from_millis(config.waiting.ms),
        },
        memory_pool: MemoryPool::new(config.memory_pool_bytes()),
        addresses: config.peers.iter().map(|peer| peer.url.clone()).collect(),
        min_free_bytes: config.disk.min_free_bytes,
        max_log_bytes: config.disk.max_log_bytes,
    })
}

pub(super) fn status_options(config: &Config) -> StatusOptions {
    StatusOptions {
        incident_lifetime: Duration::from_millis(config.findings.incident_ms),
        backup_max_age_ms: config.findings.backup_max_age_ms,
        shared_settings: config.shared_settings(),
    }
}

pub(super) fn sender_options(config: &Config, roles: Option<&ExpressThread>) -> SenderOptions {
    SenderOptions {
        state_bytes_per_second: NonZero::new(config.replication.state_bytes_per_second),
        compresses: config.replication.compresses,
        idle_timeout: Duration::from_millis(config.keep_alive_ms / 2),
        role_runtime: roles.and_then(|express| express.workers.runtimes().next()),
        ..SenderOptions::default()
    }
}

/// Returns the size limit of an op. Besides what its commands write, an op has *resets*, which cancel the increments of the
/// elements that it deletes.
pub(super) fn max_op_bytes(config: &Config) -> usize {
    (config.max_result_bytes + DeleteBudgets::default().resets.bytes).max(COMMON_OP_BYTES)
}
