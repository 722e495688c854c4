//! Metrics of listeners: open and rejected connections, and failed TLS handshakes.

use prometheus::{
    IntCounter, IntGauge, Registry, opts, register_int_counter_with_registry, register_int_gauge_with_registry,
};

/// The metrics of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ListenerMetrics {
    pub(super) open: IntGauge,
    pub(super) refused: IntCounter,
    pub(super) tls_failures: IntCounter,
}

impl Default for ListenerMetrics {
    fn default() -> Self {
        Self::register(&Registry::new(), "clients")
    }
}

impl ListenerMetrics {
    /// Registers the metrics. `listener` is the value of the label that distinguishes this listener from the node's others.
    pub fn register(registry: &Registry, listener: &str) -> Self {
        const UNIQUE: &str = "these are valid, and each listener of a registry has a name of its own";
        let opts = |name, help| opts!(name, help).const_label("listener", listener);
        let open = opts("causeway_connections", "Open connections.");
        let refused = opts("causeway_connections_refused_total", "Connections rejected at CAUSEWAY_MAX_CONNECTIONS.");
        let tls_failures = opts("causeway_tls_failures_total", "Failed TLS handshakes.");
        Self {
            open: register_int_gauge_with_registry!(open, registry).expect(UNIQUE),
            refused: register_int_counter_with_registry!(refused, registry).expect(UNIQUE),
            tls_failures: register_int_counter_with_registry!(tls_failures, registry).expect(UNIQUE),
        }
    }

    pub fn refused_connections(&self) -> u64 {
        self.refused.get()
    }
}
