//! The identity of a schema.

use std::fmt;
use std::str::FromStr;

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::Reference;
use crate::error::brief;

/// The MD5 of all that makes two schemas the same. It is equal in every context and registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// The GUID of a stored text. `metadata` and `rule_set` are as in the REST API.
    pub fn of(
        text: &str,
        references: &[Reference],
        metadata: Option<&Value>,
        rule_set: Option<&Value>,
    ) -> Guid {
        let mut hash = Md5::new();
        hash.update(text);
        for reference in references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = metadata {
            for member in ["tags", "properties", "sensitive"] {
                absorb(&mut hash, &metadata[member], true);
            }
        }
        if let Some(rule_set) = rule_set {
            for list in ["migrationRules", "domainRules", "encodingRules"] {
                for rule in rule_set[list].as_array().into_iter().flatten() {
                    absorb_rule(&mut hash, rule);
                }
            }
        }
        Guid(hash.finalize().into())
    }
}

fn absorb_rule(hash: &mut Md5, rule: &Value) {
    let members = "name doc kind mode type tags params expr onSuccess onFailure";
    for member in members.split(' ') {
        absorb(hash, &rule[member], true);
    }
    hash.update([u8::from(rule["disabled"] == true)]);
}

/// Hashes the strings in a value. Its lists are sets, so their order does not count.
fn absorb(hash: &mut Md5, value: &Value, with_members: bool) {
    match value {
        Value::Null => {}
        Value::String(text) => hash.update(text),
        Value::Array(items) => {
            let mut texts: Vec<_> = items.iter().filter_map(Value::as_str).collect();
            texts.sort_unstable();
            texts.dedup();
            hash.update(texts.concat());
        }
        Value::Object(members) if with_members => {
            for (name, member) in members {
                hash.update(name);
                absorb(hash, member, false);
            }
        }
        other => hash.update(other.to_string()),
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", Uuid::from_bytes(self.0).hyphenated())
    }
}

/// A text is no [`Guid`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a GUID, which has 8-4-4-4-12 hexadecimal digits")]
pub struct InvalidGuid {
    text: String,
}

impl FromStr for Guid {
    type Err = InvalidGuid;

    fn from_str(text: &str) -> Result<Guid, InvalidGuid> {
        match text.parse::<Hyphenated>() {
            Ok(uuid) => Ok(Guid(uuid.into_uuid().into_bytes())),
            Err(_) => Err(InvalidGuid { text: brief(text) }),
        }
    }
}

impl Serialize for Guid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Guid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Guid, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}
