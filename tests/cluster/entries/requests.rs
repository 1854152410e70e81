//! Requests with any number of entries, generated from the message tables. Each array of a request
//! gets one, in the version where its entries are smallest. So an API is tested as soon as it is
//! served.

use std::path::Path;
use std::sync::LazyLock;

use super::table::{self, Api, Field, Struct, Versions};

/// The topic that is there. It has one partition.
pub(super) const TOPIC: &str = "t";

/// What fields hold where the table's default would be refused before the entries are looked at.
const VALUES: &[(&str, i64)] = &[
    ("acks", -1),
    ("resource_types", 2),
    ("validate_only", 1),
    ("allow_auto_topic_creation", 0),
    ("num_partitions", 1),
    ("replication_factor", 1),
    ("count", 2),
];
/// Field values for the struct that holds the named array: a request that assigns replicas must not
/// also give their counts.
const VALUES_BESIDE: &[(&str, &str, i64)] = &[
    ("assignments", "num_partitions", -1),
    ("assignments", "replication_factor", -1),
];

/// Resources with settings: topics, brokers, groups.
const RESOURCE_TYPES: &[i64] = &[2, 4, 32];

/// What each entry is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entries {
    /// The topic that is there and its partition, again and again.
    Same,
    /// Each something else that is not there.
    Distinct,
    /// The same, and each has an entry in every array of its own.
    Nested,
}

/// A request of which the entries of one array can be multiplied.
#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) key: i16,
    pub(super) version: i16,
    /// The names of the fields that lead to the array; empty for tagged fields that no table has.
    pub(super) path: Vec<String>,
    pub(super) entries: Entries,
    pub(super) resource_type: i64,
    /// Whether counts are one more than they say.
    flexible: bool,
    before: Vec<u8>,
    /// Encoded entries of equal length. A frame that needs more entries repeats the block.
    block: Vec<u8>,
    entry_bytes: usize,
    after: Vec<u8>,
}

/// How many entries differ. That is more than any API takes.
const NAMES: usize = 1 << 19;

/// The name and the number of each entry, as they are encoded.
static DISTINCT: LazyLock<Vec<([u8; 5], [u8; 4])>> = LazyLock::new(|| {
    let both = |number: usize| {
        let name = format!("{number:05x}").into_bytes().try_into().unwrap();
        (name, i32::try_from(number + 1).unwrap().to_be_bytes())
    };
    (0..NAMES).map(both).collect()
});

/// The requests of an API whose versions up to `last` are served.
pub(super) fn requests(key: i16, last: i16) -> Vec<Request> {
    let api = api(key);
    let served = Versions {
        first: api.request.versions.first,
        last,
    };
    let mut paths = Vec::new();
    arrays(&api, &api.request.structs[0], served, &[], &mut paths);
    let flexible = served.within(api.request.flexible);
    if paths.is_empty() && !flexible.is_empty() {
        paths.push((Vec::new(), flexible.first));
    }
    let mut found = Vec::new();
    for (path, version) in paths {
        let has_arrays = field_at(&api, &path)
            .and_then(|field| structure(&api, field))
            .is_some_and(|item| item.fields.iter().any(|field| field.is_array));
        let kinds = [Entries::Same, Entries::Distinct, Entries::Nested];
        for entries in kinds {
            if has_arrays || entries != Entries::Nested {
                for resource_type in resource_types(&api) {
                    let request = Maker::request(&api, version, &path, entries, *resource_type);
                    found.push(request);
                }
            }
        }
    }
    found
}

/// The types of resources to ask an API about. Most have no such field.
fn resource_types(api: &Api) -> &'static [i64] {
    let mut fields = api.request.structs.iter().flat_map(|item| &item.fields);
    if fields.any(|field| field.name == "resource_type") {
        RESOURCE_TYPES
    } else {
        &RESOURCE_TYPES[..1]
    }
}

/// The table of an API.
pub(crate) fn api(key: i16) -> Api {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("proto/tables");
    let files = std::fs::read_dir(folder).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let texts = paths
        .filter(|path| path.is_file())
        .map(|path| std::fs::read_to_string(path).unwrap());
    let head = format!("api {key} ");
    let text = texts.into_iter().find(|text| text.starts_with(&head));
    table::parse(&text.unwrap())
}

/// Finds the arrays of a struct and of those inside it, each with the first flexible version that
/// has it, or the first one where none is flexible.
fn arrays(
    api: &Api,
    item: &Struct,
    served: Versions,
    path: &[String],
    found: &mut Vec<(Vec<String>, i16)>,
) {
    for field in &item.fields {
        let versions = field.versions.within(served);
        if versions.is_empty() || field.tag.is_some() {
            continue;
        }
        let path = [path, std::slice::from_ref(&field.name)].concat();
        if field.is_array {
            let flexible = versions.within(api.request.flexible);
            let smallest = if flexible.is_empty() {
                versions
            } else {
                flexible
            };
            found.push((path.clone(), smallest.first));
        }
        if let Some(inner) = structure(api, field) {
            arrays(api, inner, versions, &path, found);
        }
    }
}

