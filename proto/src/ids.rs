//! Types for ids, offsets and epochs, so that they cannot be confused.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// Declares a type for a number.
macro_rules! number {
    ($(#[doc = $doc:literal] $name:ident($inner:ty);)*) => {$(
        #[doc = $doc]
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

number! {
    /// The number of a record in its partition, starting at 0.
    Offset(i64);
    /// The number of a partition's leadership. Each new leader has a higher epoch.
    LeaderEpoch(i32);
    /// The id of a producer.
    ProducerId(i64);
    /// The epoch of a producer. A higher epoch fences older instances.
    ProducerEpoch(i16);
    /// The id of a broker, as a listener advertises it.
    BrokerId(i32);
}

impl Offset {
    /// The offset after this one.
    #[must_use]
    pub fn next(self) -> Offset {
        Offset(self.0 + 1)
    }
}

/// The id of a topic (KIP-516). A topic that is deleted and created again has another id. All zeros
/// means no topic.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub [u8; 16]);

impl TopicId {
    /// No topic.
    pub const ZERO: TopicId = TopicId([0; 16]);

    /// Parses the text that [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<TopicId> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        bytes.try_into().ok().map(TopicId)
    }
}

/// Base64 for URLs (RFC 4648 §5) without padding, as Kafka prints ids.
impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicId({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_ids_print_as_kafka_prints_them() {
        // Proves the text form against one of Kafka's (Uuid.METADATA_TOPIC_ID is ...AAAAAQ), both
        // ways.
        let mut one = [0; 16];
        one[15] = 1;
        assert_eq!(TopicId(one).to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        let id = TopicId(*b"0123456789abcdef");
        assert_eq!(TopicId::parse(&id.to_string()), Some(id));
        for wrong in [
            "",
            "AAAAAAAAAAAAAAAAAAAAAB",
            "AAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAA+Q",
        ] {
            assert_eq!(TopicId::parse(wrong), None, "{wrong}");
        }
    }
}
