//! The routes that carry records, and what they share: bytes in JSON, and positions.

mod codec;
mod filter;
mod group_records;
mod key;
mod latest;
mod produce;
mod read;
mod scan;
mod sql;
mod tail;
mod transfer;

use std::fmt::Display;

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use serde::{Deserialize, Serialize};
use serde_json::json;
use streambus_client::driver::KeyRecord;
use streambus_operations::int64::Int64;
use streambus_operations::position::Position;
use streambus_proto::records::Header;
use utoipa::ToSchema;

use crate::session::Session;
use crate::{ApiError, Routes};
use codec::DecodedPart;

pub(crate) use transfer::Transfers;

/// The most headers that are shown of a record.
const HEADERS_MAX: usize = 1_000;

pub(crate) fn routes() -> Routes {
    let all = [
        key::routes(),
        latest::routes(),
        produce::routes(),
        read::routes(),
        sql::routes(),
        tail::routes(),
    ];
    all.into_iter().fold(Routes::new(), Routes::merge)
}

/// The cause of a failure within a long call. The broker only closes the connections of a deleted
/// user or a suspended tenant, and 503 would tell such a caller to try again.
async fn true_cause(session: &Session, error: ApiError) -> ApiError {
    if error.status == StatusCode::SERVICE_UNAVAILABLE
        && let Err(refusal) = session.check_login().await
        && matches!(
            refusal.status,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
        )
    {
        return refusal;
    }
    error
}

/// The event that ends a stream with an error.
async fn failure_event(session: &Session, error: ApiError) -> String {
    let ApiError { code, message, .. } = true_cause(session, error).await;
    let data = json!({ "error": { "code": code, "message": message } });
    format!("event: failure\ndata: {data}\n\n")
}

/// How a string stands for bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Encoding {
    /// UTF-8.
    #[default]
    Text,
    Base64,
}

impl Encoding {
    /// Takes base64 with or without padding, in both alphabets.
    fn decode(self, field: impl Display, text: &str) -> Result<Vec<u8>, ApiError> {
        if self == Encoding::Text {
            return Ok(text.as_bytes().to_vec());
        }
        // In a query, a plus that was not escaped arrives as a space.
        let plain = text
            .trim_end_matches('=')
            .replace(['-', ' '], "+")
            .replace('_', "/");
        let wrong = |why| ApiError::bad_request(format!("{field} is not base64: {why}"));
        STANDARD_NO_PAD.decode(plain).map_err(wrong)
    }

    /// Bytes that are not UTF-8 become base64 in any case.
    fn encode(self, bytes: Option<&[u8]>) -> (Option<String>, Encoding) {
        match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
            None => (None, self),
            Some((_, Ok(text))) if self == Encoding::Text => (Some(text.to_owned()), self),
            Some((bytes, _)) => (Some(STANDARD.encode(bytes)), Encoding::Base64),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
struct RecordView {
    partition: i32,
    offset: Int64,
    /// Milliseconds since 1970.
    timestamp_ms: i64,
    key: Option<String>,
    key_encoding: Encoding,
    /// Null for a tombstone.
    value: Option<String>,
    value_encoding: Encoding,
    /// The first 1,000.
    headers: Vec<HeaderView>,
    /// The whole size of the key.
    key_bytes: Option<usize>,
    value_bytes: Option<usize>,
    /// Whether `cut_bytes` has shortened a part.
    cut: bool,
    /// With `decode`, if the key names a schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_decoded: Option<DecodedPart>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_decoded: Option<DecodedPart>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct HeaderView {
    name: String,
    value: Option<String>,
    /// Of the value.
    #[serde(default)]
    encoding: Encoding,
}

impl RecordView {
    /// `place` is the partition, the offset and the timestamp.
    fn new<'a>(
        (partition, offset, timestamp_ms): (i32, i64, i64),
        [key, value]: [Option<&[u8]>; 2],
        headers: impl Iterator<Item = Header<'a>>,
        wanted: Encoding,
    ) -> RecordView {
        let [key_bytes, value_bytes] = [key, value].map(|part| part.map(<[u8]>::len));
        let (key, key_encoding) = wanted.encode(key);
        let (value, value_encoding) = wanted.encode(value);
        let headers = headers.take(HEADERS_MAX).map(|header| {
            let (value, encoding) = wanted.encode(header.value);
            let name = String::from_utf8_lossy(header.key).into_owned();
            HeaderView {
                name,
                value,
                encoding,
            }
        });
        RecordView {
            partition,
            offset: Int64(offset),
            timestamp_ms,
            key,
            key_encoding,
            value,
            value_encoding,
            headers: headers.collect(),
            key_bytes,
            value_bytes,
            cut: false,
            key_decoded: None,
            value_decoded: None,
        }
    }

    /// The latest record of a key.
    fn of_key(key: &[u8], found: &KeyRecord, wanted: Encoding) -> RecordView {
        let headers = found.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        });
        let place = (found.partition, found.offset.0, found.timestamp);
        RecordView::new(place, [Some(key), found.value.as_deref()], headers, wanted)
    }

    /// Shortens each part to about this many bytes. Text and base64 stay valid.
    fn cut_to(&mut self, bytes_max: usize) {
        let decoded = [&mut self.key_decoded, &mut self.value_decoded];
        let decoded = decoded.into_iter().flatten();
        let headers = self.headers.iter_mut();
        let parts = [
            (&mut self.key, self.key_encoding),
            (&mut self.value, self.value_encoding),
        ];
        let parts = parts
            .into_iter()
            .chain(decoded.map(|part| (&mut part.json, Encoding::Text)))
            .chain(headers.map(|one| (&mut one.value, one.encoding)));
        for (text, encoding) in parts {
            let Some(text) = text else { continue };
            let end = match encoding {
                Encoding::Text => text.floor_char_boundary(bytes_max),
                Encoding::Base64 => bytes_max.div_ceil(3).saturating_mul(4),
            };
            self.cut |= end < text.len();
            text.truncate(end);
        }
    }
}

/// A position as the command line writes it. A file of the node is none.
pub(crate) fn position(text: &str) -> Result<Position, ApiError> {
    let parsed = text.parse().ok();
    parsed.filter(|it| !matches!(it, Position::File(_))).ok_or_else(|| {
        ApiError::bad_request(format!(
            "{text:?} is no position; use start, end, an offset, -5 (before the end), -1h30m (before now), 2026-12-18T10:30Z or timestamp:MILLISECONDS"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_return_unchanged() {
        let pairs = (0..=u16::MAX)
            .step_by(7)
            .map(|number| number.to_be_bytes().to_vec());
        for bytes in pairs.chain([vec![], "é\0\n".into(), vec![0xfb; 4]]) {
            for wanted in [Encoding::Text, Encoding::Base64] {
                let (text, encoding) = wanted.encode(Some(&bytes));
                assert_eq!(encoding.decode("it", &text.unwrap()).unwrap(), bytes);
            }
        }
        assert_eq!(Encoding::Base64.decode("it", "-_8").unwrap(), [0xfb, 0xff]);
        assert!(Encoding::Base64.decode("it", "a!").is_err());
    }
}
