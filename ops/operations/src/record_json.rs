//! Records as JSON, for commands that print or save them.
//!
//! The keys of each object are in alphabetical order. Bytes that are not text appear in
//! hexadecimal, under a key that ends in `_hex`.

use data_encoding::HEXLOWER;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::Value;
use streambus_client::partition::TopicPartition;
use streambus_proto::records::{Header, Headers, Record};

/// The JSON of a record's key and value, as their schemas give it. `None` leaves one as it is.
#[derive(Default)]
pub struct DecodedRecord {
    /// Replaces the key.
    pub key: Option<String>,
    /// Replaces the value.
    pub value: Option<String>,
}

/// A record with all its fields, for a caller that adds more.
pub fn to_json(partition: &TopicPartition, record: &Record<'_>) -> Value {
    serde_json::json!(RecordJson {
        partition,
        record,
        decoded: &DecodedRecord::default(),
    })
}

/// Appends a record with all its fields as one line. A record of text needs no allocation.
pub fn write_line(
    partition: &TopicPartition,
    record: &Record<'_>,
    decoded: &DecodedRecord,
    out: &mut Vec<u8>,
) {
    let object = RecordJson {
        partition,
        record,
        decoded,
    };
    serde_json::to_writer(&mut *out, &object).expect("a vector takes all bytes");
    // The decoded parts go in as text, before the closing brace. That keeps the order of their
    // fields and all digits of their numbers.
    out.pop();
    for (opening, json) in [(",\"key\":", &decoded.key), (",\"value\":", &decoded.value)] {
        if let Some(json) = json {
            out.extend_from_slice(opening.as_bytes());
            out.extend_from_slice(json.as_bytes());
        }
    }
    out.extend_from_slice(b"}\n");
}

/// A record without the parts that are `decoded`.
struct RecordJson<'a> {
    partition: &'a TopicPartition,
    record: &'a Record<'a>,
    decoded: &'a DecodedRecord,
}

impl Serialize for RecordJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("headers", &HeadersJson(self.record.headers))?;
        if self.decoded.key.is_none() {
            put_bytes(&mut object, "key", self.record.key)?;
        }
        object.serialize_entry("offset", &self.record.offset.0)?;
        object.serialize_entry("partition", &self.partition.index)?;
        object.serialize_entry("timestamp", &self.record.timestamp)?;
        object.serialize_entry("topic", &*self.partition.topic)?;
        if self.decoded.value.is_none() {
            put_bytes(&mut object, "value", self.record.value)?;
        }
        object.end()
    }
}

struct HeadersJson<'a>(Headers<'a>);

impl Serialize for HeadersJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(HeaderJson))
    }
}

struct HeaderJson<'a>(Header<'a>);

impl Serialize for HeaderJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("name", &String::from_utf8_lossy(self.0.key))?;
        put_bytes(&mut object, "value", self.0.value)?;
        object.end()
    }
}

fn put_bytes<M: SerializeMap>(
    object: &mut M,
    name: &str,
    bytes: Option<&[u8]>,
) -> Result<(), M::Error> {
    let Some(bytes) = bytes else {
        return object.serialize_entry(name, &());
    };
    match str::from_utf8(bytes) {
        Ok(text) => object.serialize_entry(name, text),
        Err(_) => object.serialize_entry(&[name, "_hex"].concat(), &HEXLOWER.encode(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{BatchBuilder, BatchView, Codec, DecompressLimits, NewRecord};

    use super::*;

    /// The line of a record with this key and value, and its text as a [`Value`].
    fn both_forms(bytes: Option<&[u8]>, decoded: &DecodedRecord) -> (String, String) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(&NewRecord {
            timestamp: 7,
            key: bytes,
            value: bytes,
            headers: &[Header {
                key: b"h\xff",
                value: bytes,
            }],
        });
        let batch = builder.build();
        let batch = BatchView::produced(&batch).unwrap();
        let mut scratch = Vec::new();
        let records = batch.records(&mut scratch, DecompressLimits::default());
        let record = records.unwrap().next().unwrap().unwrap();
        let partition = TopicPartition::new("t", 2);
        let mut line = Vec::new();
        write_line(&partition, &record, decoded, &mut line);
        let whole = to_json(&partition, &record).to_string();
        (String::from_utf8(line).unwrap(), whole)
    }

    #[test]
    fn a_line_has_its_keys_in_the_order_of_a_value() {
        for (bytes, ending) in [
            (None, r#""topic":"t","value":null}"#),
            (Some(&b"\"\x01\xc3\xbc"[..]), r#""value":"\"\u0001ü"}"#),
            (Some(b"\xff\x00"), r#""topic":"t","value_hex":"ff00"}"#),
        ] {
            let (line, whole) = both_forms(bytes, &DecodedRecord::default());
            assert!(whole.ends_with(ending), "{whole}");
            assert_eq!(line, whole + "\n");
        }
    }

    #[test]
    fn decoded_parts_come_last_and_unchanged() {
        let decoded = DecodedRecord {
            key: Some("1.10".to_owned()),
            value: Some(r#"{"z":1,"a":2}"#.to_owned()),
        };
        assert_eq!(
            both_forms(Some(b"\xff"), &decoded).0,
            "{\"headers\":[{\"name\":\"h\u{fffd}\",\"value_hex\":\"ff\"}],\"offset\":0,\
             \"partition\":2,\"timestamp\":7,\"topic\":\"t\",\"key\":1.10,\
             \"value\":{\"z\":1,\"a\":2}}\n"
        );
    }
}
