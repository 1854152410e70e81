//! The answers to requests that change nothing.

use std::collections::{BTreeSet, HashSet};

use serde::Serialize;
use serde_json::{Value, json};
use streambus_proto::inserted::Inserted;
use streambus_schemas::{DataError, Format, Framed, SchemaId};

use super::register::{Candidate, check};
use super::settings::{get_config, get_mode};
use super::{find_version, no_subject, parsed, version_view};
use crate::error::{Code, Result};
use crate::record::{Content, SchemaView, to_json};
use crate::request::{
    Action, IdQuestion, Listing, Options, Request, Sample, SampleData, SubjectQuestion,
};
use crate::state::{State, Version};
use crate::subject::{self, DEFAULT_CONTEXT, context_of};

/// The most schemas in one list, as in Confluent's registry.
const LISTED_MAX: usize = 1_000;
/// A list of schemas ends after this many bytes.
const LISTED_BYTES_MAX: usize = 32 << 20;

/// The subjects that a list may show. `None` stands for all.
#[derive(Debug, Default)]
pub(crate) struct Visible(pub(crate) Option<HashSet<String>>);

impl Visible {
    fn has(&self, subject: &str) -> bool {
        self.0.as_ref().is_none_or(|names| names.contains(subject))
    }
}

/// The contexts and numbers that an id stands for. The first one answers a look-up.
///
/// Each context counts from 1, so a number needs the `hint` of the client: a context, or a subject
/// that it uses the id with. A bare subject may be in any context.
pub(crate) fn locate<'a>(state: &'a State, id: SchemaId, hint: &'a str) -> Vec<(&'a str, i32)> {
    let contexts = || state.contexts().map(|(name, _)| name);
    let id = match id {
        SchemaId::Number(id) => id,
        SchemaId::Guid(guid) => {
            let ids = contexts().flat_map(|name| state.ids(name, guid).map(move |id| (name, id)));
            return ids.collect();
        }
    };
    let (home, name) = subject::split(hint);
    let is_bare = home == DEFAULT_CONTEXT && !name.is_empty();
    let by_subject = is_bare.then(|| contexts().find(|context| is_used(state, context, id, name)));
    let context = by_subject.flatten().unwrap_or(home);
    Vec::from_iter(state.content(context, id).map(|_| (context, id)))
}

fn is_used(state: &State, context: &str, id: i32, name: &str) -> bool {
    let mut versions = state.versions(&subject::qualified(context, name));
    versions.any(|(_, version)| version.id == id)
}

/// Whether only a hard delete could change the answer, so that the state need not be the latest.
pub(crate) fn is_settled(state: &State, request: &Request) -> bool {
    let Action::ById(id, IdQuestion::Schema | IdQuestion::Text) = request.action else {
        return false;
    };
    let (home, name) = subject::split(&request.subject);
    !request.options.fetch_max_id
        && match id {
            SchemaId::Guid(_) => !locate(state, id, "").is_empty(),
            SchemaId::Number(id) if home == DEFAULT_CONTEXT && !name.is_empty() => {
                is_used(state, home, id, name)
            }
            SchemaId::Number(id) => state.content(home, id).is_some(),
        }
}

/// Answers a request that changes nothing.
pub(crate) fn answer(state: &State, request: &Request, visible: &Visible) -> Result<String> {
    let subject = &*request.subject;
    let options = &request.options;
    match &request.action {
        Action::Fixed(answer) => Ok(answer.clone()),
        Action::List(listing) => Ok(list(state, *listing, request, visible)),
        Action::ById(id, question) => by_id(state, *id, question, request, visible),
        Action::OfSubject(question) => of_subject(state, subject, question, options, visible),
        Action::Config => get_config(state, subject, options.default_to_global),
        Action::Mode => get_mode(state, subject, options.default_to_global),
        Action::ClusterId | Action::Change(_) => unreachable!("the state does not answer these"),
    }
}

fn json_list(items: impl Iterator<Item = impl Serialize>) -> String {
    to_json(&items.collect::<Vec<_>>())
}

