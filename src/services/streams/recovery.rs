//! What a backup, a restore and a failback ask of the service. They know a query by its topics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_telemetry::now_ms;

use crate::audit::AskedChange;
use crate::calls::{ServiceCall, ask};
use crate::catalogue::{Decision, Stored};
use crate::connector::{PATIENCE, existing_topic};
use crate::create::{check_room, plan_version};
use crate::definition::{BEGIN_AGAIN, Definition, key};
use crate::error::{RefusalKind, Result};
use crate::rights::{SUPER_USER, Visitor};
use crate::service::Service;

/// A backup that dies keeps a query waiting for this long.
const HOLD_MS: i64 = 30_000;
/// Stands for the id of each source once the positions are void. So `resume` cannot skip records.
pub(crate) const VOID: &str = "void";

/// A stored query. Its topics have their stored names.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExportedQuery {
    /// `NAME`, or `TENANT/NAME`.
    pub name: String,
    /// Its record in the catalogue. Only a super user gets it.
    pub definition: Value,
    /// The topics that it reads, each with the id that its positions belong to.
    pub sources: Vec<(String, String)>,
    /// The topic of its rows.
    pub sink: String,
    /// All topics that it writes.
    pub outputs: Vec<String>,
    /// Those among them that each commit of a task writes to.
    pub changelogs: Vec<String>,
}

/// Each may be repeated.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecoveryCall {
    /// The first query after this name.
    Export {
        after: String,
    },
    Hold {
        name: String,
        is_held: bool,
    },
    Import {
        definition: Value,
        void: Option<String>,
    },
    Void {
        name: String,
        reason: String,
    },
}

impl RecoveryCall {
    /// What the audit log gets of it.
    pub(crate) fn change(&self) -> Option<AskedChange> {
        Some(match self {
            RecoveryCall::Export { .. } => return None,
            RecoveryCall::Hold { name, is_held } => {
                AskedChange::new(if *is_held { "hold" } else { "release" }, name, "")
            }
            RecoveryCall::Void { name, .. } => AskedChange::new("pause", name, ""),
            RecoveryCall::Import { definition, .. } => {
                let query = Definition::read(definition.to_string().as_bytes())?;
                AskedChange::new("restore", &query.owner.stored_name(&query.name), "")
            }
        })
    }
}

fn call<T: DeserializeOwned>(client: &mut Client, call: RecoveryCall) -> Result<T> {
    let call = ServiceCall::Recovery(call);
    let deadline = std::time::Instant::now() + Duration::from_mins(1);
    loop {
        match ask(client, &call) {
            Err(error)
                if error.kind == RefusalKind::Unavailable
                    && std::time::Instant::now() < deadline =>
            {
                std::thread::sleep(Duration::from_millis(200));
            }
            answer => return answer,
        }
    }
}

/// The queries of all tenants.
///
/// # Errors
/// If the caller is no operator, or the node cannot read or plan one of them.
pub fn export(client: &mut Client) -> Result<Vec<ExportedQuery>> {
    let mut all: Vec<ExportedQuery> = Vec::new();
    loop {
        let after = all.last().map_or_default(|last| last.name.clone());
        match call(client, RecoveryCall::Export { after })? {
            Some(query) => all.push(query),
            None => return Ok(all),
        }
    }
}

/// Stops the tasks of a query for half a minute, or lets them go on.
///
/// # Errors
/// If the caller is no operator.
pub fn hold(client: &mut Client, name: String, is_held: bool) -> Result<()> {
    call(client, RecoveryCall::Hold { name, is_held })
}

/// Stores a query whose topics are restored. With a reason, it is paused for good.
/// Returns `false` if the cluster has this query already.
///
/// # Errors
/// If the caller is no super user, or another query has the name.
pub fn import(client: &mut Client, definition: Value, void: Option<String>) -> Result<bool> {
    call(client, RecoveryCall::Import { definition, void })
}

/// Pauses a query for good, because its state no longer fits its topics.
///
/// # Errors
/// If the caller is no operator.
pub fn void(client: &mut Client, name: String, reason: String) -> Result<()> {
    call(client, RecoveryCall::Void { name, reason })
}

/// Pauses for good each query that uses a topic from which a failover removes records. Returns
/// notes. A failover must go on, so a failure is a note too.
pub fn void_after_rewind(
    client: &mut Client,
    topics: &BTreeSet<&str>,
    dry_run: bool,
) -> Vec<String> {
    let mut notes = Vec::new();
    let voided = export(client).and_then(|queries| {
        for query in queries {
            let sources = query.sources.iter().map(|(topic, _)| topic);
            let mut used = sources.chain([&query.sink]);
            let Some(topic) = used.find(|topic| topics.contains(topic.as_str())) else {
                continue;
            };
            let reason =
                format!("a failover removes records of topic {topic} that it may have read");
            notes.push(format!("query {} is paused for good: {reason}", query.name));
            if !dry_run {
                void(client, query.name.clone(), reason)?;
            }
        }
        Ok(())
    });
    notes.extend(voided.err().map(|error| {
        format!("stored queries cannot be checked ({error}); create each one again whose source loses records")
    }));
    notes
}

