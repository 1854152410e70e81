//! What the ids of a registry mean, read from the records of its topic.
//!
//! A restore and a link copy records as they are. They compare two registries to learn whether the
//! ids in those records keep their meaning.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use streambus_proto::records::{Batches, DecompressLimits, Record};

use crate::subjects::{context_of, references};
use crate::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER};

/// A subject with its context in front, and a version.
type VersionKey = (String, i32);

/// A context as it stands in front of a subject. The default context is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContextPrefix(String);

impl ContextPrefix {
    /// The context of a topic with this `schema.context`.
    pub fn of_setting(value: Option<&str>) -> ContextPrefix {
        let name = value.unwrap_or_default().trim().trim_matches(':');
        match name.trim_start_matches('.') {
            "" => ContextPrefix::default(),
            name => ContextPrefix(format!(":.{name}:")),
        }
    }

    fn of_subject(subject: &str) -> ContextPrefix {
        ContextPrefix(context_of(subject).to_owned())
    }
}

/// What an id of one registry is in another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdFit {
    /// The same schema, with the same schemas behind its references.
    Same,
    /// Another schema. Records would decode to other values.
    Other,
    /// No schema. Records would not decode.
    Missing,
}

/// The versions of a registry, with the soft-deleted ones: their ids stay readable.
#[derive(Debug, Default)]
pub struct RegistryIds {
    versions: BTreeMap<VersionKey, Value>,
    /// No set is empty.
    by_id: BTreeMap<i32, BTreeSet<VersionKey>>,
    guids: BTreeSet<String>,
}

fn number(value: &Value) -> Option<i32> {
    i32::try_from(value.as_i64()?).ok()
}

impl RegistryIds {
    /// Takes the next record of the registry's topic. One that it cannot read changes nothing.
    pub fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let parse = |bytes: Option<&[u8]>| serde_json::from_slice(bytes.unwrap_or_default());
        let [key, value]: [Value; 2] = [key, value].map(|bytes| parse(bytes).unwrap_or_default());
        let subject = key["subject"].as_str().unwrap_or_default().to_owned();
        match (key["keytype"].as_str(), number(&key["version"])) {
            (Some("SCHEMA"), Some(version)) => self.replace((subject, version), value),
            (Some("DELETE_SUBJECT"), _) => {
                let last = number(&value["version"]).unwrap_or(0).max(0);
                let deleted = (subject.clone(), 0)..=(subject, last);
                for (_, version) in self.versions.range_mut(deleted) {
                    version["deleted"] = true.into();
                }
            }
            _ => {}
        }
    }

    fn replace(&mut self, key: VersionKey, value: Value) {
        let before = self.versions.remove(&key);
        if let Some(id) = before.and_then(|before| number(&before["id"])) {
            let mut keys = self.by_id.remove(&id).unwrap_or_default();
            keys.remove(&key);
            self.by_id.extend((!keys.is_empty()).then_some((id, keys)));
        }
        if let Some(id) = number(&value["id"]) {
            self.guids.extend(value["guid"].as_str().map(str::to_owned));
            self.by_id.entry(id).or_default().insert(key.clone());
            self.versions.insert(key, value);
        }
    }

    fn find(&self, context: &ContextPrefix, id: i32) -> Option<&VersionKey> {
        let mut keys = self.by_id.get(&id)?.iter();
        keys.find(|(subject, _)| context_of(subject) == context.0)
    }

    /// Whether any context has this id.
    pub fn has_anywhere(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Whether a record of a topic with this context names one of its schemas.
    pub fn has(&self, context: &ContextPrefix, id: SchemaId) -> bool {
        match id {
            SchemaId::Number(id) => self.find(context, id).is_some(),
            SchemaId::Guid(guid) => self.guids.contains(&guid.to_string()),
        }
    }

    /// The ids of a context.
    pub fn ids<'a>(&'a self, context: &'a ContextPrefix) -> impl Iterator<Item = i32> + 'a {
        let all = self.by_id.keys().copied();
        all.filter(|id| self.find(context, *id).is_some())
    }

    /// The ids of the two subjects that serializers name after a topic.
    pub fn ids_of_topic(&self, context: &ContextPrefix, topic: &str) -> BTreeSet<i32> {
        let versions = ["key", "value"].into_iter().flat_map(|part| {
            let subject = format!("{}{topic}-{part}", context.0);
            self.versions
                .range((subject.clone(), 0)..=(subject, i32::MAX))
        });
        versions.filter_map(|(_, it)| number(&it["id"])).collect()
    }

    /// What an id of this registry is in a context of another. `None` if this one lacks it.
    pub fn fit(
        &self,
        (context, id): (&ContextPrefix, i32),
        (other, other_context): (&RegistryIds, &ContextPrefix),
    ) -> Option<IdFit> {
        let own = self.find(context, id)?;
        Some(match other.find(other_context, id) {
            None => IdFit::Missing,
            Some(theirs) if self.equals(own, other, theirs) => IdFit::Same,
            Some(_) => IdFit::Other,
        })
    }

    /// Equal texts are not enough: a reference may lead to another schema in each registry.
    fn equals(&self, own: &VersionKey, other: &RegistryIds, theirs: &VersionKey) -> bool {
        let mut open = vec![(own.clone(), theirs.clone())];
        let mut seen = BTreeSet::new();
        while let Some(pair) = open.pop() {
            if !seen.insert(pair.clone()) {
                continue;
            }
            let (own, theirs) = match (self.versions.get(&pair.0), other.versions.get(&pair.1)) {
                (Some(own), Some(theirs)) if has_same_text(own, theirs) => (own, theirs),
                (None, None) => continue,
                _ => return false,
            };
            let own = references(&pair.0.0, own);
            let theirs = references(&pair.1.0, theirs);
            let names = own.iter().map(|it| &it.name);
            if !names.eq(theirs.iter().map(|it| &it.name)) {
                return false;
            }
            for (own, theirs) in own.into_iter().zip(theirs) {
                open.push(((own.subject, own.version), (theirs.subject, theirs.version)));
            }
        }
        true
    }

    /// The versions of a context as lines of an export. Their subjects name no context, so an
    /// import can put them into any.
    pub fn export<'a>(&'a self, context: &'a ContextPrefix) -> impl Iterator<Item = Value> + 'a {
        let bare = |subject: &str| Value::from(subject.strip_prefix(&context.0).unwrap_or(subject));
        let all = self.versions.iter();
        let own = all.filter(|((subject, _), _)| ContextPrefix::of_subject(subject) == *context);
        own.map(move |((subject, version), stored)| {
            let mut line = stored.clone();
            line["subject"] = bare(subject);
            line["version"] = (*version).into();
            let listed = line.get_mut("references").and_then(Value::as_array_mut);
            for reference in listed.into_iter().flatten() {
                if let Some(subject) = reference["subject"].as_str() {
                    reference["subject"] = bare(subject);
                }
            }
            line
        })
    }
}

