//! Spans, and the queues that take them from the cores to their exporter.
//!
//! A span is a plain struct that is built only if it is sampled or slow. Like the log, there is one
//! tracer in a process, so that no layer has to pass it on. Without it, nothing is traced.

mod context;
mod sampler;

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::LocalKey;
use std::time::{Duration, Instant, SystemTime};

use crate::Doorbell;
pub use context::TraceContext;
pub use sampler::Sampler;

/// The most sampled spans that wait for the exporter: about 4 MiB.
const SAMPLED_MAX: usize = 4_096;
/// The most slow requests that wait. They have their own queue, so that others don't displace them.
const SLOW_MAX: usize = 512;
/// The most slow requests that a thread keeps in a second. During an incident, all are slow.
const SLOW_PER_SECOND_MAX: u32 = 100;
/// The most bytes of a text in an attribute. Clients choose some of them.
const TEXT_BYTES_MAX: usize = 255;

static TRACER: OnceLock<Tracer> = OnceLock::new();

/// When the current second began, and the spans in it.
type Quota = Cell<Option<(Instant, u32)>>;

thread_local! {
    static SAMPLED_QUOTA: Quota = const { Cell::new(None) };
    static SLOW_QUOTA: Quota = const { Cell::new(None) };
}

/// The value of an attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttributeValue {
    /// A text.
    Text(String),
    /// A whole number.
    Number(i64),
}

/// A request, or a piece of work of the node itself.
#[derive(Debug, Clone)]
pub struct Span {
    /// What was done, without names of resources.
    pub name: Cow<'static, str>,
    /// Whether it served a client.
    pub is_request: bool,
    /// Its trace, its own id, and whether the sampler chose it.
    pub context: TraceContext,
    /// The id of the span that caused it.
    pub parent: Option<u64>,
    /// The other spans that caused it.
    pub links: Vec<TraceContext>,
    /// When it ended.
    pub ended: SystemTime,
    /// How long it took.
    pub took: Duration,
    /// Its parts, one after the other from its start.
    pub stages: Vec<(&'static str, Duration)>,
    /// What it was about.
    pub attributes: Vec<(&'static str, AttributeValue)>,
    /// What went wrong, as a code.
    pub error: Option<Cow<'static, str>>,
    /// Whether it took longer than the threshold.
    pub is_slow: bool,
}

impl Span {
    /// A span of a request, in the trace of `parent` or in a new one.
    pub fn of_request(
        name: impl Into<Cow<'static, str>>,
        parent: Option<TraceContext>,
        is_sampled: bool,
    ) -> Span {
        Span {
            name: name.into(),
            is_request: true,
            context: TraceContext::below(parent, is_sampled),
            parent: parent.map(|parent| parent.span_id),
            links: Vec::new(),
            ended: SystemTime::UNIX_EPOCH,
            took: Duration::ZERO,
            stages: Vec::new(),
            attributes: Vec::new(),
            error: None,
            is_slow: false,
        }
    }

    /// Adds an attribute. A long text is cut.
    pub fn text(&mut self, key: &'static str, text: &str) {
        let kept = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
        let value = AttributeValue::Text(kept.to_owned());
        self.attributes.push((key, value));
    }

    /// Adds an attribute, unless the text is missing or empty.
    pub fn text_if_set(&mut self, key: &'static str, text: Option<&str>) {
        if let Some(text) = text.filter(|text| !text.is_empty()) {
            self.text(key, text);
        }
    }

    /// Adds an attribute, unless the number is negative. In Kafka's protocol, that means none.
    pub fn number_if_set(&mut self, key: &'static str, number: impl Into<i64>) {
        let number = number.into();
        if number >= 0 {
            self.number(key, number);
        }
    }

    /// Adds an attribute.
    pub fn number(&mut self, key: &'static str, number: impl TryInto<i64>) {
        let value = AttributeValue::Number(number.try_into().unwrap_or(i64::MAX));
        self.attributes.push((key, value));
    }
}

/// Which spans are kept.
#[derive(Debug, Clone, Copy)]
pub struct TracerConfig {
    /// Chooses spans when they begin.
    pub sampler: Sampler,
    /// Requests that take this long are kept whatever the sampler says.
    pub slow_from: Option<Duration>,
    /// The most spans that a thread samples in a second. Clients control the sampled flag.
    pub per_second_max: u32,
}

/// The end of the queues that cores write to. It never waits.
#[derive(Debug)]
pub struct Tracer {
    config: TracerConfig,
    sampled: SyncSender<Span>,
    slow: SyncSender<Span>,
    dropped: AtomicU64,
    bell: Arc<Doorbell>,
}

/// The end of the queues that the exporter reads.
#[derive(Debug)]
pub struct SpanQueue {
    sampled: Receiver<Span>,
    slow: Receiver<Span>,
    bell: Arc<Doorbell>,
}

/// Starts the tracer of this process. `None` if it has one already.
pub fn start(config: TracerConfig) -> Option<SpanQueue> {
    let (tracer, queue) = Tracer::new(config);
    TRACER.set(tracer).ok().map(|()| queue)
}

/// The tracer of this process, if it has one.
#[inline]
pub fn tracer() -> Option<&'static Tracer> {
    TRACER.get()
}

/// Records work of the node itself that has just ended, if it is sampled.
pub fn work(name: &'static str, took: Duration, describe: impl FnOnce(&mut Span)) {
    if let Some(tracer) = tracer().filter(|tracer| tracer.samples(None)) {
        let mut span = Span::of_request(name, None, true);
        span.is_request = false;
        describe(&mut span);
        tracer.record(span, took);
    }
}

impl Tracer {
    fn new(config: TracerConfig) -> (Tracer, SpanQueue) {
        // A queue touches all its memory when it is made.
        let sampled_max = if config.sampler == Sampler::Never {
            1
        } else {
            SAMPLED_MAX
        };
        let sampled = sync_channel(sampled_max);
        let slow = sync_channel(SLOW_MAX);
        let tracer = Tracer {
            config,
            sampled: sampled.0,
            slow: slow.0,
            dropped: AtomicU64::new(0),
            bell: Arc::default(),
        };
        let sampled = sampled.1;
        let slow = slow.1;
        let bell = Arc::clone(&tracer.bell);
        (
            tracer,
            SpanQueue {
                sampled,
                slow,
                bell,
            },
        )
    }

