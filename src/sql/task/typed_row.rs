//! Encodes a value or a key of the result with a schema of the sink.

use streambus_schemas::{DataError, Format, Schema};

use super::sink::write_plain;
use crate::values::codec::{self, Reader};
use crate::values::{Value, edition, json, nested};

/// A value or a key with its types, and then what names its Protobuf message. It is never stored.
#[derive(Debug, Clone, Copy)]
pub struct TypedRow<'a>(pub &'a [u8]);

impl TypedRow<'_> {
    /// The row in a schema, with the id in front.
    ///
    /// # Errors
    /// Which field can't take its value, and the remedy.
    pub fn encode(self, id: i32, schema: &Schema) -> Result<Vec<u8>, DataError> {
        edition::enter(crate::PLAN_VERSION);
        let mut reader = Reader(self.0);
        let row = reader.value().unwrap_or_default();
        let as_message = |message: &[i32]| match &row {
            // A text for `_value` is the JSON of the whole message.
            Value::Text(text) => schema.encode_framed(id, message, text),
            _ => encoded(&row, id, message, schema),
        };
        let family = match reader
            .value()
            .filter(|_| schema.format() == Format::Protobuf)
        {
            None | Some(Value::Null) => return as_message(&[]),
            Some(Value::List(family)) => family,
            Some(name) => return as_message(&indexes_of(&name.text(), schema)?),
        };
        let mut names = nested::items(&family);
        let own = indexes_of(&names.next().unwrap_or_default().text(), schema);
        own.and_then(|it| as_message(&it)).or_else(|error| {
            // A row may become a message that its source lacks, but no other one of its source.
            let first = short(schema.record_name().unwrap_or_default());
            if names.any(|it| short(&it.text()) == first) {
                Err(error)
            } else {
                as_message(&[])
            }
        })
    }

    /// The same for a key. A single value also fills a record of one field.
    ///
    /// # Errors
    /// As [`TypedRow::encode`].
    pub fn encode_key(self, id: i32, schema: &Schema) -> Result<Vec<u8>, DataError> {
        edition::enter(crate::PLAN_VERSION);
        let key = Reader(self.0).value().unwrap_or_default();
        let fields = schema.fields().unwrap_or_default().0;
        let encode = |key: &Value<'_>| match &fields[..] {
            [only] if !key.is_nested() || key.meaning().is_some() => {
                let mut packed = Vec::new();
                codec::put_value(&Value::Null, &mut packed);
                nested::put_name(&only.names[0], &[], &mut packed);
                codec::put_value(key, &mut packed);
                encoded(&Value::Struct(packed.into()), id, &[], schema)
            }
            _ => encoded(key, id, &[], schema),
        };
        encode(&key).or_else(|error| match key {
            // The key of a join has the number in place of its digits.
            Value::Int(number) => encode(&number.to_string().into()).or(Err(error)),
            _ => Err(error),
        })
    }

    /// What a sink without a schema would get.
    pub fn json(self) -> Vec<u8> {
        let mut out = Vec::new();
        write_plain(&Reader(self.0).value().unwrap_or_default(), &mut out);
        out
    }
}

fn encoded(
    value: &Value<'_>,
    id: i32,
    message: &[i32],
    schema: &Schema,
) -> Result<Vec<u8>, DataError> {
    if schema.format() != Format::Json && value.text_bytes() <= streambus_schemas::PAYLOAD_BYTES_MAX
    {
        return schema.write(id, message, &value.datum());
    }
    let mut text = Vec::new();
    json::write(value, &mut text);
    schema.encode_framed(id, message, &String::from_utf8_lossy(&text))
}

/// The sink's file may have another package.
fn indexes_of(name: &str, schema: &Schema) -> Result<Vec<i32>, DataError> {
    schema
        .message_indexes(name)
        .or_else(|_| schema.message_indexes(short(name)))
}

fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
