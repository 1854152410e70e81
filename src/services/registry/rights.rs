//! Which rights a request needs. The broker decides them by its ACLs, and writes the audit log.

use std::collections::{BTreeSet, HashSet};
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use streambus_client::driver::{AsyncClient, InProcess};
use streambus_client::error::ClientError;
use streambus_client::request::{Reply, Request as KafkaRequest};
use streambus_proto::acl::AclOperation;
use streambus_proto::in_process::Caller;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::{AuthorizeSubjectsRequest, LogSubjectChangeRequest};
use tokio::sync::Semaphore;

use crate::error::{Code, RegistryError, Result, short};
use crate::record::Content;
use crate::relatives::{compared, referenced, referrers};
use crate::replica::connect;
use crate::request::{Action, Change, Draft, IdQuestion, Listing, Request, SubjectQuestion};
use crate::rules::{Visible, find_version, locate};
use crate::state::State;
use crate::subject::{context_of, qualified};

/// The most connections to the broker. Further requests wait.
const CLIENTS_MAX: usize = 4;
/// The most subjects in one question. With the longest names it has a megabyte.
const ASKED_AT_ONCE: usize = 1_000;

/// What a request asks of its caller. The empty subject stands for the cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    /// Each operation must be allowed on one of its subjects.
    pub(crate) required: Vec<(AclOperation, Vec<String>)>,
    /// The answer shows only those of these subjects on which the operation is allowed.
    pub(crate) listed: Option<(AclOperation, Vec<String>)>,
}

impl Needs {
    /// Also ties a request for an id to the context in which it was found, so that it reads the
    /// schema whose rights were checked.
    pub(crate) fn of(state: &State, request: &mut Request) -> Result<Needs> {
        let mut needs = Needs::of_subject(state, request)?;
        let subject = &*request.subject;
        // Samples would reveal a schema field by field, even without a reason in the answer.
        let mut require = |content: &Content| {
            let names = referenced(state, context_of(subject), &content.references);
            needs.required.extend(
                names
                    .into_iter()
                    .map(|name| (AclOperation::Read, vec![name])),
            );
        };
        match &request.action {
            Action::ById(id, IdQuestion::Validate(_)) => {
                let place = locate(state, *id, subject).first().copied();
                if let Some(content) = place.and_then(|(context, id)| state.content(context, id)) {
                    require(content);
                }
            }
            Action::OfSubject(SubjectQuestion::Validate(name, _)) => {
                if let Ok((_, version)) =
                    find_version(state, subject, *name, request.options.deleted)
                {
                    require(&version.content);
                }
            }
            Action::OfSubject(SubjectQuestion::Check(_, draft))
            | Action::Change(Change::Register(draft)) => {
                needs.listed = Some((
                    AclOperation::Read,
                    compared(state, subject, &draft.references),
                ));
            }
            Action::OfSubject(SubjectQuestion::Referrers(_))
            | Action::Change(Change::DeleteSubject | Change::DeleteVersion(_)) => {
                needs.listed = Some((AclOperation::Read, referrers(state, subject)));
            }
            _ => {}
        }
        Ok(needs)
    }