    /// Whether the decision depends on the caller's, so that it must be read first.
    pub fn follows_parents(&self) -> bool {
        matches!(self.config.sampler, Sampler::Parent(_))
    }

    /// Decides whether a span that begins is exported.
    #[inline]
    pub fn samples(&self, parent: Option<TraceContext>) -> bool {
        self.config.sampler.samples(parent)
            && self.within(&SAMPLED_QUOTA, self.config.per_second_max)
    }

    /// Whether a request that has taken this long is slow.
    #[inline]
    pub fn is_slow(&self, took: Duration) -> bool {
        self.config.slow_from.is_some_and(|from| took >= from)
    }

    /// Decides whether the span of a slow request is worth building.
    pub fn keeps_slow(&self, took: Duration) -> bool {
        self.is_slow(took) && self.within(&SLOW_QUOTA, SLOW_PER_SECOND_MAX)
    }

    fn within(&self, quota: &'static LocalKey<Quota>, most: u32) -> bool {
        let current = |(began, _): &(Instant, u32)| began.elapsed() < Duration::from_secs(1);
        let (began, count) = (quota.get().filter(current)).unwrap_or_else(|| (Instant::now(), 0));
        quota.set(Some((began, count.saturating_add(1))));
        if count >= most {
            self.dropped.fetch_add(1, Relaxed);
        }
        count < most
    }

    /// Queues a span that ends now, or drops and counts it if the queue is full.
    pub fn record(&self, mut span: Span, took: Duration) {
        (span.ended, span.took) = (SystemTime::now(), took);
        let queue = if span.is_slow {
            &self.slow
        } else {
            &self.sampled
        };
        if queue.try_send(span).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
        self.bell.ring();
    }

    /// The spans that a limit has dropped.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

impl SpanQueue {
    /// Waits until a span was added since the last wait. The exporter pauses between its waits, so
    /// that a core seldom has to wake it.
    pub fn added(&self) -> impl Future<Output = ()> {
        self.bell.rung()
    }

    /// Takes the waiting spans.
    pub fn take(&self) -> Vec<Span> {
        let slow = self.slow.try_iter().take(SLOW_MAX);
        let sampled = self.sampled.try_iter().take(SAMPLED_MAX);
        slow.chain(sampled).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn always(per_second_max: u32) -> (Tracer, SpanQueue) {
        Tracer::new(TracerConfig {
            sampler: Sampler::Always,
            slow_from: Some(Duration::from_millis(5)),
            per_second_max,
        })
    }

    #[test]
    fn a_full_queue_drops_spans_and_leaves_room_for_slow_requests() {
        let (tracer, queue) = always(1);
        let span = Span::of_request("Produce", None, true);
        for _ in 0..SAMPLED_MAX + 3 {
            tracer.record(span.clone(), Duration::ZERO);
        }
        let is_slow = true;
        tracer.record(Span { is_slow, ..span }, Duration::from_secs(1));
        let taken = queue.take();
        assert_eq!((taken.len(), tracer.dropped()), (SAMPLED_MAX + 1, 3));
        assert!(taken[0].is_slow && queue.take().is_empty());
    }

    #[test]
    fn a_thread_samples_a_limited_number_in_a_second() {
        let tracer = always(10).0;
        let began = Instant::now();
        let sampled = (0..1_000).filter(|_| tracer.samples(None)).count() as u64;
        assert!((10..=10 * (1 + began.elapsed().as_secs())).contains(&sampled));
        assert_eq!(tracer.dropped(), 1_000 - sampled);
        assert!(tracer.keeps_slow(Duration::from_millis(5)));
        assert!(!tracer.keeps_slow(Duration::from_millis(4)));
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let mut span = Span::of_request("Produce", None, true);
        span.text("name", &"ü".repeat(200));
        assert_eq!(span.attributes[0].1, AttributeValue::Text("ü".repeat(127)));
    }
}
