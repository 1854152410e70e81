//! W3C's trace context in the headers of a record.

use std::hash::{BuildHasher, RandomState};

use streambus_proto::records::Header;

const PARENT: &[u8] = b"traceparent";
const STATE: &[u8] = b"tracestate";
/// The standard allows 32 members, each with a key and a value of 256 characters.
const STATE_BYTES_MAX: usize = 32 * (2 * 256 + 2);

/// The span that a record belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceContext {
    trace_id: u128,
    span_id: u64,
    flags: u8,
    /// The three as a header of version 0.
    parent: String,
    state: Option<String>,
}

impl TraceContext {
    /// The context of a span. `None` if an id is zero.
    pub fn new(trace_id: u128, span_id: u64, is_sampled: bool) -> Option<TraceContext> {
        (trace_id != 0 && span_id != 0).then(|| Self::of(trace_id, span_id, is_sampled.into()))
    }

    /// The first span of a new trace.
    pub fn begin(is_sampled: bool) -> TraceContext {
        let trace_id = u128::from(random_id()) << 64 | u128::from(random_id());
        Self::of(trace_id, random_id(), is_sampled.into())
    }

    fn of(trace_id: u128, span_id: u64, flags: u8) -> TraceContext {
        TraceContext {
            trace_id,
            span_id,
            flags,
            parent: format!("00-{trace_id:032x}-{span_id:016x}-{flags:02x}"),
            state: None,
        }
    }

    /// Reads a `traceparent`. `None` if it is invalid: the standard says to ignore it then.
    pub fn parse(traceparent: &str) -> Option<TraceContext> {
        let fields: Vec<&str> = traceparent.splitn(5, '-').collect();
        let ([version, trace, span, flags] | [version, trace, span, flags, _]) = fields[..] else {
            return None;
        };
        let version = hex(version, 2).filter(|version| *version != 0xff)?;
        let trace_id = hex(trace, 32)?;
        let span_id = hex(span, 16)?.try_into().ok()?;
        let flags = hex(flags, 2)?.try_into().ok()?;
        // Later versions may add fields.
        let is_valid = (fields.len() == 4 || version > 0) && trace_id != 0 && span_id != 0;
        is_valid.then(|| Self::of(trace_id, span_id, flags))
    }

    /// Reads the headers of a record. The last `traceparent` counts, and all of `tracestate`.
    pub fn from_headers<'h>(headers: impl IntoIterator<Item = Header<'h>>) -> Option<TraceContext> {
        let mut parent = None;
        let mut states = Vec::new();
        for header in headers {
            let text = header.value.and_then(|value| str::from_utf8(value).ok());
            match header.key {
                PARENT => parent = text,
                STATE => states.extend(text),
                _ => {}
            }
        }
        Some(TraceContext::parse(parent?)?.with_state(&states.join(",")))
    }

    /// Adds the vendors' `tracestate`. One that is too long, or not printable ASCII, is left out.
    #[must_use]
    pub fn with_state(mut self, state: &str) -> TraceContext {
        let is_text = state
            .bytes()
            .all(|byte| matches!(byte, b' '..=b'~' | b'\t'));
        let fits = (1..=STATE_BYTES_MAX).contains(&state.len());
        self.state = (is_text && fits).then(|| state.to_owned());
        self
    }

    /// A new span in the same trace.
    #[must_use]
    pub fn child(&self) -> TraceContext {
        TraceContext {
            state: self.state.clone(),
            ..Self::of(self.trace_id, random_id(), self.flags)
        }
    }

    /// The trace.
    pub fn trace_id(&self) -> u128 {
        self.trace_id
    }

    /// The span.
    pub fn span_id(&self) -> u64 {
        self.span_id
    }

    /// Whether the span is recorded.
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 == 1
    }

    /// The value of `traceparent`.
    pub fn parent(&self) -> &str {
        &self.parent
    }

    /// The value of `tracestate`.
    pub fn state(&self) -> Option<&str> {
        self.state.as_deref()
    }

    /// The headers for a record.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let both = [(PARENT, Some(self.parent())), (STATE, self.state())];
        both.into_iter().filter_map(|(key, text)| {
            let value = Some(text?.as_bytes());
            Some(Header { key, value })
        })
    }
}

/// Whether a header belongs to a trace context.
pub(crate) fn is_of_trace(header: &Header<'_>) -> bool {
    matches!(header.key, PARENT | STATE)
}

fn hex(text: &str, digits: usize) -> Option<u128> {
    let is_lower = text
        .bytes()
        .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    let number = u128::from_str_radix(text, 16).ok();
    number.filter(|_| is_lower && text.len() == digits)
}

fn random_id() -> u64 {
    RandomState::new().hash_one(0).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "00-0123456789abcdef0123456789abcdef-00f1e2d3c4b5a697-01";

    #[test]
    fn a_context_returns_from_its_headers() {
        let context = TraceContext::parse(VALID).unwrap().with_state("a=1,b=2");
        assert_eq!(context.parent(), VALID);
        assert_eq!(
            (context.span_id(), context.is_sampled()),
            (0x00f1_e2d3_c4b5_a697, true)
        );
        assert_eq!(
            TraceContext::from_headers(context.headers()),
            Some(context.clone())
        );
        let child = context.child();
        assert_eq!(
            (child.trace_id(), child.state()),
            (context.trace_id(), Some("a=1,b=2"))
        );
        assert_ne!(child.span_id(), context.span_id());
        assert_eq!(context.with_state("a=1\r\nb").state(), None);
    }

    #[test]
    fn only_what_the_standard_allows_is_read() {
        for (text, is_valid) in [
            (format!("{VALID}-more"), false),
            (format!("01{}-more", &VALID[2..]), true),
            (format!("ff{}", &VALID[2..]), false),
            (VALID.to_uppercase(), false),
            (VALID.replace("00f1e2d3c4b5a697", "0000000000000000"), false),
            (VALID.replace("00f1", "+0f1"), false),
            (String::new(), false),
        ] {
            assert_eq!(TraceContext::parse(&text).is_some(), is_valid, "{text}");
        }
    }

    #[test]
    fn a_changed_header_is_refused_or_kept_exactly() {
        for place in 2..VALID.len() {
            for other in ["", "0", "f", "g", "-", "é", "00"] {
                let text = format!("{}{other}{}", &VALID[..place], &VALID[place + 1..]);
                assert!(
                    TraceContext::parse(&text).is_none_or(|it| it.parent() == text),
                    "{text}"
                );
            }
        }
    }
}
