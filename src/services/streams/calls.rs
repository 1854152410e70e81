//! What commands, routes and workers ask a node, and its answers. Both are JSON in the body of a
//! `CallQueries` request.

use std::net::IpAddr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::driver::AsyncClient;
use streambus_client::error::ClientError;
use streambus_proto::messages::{CallQueriesRequest, CallQueriesResponse};
use streambus_proto::queries::BODY_BYTES_MAX;
use utoipa::ToSchema;

use crate::audit::AskedChange;
pub use crate::definition::prefix;
use crate::error::{QueryError, RefusalKind, Result};
use crate::reports::WorkerReport;

/// A query to be stored.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct NewQuery {
    /// 1 to 64 letters, digits, `_` and `-`.
    pub name: String,
    /// `INSERT INTO topic SELECT …`.
    pub sql: String,
    /// Begin behind the last record of each source, instead of at the first.
    #[serde(default)]
    pub from_end: bool,
    /// The tasks of each stage that groups or joins, and the partitions of a new sink. The default
    /// is the most partitions of a source.
    #[schema(minimum = 1, maximum = 256)]
    pub partitions: Option<u32>,
    /// The most state of each task. The default is 64 MiB.
    #[schema(minimum = 1024)]
    pub state_bytes_max: Option<u64>,
    /// The shortest time between two transactions of a task. The default is 100.
    #[schema(minimum = 10, maximum = 60_000)]
    pub commit_interval_ms: Option<u64>,
    /// Run it only on workers of `streambus query worker`, and not on the nodes.
    #[serde(default)]
    pub external: bool,
    /// Write plain JSON, even if the registry has the subject `SINK-value`, or if times lose their
    /// unit.
    #[serde(default)]
    pub plain: bool,
    /// Add to a sink that has records, although rows of an earlier query may then come again.
    // A node of release 0.5 refuses the field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub append: bool,
}

/// What a query does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueryState {
    /// A task has no worker yet, or restores its state.
    Starting,
    /// All tasks run.
    Running,
    /// A task has an error and tries again, or rejects nearly all its rows. Or a source or the
    /// sink is deleted.
    Failing,
    /// No task runs until somebody resumes the query, or activates its tenant.
    Paused,
}

/// A query in a list.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct QuerySummary {
    /// Its name. An operator sees a tenant's as `TENANT/NAME`.
    pub name: String,
    /// What it does now.
    pub state: QueryState,
    /// The user that it acts as.
    pub owner: String,
    /// Its text.
    pub sql: String,
    /// The topics that it reads.
    pub sources: Vec<String>,
    /// The topic that it writes.
    pub sink: String,
    /// Records of the sources, over the last seconds.
    pub read_per_second: u64,
    /// Rows of the sink, over the last seconds.
    pub written_per_second: u64,
    /// The memory for the state of all tasks.
    pub state_bytes: u64,
    /// Records of the side topic since its creation.
    #[serde(default)]
    #[schema(required = true)]
    pub rejected: u64,
    /// Whether `rejected`, `read` and `written` lack tasks whose last commit cannot be read now.
    #[serde(default)]
    #[schema(required = true)]
    pub totals_are_partial: bool,
    /// The lag of all tasks. Null if one is not known.
    pub lag: Option<u64>,
}

/// Everything about a query.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct QueryDescription {
    /// What a list shows.
    #[serde(flatten)]
    pub summary: QuerySummary,
    /// Why rows are missing, or come later. Empty if nothing holds any back.
    pub why: Vec<String>,
    /// The plan in words.
    pub plan: Vec<String>,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// The topic of late and undecodable records.
    pub side_topic: String,
    /// The id of the schema that rows are written with. Null for plain JSON.
    pub sink_schema: Option<i32>,
    /// The most state of each task.
    pub state_bytes_max: u64,
    /// The shortest time between two transactions of a task.
    pub commit_interval_ms: u64,
    /// Whether only workers of `streambus query worker` run it.
    pub external: bool,
    /// Records of the sources since its creation.
    pub read: u64,
    /// Rows of the sink.
    pub written: u64,
    /// What it may get wrong because of its plan version.
    #[serde(default)]
    pub faults: Vec<String>,
    /// By stage and partition.
    pub tasks: Vec<TaskDescription>,
}

/// The work of one stage on one partition.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct TaskDescription {
    /// The stage, from 0.
    pub stage: usize,
    /// The topic that it reads.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// `restoring`, `running`, `failing`, or `stopped` if no worker runs it.
    pub state: String,
    /// Who runs it.
    pub worker: Option<String>,
    /// Offsets behind its last commit. Markers of transactions have one too.
    pub lag: Option<u64>,
    /// The memory for its state.
    pub state_bytes: u64,
    /// How far its event time has come, in milliseconds since 1970.
    pub watermark_ms: Option<i64>,
    /// Why it fails.
    pub error: Option<String>,
}

/// What became of a change.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct QueryChange {
    /// Whether it was only checked.
    pub dry_run: bool,
    /// The query's name.
    pub name: String,
    /// What else the caller should know.
    pub notes: Vec<String>,
}