/// Registries differ in whether they write the default format, and in how they spell JSON.
fn has_same_text(one: &Value, other: &Value) -> bool {
    let [formats, texts] = [("schemaType", "AVRO"), ("schema", "")]
        .map(|(member, default)| [one, other].map(|it| it[member].as_str().unwrap_or(default)));
    let is_same_json = || {
        let [one, other] = texts.map(|text| serde_json::from_str::<Value>(text).ok());
        one.is_some() && one == other
    };
    formats[0] == formats[1] && (texts[0] == texts[1] || is_same_json())
}

/// Hands on each schema that a key or a value in these batches seems to name. Other binary data can
/// look the same. A batch that no consumer could read names none.
pub fn each_schema_id(batches: &[u8], mut see: impl FnMut(SchemaId)) {
    // A broker has accepted these batches, so only the size is bounded.
    let limits = DecompressLimits {
        ratio_max: usize::MAX,
        ..DecompressLimits::default()
    };
    let mut scratch = Vec::new();
    for batch in Batches::new(batches).flatten() {
        if batch.attributes().is_control() {
            continue;
        }
        let records = batch.records(&mut scratch, limits).into_iter().flatten();
        for record in records.map_while(Result::ok) {
            let key = schema_id(&record, record.key, KEY_HEADER);
            let value = schema_id(&record, record.value, VALUE_HEADER);
            key.into_iter().chain(value).for_each(&mut see);
        }
    }
}