fn list(state: &State, listing: Listing, request: &Request, visible: &Visible) -> String {
    let options = &request.options;
    let subjects = state
        .subjects(&request.subject)
        .filter(|name| visible.has(name));
    match listing {
        Listing::Contexts => {
            let mut names = BTreeSet::from([DEFAULT_CONTEXT]);
            if visible.0.is_some() {
                names.extend(subjects.map(context_of));
            } else {
                let all = state.contexts().map(|(name, _)| name);
                names.extend(all.filter(|name| state.has_context(name)));
            }
            json_list(options.page(names.into_iter()))
        }
        Listing::Subjects => {
            let shown =
                subjects.filter(|name| options.shows(state.live_versions(name).next().is_none()));
            json_list(options.page(shown))
        }
        Listing::Schemas => {
            let all = subjects.flat_map(|name| {
                let shown = || {
                    state
                        .versions(name)
                        .filter(|(_, it)| options.shows(it.is_deleted))
                };
                let latest = shown().next_back().filter(|_| options.latest_only);
                let first = latest.map_or(i32::MIN, |(number, _)| number);
                let shown = shown().filter(move |(number, _)| *number >= first);
                shown.map(move |(number, version)| (name, number, version))
            });
            let mut views = Vec::new();
            let mut bytes = 0;
            for (name, number, version) in options.page(all).take(LISTED_MAX) {
                let view = to_json(&version_view(name, number, version));
                bytes += view.len();
                views.push(view);
                if bytes > LISTED_BYTES_MAX {
                    break;
                }
            }
            format!("[{}]", views.join(","))
        }
    }
}

/// A stored schema with its place.
#[derive(Clone, Copy)]
struct Located<'a> {
    state: &'a State,
    context: &'a str,
    id: i32,
    content: &'a Content,
}

impl<'a> Located<'a> {
    fn of(state: &'a State, subject: &'a str, version: &'a Version) -> Located<'a> {
        Located {
            state,
            context: context_of(subject),
            id: version.id,
            content: &version.content,
        }
    }

    /// The view, with the schema in the form that the client has asked for.
    fn formatted<'v>(self, mut view: SchemaView<'v>, options: &Options) -> Result<SchemaView<'v>> {
        if options.serialized && self.content.format == Format::Protobuf {
            let schema = parsed(self.state, self.context, self.id, self.content)?;
            view.schema = schema.serialized().map_or(view.schema, Into::into);
        }
        Ok(view)
    }

    fn text(self, options: &Options) -> Result<String> {
        Ok(self
            .formatted(self.content.view(), options)?
            .schema
            .into_owned())
    }

    fn validate(self, sample: &Sample) -> Result<String> {
        let schema = parsed(self.state, self.context, self.id, self.content)?;
        let message = sample
            .message_type
            .as_deref()
            .map(|name| schema.message_indexes(name));
        let message = message
            .transpose()
            .map_err(|why| Code::BadRequest.because(why.to_string()))?;
        let message = message.unwrap_or_default();
        let checked = match &sample.data {
            SampleData::Json(text) => schema.encode(&message, text).map(drop),
            SampleData::Bare(bytes) => schema.validate(&message, bytes),
            SampleData::Framed(bytes) => Framed::split(bytes, None).and_then(|framed| {
                if [SchemaId::Number(self.id), SchemaId::Guid(self.content.guid)]
                    .contains(&framed.id)
                {
                    return schema.validate_framed(&framed);
                }
                Err(DataError {
                    path: String::new(),
                    reason: format!(
                        "the message names the schema {}, not {}",
                        framed.id, self.id
                    ),
                })
            }),
        };
        let messages = Vec::from_iter(checked.err().map(|why| why.to_string()));
        Ok(
            json!({"is_valid": messages.is_empty(), "id": self.id, "messages": messages})
                .to_string(),
        )
    }
}

