//! From a method and a path to a request.

use serde_json::json;
use streambus_schemas::{Format, SchemaId};

use crate::error::{Code, RegistryError, Result, short};
use crate::record::to_json;
use crate::request::{
    Action, Change, Draft, IdQuestion, Listing, Options, Request, Sample, SubjectQuestion,
    VersionName, read_mode, read_settings, unescaped,
};
use crate::subject::{ANY_CONTEXT, DEFAULT_CONTEXT, qualified};

/// More than the longest path has, with a context in front.
const SEGMENTS_MAX: usize = 9;

/// The context that a base URL names, and the rest of the path.
fn segments<'a, 'b>(all: &'b [&'a str]) -> (Option<&'a str>, &'b [&'a str]) {
    match all {
        ["contexts", context, rest @ ..] if !rest.is_empty() => (Some(context), rest),
        all => (None, all),
    }
}

fn split(path: &str) -> Vec<&str> {
    path.trim_matches('/').splitn(SEGMENTS_MAX, '/').collect()
}

/// Whether a request may change something. Look-ups and checks are sent with POST too.
pub(crate) fn is_change(method: &str, path: &str) -> bool {
    let decoded: Vec<_> = split(path)
        .into_iter()
        .map(|part| unescaped(part).unwrap_or_default())
        .collect();
    let all: Vec<&str> = decoded.iter().map(String::as_str).collect();
    match method {
        "GET" | "HEAD" | "OPTIONS" => false,
        "POST" => matches!(segments(&all).1, ["subjects", _, "versions"]),
        _ => true,
    }
}

/// A context as a path spells it: `x`, `.x` or `:.x:`.
fn context_name(text: &str) -> String {
    let text = text.trim_matches(':');
    format!(".{}", text.strip_prefix('.').unwrap_or(text))
}

/// Reads a request. `path` is relative to the registry's root.
pub(crate) fn read(method: &str, path: &str, query: &str, body: &[u8]) -> Result<Request> {
    let decoded = split(path)
        .into_iter()
        .map(unescaped)
        .collect::<Result<Vec<_>>>()?;
    let all: Vec<&str> = decoded.iter().map(String::as_str).collect();
    let (base, rest) = segments(&all);
    let context = base.map_or_else(|| DEFAULT_CONTEXT.to_owned(), context_name);
    let method = if method == "HEAD" { "GET" } else { method };
    let options = Options::read(query)?;
    let Some(action) = action(method, rest, body)? else {
        return Err(unknown(method, rest, path));
    };
    let name = match (&action, rest) {
        (Action::List(Listing::Contexts), _) => ANY_CONTEXT,
        (Action::List(listing), _) => match options.prefix.as_deref() {
            Some(prefix) => prefix,
            None if *listing == Listing::Subjects && base.is_none() => ANY_CONTEXT,
            None => "",
        },
        (Action::ById(..), _) => options.subject.as_deref().unwrap_or_default(),
        (_, ["contexts", name]) => &format!(":{}:", context_name(name)),
        (_, ["subjects" | "config" | "mode", name, ..] | ["compatibility", _, name, ..]) => *name,
        _ => "",
    };
    let subject = match name.strip_prefix(ANY_CONTEXT) {
        Some(_) if base.is_none() => name.to_owned(),
        rest => qualified(&context, rest.unwrap_or(name)),
    };
    Ok(Request {
        action,
        subject,
        options,
    })
}

fn unknown(method: &str, segments: &[&str], path: &str) -> RegistryError {
    let takes = |other: &&str| !matches!(action(other, segments, b""), Ok(None));
    let others: Vec<&str> = ["GET", "POST", "PUT", "DELETE"]
        .into_iter()
        .filter(takes)
        .collect();
    let path = short(path);
    if others.is_empty() {
        return Code::NoSuchPath
            .because(format!("The registry has no path {path:?}; try /subjects"));
    }
    let others = others.join(" or ");
    let method = short(method);
    Code::WrongMethod.because(format!("{path:?} takes {others}, not {method}"))
}

fn action(method: &str, segments: &[&str], body: &[u8]) -> Result<Option<Action>> {
    let fixed = |value: serde_json::Value| Action::Fixed(value.to_string());
    Ok(Some(match (method, segments) {
        ("GET" | "POST", [""]) | ("GET", ["status", "ready"]) => fixed(json!({})),
        // Such as the name that a script has left out.
        _ if segments.contains(&"") => return Ok(None),
        ("GET", ["schemas", "types"]) => Action::Fixed(to_json(&Format::ALL)),
        // Serializers ask whether a topic is tied to a subject. None is.
        ("GET", ["associations", "resources" | "subjects", ..]) => fixed(json!([])),
        ("GET", ["v1", "metadata", "version"]) => {
            fixed(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))
        }
        ("GET", ["v1", "metadata", "id"]) => Action::ClusterId,
        ("GET", ["contexts"]) => Action::List(Listing::Contexts),
        ("GET", ["subjects"]) => Action::List(Listing::Subjects),
        ("GET", ["schemas"]) => Action::List(Listing::Schemas),
        (_, ["schemas", kind @ ("ids" | "guids"), id, rest @ ..]) => {
            return by_id(method, (kind, id), rest, body);
        }
        ("GET", ["config"] | ["config", _]) => Action::Config,
        ("GET", ["mode"] | ["mode", _]) => Action::Mode,
        _ => {
            return Ok(match change(method, segments, body)? {
                Some(change) => Some(Action::Change(change)),
                None => of_subject(method, segments, body)?.map(Action::OfSubject),
            });
        }
    }))
}