fn structure<'t>(api: &'t Api, field: &Field) -> Option<&'t Struct> {
    let mut structs = api.request.structs.iter();
    structs.find(|item| item.name == field.kind)
}

fn holds(versions: Versions, version: i16) -> bool {
    (versions.first..=versions.last).contains(&version)
}

impl Request {
    /// The frame with `entries` entries.
    pub(super) fn frame(&self, entries: usize) -> Vec<u8> {
        let mut frame = vec![0; 4];
        frame.extend_from_slice(&self.before);
        let count = u32::try_from(entries).unwrap();
        if self.path.is_empty() {
            varint(&mut frame, count);
        } else if self.flexible {
            varint(&mut frame, count + 1);
        } else {
            frame.extend_from_slice(&count.to_be_bytes());
        }
        frame.reserve(entries * self.entry_bytes + self.after.len());
        let mut left = entries * self.entry_bytes;
        while left > 0 {
            let part = self.block.len().min(left);
            frame.extend_from_slice(&self.block[..part]);
            left -= part;
        }
        frame.extend_from_slice(&self.after);
        let length = i32::try_from(frame.len() - 4).unwrap();
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame
    }

    /// How many entries fit in a frame of `bytes` bytes.
    pub(super) fn entries_in(&self, bytes: usize) -> usize {
        (bytes - self.before.len() - self.after.len() - 64) / self.entry_bytes
    }
}

fn varint(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push(u8::try_from(value & 0x7f).unwrap() | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value).unwrap());
}

/// Writes one request, or one of its entries.
struct Maker<'t> {
    api: &'t Api,
    version: i16,
    flexible: bool,
    resource_type: i64,
    /// The source of an entry's names and numbers. `None` outside entries, and if all are the same.
    number: Option<usize>,
    /// Whether arrays that are not in the path have an entry.
    is_nested: bool,
    out: Vec<u8>,
    /// The positions in `out` of what depends on `number`.
    names: Vec<usize>,
    numbers: Vec<usize>,
    /// What stands before the entries, once they have been reached.
    before: Option<Vec<u8>>,
}

impl<'t> Maker<'t> {
    fn request(
        api: &'t Api,
        version: i16,
        path: &[String],
        entries: Entries,
        resource_type: i64,
    ) -> Request {
        let flexible = holds(api.request.flexible, version);
        let maker = |number| Maker {
            api,
            version,
            flexible,
            resource_type,
            number,
            is_nested: number.is_some() && entries == Entries::Nested,
            out: Vec::new(),
            names: Vec::new(),
            numbers: Vec::new(),
            before: None,
        };
        let mut whole = maker(None);
        whole.out.extend_from_slice(&api.key.to_be_bytes());
        whole.out.extend_from_slice(&version.to_be_bytes());
        // The correlation id, and no client id.
        whole.out.extend_from_slice(&[0, 0, 0, 1, 0xff, 0xff]);
        if flexible {
            whole.out.push(0);
        }
        whole.structure(&api.request.structs[0], path);
        if path.is_empty() {
            // The count of tagged fields is the last byte.
            whole.out.pop();
            whole.before = Some(std::mem::take(&mut whole.out));
        }
        let entry = |number| {
            let mut entry = maker(match entries {
                Entries::Same => None,
                Entries::Distinct | Entries::Nested => Some(number),
            });
            match field_at(api, path) {
                Some(field) => entry.element(field),
                // A tag that no table has, and no bytes.
                None => entry.out.extend_from_slice(&[100, 0]),
            }
            entry
        };
        let entry_bytes = entry(0).out.len();
        let block = match entries {
            Entries::Same => entry(0).out.repeat(1 << 10),
            Entries::Distinct | Entries::Nested => entry(0).numbered(),
        };
        assert!(block.ends_with(&entry(NAMES - 1).out));
        Request {
            key: api.key,
            version,
            path: path.to_vec(),
            entries,
            resource_type,
            flexible,
            before: whole.before.unwrap(),
            block,
            entry_bytes,
            after: whole.out,
        }
    }

    /// This entry with each number. Encoding each anew would take minutes in a test program.
    fn numbered(&self) -> Vec<u8> {
        let mut block = self.out.repeat(NAMES);
        let distinct = DISTINCT.as_slice();
        let length = self.out.len();
        for position in &self.names {
            for (entry, (name, _)) in block[*position..].chunks_mut(length).zip(distinct) {
                entry[..5].copy_from_slice(name);
            }
        }
        for position in &self.numbers {
            for (entry, (_, number)) in block[*position..].chunks_mut(length).zip(distinct) {
                entry[..4].copy_from_slice(number);
            }
        }
        block
    }

