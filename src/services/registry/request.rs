//! Requests as the rules see them, and how their parameters and bodies are read.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use streambus_auth::text::{Charset, decode};
use streambus_schemas::{DEPENDENCIES_MAX, Format, Level, Policy, Reference, SchemaId};

use crate::error::{Code, Result, short};
use crate::record::{Mode, from_json, to_json};
use crate::state::Settings;

/// The most bytes of metadata, of a rule set, or of the settings in one request.
pub(crate) const ANNEX_BYTES_MAX: usize = 64 << 10;

/// One call of the REST API.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) action: Action,
    /// The subject, scope or prefix, with its context. For an id it says where to look.
    pub(crate) subject: String,
    pub(crate) options: Options,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// Its answer does not depend on the state.
    Fixed(String),
    ClusterId,
    List(Listing),
    ById(SchemaId, IdQuestion),
    OfSubject(SubjectQuestion),
    Config,
    Mode,
    Change(Change),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    Contexts,
    Subjects,
    Schemas,
}

#[derive(Debug)]
pub(crate) enum IdQuestion {
    Schema,
    Text,
    Subjects,
    Versions,
    Ids,
    Validate(Sample),
}

#[derive(Debug)]
pub(crate) enum SubjectQuestion {
    Versions,
    Version(VersionName),
    Text(VersionName),
    Referrers(VersionName),
    WithMetadata,
    Lookup(Draft),
    /// Against one version, or as a registration would.
    Check(Option<VersionName>, Draft),
    Validate(VersionName, Sample),
}

#[derive(Debug)]
pub(crate) enum Change {
    Register(Draft),
    DeleteSubject,
    DeleteVersion(VersionName),
    DeleteContext,
    /// A null removes a setting.
    SetConfig(Settings),
    DeleteConfig,
    SetMode(Mode),
    DeleteMode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VersionName {
    Latest,
    Number(i32),
}

impl VersionName {
    pub(crate) fn read(text: &str) -> Result<VersionName> {
        match text.parse() {
            _ if text.eq_ignore_ascii_case("latest") => Ok(VersionName::Latest),
            Ok(-1) => Ok(VersionName::Latest),
            Ok(number @ 1..) => Ok(VersionName::Number(number)),
            _ => Err(Code::InvalidVersion.because(format!(
                "The version {:?} is invalid: use a number from 1 to {}, or \"latest\"",
                short(text),
                i32::MAX
            ))),
        }
    }
}

/// The parameters of the query. Unknown ones are ignored, because clients send those of newer
/// registries.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are the API's flags")]
pub(crate) struct Options {
    pub(crate) deleted: bool,
    pub(crate) deleted_only: bool,
    pub(crate) latest_only: bool,
    pub(crate) normalize: bool,
    pub(crate) verbose: bool,
    /// Whether the reasons of a refusal could quote a subject that the caller may not read.
    pub(crate) hides_reasons: bool,
    pub(crate) permanent: bool,
    pub(crate) force: bool,
    pub(crate) default_to_global: bool,
    pub(crate) fetch_max_id: bool,
    /// Protobuf as a descriptor in base64.
    pub(crate) serialized: bool,
    pub(crate) offset: usize,
    pub(crate) limit: Option<usize>,
    pub(crate) subject: Option<String>,
    pub(crate) prefix: Option<String>,
    pub(crate) keys: Vec<String>,
    pub(crate) values: Vec<String>,
}

impl Options {
    pub(crate) fn read(query: &str) -> Result<Options> {
        let mut options = Options::default();
        for pair in query.split('&') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = unescaped(&value.replace('+', " "))?;
            let is_set = value.eq_ignore_ascii_case("true");
            // A negative number stands for none.
            let count = || match value.parse::<i64>() {
                Ok(number) => Ok(usize::try_from(number).ok()),
                Err(_) => Err(Code::BadRequest
                    .because(format!("{name}={:?} is not a whole number", short(&value)))),
            };
            match name {
                "deleted" => options.deleted = is_set,
                "deletedOnly" => options.deleted_only = is_set,
                "latestOnly" => options.latest_only = is_set,
                "normalize" => options.normalize = is_set,
                "verbose" => options.verbose = is_set,
                "permanent" => options.permanent = is_set,
                "force" => options.force = is_set,
                "defaultToGlobal" => options.default_to_global = is_set,
                "fetchMaxId" => options.fetch_max_id = is_set,
                "format" => options.serialized = value == "serialized",
                "offset" => options.offset = count()?.unwrap_or(0),
                "limit" => options.limit = count()?.filter(|limit| *limit > 0),
                "subject" => options.subject = Some(value),
                "subjectPrefix" => options.prefix = Some(value),
                "key" => options.keys.push(value),
                "value" => options.values.push(value),
                _ => {}
            }
        }
        Ok(options)
    }

