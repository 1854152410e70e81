//! The records of `_schemas`, in the format of Confluent's registry.
//!
//! Keys and values are JSON. Compaction compares the bytes of keys, so the order of their members
//! is part of the format. A record without a value removes its key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
pub(crate) use streambus_runtime::store::StoredRecord;
use streambus_schemas::{Format, Guid, Reference};

/// Other registries skip a record of the type `NOOP`. Theirs have another order of members, so
/// they never replace this one.
const HIGHEST_IDS_KEY: &str = r#"{"magic":0,"keytype":"NOOP"}"#;

/// What a record is about.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    /// A version of a subject: [`SchemaValue`].
    Schema(String, i32),
    /// The settings of a scope.
    Config(String),
    /// The mode of a scope: [`ModeValue`].
    Mode(String),
    /// The soft delete of a subject: [`DeletionValue`].
    Deletion(String),
    /// A context exists.
    Context(String),
    /// Ids that must not be given again, although their records may be gone: [`HighestIds`].
    HighestIds,
}

#[derive(Deserialize)]
struct KeyMembers<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
}

impl Key {
    /// Reads a key with its members in any order. `None` for a type that means nothing here.
    pub(crate) fn read(bytes: &[u8]) -> Result<Option<Key>, String> {
        if bytes == HIGHEST_IDS_KEY.as_bytes() {
            return Ok(Some(Key::HighestIds));
        }
        let members: KeyMembers<'_> = from_json(bytes)?;
        let subject = members.subject.unwrap_or_default();
        Ok(Some(match &*members.keytype {
            "SCHEMA" => Key::Schema(subject, members.version.ok_or("its key has no version")?),
            "CONFIG" => Key::Config(subject),
            "MODE" => Key::Mode(subject),
            "DELETE_SUBJECT" => Key::Deletion(subject),
            "CONTEXT" => Key::Context(members.context.ok_or("its key has no context")?),
            _ => return Ok(None),
        }))
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let quoted = |name: &str| to_json(&Some(name).filter(|name| !name.is_empty()));
        let of_subject = |kind: &str, subject: &str| {
            format!(
                r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#,
                quoted(subject)
            )
        };
        let text = match self {
            Key::Schema(subject, version) => format!(
                r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                quoted(subject)
            ),
            Key::Config(scope) => of_subject("CONFIG", scope),
            Key::Mode(scope) => of_subject("MODE", scope),
            Key::Deletion(subject) => of_subject("DELETE_SUBJECT", subject),
            Key::Context(context) => format!(
                r#"{{"keytype":"CONTEXT","tenant":"default","context":{},"magic":0}}"#,
                quoted(context)
            ),
            Key::HighestIds => HIGHEST_IDS_KEY.to_owned(),
        };
        text.into_bytes()
    }

    pub(crate) fn with(&self, value: &impl Serialize) -> StoredRecord {
        StoredRecord {
            key: self.bytes(),
            value: Some(to_json(value).into_bytes()),
        }
    }
}

/// What an id stands for.
#[derive(Debug, Clone)]
pub(crate) struct Content {
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Value>,
    pub(crate) rule_set: Option<Value>,
    /// As it is stored. Clients have it in their records.
    pub(crate) guid: Guid,
}

impl Content {
    /// The GUID as this registry computes it. Another one may have stored another.
    pub(crate) fn hash(&self) -> Guid {
        let metadata = self.metadata.as_ref();
        let rule_set = self.rule_set.as_ref();
        Guid::of(&self.text, &self.references, metadata, rule_set)
    }

    /// Equal GUIDs do not prove this: MD5 has known collisions, and leaves out the format.
    pub(crate) fn equals(&self, other: &Content) -> bool {
        (self.format, &self.text, &self.references)
            == (other.format, &other.text, &other.references)
            && (&self.metadata, &self.rule_set) == (&other.metadata, &other.rule_set)
    }

    /// For a record or an answer, which then sets the members that it has.
    pub(crate) fn view(&self) -> SchemaView<'_> {
        SchemaView {
            subject: None,
            version: None,
            id: None,
            guid: self.guid,
            schema_type: self.format,
            references: &self.references,
            metadata: self.metadata.as_ref(),
            rule_set: self.rule_set.as_ref(),
            schema: Cow::Borrowed(&self.text),
            deleted: None,
            max_id: None,
        }
    }
}

/// A schema as records and answers spell it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<i32>,
    guid: Guid,
    schema_type: Format,
    #[serde(skip_serializing_if = "<[Reference]>::is_empty")]
    references: &'a [Reference],
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a Value>,
    pub(crate) schema: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_id: Option<i32>,
}

/// The value of a version, as any registry writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    pub(crate) id: i32,
    pub(crate) deleted: Option<bool>,
    guid: Option<Guid>,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    schema: String,
}

impl SchemaValue {
    /// Its content, and the hash of that.
    pub(crate) fn into_content(self) -> (Content, Guid) {
        let references = self.references.unwrap_or_default();
        let metadata = self.metadata;
        let rule_set = self.rule_set;
        let hash = Guid::of(
            &self.schema,
            &references,
            metadata.as_ref(),
            rule_set.as_ref(),
        );
        let content = Content {
            format: self.schema_type.unwrap_or_default(),
            text: self.schema,
            references,
            metadata,
            rule_set,
            guid: self.guid.unwrap_or(hash),
        };
        (content, hash)
    }
}

/// Which changes a scope takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Also for the scopes within that have a mode of their own.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// The client chooses ids and versions.
    Import,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ModeValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
    pub(crate) mode: Mode,
}

/// All versions up to this one are soft-deleted.
#[derive(Serialize, Deserialize)]
pub(crate) struct DeletionValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// By context.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HighestIds {
    pub(crate) highest_ids: BTreeMap<String, i32>,
    /// From cluster version 3: the sources of copies at the last skip of ids.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) sources: BTreeSet<(String, bool)>,
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("our maps have text keys")
}

pub(crate) fn from_json<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| error.to_string())
}
