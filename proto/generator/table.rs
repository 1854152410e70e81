//! Parses the message tables. Each API and each type of coordinator record has a file, with one
//! line per field.
//!
//! ```text
//! api KEY NAME                                 or `record TYPE NAME`, with `key` and `value` below
//! request FIRST-LAST flexible FROM+            (or `flexible none`)
//!   field type versions [null VERSIONS] [tag N VERSIONS] [default VALUE] [ignorable]
//!     a struct's fields are indented below it
//!   struct NAME VERSIONS                       a struct used by several fields
//! response ...
//!   field ... [of FIELD]                       what a refusal repeats of the request
//! ```
//!
//! If a request or record sets a field that its version does not support, encoding fails, unless
//! the field is `ignorable`. Responses omit all such fields.

/// A range of versions, including both ends. Empty if `first > last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Versions {
    pub(crate) first: i16,
    pub(crate) last: i16,
}

impl Versions {
    const NONE: Versions = Versions { first: 1, last: 0 };

    fn parse(text: &str) -> Versions {
        let number = |text: &str| {
            text.parse()
                .unwrap_or_else(|_| panic!("not a version: {text}"))
        };
        if text == "none" {
            return Versions::NONE;
        }
        if let Some(first) = text.strip_suffix('+') {
            return Versions {
                first: number(first),
                last: i16::MAX,
            };
        }
        match text.split_once('-') {
            Some((first, last)) => Versions {
                first: number(first),
                last: number(last),
            },
            None => Versions {
                first: number(text),
                last: number(text),
            },
        }
    }

    pub(crate) fn within(self, other: Versions) -> Versions {
        Versions {
            first: self.first.max(other.first),
            last: self.last.min(other.last),
        }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.first > self.last
    }

    pub(crate) fn covers(self, other: Versions) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    /// The type, without the `[]` of an array.
    pub(crate) kind: String,
    pub(crate) is_array: bool,
    pub(crate) versions: Versions,
    pub(crate) null: Versions,
    pub(crate) tag: Option<(u32, Versions)>,
    pub(crate) default: Option<String>,
    pub(crate) ignorable: bool,
    /// What a refusal copies from the request: the entries of an array (`a.b` for nested entries,
    /// `a|b` for one array after the other), or a field of an entry. Names, ids and partitions with
    /// the same field name are copied without this.
    pub(crate) of: Option<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Struct {
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
}

#[derive(Debug, Clone)]
pub(crate) struct Message {
    /// For example `ProduceRequest`.
    pub(crate) name: String,
    pub(crate) versions: Versions,
    pub(crate) flexible: Versions,
    /// The message itself, followed by its nested structs.
    pub(crate) structs: Vec<Struct>,
}

#[derive(Debug, Clone)]
pub(crate) struct Api {
    pub(crate) key: i16,
    pub(crate) name: String,
    pub(crate) request: Message,
    pub(crate) response: Message,
}

/// A record that a coordinator writes into its topic, with key and value.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// The type of the record. It comes before the key, as the version comes before the value.
    pub(crate) number: i16,
    pub(crate) key: Message,
    pub(crate) value: Message,
}

/// Parses the table of an API.
pub(crate) fn parse(text: &str) -> Api {
    let (key, name, [request, response]) = parse_pair(text);
    Api {
        key,
        name,
        request,
        response,
    }
}

/// Parses the table of a record.
pub(crate) fn parse_record(text: &str) -> Record {
    let (number, _, [key, value]) = parse_pair(text);
    Record { number, key, value }
}

/// Parses the number and name in the first line of a table, and its two messages.
fn parse_pair(text: &str) -> (i16, String, [Message; 2]) {
    let mut lines = text
        .lines()
        .filter(|line| !line.trim().is_empty())
        .peekable();
    let head: Vec<&str> = lines
        .next()
        .expect("a table has a head")
        .split_whitespace()
        .collect();
    let [_, key, name] = head.as_slice() else {
        panic!("expected `api KEY NAME` or `record TYPE NAME`: {head:?}")
    };
    let mut messages = Vec::new();
    while let Some(line) = lines.next() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [kind, versions, _, flexible] = words.as_slice() else {
            panic!("in {name}: {line}")
        };
        let suffix = match *kind {
            "request" => "Request",
            "response" => "Response",
            "key" => "Key",
            "value" => "Value",
            _ => panic!("in {name}: {line}"),
        };
        let mut message = Message {
            name: format!("{name}{suffix}"),
            versions: Versions::parse(versions),
            flexible: Versions::parse(flexible),
            structs: Vec::new(),
        };
        let mut body = Vec::new();
        while let Some(line) = lines.next_if(|line| line.starts_with(' ')) {
            body.push(line);
        }
        let own = message.name.clone();
        collect(own, &body, 2, &mut message.structs);
        messages.push(message);
    }
    let key = key.parse().expect("a key or type is a number");
    let pair = <[Message; 2]>::try_from(messages).expect("a table has two messages");
    (key, (*name).to_owned(), pair)
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Parses the struct whose lines are at `depth`, followed by its nested structs.
fn collect(name: String, lines: &[&str], depth: usize, structs: &mut Vec<Struct>) {
    let own = structs.len();
    structs.push(Struct {
        name,
        fields: Vec::new(),
    });
    let mut at = 0;
    while at < lines.len() {
        let line = lines[at];
        assert_eq!(indent(line), depth, "indentation of `{line}`");
        let below = lines[at + 1..]
            .iter()
            .take_while(|line| indent(line) > depth)
            .count();
        let inside = &lines[at + 1..at + 1 + below];
        at += 1 + below;
        if let Some(shared) = line.trim().strip_prefix("struct ") {
            let name = shared
                .split_whitespace()
                .next()
                .expect("a struct has a name");
            collect(name.to_owned(), inside, depth + 2, structs);
            continue;
        }
        let field = parse_field(line);
        if !inside.is_empty() {
            collect(field.kind.clone(), inside, depth + 2, structs);
        }
        structs[own].fields.push(field);
    }
}

fn parse_field(line: &str) -> Field {
    let mut words = line.split_whitespace();
    let mut next = || words.next();
    let name = next().expect("a field has a name").to_owned();
    let kind = next().unwrap_or_else(|| panic!("no type: {line}"));
    let versions = Versions::parse(next().unwrap_or_else(|| panic!("no versions: {line}")));
    let mut field = Field {
        name,
        kind: kind.trim_start_matches("[]").to_owned(),
        is_array: kind.starts_with("[]"),
        versions,
        null: Versions::NONE,
        tag: None,
        default: None,
        ignorable: false,
        of: None,
    };
    while let Some(word) = next() {
        let mut value = || next().unwrap_or_else(|| panic!("`{word}` needs a value: {line}"));
        match word {
            "null" => field.null = Versions::parse(value()),
            "tag" => {
                let number = value().parse().expect("a tag is a number");
                field.tag = Some((number, Versions::parse(value())));
            }
            "default" => field.default = Some(value().to_owned()),
            "ignorable" => field.ignorable = true,
            "of" => field.of = Some(value().to_owned()),
            _ => panic!("unknown word `{word}`: {line}"),
        }
    }
    field
}
