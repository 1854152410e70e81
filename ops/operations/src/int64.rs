//! Numbers that may exceed 2^53, above which JavaScript rounds.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{
    KnownFormat, ObjectBuilder, OneOfBuilder, Schema, SchemaFormat, Type,
};
use utoipa::{PartialSchema, ToSchema};

thread_local! {
    /// Serde passes no context to `serialize`, so [`to_json`] leaves the choice here.
    static AS_STRING: Cell<bool> = const { Cell::new(false) };
}

/// An offset, a lag or a producer id. It is read from a number or a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Int64(pub i64);

impl Int64 {
    /// The number, or the largest one that fits.
    pub fn saturating(number: u64) -> Int64 {
        Int64(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// Encodes an answer, with each [`Int64`] as a string or as a number.
pub fn to_json(answer: &impl Serialize, as_string: bool) -> String {
    AS_STRING.set(as_string);
    serde_json::to_string(answer).expect("the keys of all maps are strings")
}

impl Serialize for Int64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if AS_STRING.get() {
            serializer.collect_str(&self.0)
        } else {
            serializer.serialize_i64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Int64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Int64, D::Error> {
        let number = match Value::deserialize(deserializer)? {
            Value::String(text) => text.parse().ok(),
            other => other.as_i64(),
        };
        let expected = || de::Error::custom("expected a whole number of 64 bits, or its digits");
        number.map(Int64).ok_or_else(expected)
    }
}

impl PartialSchema for Int64 {
    fn schema() -> RefOr<Schema> {
        let format = SchemaFormat::KnownFormat(KnownFormat::Int64);
        OneOfBuilder::new()
            .description(Some("A number, or with `int64=string` its digits."))
            .item(
                ObjectBuilder::new()
                    .schema_type(Type::Integer)
                    .format(Some(format)),
            )
            .item(
                ObjectBuilder::new()
                    .schema_type(Type::String)
                    .pattern(Some("^-?[0-9]+$")),
            )
            .into()
    }
}

impl ToSchema for Int64 {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_numbers_stay_exact_in_both_forms() {
        let large = Int64((1 << 53) + 1);
        for (as_string, text) in [(true, "\"9007199254740993\""), (false, "9007199254740993")] {
            assert_eq!(to_json(&large, as_string), text);
            assert_eq!(serde_json::from_str::<Int64>(text).unwrap(), large);
        }
        for wrong in ["1.5", "\"1e3\"", "9223372036854775808", "null"] {
            assert!(serde_json::from_str::<Int64>(wrong).is_err(), "{wrong}");
        }
    }
}
