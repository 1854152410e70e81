//! Links to other clusters.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_mirror as mirror;
use streambus_mirror::{JobKind, JobRequest, LinkSettings, LinkSpec, MirrorError, SourceSecurity};
use streambus_operations::preview::Preview;
use streambus_operations::record_json::to_json;
use streambus_operations::results::{Mirror, MirrorSwitch};
use streambus_streams::recovery::void_after_rewind;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::topics::Deleted;
use crate::page::{Page, Paging};
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

const TIMEOUT_MS_DEFAULT: u32 = 120_000;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_mirrors))
        .routes(routes!(get_mirror, put_mirror, delete_mirror))
        .routes(routes!(pause_mirror))
        .routes(routes!(resume_mirror))
        .routes(routes!(verify_mirror))
        .routes(routes!(promote_mirror))
        .routes(routes!(fail_mirror_over))
        .routes(routes!(unfreeze_topics))
}

impl From<MirrorError> for ApiError {
    fn from(error: MirrorError) -> ApiError {
        match error {
            MirrorError::Invalid(message) => ApiError::bad_request(message),
            MirrorError::NotFound(message) => ApiError::not_found(message),
            MirrorError::Conflict(message) => ApiError::conflict(message),
            MirrorError::Client(error) => error.into(),
        }
    }
}

/// The links that copy topics of other clusters into this one.
#[utoipa::path(get, path = "/mirrors", tag = "mirrors", params(Paging), responses((status = 200, body = Page<Mirror>)))]
async fn list_mirrors(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let links = mirror::list(client)?.into_iter().map(Mirror::of);
        paging.of(links, |link| link.name.clone())
    };
    session.run(work).await
}