    /// What it needs of the subjects that it names itself.
    fn of_subject(state: &State, request: &mut Request) -> Result<Needs> {
        use AclOperation::{AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let subject = request.subject.clone();
        let one = |operation| vec![(operation, vec![subject.clone()])];
        // Errors and checks would reveal a schema that the draft refers to.
        let with_references = |operation, draft: &Draft| {
            let names = draft
                .references
                .iter()
                .map(|it| qualified(context_of(&subject), &it.subject));
            let names: BTreeSet<String> = names.inserted();
            let mut required = one(operation);
            required.extend(names.into_iter().map(|name| (Read, vec![name])));
            required
        };
        let mut listed = None;
        let required = match &request.action {
            Action::Config | Action::Mode if !subject.is_empty() => one(DescribeConfigs),
            Action::Fixed(_) | Action::ClusterId | Action::Config | Action::Mode => Vec::new(),
            Action::List(listing) => {
                let operation = if *listing == Listing::Schemas {
                    Read
                } else {
                    Describe
                };
                listed = Some((
                    operation,
                    state.subjects(&subject).map(str::to_owned).collect(),
                ));
                Vec::new()
            }
            Action::ById(id, question) => {
                let places = locate(state, *id, &subject);
                let missing = || Code::NoSchema.because(format!("Schema {id} not found"));
                let (context, first) = *places.first().ok_or_else(missing)?;
                let schema = state.content(context, first).ok_or_else(missing)?;
                let uses = places
                    .iter()
                    .flat_map(|(context, id)| state.uses(context, *id));
                let uses = uses.filter(|(.., version)| version.content.equals(schema));
                let mut names: Vec<String> = uses.map(|(name, ..)| name.to_owned()).collect();
                names.dedup();
                if matches!(
                    question,
                    IdQuestion::Subjects | IdQuestion::Versions | IdQuestion::Ids
                ) {
                    listed = Some((Describe, names.clone()));
                }
                request.subject = qualified(context, "");
                vec![(Read, names)]
            }
            Action::OfSubject(SubjectQuestion::Versions) => one(Describe),
            Action::OfSubject(
                SubjectQuestion::Lookup(draft) | SubjectQuestion::Check(_, draft),
            ) => with_references(Read, draft),
            Action::OfSubject(_) => one(Read),
            Action::Change(Change::Register(draft)) => {
                let mut required = with_references(Write, draft);
                // All subjects of a context share its ids, so a high one could use them up.
                if draft.id.is_some() {
                    required.push((AlterConfigs, vec![qualified(context_of(&subject), "")]));
                }
                // Its answer has the text of the latest version.
                if draft.text.is_none() {
                    required.extend(one(Read));
                }
                required
            }
            Action::Change(
                Change::DeleteSubject | Change::DeleteVersion(_) | Change::DeleteContext,
            ) => one(Delete),
            Action::Change(_) => one(AlterConfigs),
        };
        Ok(Needs { required, listed })
    }
}

/// The way to the broker's authorizer and audit log.
pub(crate) struct Rights {
    transport: InProcess,
    idle: Mutex<Vec<AsyncClient>>,
    places: Semaphore,
}

fn undecided(error: &ClientError) -> RegistryError {
    Code::Store.because(format!(
        "The rights cannot be checked ({error}); the node does not serve yet, or its audit log is behind"
    ))
}

impl Rights {
    pub(crate) fn new(transport: InProcess) -> Rights {
        Rights {
            transport,
            idle: Mutex::default(),
            places: Semaphore::new(CLIENTS_MAX),
        }
    }

    async fn call<R: KafkaRequest>(&self, request: &R) -> Result<Reply<R>, ClientError> {
        let _place = self.places.acquire().await;
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let known = idle().pop();
        // The broker closes a connection that was idle for long.
        if let Some(mut client) = known
            && let Ok(reply) = Box::pin(client.call(None, request)).await
        {
            idle().push(client);
            return Ok(reply);
        }
        let mut client = connect(&self.transport).await?;
        let reply = Box::pin(client.call(None, request)).await?;
        idle().push(client);
        Ok(reply)
    }

    /// The subjects on which the caller has a right. Unless `is_quiet`, the broker counts and logs
    /// its decisions.
    async fn allowed(
        &self,
        caller: &Caller,
        (operation, subjects): (AclOperation, &[String]),
        is_quiet: bool,
    ) -> Result<Vec<String>, ClientError> {
        // Another service of the node may see whether a subject exists, and nothing of its schemas.
        if caller.principal.is_service() && operation == AclOperation::Describe {
            return Ok(subjects.to_vec());
        }
        let mut allowed = Vec::new();
        for some in subjects.chunks(ASKED_AT_ONCE) {
            let mut names = Vec::new();
            for name in some {
                names.push(name.as_str().into());
            }
            let request = AuthorizeSubjectsRequest {
                user: caller.principal.name().into(),
                address: caller.address.to_string().into(),
                port: caller.port.into(),
                operation: operation.code(),
                is_quiet,
                subjects: names.into(),
            };
            let reply = self.call(&request).await?;
            let answer = reply.read()?;
            ClientError::check("the authorizer", answer.error_code, None)?;
            for place in &answer.allowed {
                allowed.extend(
                    usize::try_from(place)
                        .ok()
                        .and_then(|at| some.get(at))
                        .cloned(),
                );
            }
        }
        Ok(allowed)
    }

