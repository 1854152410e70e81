//! Creates and renders metrics. Creating a handle takes a lock and allocates; using one does
//! neither. So cores create their handles once, at the start.

use std::{
    collections::BTreeMap,
    fmt::Write,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use metrics::{Counter, Gauge, Key, KeyName, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

use crate::{
    cells::{ReadableGauge, Seconds},
    families::{self, Family, Kind},
    group_metrics::GroupRegistry,
    histogram::Histogram,
    service_metrics::ServiceMetrics,
    tenant_metrics::TenantRegistry,
    topic_metrics::TopicRegistry,
};

const METADATA: Metadata<'static> = Metadata::new("streambus", Level::INFO, None);

/// The metrics of one node. Clones are cheap and share the same metrics. Not global, so that a test
/// process can run several nodes.
#[derive(Clone)]
pub struct Registry {
    shared: Arc<Shared>,
}

struct Shared {
    recorder: PrometheusRecorder,
    handle: PrometheusHandle,
    histograms: Mutex<BTreeMap<&'static str, Vec<Series>>>,
    /// Counters of seconds, by family and formatted labels.
    seconds: Mutex<BTreeMap<&'static str, BTreeMap<String, Arc<Seconds>>>>,
    readable: Mutex<Vec<(&'static str, Arc<ReadableGauge>)>>,
    topics: TopicRegistry,
    groups: GroupRegistry,
    tenants: TenantRegistry,
    services: Mutex<BTreeMap<&'static str, Arc<ServiceMetrics>>>,
}

/// A histogram with its formatted labels.
#[derive(Clone)]
struct Series {
    labels: String,
    histogram: Arc<Histogram>,
    /// The histograms of further cores that are added to it.
    parts: Vec<Arc<Histogram>>,
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

impl Registry {
    /// Makes an empty registry.
    pub fn new() -> Self {
        let recorder = PrometheusBuilder::new().build_recorder();
        let handle = recorder.handle();
        for family in families::ALL {
            let name = KeyName::from_const_str(family.name);
            let help = family.help.into();
            match family.kind {
                Kind::Counter => recorder.describe_counter(name, None, help),
                Kind::Gauge => recorder.describe_gauge(name, None, help),
                // Histograms and the metrics of topics and groups are rendered by this crate, not
                // by the exporter.
                Kind::Histogram(_) => {}
            }
        }
        let registry = Self {
            shared: Arc::new(Shared {
                recorder,
                handle,
                histograms: Mutex::default(),
                seconds: Mutex::default(),
                readable: Mutex::default(),
                topics: TopicRegistry::default(),
                groups: GroupRegistry::default(),
                tenants: TenantRegistry::default(),
                services: Mutex::default(),
            }),
        };
        registry
            .gauge(families::BUILD, &[("version", env!("CARGO_PKG_VERSION"))])
            .set(1);
        registry
    }

    pub(crate) fn counter(&self, family: Family, labels: &[(&'static str, &str)]) -> Counter {
        debug_assert_eq!(family.kind, Kind::Counter);
        self.shared
            .recorder
            .register_counter(&key(family, labels), &METADATA)
    }

    pub(crate) fn gauge(&self, family: Family, labels: &[(&'static str, &str)]) -> Gauge {
        debug_assert_eq!(family.kind, Kind::Gauge);
        self.shared
            .recorder
            .register_gauge(&key(family, labels), &METADATA)
    }

    /// A gauge that [`Registry::total`] includes. Only one thread may write to it.
    pub(crate) fn readable_gauge(&self, family: Family, labels: &[(&'static str, &str)]) -> Gauge {
        let gauge = Arc::new(ReadableGauge::new(self.gauge(family, labels)));
        locked(&self.shared.readable).push((family.name, Arc::clone(&gauge)));
        Gauge::from_arc(gauge)
    }

    /// Leaves the present gauges of a family out of its total, so that a new one replaces them.
    pub(crate) fn forget_readable(&self, family: Family) {
        locked(&self.shared.readable).retain(|(name, _)| *name != family.name);
    }

    /// The sum of the readable gauges of a family.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "these gauges count things"
    )]
    pub(crate) fn total(&self, family: Family) -> u64 {
        let readable = locked(&self.shared.readable);
        let own = readable.iter().filter(|(name, _)| *name == family.name);
        own.map(|(_, gauge)| gauge.get() as u64).sum()
    }

    pub(crate) fn seconds(&self, family: Family, labels: &[(&'static str, &str)]) -> Arc<Seconds> {
        debug_assert_eq!(family.kind, Kind::Counter);
        let mut seconds = locked(&self.shared.seconds);
        let series = seconds.entry(family.name).or_default();
        Arc::clone(series.entry(formatted(labels)).or_default())
    }

    pub(crate) fn histogram(
        &self,
        family: Family,
        labels: &[(&'static str, &str)],
    ) -> Arc<Histogram> {
        self.histogram_with(family, labels, |known, _| Arc::clone(&known.histogram))
    }

    /// A histogram for one core alone. Those of all cores with the same labels are shown as one
    /// series, so that the size of a scrape does not grow with the cores.
    pub(crate) fn histogram_part(
        &self,
        family: Family,
        labels: &[(&'static str, &str)],
    ) -> Arc<Histogram> {
        self.histogram_with(family, labels, |known, new| {
            known.parts.push(Arc::clone(&new));
            new
        })
    }

    /// Creates a series. If it exists, `again` gets it with a new histogram, and picks the result.
    fn histogram_with(
        &self,
        family: Family,
        labels: &[(&'static str, &str)],
        again: impl FnOnce(&mut Series, Arc<Histogram>) -> Arc<Histogram>,
    ) -> Arc<Histogram> {
        let Kind::Histogram(scale) = family.kind else {
            panic!("{} is not a histogram", family.name);
        };
        let labels = formatted(labels);
        let histogram = Arc::new(Histogram::new(scale));
        let mut histograms = locked(&self.shared.histograms);
        let series = histograms.entry(family.name).or_default();
        if let Some(known) = series.iter_mut().find(|known| known.labels == labels) {
            return again(known, histogram);
        }
        series.push(Series {
            labels,
            histogram: histogram.clone(),
            parts: Vec::new(),
        });
        histogram
    }

    /// All metrics in Prometheus's text format.
    pub fn render(&self) -> String {
        let mut out = self.shared.handle.render();
        self.render_times(&mut out);
        self.shared.topics.render(&mut out);
        self.shared.groups.render(&mut out);
        self.shared.tenants.render(&mut out);
        render_names_hidden(&mut out, false);
        out
    }

    /// As [`Registry::render`], without the series that name topics, groups, tenants and links.
    pub fn render_without_names(&self) -> String {
        let is_of_links = |line: &str| families::OF_LINKS.iter().any(|it| line.contains(it.name));
        let all = self.shared.handle.render();
        let lines = all.split_inclusive('\n');
        let mut out: String = lines.filter(|line| !is_of_links(line)).collect();
        self.render_times(&mut out);
        render_names_hidden(&mut out, true);
        out
    }

    /// Adds the histograms and the counters of seconds.
    fn render_times(&self, out: &mut String) {
        // A core may wait for these locks, so formatting happens outside them.
        let histograms = locked(&self.shared.histograms).clone();
        let seconds = locked(&self.shared.seconds).clone();
        for family in families::ALL {
            let name = family.name;
            let head = |kind| format!("# HELP {name} {}\n# TYPE {name} {kind}\n", family.help);
            if let Some(series) = histograms.get(name) {
                out.push_str(&head("histogram"));
                for one in series {
                    let total = one.histogram.plus(&one.parts);
                    total.render(name, &one.labels, out);
                }
                out.push('\n');
            } else if let Some(series) = seconds.get(name) {
                out.push_str(&head("counter"));
                for (labels, time) in series {
                    let time = time.get().as_secs_f64();
                    let _ = match &**labels {
                        "" => writeln!(out, "{name} {time}"),
                        _ => writeln!(out, "{name}{{{labels}}} {time}"),
                    };
                }
                out.push('\n');
            }
        }
    }

    pub(crate) fn tenants(&self) -> &TenantRegistry {
        &self.shared.tenants
    }

    pub(crate) fn topics(&self) -> &TopicRegistry {
        &self.shared.topics
    }

    pub(crate) fn groups(&self) -> &GroupRegistry {
        &self.shared.groups
    }

    pub(crate) fn services(&self) -> MutexGuard<'_, BTreeMap<&'static str, Arc<ServiceMetrics>>> {
        locked(&self.shared.services)
    }

    /// Sets the gauge that says whether the node is ready.
    pub fn set_ready(&self, is_ready: bool) {
        self.gauge(families::READY, &[]).set(u8::from(is_ready));
    }

    /// Sets the count of log lines that were dropped.
    pub fn set_log_lines_dropped(&self, lines: u64) {
        self.counter(families::LOG_LINES_DROPPED, &[])
            .absolute(lines);
    }

    /// Counts how often a core stops responding.
    pub fn core_stalls(&self, core: usize) -> Counter {
        self.counter(families::CORE_STALLS, &[("core", &core.to_string())])
    }
}

/// This gauge describes one scrape, so the recorder cannot hold it.
fn render_names_hidden(out: &mut String, is_hidden: bool) {
    let Family { name, help, .. } = families::NAMES_HIDDEN;
    let value = u8::from(is_hidden);
    let _ = writeln!(
        out,
        "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}"
    );
}

fn locked<T>(series: &Mutex<T>) -> MutexGuard<'_, T> {
    // A thread that panicked with the lock cannot have left a series half created.
    series.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `key="value",…`. The values are our own, and need no escaping.
fn formatted(labels: &[(&'static str, &str)]) -> String {
    let labels = labels
        .iter()
        .map(|(key, value)| format!("{key}=\"{value}\""));
    labels.collect::<Vec<_>>().join(",")
}

fn key(family: Family, labels: &[(&'static str, &str)]) -> Key {
    let labels: Vec<Label> = labels
        .iter()
        .map(|(key, value)| Label::new(*key, (*value).to_owned()))
        .collect();
    Key::from_parts(family.name, labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_series_is_made_once() {
        // Proves: a core that asks again adds to its figures instead of starting a second series.
        let registry = Registry::new();
        registry
            .counter(families::MESH_HOPS, &[("core", "0")])
            .increment(2);
        registry
            .counter(families::MESH_HOPS, &[("core", "0")])
            .increment(3);
        registry
            .histogram(families::WAL_SYNC, &[("core", "0")])
            .record(1);
        registry
            .histogram(families::WAL_SYNC, &[("core", "0")])
            .record(1);
        let text = registry.render();
        assert!(
            text.contains("streambus_mesh_hops_total{core=\"0\"} 5\n"),
            "{text}"
        );
        assert!(
            text.contains("streambus_wal_sync_seconds_count{core=\"0\"} 2\n"),
            "{text}"
        );
        assert_eq!(
            text.matches("# TYPE streambus_wal_sync_seconds histogram")
                .count(),
            1
        );
    }

    #[test]
    fn a_scrape_without_names_has_no_link_and_says_so() {
        let registry = Registry::new();
        let lag = registry.gauge(families::MIRROR_LAG_RECORDS, &[("link", "payroll")]);
        lag.set(1);
        let whole = registry.render();
        assert!(whole.contains("payroll") && whole.contains("names_hidden 0\n"));
        let rest = registry.render_without_names();
        assert!(!rest.contains("payroll") && !rest.contains("streambus_mirror_"));
        assert!(rest.contains("streambus_build_info{") && rest.contains("names_hidden 1\n"));
    }

    #[test]
    fn two_registries_keep_apart() {
        // Proves: nodes that share a test process do not add to each other's figures.
        let left = Registry::new();
        let right = Registry::new();
        left.counter(families::MESH_HOPS, &[]).increment(1);
        assert!(!right.render().contains("mesh_hops_total 1"));
    }
}
