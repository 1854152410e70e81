//! Takes spans from the cores' queue, and sends them on.
//!
//! One thread empties the queue and keeps the slow requests. Another one sends, so that a dead
//! collector delays nothing but itself. Spans that it can't send are dropped and counted.

mod collector;
mod grpc;
mod otlp;
mod zipkin;

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use streambus_runtime::{Service, ServiceThread, ThreadRefused};
use streambus_settings::Config;
use streambus_settings::tracing::SpanExporter;
use streambus_telemetry::traces::{AttributeValue, Span, SpanQueue};

use crate::routes::Debugged;
use crate::span_json::{began, span_json};
use collector::{Collector, HttpSender, Variables, pairs};
use grpc::GrpcSender;

/// How often the queue is emptied while spans arrive.
const TAKE_EVERY: Duration = Duration::from_millis(200);
/// The most spans in a request. With their stages they stay below gRPC's limit of 4 MiB.
const BATCH_SPANS_MAX: usize = 512;
/// The most batches that wait for the collector.
const BATCHES_MAX: usize = 16;
/// How long a node that stops waits for its last spans.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// What has become of spans.
#[derive(Default)]
pub(crate) struct ExportCounts {
    pub(crate) exported: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) dropped: AtomicU64,
}

/// The attributes of the node. The first is the name of the service.
type Resource = Vec<(String, String)>;

/// A span or one of its stages, as collectors take them.
struct Exported<'a> {
    span: &'a Span,
    /// Whether it is a stage. Otherwise it is the span itself.
    is_stage: bool,
    name: &'a str,
    id: u64,
    parent: Option<u64>,
    /// Since 1970.
    began: Duration,
    took: Duration,
}

impl<'a> Exported<'a> {
    /// The span, and its stages as its children.
    fn all_of(span: &'a Span) -> Vec<Exported<'a>> {
        let own_id = span.context.span_id;
        let mut at = began(span);
        let mut all = vec![Exported {
            span,
            is_stage: false,
            name: &span.name,
            id: own_id,
            parent: span.parent,
            began: at,
            took: span.took,
        }];
        for (number, (name, took)) in (1..).zip(&span.stages) {
            all.push(Exported {
                span,
                is_stage: true,
                name,
                id: own_id.wrapping_add(number).max(1),
                parent: Some(own_id),
                began: at,
                took: *took,
            });
            at += *took;
        }
        all
    }

    fn attributes(&self) -> Vec<(&'static str, AttributeValue)> {
        if self.is_stage {
            return Vec::new();
        }
        let text = |text: &str| AttributeValue::Text(text.to_owned());
        let slow = self.span.is_slow.then(|| ("streambus.slow", text("true")));
        let error = self.error().map(|error| ("error.type", text(error)));
        let own = self.span.attributes.iter().cloned();
        own.chain(slow).chain(error).collect()
    }

    fn error(&self) -> Option<&'a str> {
        self.span.error.as_deref().filter(|_| !self.is_stage)
    }

    fn is_server(&self) -> bool {
        self.span.is_request && !self.is_stage
    }
}

/// Where spans go.
pub(crate) struct Exporter {
    destination: Destination,
    resource: Resource,
}

enum Destination {
    Stdout,
    Grpc(GrpcSender),
    Http(HttpSender),
    Zipkin(HttpSender),
}