    /// Whether a version is shown.
    pub(crate) fn shows(&self, is_deleted: bool) -> bool {
        if self.deleted_only {
            is_deleted
        } else {
            self.deleted || !is_deleted
        }
    }

    pub(crate) fn page<T>(&self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.offset).take(self.limit.unwrap_or(usize::MAX))
    }
}

/// A part of a URL without its percent escapes.
pub(crate) fn unescaped(text: &str) -> Result<String> {
    streambus_schemas::subjects::unescaped(text).ok_or_else(|| {
        Code::BadRequest.because(format!("{:?} is not percent-encoded UTF-8", short(text)))
    })
}

fn body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let text = decode(bytes, Charset::Utf8).map_err(|error| error.to_string());
    let parsed = text.and_then(|text| from_json(text.as_bytes()));
    parsed.map_err(|why| {
        Code::BadRequest.because(format!(
            "The body is not the JSON that this call takes: {}",
            short(&why)
        ))
    })
}

/// A schema as a client sends it.
#[derive(Debug, Clone)]
pub(crate) struct Draft {
    pub(crate) format: Format,
    /// `None` stands for the latest version, with other metadata or rules.
    pub(crate) text: Option<String>,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Value>,
    pub(crate) rule_set: Option<Value>,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with a schema")]
struct DraftMembers {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    id: Option<i32>,
    version: Option<i32>,
}

impl Draft {
    /// Its text, if that is a Protobuf descriptor in base64.
    pub(crate) fn descriptor(&self) -> Option<&str> {
        let text = self
            .text
            .as_deref()
            .filter(|_| self.format == Format::Protobuf);
        text.filter(|text| STANDARD.decode(text).is_ok())
    }

    pub(crate) fn read(bytes: &[u8]) -> Result<Draft> {
        let members: DraftMembers = body(bytes)?;
        let format = members.schema_type.filter(|name| !name.is_empty());
        let format = format
            .map(|name| short(&name).parse::<Format>())
            .transpose()
            .map_err(|error| error.to_string());
        let references = members.references.unwrap_or_default();
        if references.len() > DEPENDENCIES_MAX {
            let count = references.len();
            let message =
                format!("The schema has {count} references, and may have {DEPENDENCIES_MAX}");
            return Err(Code::TooLarge.because(message));
        }
        Ok(Draft {
            format: format
                .map_err(|why| Code::InvalidSchema.because(why))?
                .unwrap_or_default(),
            text: members.schema.filter(|text| !text.trim().is_empty()),
            references,
            metadata: members.metadata.map(metadata).transpose()?,
            rule_set: members.rule_set.map(rule_set).transpose()?,
            // Clients write none as -1 or 0.
            id: members.id.filter(|id| *id > 0),
            version: members.version.filter(|version| *version > 0),
        })
    }
}

/// An object without the members that say nothing. Clients differ in whether they send those.
fn annex(name: &str, value: Value, code: Code) -> Result<Settings> {
    let bytes = to_json(&value).len();
    if bytes > ANNEX_BYTES_MAX {
        let message = format!("{name} has {bytes} bytes, and may have {ANNEX_BYTES_MAX}");
        return Err(Code::TooLarge.because(message));
    }
    let Value::Object(mut members) = value else {
        return Err(code.because(format!("{name} must be an object")));
    };
    members.retain(|_, value| match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        _ => true,
    });
    Ok(members)
}

fn is_texts(value: &Value) -> bool {
    value
        .as_array()
        .is_some_and(|all| all.iter().all(Value::is_string))
}

/// Other registries could not read a record with other types in it.
fn metadata(value: Value) -> Result<Value> {
    let members = annex("metadata", value, Code::InvalidSchema)?;
    let is_map_of = |value: &Value, is_good: fn(&Value) -> bool| {
        value
            .as_object()
            .is_some_and(|all| all.values().all(is_good))
    };
    let is_good = members.iter().all(|(name, value)| match name.as_str() {
        "properties" => is_map_of(value, Value::is_string),
        "tags" => is_map_of(value, is_texts),
        "sensitive" => is_texts(value),
        _ => true,
    });
    if !is_good {
        let message = "In metadata, properties must map names to texts, tags must map paths to lists of texts, and sensitive must be a list of texts";
        return Err(Code::InvalidSchema.because(message));
    }
    Ok(members.into())
}