/// A link with its topics and their lag.
#[utoipa::path(get, path = "/mirrors/{link}", tag = "mirrors", responses((status = 200, body = Mirror)))]
async fn get_mirror(session: Session, Names(name): Names<String>) -> Response {
    let work =
        move |client: &mut Client, _: &Session| Ok(Mirror::of(mirror::describe(client, &name)?));
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewMirror {
    /// Brokers of the source, as `HOST:PORT` with commas between them.
    source: String,
    /// Regular expressions for whole names, with commas between them. The default is all topics.
    topics: Option<String>,
    /// The topics to leave out.
    exclude: Option<String>,
    /// The groups whose offsets follow. The default is all, and an empty text is none.
    groups: Option<String>,
    /// Whether schemas follow. The default is true.
    schemas: Option<bool>,
    /// The `schema.context` of new topics. The default leaves it as it is: that of their source.
    schema_context: Option<String>,
    /// Whether ACLs follow. The default is false.
    acls: Option<bool>,
    /// Whether all ACLs follow unchanged. With `acls`, the default leaves it as it is.
    all_acls: Option<bool>,
    /// The tenants that follow whole. The default leaves it as it is: none for a new link.
    tenants: Option<String>,
    /// Whether deletions of records follow. The default leaves it as it is: false for a new link.
    deletions: Option<bool>,
    /// The most that all nodes together copy.
    #[schema(minimum = 1024)]
    bytes_per_second: Option<u64>,
    /// The default leaves it as it is.
    paused: Option<bool>,
    /// The default keeps the secret, unless `source` changes. An empty object removes it.
    security: Option<SourceSecurity>,
}

impl NewMirror {
    fn spec(self, before: Option<LinkSettings>) -> Result<LinkSpec, MirrorError> {
        let (tenants, deletions, all_acls, context) =
            before.map_or_default(|it| (it.tenants, it.deletions, it.all_acls, it.schema_context));
        let usual = LinkSettings::new(self.source);
        let mut settings = LinkSettings {
            source: usual.source,
            topics: self.topics.unwrap_or(usual.topics),
            exclude: self.exclude.unwrap_or(usual.exclude),
            groups: self.groups.unwrap_or(usual.groups),
            schemas: self.schemas.unwrap_or(usual.schemas),
            acls: usual.acls,
            all_acls,
            schema_context: self.schema_context.unwrap_or(context),
            bytes_per_second: self.bytes_per_second,
            tenants: self.tenants.unwrap_or(tenants),
            deletions: self.deletions.unwrap_or(deletions),
        };
        settings.choose_acls(self.acls, self.all_acls)?;
        Ok(LinkSpec {
            settings,
            security: self.security,
            is_paused: self.paused,
        })
    }
}

#[derive(Serialize, ToSchema)]
struct MirrorChanged {
    dry_run: bool,
    name: String,
}

/// Runs a change that only an admin may make.
async fn change<T>(
    session: Session,
    name: String,
    change: impl FnOnce(&mut Client, &str, bool) -> Result<T, MirrorError> + Send + 'static,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let dry_run = session.dry_run;
        change(client, &name, dry_run)?;
        Ok(MirrorChanged { dry_run, name })
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct SourceCheck {
    /// Whether to try a new source or secret first. The default is true.
    check: Option<bool>,
}

/// Create a link, or replace its settings. It does not undo a promotion or a failover.
#[utoipa::path(put, path = "/mirrors/{link}", tag = "mirrors", params(SourceCheck), request_body = NewMirror, responses((status = 200, body = MirrorChanged)))]
async fn put_mirror(
    session: Session,
    Names(name): Names<String>,
    Params(source): Params<SourceCheck>,
    Body(new): Body<NewMirror>,
) -> Response {
    let put = move |client: &mut Client, name: &str, dry_run| {
        let before = match mirror::settings_of(client, name) {
            Err(MirrorError::NotFound(_)) => None,
            found => Some(found?),
        };
        let spec = new.spec(before)?;
        if source.check != Some(false) {
            mirror::check_source(client, name, &spec)?;
        }
        mirror::put(client, name, &spec, dry_run)
    };
    change(session, name, put).await
}

/// Delete a link. Its topics stay, and those that still mirror stay read-only until a failover.
#[utoipa::path(delete, path = "/mirrors/{link}", tag = "mirrors", responses((status = 200, body = Deleted)))]
async fn delete_mirror(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let mirrored = mirror::delete(client, &name, session.dry_run)?;
        Ok(Deleted {
            dry_run: session.dry_run,
            preview: session.preview(|| Preview::of_link_deletion(&name, &mirrored)),
            name,
        })
    };
    session.run(work).await
}

/// Stop copying.
#[utoipa::path(post, path = "/mirrors/{link}/pause", tag = "mirrors", responses((status = 200, body = MirrorChanged)))]
async fn pause_mirror(session: Session, Names(name): Names<String>) -> Response {
    change(session, name, mirror::pause).await
}

/// Go on copying, and let stopped topics try again.
#[utoipa::path(post, path = "/mirrors/{link}/resume", tag = "mirrors", responses((status = 200, body = MirrorChanged)))]
async fn resume_mirror(session: Session, Names(name): Names<String>) -> Response {
    change(session, name, mirror::resume).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct MirrorTopics {
    /// Only the topics that match this pattern. The default is the whole link.
    topics: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PromotionTime {
    /// How long to wait for the source to come to rest. The default is two minutes.
    timeout_ms: Option<u32>,
}

#[derive(Serialize, ToSchema)]
struct MirrorJob {
    dry_run: bool,
    name: String,
    /// The `id` of the link's `job`. Null if the link is promoted already.
    job: Option<i64>,
}

async fn begin(
    session: Session,
    name: String,
    (kind, topics): (JobKind, Option<String>),
    timeout_ms: u32,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let request = JobRequest {
            kind,
            topics: topics.as_deref(),
            timeout: Duration::from_millis(timeout_ms.into()),
        };
        let dry_run = session.dry_run;
        let job = mirror::begin_job(client, &name, &request, dry_run)?;
        Ok((
            session.unless_dry(StatusCode::ACCEPTED),
            MirrorJob { dry_run, name, job },
        ))
    };
    session.run_with_status(work).await
}

/// Begin to compare both sides by hash. The link's `job` gets the result.
#[utoipa::path(post, path = "/mirrors/{link}/verify", tag = "mirrors", params(MirrorTopics), responses((status = 202, body = MirrorJob), (status = 200, body = MirrorJob)))]
async fn verify_mirror(
    session: Session,
    Names(name): Names<String>,
    Params(chosen): Params<MirrorTopics>,
) -> Response {
    begin(session, name, (JobKind::Verify, chosen.topics), 0).await
}

/// Begin a planned switch to this cluster, which loses nothing. The link's `job` gets the result.
#[utoipa::path(post, path = "/mirrors/{link}/promote", tag = "mirrors", params(MirrorTopics, PromotionTime), responses((status = 202, body = MirrorJob), (status = 200, body = MirrorJob)))]
async fn promote_mirror(
    session: Session,
    Names(name): Names<String>,
    Params(chosen): Params<MirrorTopics>,
    Params(time): Params<PromotionTime>,
) -> Response {
    let timeout_ms = time.timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT);
    begin(session, name, (JobKind::Promote, chosen.topics), timeout_ms).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TornTransactions {
    /// Whether to keep all copied records, also if that tears transactions. The default is false.
    allow_torn: Option<bool>,
}

/// Switch to this cluster without the source. What was not copied is missing then.
#[utoipa::path(post, path = "/mirrors/{link}/failover", tag = "mirrors", params(MirrorTopics, TornTransactions), responses((status = 200, body = MirrorSwitch)))]
async fn fail_mirror_over(
    session: Session,
    Names(name): Names<String>,
    Params(chosen): Params<MirrorTopics>,
    Params(torn): Params<TornTransactions>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let dry_run = session.dry_run;
        let failover = mirror::Failover {
            name: &name,
            topics: chosen.topics.as_deref(),
            folder: &session.api.tail_folder,
            line: to_json,
            allows_torn: torn.allow_torn.unwrap_or(false),
            dry_run,
            void_queries: &|client, topics| void_after_rewind(client, topics, dry_run),
        };
        let all = failover.run(client)?;
        let preview = session.preview(|| Preview::of_failover(&all));
        let mut switch = MirrorSwitch::of(&name, all, dry_run);
        switch.preview = preview;
        Ok(switch)
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Unfreeze {
    /// Regular expressions for whole names, with commas between them.
    topics: String,
}

#[derive(Serialize, ToSchema)]
struct Unfrozen {
    dry_run: bool,
    /// Those that were read-only. A mirror is never among them: it needs a promotion or a failover.
    topics: Vec<String>,
}

/// On a source: make topics writable that a promotion or a failback has made read-only.
#[utoipa::path(post, path = "/unfreeze", tag = "mirrors", request_body = Unfreeze, responses((status = 200, body = Unfrozen)))]
async fn unfreeze_topics(session: Session, Body(chosen): Body<Unfreeze>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let dry_run = session.dry_run;
        let mut topics = Vec::new();
        mirror::unfreeze(client, &chosen.topics, dry_run, |topic| {
            topics.push(topic.to_owned());
        })?;
        Ok(Unfrozen { dry_run, topics })
    };
    session.run(work).await
}