fn schema_id(record: &Record<'_>, data: Option<&[u8]>, header: &str) -> Option<SchemaId> {
    let named = record
        .headers
        .iter()
        .filter(|it| it.key == header.as_bytes());
    let framed = Framed::split(data?, named.last().and_then(|it| it.value));
    Some(framed.ok()?.id)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};
    use streambus_shards::sim::mutated;

    use super::*;

    /// Each version has a subject, an id, a text, and the subject that it refers to, if any.
    fn registry(versions: &[(&str, i32, &str, &str)]) -> RegistryIds {
        let mut ids = RegistryIds::default();
        for (subject, id, schema, used) in versions {
            let mut value = json!({"id": id, "schema": schema});
            if !used.is_empty() {
                value["references"] = json!([{"name": "N", "subject": used, "version": 1}]);
            }
            ids.apply(Some(&key(subject)), Some(value.to_string().as_bytes()));
        }
        ids
    }

    fn key(subject: &str) -> Vec<u8> {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1});
        key.to_string().into_bytes()
    }

    #[test]
    fn an_id_fits_if_its_text_and_all_that_it_refers_to_are_the_same() {
        use IdFit::{Missing, Other, Same};
        let source = registry(&[("a", 1, "[1]", "b"), ("b", 2, "[2]", "a")]);
        let plain = ContextPrefix::default();
        for (versions, context, expected) in [
            (
                &[("x", 1, "[ 1 ]", "y"), ("y", 7, "[2]", "x")][..],
                ".",
                Same,
            ),
            (&[("a", 1, "[1]", "b"), ("b", 2, "[3]", "a")], ".", Other),
            (&[("a", 1, "[1]", "")], ".", Other),
            (&[("a", 1, "[1]", "b")], ".", Other),
            (&[("a", 1, "[1]", "b")], ".e", Missing),
            (
                &[(":.e:a", 1, "[1]", "b"), (":.e:b", 2, "[2]", "a")],
                "e",
                Same,
            ),
        ] {
            let context = ContextPrefix::of_setting(Some(context));
            let fit = source.fit((&plain, 1), (&registry(versions), &context));
            assert_eq!(fit, Some(expected), "{versions:?}");
        }
        assert_eq!(source.fit((&plain, 3), (&source, &plain)), None);
    }

    #[test]
    fn an_export_has_one_context_without_its_name_and_no_removed_version() {
        let mut ids = registry(&[
            ("a", 1, "1", ""),
            (":.e:b", 1, "2", ":.e:c"),
            (":.e:d", 2, "3", ""),
        ]);
        ids.apply(Some(&key(":.e:d")), None);
        let deletion = br#"{"keytype":"DELETE_SUBJECT","subject":":.e:b"}"#;
        ids.apply(Some(deletion), Some(br#"{"version":1}"#));
        let context = ContextPrefix::of_setting(Some(":.e:"));
        let expected = json!({
            "subject": "b", "version": 1, "id": 1, "schema": "2", "deleted": true,
            "references": [{"name": "N", "subject": "c", "version": 1}],
        });
        assert_eq!(ids.export(&context).collect::<Vec<_>>(), [expected]);
        assert!(!ids.has_anywhere(2));
    }

    fn batch() -> Vec<u8> {
        let header = Header {
            key: VALUE_HEADER.as_bytes(),
            value: Some(b"\0\0\0\0\x03"),
        };
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for (key, value, headers) in [
            (&b"\0\0\0\0\x01k"[..], &b"\0\0\0\0\x02v"[..], &[][..]),
            (b"text", b"\0\0\0\0\x09", &[header]),
            (b"\0\0\0\x04", b"", &[]),
        ] {
            builder.push(&NewRecord {
                timestamp: 0,
                key: Some(key),
                value: Some(value),
                headers,
            });
        }
        builder.build()
    }

    #[test]
    fn ids_are_found_in_keys_values_and_headers() {
        let mut found = Vec::new();
        each_schema_id(&batch(), |id| found.push(id));
        assert_eq!(found, [1, 2, 3].map(SchemaId::Number));
    }

    #[test]
    fn no_bytes_break_a_comparison() {
        let value =
            br#"{"id":1,"schema":"[1]","references":[{"name":"N","subject":"a","version":1}]}"#;
        let plain = ContextPrefix::default();
        mutated(&[value.to_vec(), key("a"), batch()], |bytes| {
            each_schema_id(bytes, drop);
            let mut ids = RegistryIds::default();
            ids.apply(Some(&key("a")), Some(bytes));
            ids.apply(Some(bytes), Some(value));
            for id in ids.ids(&plain) {
                assert_eq!(ids.fit((&plain, id), (&ids, &plain)), Some(IdFit::Same));
            }
            assert!(ids.export(&plain).all(|line| line["id"].is_number()));
        });
    }
}