fn rule_set(value: Value) -> Result<Value> {
    let members = annex("ruleSet", value, Code::InvalidRuleSet)?;
    let has_names = |rules: &Vec<Value>| rules.iter().all(|rule| rule["name"].is_string());
    for (name, rules) in &members {
        if name.ends_with("Rules") && !rules.as_array().is_some_and(has_names) {
            let message = format!("{} must be a list of rules, each with a name", short(name));
            return Err(Code::InvalidRuleSet.because(message));
        }
    }
    Ok(members.into())
}

/// The settings in a request, by their names in the topic.
pub(crate) fn read_settings(bytes: &[u8]) -> Result<Settings> {
    let mut settings = Settings::new();
    for (name, value) in body::<Settings>(bytes)? {
        let text = || {
            let text = value.as_str().filter(|text| text.len() <= ANNEX_BYTES_MAX);
            text.ok_or_else(|| Code::BadRequest.because(format!("{name} must be a short text")))
        };
        let invalid = |why: String| Code::InvalidLevel.because(why);
        let checked = match name.as_str() {
            // Clients send null for what they do not change.
            _ if value.is_null() => continue,
            // Some clients use the name of the answer.
            "compatibility" | "compatibilityLevel" => {
                let level = short(text()?)
                    .parse::<Level>()
                    .map_err(|why| invalid(why.to_string()))?;
                settings.insert("compatibilityLevel".to_owned(), level.name().into());
                continue;
            }
            "compatibilityPolicy" => short(text()?)
                .parse::<Policy>()
                .map_err(|why| invalid(why.to_string()))?
                .name()
                .into(),
            "alias" | "compatibilityGroup" => Some(text()?).filter(|it| !it.is_empty()).into(),
            "normalize" | "validateFields" | "validateRules" | "validateNewSchemas" => {
                let wrong = || Code::BadRequest.because(format!("{name} must be true or false"));
                value.as_bool().ok_or_else(wrong)?.into()
            }
            "defaultMetadata" | "overrideMetadata" => metadata(value)?,
            "defaultRuleSet" | "overrideRuleSet" => rule_set(value)?,
            _ => continue,
        };
        settings.insert(name, checked);
    }
    Ok(settings)
}

pub(crate) fn read_mode(bytes: &[u8]) -> Result<Mode> {
    let members: Settings = body(bytes)?;
    let name = members
        .get("mode")
        .and_then(Value::as_str)
        .unwrap_or_default();
    serde_json::from_value(name.to_ascii_uppercase().into()).map_err(|_| {
        Code::InvalidMode.because(format!(
            "The mode {:?} is invalid: use READWRITE, READONLY, READONLY_OVERRIDE or IMPORT",
            short(name)
        ))
    })
}

/// A message to validate.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) data: SampleData,
    /// The name of a Protobuf message.
    pub(crate) message_type: Option<String>,
}

#[derive(Debug)]
pub(crate) enum SampleData {
    Json(String),
    /// The bytes of a record's key or value, which begin with an id.
    Framed(Vec<u8>),
    /// The same without the id.
    Bare(Vec<u8>),
}

impl Sample {
    pub(crate) fn read(bytes: &[u8]) -> Result<Sample> {
        let members: Settings = body(bytes)?;
        let given = ["message", "json", "base64"].map(|name| members.get(name));
        let data = match given {
            [Some(message), None, None] => SampleData::Json(to_json(message)),
            [None, Some(Value::String(text)), None] => SampleData::Json(text.clone()),
            [None, None, Some(Value::String(text))] => {
                let wrong = |why| Code::BadRequest.because(format!("base64 is invalid: {why}"));
                let bytes = STANDARD.decode(text).map_err(wrong)?;
                match members.get("framed") {
                    Some(Value::Bool(false)) => SampleData::Bare(bytes),
                    _ => SampleData::Framed(bytes),
                }
            }
            _ => {
                let message = "Give one of message (any JSON), json (JSON as a text) and base64 (a record's bytes)";
                return Err(Code::BadRequest.because(message));
            }
        };
        let message_type = members.get("messageType").and_then(Value::as_str);
        Ok(Sample {
            data,
            message_type: message_type.map(str::to_owned),
        })
    }
}