/// A setting, and the line that says what is wrong with it.
#[derive(Debug)]
pub(crate) struct WrongSetting(pub(crate) &'static str, pub(crate) String);

impl Exporter {
    /// `None` if spans go nowhere.
    pub(crate) fn new(
        settings: &Config,
        variables: Variables<'_>,
    ) -> Result<Option<Self>, WrongSetting> {
        let of_ca = |reason| WrongSetting("tracing.ca_file", reason);
        let collector = || Collector::new(&settings.tracing, variables);
        let destination = match settings.tracing.exporter {
            SpanExporter::Off => return Ok(None),
            SpanExporter::Stdout => Destination::Stdout,
            SpanExporter::OtlpGrpc => {
                Destination::Grpc(GrpcSender::new(collector()?).map_err(of_ca)?)
            }
            SpanExporter::OtlpHttp => {
                Destination::Http(HttpSender::new(collector()?).map_err(of_ca)?)
            }
            SpanExporter::Zipkin => {
                Destination::Zipkin(HttpSender::new(collector()?).map_err(of_ca)?)
            }
        };
        Ok(Some(Exporter {
            destination,
            resource: resource(settings, variables),
        }))
    }

    fn send(&mut self, spans: &[Span]) -> Result<(), String> {
        let resource = &self.resource;
        match &mut self.destination {
            Destination::Stdout => {
                let lines = spans.iter().map(|span| span_json(span).to_string() + "\n");
                let written = std::io::stdout().write_all(lines.collect::<String>().as_bytes());
                written.map_err(|error| error.to_string())
            }
            Destination::Grpc(sender) => sender.send(&otlp::encode(resource, spans)),
            Destination::Http(sender) => {
                sender.send("application/x-protobuf", &otlp::encode(resource, spans))
            }
            Destination::Zipkin(sender) => {
                sender.send("application/json", &zipkin::encode(resource, spans))
            }
        }
    }

    fn keep_sending(&mut self, batches: &Receiver<Vec<Span>>, counts: &ExportCounts) {
        let mut has_failed = false;
        for batch in batches {
            let sent = self.send(&batch);
            match (&sent, std::mem::replace(&mut has_failed, sent.is_err())) {
                (Ok(()), true) => tracing::info!("spans are exported again"),
                (Err(error), false) => tracing::warn!(
                    error,
                    "spans can't be exported, and are dropped; check tracing.endpoint and the collector"
                ),
                _ => {}
            }
            let count = sent.map_or(&counts.failed, |()| &counts.exported);
            count.fetch_add(batch.len() as u64, Relaxed);
        }
    }
}

fn resource(settings: &Config, variables: Variables<'_>) -> Resource {
    const ENVIRONMENT: &str = "deployment.environment.name";
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let name = settings.tracing.service_name.clone();
    let own = [
        ("service.name", Some(name)),
        (
            "service.version",
            Some(env!("CARGO_PKG_VERSION").to_owned()),
        ),
        (ENVIRONMENT, settings.tracing.environment.clone()),
        ("host.name", host.map(|host| host.trim().to_owned())),
        ("streambus.node", settings.node.id.map(|id| id.to_string())),
    ];
    let own = own.into_iter();
    let mut all: Resource = own
        .filter_map(|(key, value)| Some((key.into(), value?)))
        .collect();
    let has_own_name = settings.tracing.service_name != Config::default().tracing.service_name;
    for (key, value) in pairs(&variables("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default()) {
        match all.iter_mut().find(|(known, _)| *known == key) {
            Some(_) if key == "service.name" && has_own_name => {}
            Some(_) if key == ENVIRONMENT && settings.tracing.environment.is_some() => {}
            Some(known) => known.1 = value,
            None => all.push((key, value)),
        }
    }
    all
}

/// The running threads. Dropping this lets them send what is left.
pub(crate) struct SpanThreads {
    /// First, because its end lets the other one end.
    _taking: ServiceThread,
    _sending: Option<ServiceThread>,
}

impl SpanThreads {
    pub(crate) fn start(
        service: &Service,
        queue: SpanQueue,
        exporter: Option<Exporter>,
        state: Arc<Debugged>,
    ) -> Result<SpanThreads, ThreadRefused> {
        let mut to_send = None;
        let mut sending = None;
        if let Some(mut exporter) = exporter {
            let (sender, batches) = sync_channel(BATCHES_MAX);
            let state = Arc::clone(&state);
            let thread = service.supervise("span-export", move |_| {
                exporter.keep_sending(&batches, &state.exports);
                Ok(())
            })?;
            // After the timeout the collector is dead, and the spans are lost.
            (to_send, sending) = (Some(sender), Some(thread.awaited_for(STOP_TIMEOUT)));
        }
        let taking = service.supervise("spans", move |stop| {
            let mut goes_on = true;
            while goes_on {
                goes_on = stop.sleep(TAKE_EVERY) && stop.block_on(queue.added()).is_some();
                pass_on(queue.take(), to_send.as_ref(), &state);
            }
            Ok(())
        })?;
        Ok(SpanThreads {
            _taking: taking,
            _sending: sending,
        })
    }
}

fn pass_on(mut spans: Vec<Span>, to_send: Option<&SyncSender<Vec<Span>>>, state: &Debugged) {
    for slow in spans.iter().filter(|span| span.is_slow) {
        state.slow().add(slow.clone());
    }
    while let Some(to_send) = to_send.filter(|_| !spans.is_empty()) {
        let count = spans.len().min(BATCH_SPANS_MAX);
        if to_send.try_send(spans.drain(..count).collect()).is_err() {
            state.exports.dropped.fetch_add(count as u64, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_name_the_service_and_the_files_for_its_collector() {
        let variables = |_: &str| Some("service.name=theirs,zone=a".to_owned());
        let mut settings = Config::default();
        assert_eq!(resource(&settings, &variables)[0].1, "theirs");
        for (set, shown) in [(None, "test"), (Some("production"), "production")] {
            settings.tracing.environment = set.map(str::to_owned);
            let mut all = resource(&settings, &|_| {
                Some("deployment.environment.name=test".to_owned())
            });
            all.retain(|(key, _)| key == "deployment.environment.name");
            assert_eq!((all.len(), &*all[0].1), (1, shown));
        }
        settings.tracing.service_name = "ours".to_owned();
        let resource = resource(&settings, &variables);
        assert_eq!(
            (&*resource[0].1, &*resource.last().unwrap().0),
            ("ours", "zone")
        );

        settings.tracing.exporter = SpanExporter::OtlpHttp;
        let refusal = |settings: &Config| Exporter::new(settings, &|_| None).err().unwrap().1;
        settings.tracing.ca_file = Some("/no/ca".to_owned());
        assert!(refusal(&settings).starts_with("tracing.ca_file: /no/ca"));
        settings.tracing.headers_file = Some("/no/headers".to_owned());
        assert!(refusal(&settings).starts_with("tracing.headers_file: /no/headers"));
    }
}