    /// Refuses a caller who lacks a right. Returns what the answer may list.
    pub(crate) async fn check(&self, caller: &Caller, needs: Needs) -> Result<Visible> {
        let ask = |operation, subjects: Vec<String>, is_quiet| async move {
            let allowed = self.allowed(caller, (operation, &subjects), is_quiet).await;
            allowed.map_err(|error| undecided(&error))
        };
        for (operation, mut subjects) in needs.required {
            if subjects.len() > 1 {
                let allowed = ask(operation, subjects.clone(), true).await?;
                subjects.splice(..0, allowed);
                subjects.truncate(1);
            }
            let is_cluster = subjects.iter().any(String::is_empty);
            if ask(operation, subjects, false).await?.is_empty() {
                // The subject of an id is not named, because the caller may not know it.
                let what = if is_cluster {
                    "the cluster"
                } else {
                    "the subject, on its context, or on a subject that it refers to"
                };
                return Err(Code::Denied.because(format!(
                    "{} lacks the right to {} on {what}; the audit log names it, and `streambus acl explain` shows why",
                    short(&caller.principal.to_string()),
                    operation.as_str()
                )));
            }
        }
        let Some((operation, subjects)) = needs.listed else {
            return Ok(Visible(None));
        };
        let allowed = ask(operation, subjects, true).await?;
        Ok(Visible(Some(HashSet::from_iter(allowed))))
    }

    /// Has the broker log how a change has ended.
    pub(crate) async fn log(&self, caller: &Caller, request: &Request, outcome: &Result<String>) {
        let Action::Change(change) = &request.action else {
            return;
        };
        let answer = outcome
            .as_ref()
            .ok()
            .and_then(|text| serde_json::from_str(text).ok());
        let (action, details) = described(change, request, &answer.unwrap_or(Value::Null));
        let (result, error) = match outcome {
            Ok(_) => ("success", None),
            Err(error) if error.code == Code::Timeout => ("unknown", None),
            Err(error) => ("failure", Some(error.code.number().to_string().into())),
        };
        let event = LogSubjectChangeRequest {
            user: caller.principal.name().into(),
            address: caller.address.to_string().into(),
            port: caller.port.into(),
            action: action.into(),
            subject: request.subject.as_str().into(),
            result: result.into(),
            error,
            details: details.to_string().into(),
        };
        let reply = self.call(&event).await;
        if let Err(error) =
            reply.and_then(|reply| ClientError::check("the log", reply.read()?.error_code, None))
        {
            tracing::warn!(%error, action, "a change of the schema registry is not in the audit log");
        }
    }
}

/// The action and the details of an audit event. They have no schema, metadata or rule.
fn described(change: &Change, request: &Request, answer: &Value) -> (&'static str, Value) {
    let permanent = request.options.permanent;
    match change {
        Change::Register(_) => (
            "register_schema",
            json!({"id": answer["id"], "version": answer["version"]}),
        ),
        Change::DeleteSubject => ("delete_subject", json!({"permanent": permanent})),
        Change::DeleteVersion(_) => (
            "delete_version",
            json!({"permanent": permanent, "version": answer}),
        ),
        Change::DeleteContext => ("delete_context", json!({})),
        Change::SetConfig(settings) => {
            let names = settings.keys().collect::<Vec<_>>();
            let level = settings.get("compatibilityLevel");
            (
                "alter_subject_settings",
                json!({"settings": names, "compatibility": level}),
            )
        }
        Change::DeleteConfig => ("delete_subject_settings", json!({})),
        Change::SetMode(mode) => ("alter_subject_mode", json!({"mode": mode})),
        Change::DeleteMode => ("delete_subject_mode", json!({})),
    }
}