    /// Writes a struct. Where `path` leads through it, what comes before the entries is set aside.
    fn structure(&mut self, item: &Struct, path: &[String]) {
        for field in &item.fields {
            if !holds(field.versions, self.version) || field.tag.is_some() {
                continue;
            }
            match path {
                [name, rest @ ..] if *name == field.name => {
                    if rest.is_empty() {
                        self.before = Some(std::mem::take(&mut self.out));
                        continue;
                    }
                    if field.is_array {
                        self.count(1);
                    } else if holds(field.null, self.version) {
                        // It is there.
                        self.out.push(1);
                    }
                    let inner = structure(self.api, field).unwrap();
                    self.structure(inner, rest);
                }
                _ => self.field(field, path.first()),
            }
        }
        if self.flexible {
            self.out.push(0);
        }
    }

    fn count(&mut self, count: u32) {
        if self.flexible {
            varint(&mut self.out, count + 1);
        } else {
            self.out.extend_from_slice(&count.to_be_bytes());
        }
    }

    /// Writes a field that has no part in the path.
    fn field(&mut self, field: &Field, beside: Option<&String>) {
        let is_filled = field.is_array && self.is_nested;
        let is_null = holds(field.null, self.version)
            && field.default.as_deref() == Some("null")
            && !is_filled;
        let wide_null = field.is_array || matches!(field.kind.as_str(), "bytes" | "records");
        if is_null || field.kind == "records" {
            match (self.flexible, wide_null, structure(self.api, field)) {
                (_, false, Some(_)) => self.out.push(0xff),
                (true, ..) => self.out.push(0),
                (false, true, _) => self.out.extend_from_slice(&[0xff; 4]),
                (false, false, _) => self.out.extend_from_slice(&[0xff; 2]),
            }
        } else if field.is_array {
            self.count(is_filled.into());
            if is_filled {
                self.element(field);
            }
        } else {
            let set = VALUES_BESIDE
                .iter()
                .find(|(array, name, _)| {
                    Some(*array) == beside.map(String::as_str) && *name == field.name
                })
                .map(|(_, _, value)| *value);
            self.value(field, set);
        }
    }

    /// Writes an element of an array.
    fn element(&mut self, field: &Field) {
        match structure(self.api, field) {
            Some(inner) => self.structure(inner, &[]),
            None => self.value(field, None),
        }
    }

    fn value(&mut self, field: &Field, set: Option<i64>) {
        if let Some(inner) = structure(self.api, field) {
            return self.structure(inner, &[]);
        }
        let width = match field.kind.as_str() {
            "string" => {
                let text = match self.number {
                    Some(number) => format!("{number:05x}"),
                    None => TOPIC.to_owned(),
                };
                let length = u16::try_from(text.len()).unwrap();
                if self.flexible {
                    varint(&mut self.out, u32::from(length) + 1);
                } else {
                    self.out.extend_from_slice(&length.to_be_bytes());
                }
                self.names.extend(self.number.map(|_| self.out.len()));
                return self.out.extend_from_slice(text.as_bytes());
            }
            "bytes" => return self.count(0),
            "uuid" => return self.out.extend_from_slice(&[0; 16]),
            "bool" | "int8" => 1,
            "int16" | "uint16" => 2,
            "int32" | "uint32" => 4,
            "int64" | "float64" => 8,
            kind => panic!("{kind} is no type of a field"),
        };
        let known = VALUES.iter().find(|(name, _)| *name == field.name);
        let default = || match field.default.as_deref() {
            Some("true") => 1,
            text => text.and_then(|text| text.parse().ok()).unwrap_or(0),
        };
        let resource_type = (field.name == "resource_type").then_some(self.resource_type);
        let value = set
            .or(resource_type)
            .or(known.map(|(_, value)| *value))
            .unwrap_or_else(default);
        let value = match self.number {
            // Partitions and brokers that are not there.
            Some(number) if width == 4 && known.is_none() && field.default.is_none() => {
                self.numbers.push(self.out.len());
                i64::try_from(number).unwrap() + 1
            }
            _ => value,
        };
        self.out
            .extend_from_slice(&value.to_be_bytes()[8 - width..]);
    }
}

/// The field that a path ends with.
fn field_at<'t>(api: &'t Api, path: &[String]) -> Option<&'t Field> {
    let mut item = Some(&api.request.structs[0]);
    let mut found = None;
    for name in path {
        let fields = &item.unwrap().fields;
        found = fields.iter().find(|field| field.name == *name);
        item = structure(api, found.unwrap());
    }
    found
}