fn by_id(
    state: &State,
    id: SchemaId,
    question: &IdQuestion,
    request: &Request,
    visible: &Visible,
) -> Result<String> {
    let options = &request.options;
    let places = locate(state, id, &request.subject);
    let found = places.first().and_then(|&(context, id)| {
        let content = state.content(context, id)?;
        Some(Located {
            state,
            context,
            id,
            content,
        })
    });
    let found = found.ok_or_else(|| Code::NoSchema.because(format!("Schema {id} not found")))?;
    let uses = places
        .iter()
        .flat_map(|(context, id)| state.uses(context, *id));
    let uses =
        uses.filter(|(name, _, version)| visible.has(name) && options.shows(version.is_deleted));
    Ok(match question {
        IdQuestion::Schema => {
            let mut view = found.formatted(found.content.view(), options)?;
            let context = state
                .context(found.context)
                .filter(|_| options.fetch_max_id);
            view.max_id = context.map(|context| context.highest_id);
            to_json(&view)
        }
        IdQuestion::Text => found.text(options)?,
        IdQuestion::Subjects => {
            let names: BTreeSet<&str> = uses.map(|(name, ..)| name).inserted();
            json_list(options.page(names.into_iter()))
        }
        IdQuestion::Versions => {
            let all = uses.map(|(name, number, _)| json!({"subject": name, "version": number}));
            json_list(options.page(all))
        }
        IdQuestion::Ids => {
            let is_seen =
                |(context, id): &&(&str, i32)| state.uses(context, *id).any(|it| visible.has(it.0));
            let all = places.iter().filter(is_seen);
            json_list(all.map(|(context, id)| json!({"context": context, "id": id})))
        }
        IdQuestion::Validate(sample) => found.validate(sample)?,
    })
}

fn of_subject(
    state: &State,
    subject: &str,
    question: &SubjectQuestion,
    options: &Options,
    visible: &Visible,
) -> Result<String> {
    let find = |name| find_version(state, subject, name, options.deleted);
    let mut shown = state
        .versions(subject)
        .filter(|(_, it)| options.shows(it.is_deleted))
        .peekable();
    let no_schema = || Code::NoSchema.because("Schema not found");
    let (number, version) = match question {
        SubjectQuestion::Check(against, draft) => {
            return check(state, subject, *against, draft, options);
        }
        _ if shown.peek().is_none() => return Err(no_subject(subject)),
        SubjectQuestion::Versions => {
            return Ok(json_list(options.page(shown.map(|(number, _)| number))));
        }
        SubjectQuestion::Text(name) => {
            return Located::of(state, subject, find(*name)?.1).text(options);
        }
        SubjectQuestion::Validate(name, sample) => {
            return Located::of(state, subject, find(*name)?.1).validate(sample);
        }
        SubjectQuestion::Referrers(name) => {
            let all = state.referrers(subject, find(*name)?.0).into_iter();
            let all = all.filter(|(name, it)| visible.has(name) && options.shows(it.is_deleted));
            let ids: BTreeSet<i32> = all.map(|(_, it)| it.id).inserted();
            return Ok(json_list(options.page(ids.into_iter())));
        }
        SubjectQuestion::Version(name) => find(*name)?,
        SubjectQuestion::WithMetadata => {
            let found = shown.rfind(|(_, version)| {
                let metadata = version.content.metadata.as_ref().unwrap_or(&Value::Null);
                let mut wanted = options.keys.iter().zip(&options.values);
                wanted.all(|(key, value)| metadata["properties"][key] == *value)
            });
            found.ok_or_else(no_schema)?
        }
        SubjectQuestion::Lookup(draft) => {
            let candidate = Candidate::new(state, subject, draft, options, false)?;
            let live = candidate.find(|_, version| !version.is_deleted);
            let any = || candidate.find(|_, version| version.is_deleted && options.deleted);
            live.or_else(any).ok_or_else(no_schema)?
        }
    };
    let view = version_view(subject, number, version);
    Ok(to_json(
        &Located::of(state, subject, version).formatted(view, options)?,
    ))
}