pub(crate) async fn answer(
    service: &Service,
    visitor: &mut Visitor,
    call: RecoveryCall,
) -> Result<Value> {
    visitor.require_operator().await?;
    match call {
        RecoveryCall::Export { after } => Ok(json!(exported(service, visitor, &after).await?)),
        RecoveryCall::Import { definition, void } => {
            Ok(json!(imported(service, visitor, &definition, void).await?))
        }
        RecoveryCall::Hold { name, is_held } => {
            let until_ms = is_held.then(|| now_ms() + HOLD_MS);
            edit(service, &name, &|query| {
                query.held_until_ms = until_ms;
            })
            .await
        }
        RecoveryCall::Void { name, reason } => {
            edit(service, &name, &|query| {
                make_void(query, &reason);
            })
            .await
        }
    }
}

fn key_of(name: &str) -> String {
    if name.contains('/') {
        name.to_owned()
    } else {
        format!("/{name}")
    }
}

fn make_void(query: &mut Definition, reason: &str) {
    query.paused = Some(format!("{reason:.2000}{BEGIN_AGAIN}"));
    for source in &mut query.sources {
        VOID.clone_into(&mut source.id);
    }
}

async fn exported(
    service: &Service,
    visitor: &mut Visitor,
    after: &str,
) -> Result<Option<ExportedQuery>> {
    let stored = service.catalogue.current().await?;
    let after = key_of(after);
    let query: &Arc<Definition> = match stored.iter().find(|(key, _)| **key > after) {
        None => return Ok(None),
        Some((_, Some(query))) => query,
        Some((key, None)) => {
            return Err(RefusalKind::Conflict.because(format!(
                "query {key} is of a later release; ask a node of that release"
            )));
        }
    };
    let plan = service.sql.outline(query).await?;
    let named = |name: String| query.owner.stored_name(&name);
    let sink = plan.sink.clone().unwrap_or_default();
    let outputs = query
        .own_topics(&plan)
        .into_iter()
        .chain([query.side_topic(), sink.clone()]);
    Ok(Some(ExportedQuery {
        definition: json!(visitor.decide(SUPER_USER, true).await?.then_some(&**query)),
        name: named(query.name.clone()),
        sources: query
            .sources
            .iter()
            .map(|one| (named(one.topic.clone()), one.id.clone()))
            .collect(),
        sink: named(sink),
        outputs: outputs.map(named).collect(),
        changelogs: (0..plan.stages.len())
            .map(|stage| named(query.changelog_topic(stage)))
            .collect(),
    }))
}

async fn imported(
    service: &Service,
    visitor: &mut Visitor,
    definition: &Value,
    void: Option<String>,
) -> Result<bool> {
    if !visitor.decide(SUPER_USER, true).await? {
        return Err(RefusalKind::Forbidden
            .because("only a super user restores queries, because each acts as its creator"));
    }
    let query = Definition::read(definition.to_string().as_bytes());
    let mut query =
        query.ok_or_else(|| RefusalKind::Invalid.because("it is of a later release"))?;
    if query.plan_version > plan_version(visitor).await? {
        return Err(RefusalKind::Conflict.because(format!(
            "its plan version {} needs a later cluster version; see `streambus cluster upgrade`",
            query.plan_version
        )));
    }
    query.held_until_ms = None;
    if let Some(reason) = void {
        make_void(&mut query, &reason);
    } else {
        let mut client = service
            .itself
            .connect_as(ALL_TENANTS_CLIENT, PATIENCE)
            .await?;
        Box::pin(client.catch_up()).await?;
        for place in 0..query.sources.len() {
            let name = query.owner.stored_name(&query.sources[place].topic);
            query.sources[place].id = existing_topic(&mut client, &name).await?.id.to_string();
        }
    }
    // Its owner may be restored later. The mark returns once the owner has a password here.
    query.owner_has_password &= query.paused.is_some();
    Box::pin(service.catalogue.prepare()).await?;
    let key = key(&query.owner, &query.name);
    let decide = |stored: &Stored| match stored.get(&key) {
        Some(Some(now)) if now.id == query.id => Ok(Decision::Keep),
        _ => check_room(stored, &key, &query).map(|()| Decision::Put(Box::new(query.clone()))),
    };
    Ok(!service
        .catalogue
        .change(&key, decide)
        .await?
        .contains_key(&key))
}

/// A query that was deleted meanwhile needs no change.
async fn edit(
    service: &Service,
    name: &str,
    change: &(dyn Fn(&mut Definition) + Sync),
) -> Result<Value> {
    let key = key_of(name);
    let decide = |stored: &Stored| {
        let Some(Some(query)) = stored.get(&key) else {
            return Ok(Decision::Keep);
        };
        let mut changed = Definition::clone(query);
        change(&mut changed);
        changed.revision += 1;
        Ok(Decision::Put(Box::new(changed)))
    };
    service
        .catalogue
        .change(&key, decide)
        .await
        .map(|_| Value::Null)
}

impl Definition {
    /// Whether a backup keeps its tasks waiting.
    pub(crate) fn is_held(&self) -> bool {
        self.held_until_ms
            .is_some_and(|until_ms| now_ms() < until_ms)
    }
}
