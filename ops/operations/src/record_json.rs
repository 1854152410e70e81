//! Records as JSON, for commands that print or save them.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;

/// A record with all its fields. Bytes that are not text appear in hexadecimal, in a field `…_hex`.
pub fn to_json(partition: &TopicPartition, record: &Record<'_>) -> Value {
    let mut value = json!({
        "topic": &*partition.topic,
        "partition": partition.index,
        "offset": record.offset.0,
        "timestamp": record.timestamp,
    });
    put_bytes(&mut value, "key", record.key);
    put_bytes(&mut value, "value", record.value);
    let headers = record.headers.iter().map(|header| {
        let mut one = json!({ "name": String::from_utf8_lossy(header.key) });
        put_bytes(&mut one, "value", header.value);
        one
    });
    value["headers"] = headers.collect();
    value
}

fn put_bytes(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
        None => object[name] = Value::Null,
        Some(Ok(text)) => object[name] = text.into(),
        Some(Err(bytes)) => object[format!("{name}_hex")] = HEXLOWER.encode(bytes).into(),
    }
}
