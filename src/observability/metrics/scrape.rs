//! Adapts a function that reads current values to a Prometheus collector.

use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};

use crate::register::VALID;

/// Registers the metrics that `read` adds. Calls `read` once now, to learn their names, and then at each scrape.
pub(super) fn register(registry: &Registry, read: impl Fn(&mut Scrape) + Send + Sync + 'static) {
    let mut collector = FnCollector { read, descriptions: Vec::new() };
    collector.descriptions = collector.collect().iter().map(describe).collect();
    registry.register(Box::new(collector)).expect(VALID);
}

struct FnCollector<F> {
    read: F,
    descriptions: Vec<Desc>,
}

impl<F: Fn(&mut Scrape) + Send + Sync> Collector for FnCollector<F> {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut scrape = Scrape(Vec::new());
        (self.read)(&mut scrape);
        scrape.0
    }
}

/// The samples of one scrape, each in its own family. The registry merges families with the same name.
pub(super) struct Scrape(Vec<MetricFamily>);

impl Scrape {
    pub(super) fn gauge(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        let mut gauge = Gauge::default();
        gauge.set_value(value);
        self.add(name, help, labels, MetricType::GAUGE).set_gauge(gauge);
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: u64) {
        self.float_counter(name, help, labels, value as f64);
    }

    pub(super) fn float_counter(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        let mut counter = Counter::default();
        counter.set_value(value);
        self.add(name, help, labels, MetricType::COUNTER).set_counter(counter);
    }

    fn add(&mut self, name: &str, help: &str, labels: &[(&str, &str)], kind: MetricType) -> &mut Metric {
        let family = self.0.push_mut(MetricFamily::default());
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.mut_metric().push_mut(Metric::from_label(labels.iter().map(label).collect()))
    }
}

fn label(&(name, value): &(&str, &str)) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

fn describe(family: &MetricFamily) -> Desc {
    let labels = family.get_metric().iter().flat_map(Metric::get_label);
    let labels = labels.map(|pair| (pair.name().to_owned(), pair.value().to_owned())).collect();
    Desc::new(family.name().to_owned(), family.help().to_owned(), Vec::new(), labels).expect(VALID)
}
