//! The span of a request. It is built only if the request is sampled, or turns out to be slow.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{BatchView, Codec, DecompressLimits};
use streambus_proto::tenant::DEFAULT_TENANT;
use streambus_shards::{CoreId, Instant};
use streambus_telemetry::traces::{Span, TraceContext, Tracer, tracer};

use super::conn::Conn;

/// The most records of a sampled request whose headers are read.
const RECORDS_READ_MAX: usize = 16;
/// The most headers of each that are compared.
const HEADERS_READ_MAX: usize = 32;

/// What is known of a request until its response is encoded.
#[derive(Clone)]
pub(crate) struct RequestTrace {
    tracer: &'static Tracer,
    conn: Rc<Conn>,
    api: ApiKey,
    core: CoreId,
    began: Instant,
    /// How long it has waited because the client asked for that.
    excused: Duration,
    span: Option<Box<Span>>,
}

impl RequestTrace {
    /// `None` if the process traces nothing. Produce is sampled later, when its records are known.
    pub(super) fn begin(
        conn: &Rc<Conn>,
        api: ApiKey,
        core: CoreId,
        began: Instant,
    ) -> Option<RequestTrace> {
        let tracer = tracer()?;
        let is_sampled = api != ApiKey::Produce && tracer.samples(None);
        Some(RequestTrace {
            tracer,
            conn: Rc::clone(conn),
            api,
            core,
            began,
            excused: Duration::ZERO,
            span: is_sampled.then(|| Box::new(Span::of_request(api.info().name, None, true))),
        })
    }

    /// Starts the clock again when the request's turn comes. Until then it may have waited behind a
    /// fetch that waits for records, which is no fault of the broker.
    pub(super) fn begin_turn(&mut self, at: Instant) {
        self.began = at;
    }

    /// Samples a produce request. The first context in its records is the parent of its span, and
    /// the others are links. Returns the span if the request is sampled.
    pub(super) fn sample_batches<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Option<&mut Span> {
        let mut found = Vec::new();
        if self.tracer.follows_parents() {
            read_contexts(batches.clone(), 1, &mut found);
        }
        if !self.tracer.samples(found.first().copied()) {
            return None;
        }
        let first = batches.clone().next();
        read_contexts(batches, RECORDS_READ_MAX, &mut found);
        let mut span = Span::of_request(self.api.info().name, found.first().copied(), true);
        span.links = found.into_iter().skip(1).collect();
        if let Some(Ok((batch, _))) = first.map(BatchView::split_first) {
            let codec = batch.codec().ok();
            span.text_if_set("kafka.produce.compression", codec.map(Codec::name));
            if let Some(id) = batch.producer_id() {
                producer(&mut span, id.0, batch.producer_epoch().0);
            }
        }
        self.span = Some(Box::new(span));
        self.span.as_deref_mut()
    }

    /// Takes time that the client asked to wait out of what makes a request slow.
    pub(super) fn excuse(&mut self, waited: Duration) {
        self.excused += waited;
    }

    /// The span, if the request is sampled, or is slow at this time.
    pub(super) fn kept(&mut self, at: Instant) -> Option<&mut Span> {
        if self.span.is_none() && self.tracer.keeps_slow(self.own_time(at)) {
            let span = Span::of_request(self.api.info().name, None, false);
            self.span = Some(Box::new(span));
        }
        self.span.as_deref_mut()
    }

    fn own_time(&self, at: Instant) -> Duration {
        match self.api {
            // These wait for the other members of their group.
            ApiKey::JoinGroup | ApiKey::SyncGroup => Duration::ZERO,
            _ => at.since(self.began).saturating_sub(self.excused),
        }
    }