/// A change of a stored query.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueryAction {
    /// Stops its tasks, and waits for that. Their state and positions stay.
    Pause,
    /// Lets its tasks go on.
    Resume {
        /// Another limit for the state of each task.
        state_bytes_max: Option<u64>,
    },
    /// Gives it another text, if that can go on with its positions and its state.
    Replace {
        /// `INSERT INTO topic SELECT …`.
        sql: String,
    },
    /// Removes it with its internal topics and groups. The sink stays.
    Delete,
    /// Lets it act as another user from now on.
    Transfer {
        /// A user of the query's tenant.
        owner: String,
        /// The address for ACLs that name a host. `None` keeps it.
        host: Option<IpAddr>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ServiceCall {
    Create {
        query: NewQuery,
        dry_run: bool,
    },
    Change {
        name: String,
        action: QueryAction,
        dry_run: bool,
    },
    List,
    ListOfAllTenants,
    Describe {
        name: String,
    },
    /// The definitions of the caller's own queries, for a worker.
    Owned,
    Report(WorkerReport),
    /// Whether one of the caller's queries is paused by now. See `stopping.rs`.
    IsPaused {
        name: String,
        id: String,
    },
    Survey(crate::upstream::survey::SurveyRequest),
    Recovery(crate::recovery::RecoveryCall),
    /// A worker pauses a query, unless that has changed since this revision.
    Halt {
        name: String,
        id: String,
        revision: u64,
        reason: String,
    },
    /// A schema that a record of this topic names.
    Schema {
        topic: String,
        id: String,
        /// Its partition and offset. With them, a schema that may still arrive is unavailable.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        record: Option<(i32, i64)>,
    },
    /// The subject of a topic's values, with its context.
    Subject {
        topic: String,
    },
    /// The recent versions of a topic's subject, unless the latest is `known`.
    Versions {
        topic: String,
        known: Option<i32>,
        /// The id of a schema of its records. If the topic has no subject, one of that counts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        schema: Option<String>,
    },
}

impl ServiceCall {
    /// What the audit log gets of it.
    pub(crate) fn change(&self) -> Option<AskedChange> {
        Some(match self {
            ServiceCall::Create {
                query,
                dry_run: false,
            } => AskedChange::new("create", &query.name, ""),
            ServiceCall::Change {
                name,
                action,
                dry_run: false,
            } => match action {
                QueryAction::Pause => AskedChange::new("pause", name, ""),
                QueryAction::Resume { .. } => AskedChange::new("resume", name, ""),
                QueryAction::Replace { .. } => AskedChange::new("replace", name, ""),
                QueryAction::Delete => AskedChange::new("delete", name, ""),
                QueryAction::Transfer { owner, .. } => {
                    AskedChange::new("transfer", name, &format!(" to {owner}"))
                }
            },
            ServiceCall::Recovery(call) => call.change()?,
            _ => return None,
        })
    }
}

/// Stores a query, and creates its topics.
///
/// # Errors
/// Why the query is refused. After [`RefusalKind::Unavailable`] it may exist anyway.
pub fn create(client: &mut Client, query: NewQuery, dry_run: bool) -> Result<QueryChange> {
    ask(client, &ServiceCall::Create { query, dry_run })
}

/// Pauses, resumes, replaces, transfers or deletes a query.
///
/// # Errors
/// As [`create`].
pub fn change(
    client: &mut Client,
    name: String,
    action: QueryAction,
    dry_run: bool,
) -> Result<QueryChange> {
    let call = ServiceCall::Change {
        name,
        action,
        dry_run,
    };
    ask(client, &call)
}

/// The caller's queries by name. An admin gets those of all users, and an operator may ask for
/// those of all tenants.
///
/// # Errors
/// If the node or the catalogue does not serve.
pub fn list(client: &mut Client, all_tenants: bool) -> Result<Vec<QuerySummary>> {
    ask(
        client,
        &if all_tenants {
            ServiceCall::ListOfAllTenants
        } else {
            ServiceCall::List
        },
    )
}

/// Describes a query.
///
/// # Errors
/// If it does not exist, or is another user's.
pub fn describe(client: &mut Client, name: String) -> Result<QueryDescription> {
    ask(client, &ServiceCall::Describe { name })
}

pub(crate) fn ask<T: DeserializeOwned>(client: &mut Client, call: &ServiceCall) -> Result<T> {
    // This finds out whether the node has closed an idle connection. A change is sent only once.
    client.metadata(Some(&[]))?;
    answer(&client.call(None, &request(call)?)?.read()?)
}

pub(crate) async fn ask_async<T: DeserializeOwned>(
    client: &mut AsyncClient,
    call: &ServiceCall,
) -> Result<T> {
    // Each call of a worker may be repeated.
    let reply = client.call_repeatable(None, &request(call)?).await?;
    answer(&reply.read()?)
}

fn request(call: &ServiceCall) -> Result<CallQueriesRequest<'static>> {
    let body = serde_json::to_vec(call).expect("all keys are text");
    if body.len() > BODY_BYTES_MAX {
        return Err(RefusalKind::Invalid.because("the request has more than 1 MiB; shorten it"));
    }
    Ok(CallQueriesRequest { body: body.into() })
}

fn answer<T: DeserializeOwned>(response: &CallQueriesResponse<'_>) -> Result<T> {
    ClientError::check("the service of queries", response.error_code, None)?;
    let read: Result<Result<T, QueryError>, _> = serde_json::from_slice(&response.body);
    read.map_err(|error| {
        RefusalKind::Unavailable.because(format!(
            "the node's answer can't be read ({error}); use the node's release of this program"
        ))
    })?
}