fn by_id(
    method: &str,
    (kind, id): (&str, &str),
    rest: &[&str],
    body: &[u8],
) -> Result<Option<Action>> {
    let question = match (method, rest) {
        ("GET", []) => IdQuestion::Schema,
        ("GET", ["schema"]) => IdQuestion::Text,
        ("GET", ["subjects"]) => IdQuestion::Subjects,
        ("GET", ["versions"]) => IdQuestion::Versions,
        ("GET", ["ids"]) if kind == "guids" => IdQuestion::Ids,
        ("POST", ["validate"]) => IdQuestion::Validate(Sample::read(body)?),
        _ => return Ok(None),
    };
    let read = match kind {
        "ids" => id.parse().ok().map(SchemaId::Number),
        _ => id.parse().ok().map(SchemaId::Guid),
    };
    let wrong = || Code::NoSchema.because(format!("Schema {:?} not found", short(id)));
    Ok(Some(Action::ById(read.ok_or_else(wrong)?, question)))
}

fn change(method: &str, segments: &[&str], body: &[u8]) -> Result<Option<Change>> {
    Ok(Some(match (method, segments) {
        ("POST", ["subjects", _, "versions"]) => Change::Register(Draft::read(body)?),
        ("DELETE", ["subjects", _]) => Change::DeleteSubject,
        ("DELETE", ["subjects", _, "versions", version]) => {
            Change::DeleteVersion(VersionName::read(version)?)
        }
        ("DELETE", ["contexts", _]) => Change::DeleteContext,
        ("PUT", ["config"] | ["config", _]) => Change::SetConfig(read_settings(body)?),
        ("DELETE", ["config"] | ["config", _]) => Change::DeleteConfig,
        ("PUT", ["mode"] | ["mode", _]) => Change::SetMode(read_mode(body)?),
        ("DELETE", ["mode"] | ["mode", _]) => Change::DeleteMode,
        _ => return Ok(None),
    }))
}

fn of_subject(method: &str, segments: &[&str], body: &[u8]) -> Result<Option<SubjectQuestion>> {
    let version = VersionName::read;
    Ok(Some(match (method, segments) {
        ("POST", ["subjects", _]) => SubjectQuestion::Lookup(Draft::read(body)?),
        ("GET", ["subjects", _, "metadata"]) => SubjectQuestion::WithMetadata,
        ("GET", ["subjects", _, "versions"]) => SubjectQuestion::Versions,
        (_, ["subjects", _, "versions", name, rest @ ..]) => match (method, rest) {
            ("GET", []) => SubjectQuestion::Version(version(name)?),
            ("GET", ["schema"]) => SubjectQuestion::Text(version(name)?),
            ("GET", ["referencedby"]) => SubjectQuestion::Referrers(version(name)?),
            ("POST", ["validate"]) => {
                SubjectQuestion::Validate(version(name)?, Sample::read(body)?)
            }
            _ => return Ok(None),
        },
        ("POST", ["compatibility", "subjects", _, "versions"]) => {
            SubjectQuestion::Check(None, Draft::read(body)?)
        }
        ("POST", ["compatibility", "subjects", _, "versions", name]) => {
            SubjectQuestion::Check(Some(version(name)?), Draft::read(body)?)
        }
        _ => return Ok(None),
    }))
}