    /// Records the span, if it is kept. `error` is the first one of the response.
    pub(super) fn end(
        mut self,
        ended: Instant,
        version: i16,
        correlation_id: i32,
        error: Option<i16>,
    ) {
        self.kept(ended);
        let Some(mut span) = self.span.take() else {
            return;
        };
        let took = ended.since(self.began);
        complete(&mut span.stages, took);
        span.is_slow = self.tracer.is_slow(self.own_time(ended));
        span.error = error.map(|code| ErrorCode::from_i16(code).name().into());
        let conn = &self.conn;
        span.text("messaging.system", "kafka");
        span.text("messaging.client.id", &conn.client_id());
        span.text("client.address", &conn.peer.ip().to_canonical().to_string());
        span.number("client.port", conn.peer.port());
        span.text("user.name", conn.principal.name());
        span.number("kafka.api.version", version);
        span.number("kafka.correlation_id", correlation_id);
        span.number("streambus.core", self.core.0);
        span.text_if_set("messaging.operation.type", operation_type(self.api));
        if let Some(software) = conn.library() {
            span.text_if_set("user_agent.name", Some(&software.name));
            span.text_if_set("user_agent.version", Some(&software.version));
        }
        let tenant = conn.tenant.as_ref().map_or(DEFAULT_TENANT, |it| it.id());
        span.text("streambus.tenant", tenant);
        if let Some(until) = conn.quotas.paused_until() {
            let pause_ms = until.since(ended).as_micros().div_ceil(1_000);
            span.number("kafka.throttle_time_ms", pause_ms);
        }
        self.tracer.record(*span, took);
    }
}

/// Names an idempotent or transactional producer.
pub fn producer(span: &mut Span, producer_id: i64, producer_epoch: i16) {
    span.number_if_set("kafka.producer.id", producer_id);
    span.number_if_set("kafka.producer.epoch", producer_epoch);
}

/// OpenTelemetry's word for what the client does with records.
fn operation_type(api: ApiKey) -> Option<&'static str> {
    match api {
        ApiKey::Produce => Some("send"),
        ApiKey::Fetch | ApiKey::ShareFetch => Some("receive"),
        ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::ShareAcknowledge => Some("settle"),
        _ => None,
    }
}

/// Makes the stages add up to the whole. Another core may begin its work while this one still
/// parses, so an excess comes out of the first stages.
fn complete(stages: &mut Vec<(&'static str, Duration)>, took: Duration) {
    let sum: Duration = stages.iter().map(|(_, took)| *took).sum();
    let mut excess = sum.saturating_sub(took);
    for (_, stage) in stages.iter_mut() {
        (*stage, excess) = (stage.saturating_sub(excess), excess.saturating_sub(*stage));
    }
    if !stages.is_empty() {
        stages.push(("respond", took.saturating_sub(sum)));
    }
}

/// Adds the new contexts of the first `records_max` records. Compressed batches are not opened.
fn read_contexts<'a>(
    batches: impl Iterator<Item = &'a [u8]>,
    mut records_max: usize,
    found: &mut Vec<TraceContext>,
) {
    let mut unused = Vec::new();
    for bytes in batches.take(records_max) {
        let batch = BatchView::split_first(bytes).ok().map(|(batch, _)| batch);
        let Some(batch) = batch.filter(|batch| batch.codec() == Ok(Codec::None)) else {
            continue;
        };
        let Ok(records) = batch.records(&mut unused, DecompressLimits::default()) else {
            continue;
        };
        for record in records.map_while(Result::ok).take(records_max) {
            records_max -= 1;
            let mut headers = record.headers.iter().take(HEADERS_READ_MAX);
            let header = headers.find(|header| header.key == b"traceparent");
            let context = header.and_then(|header| TraceContext::parse(header.value?));
            found.extend(context.filter(|context| !found.contains(context)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_add_up_to_their_request() {
        let ms = Duration::from_millis;
        for (took, expected) in [(10, [3, 5, 2]), (6, [1, 5, 0]), (4, [0, 4, 0])] {
            let mut stages = vec![("parse", ms(3)), ("sync", ms(5))];
            complete(&mut stages, ms(took));
            let times: Vec<Duration> = stages.iter().map(|(_, took)| *took).collect();
            assert_eq!(times, expected.map(ms));
        }
    }
}
