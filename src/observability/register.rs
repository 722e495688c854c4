//! Creates and registers metrics. Each node has a registry of its own, so a duplicate name is a bug, and causes a panic.

use std::collections::BTreeMap;

use prometheus::core::Collector;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry};

pub(crate) const VALID: &str = "the names are valid, and each node has a registry of its own";

pub fn counter(registry: &Registry, opts: Opts) -> IntCounter {
    add(registry, IntCounter::with_opts(opts))
}

/// Registers a counter with one label, and starts a series at 0 for each of `values`. An alert can't see the first increase of a
/// series that did not exist before.
pub fn counter_by(registry: &Registry, opts: Opts, label: &str, values: &[&str]) -> IntCounterVec {
    let series = add(registry, IntCounterVec::new(opts, &[label]));
    values.iter().for_each(|value| series.with_label_values(&[value]).reset());
    series
}

/// Reads the counters that [`counter_by`] has made.
pub fn counts_by_label(counters: &IntCounterVec) -> BTreeMap<String, u64> {
    let families = counters.collect();
    let series = families.iter().flat_map(|family| family.get_metric());
    series.map(|one| (one.get_label()[0].value().to_owned(), one.get_counter().get_value() as u64)).collect()
}

pub(crate) fn histogram(registry: &Registry, opts: Opts, bounds: &[f64]) -> Histogram {
    add(registry, Histogram::with_opts(HistogramOpts::from(opts).buckets(bounds.to_vec())))
}

pub fn histogram_by(registry: &Registry, opts: Opts, labels: &[&str], bounds: &[f64]) -> HistogramVec {
    add(registry, HistogramVec::new(HistogramOpts::from(opts).buckets(bounds.to_vec()), labels))
}

fn add<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let metric = metric.expect(VALID);
    registry.register(Box::new(metric.clone())).expect(VALID);
    metric
}
