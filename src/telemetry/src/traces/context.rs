//! The place of a span in its trace, and its form in W3C's header `traceparent`.

use std::cell::Cell;
use std::fmt;
use std::hash::{BuildHasher, RandomState};

/// The length of a header of version 0. Later versions may add fields.
const HEADER_BYTES: usize = 55;

thread_local! {
    static RANDOM: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
}

/// A random number from `SplitMix64`. Ids must differ, and need not be secret.
pub(super) fn random() -> u64 {
    let state = RANDOM.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    RANDOM.set(state);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Identifies a span. Neither id is zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: u128,
    /// The span.
    pub span_id: u64,
    /// Whether the span is exported.
    pub is_sampled: bool,
}

impl TraceContext {
    /// A new span in the trace of `parent`, or in a new one.
    pub fn below(parent: Option<TraceContext>, is_sampled: bool) -> TraceContext {
        let new_trace = || u128::from(random().max(1)) << 64 | u128::from(random());
        TraceContext {
            trace_id: parent.map_or_else(new_trace, |parent| parent.trace_id),
            span_id: random().max(1),
            is_sampled,
        }
    }

    /// Reads a `traceparent`. The standard says to ignore an invalid one.
    pub fn parse(header: &[u8]) -> Option<TraceContext> {
        let (known, more) = header.split_at_checked(HEADER_BYTES)?;
        let mut fields = known.split(|byte| *byte == b'-');
        let mut hex = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            field.iter().try_fold(0_u128, |value, digit| match digit {
                b'0'..=b'9' => Some(value << 4 | u128::from(digit - b'0')),
                b'a'..=b'f' => Some(value << 4 | u128::from(digit - b'a' + 10)),
                _ => None,
            })
        };
        let version = hex(2)?;
        let trace_id = hex(32)?;
        let span_id = hex(16)?;
        let flags = hex(2)?;
        let ends_well = more.first().is_none_or(|next| version > 0 && *next == b'-');
        let is_valid = ends_well && version != 0xff && trace_id != 0 && span_id != 0;
        is_valid.then_some(TraceContext {
            trace_id,
            span_id: u64::try_from(span_id).ok()?,
            is_sampled: flags & 1 == 1,
        })
    }
}

/// Writes a `traceparent`.
impl fmt::Display for TraceContext {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace = self.trace_id;
        let span = self.span_id;
        let flags = u8::from(self.is_sampled);
        write!(out, "00-{trace:032x}-{span:016x}-{flags:02x}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_headers_are_read() {
        let trace = "0a".repeat(16);
        let span = "b7".repeat(8);
        for (header, is_sampled) in [
            (format!("00-{trace}-{span}-01"), Some(true)),
            (format!("00-{trace}-{span}-02"), Some(false)),
            (format!("01-{trace}-{span}-03-more"), Some(true)),
            (format!("00-{trace}-{span}-01-more"), None),
            (format!("01-{trace}-{span}-011"), None),
            (format!("ff-{trace}-{span}-01"), None),
            (format!("00-{}-{span}-01", "0".repeat(32)), None),
            (format!("00-{trace}-{}-01", "0".repeat(16)), None),
            (format!("00-{trace}-{span}-01").to_uppercase(), None),
            (String::new(), None),
        ] {
            let read = TraceContext::parse(header.as_bytes());
            assert_eq!(read.map(|read| read.is_sampled), is_sampled, "{header}");
        }
    }

    #[test]
    fn a_changed_header_is_refused_or_names_the_ids_that_it_shows() {
        for seed in 0..5_000 {
            RANDOM.set(seed);
            let context = TraceContext::below(None, seed % 2 == 0);
            let mut header = context.to_string().into_bytes();
            assert_eq!(TraceContext::parse(&header), Some(context), "seed {seed}");
            let [at, byte, ..] = random().to_le_bytes();
            header[usize::from(at) % HEADER_BYTES] = byte;
            if let Some(read) = TraceContext::parse(&header) {
                assert_eq!(read.to_string().as_bytes()[2..53], header[2..53], "{seed}");
            }
        }
    }
}
