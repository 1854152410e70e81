//! The operations on links, for the commands and the REST API. Nothing here prints, and each
//! operation may be run again after a crash.

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorChange, MirrorState, MirroredTopic, Mirrors};
use streambus_proto::error_code::ErrorCode;

use crate::assessment::{Assessment, assess, exposure_warning};
use crate::error::{MirrorError, Result};
use crate::follow::{hidden_schemas_note, plan_new_topics};
use crate::options::{
    Job, JobKind, LinkEnding, LinkOptions, edit_link_options, find_link, latest_mirrors,
    retry_on_conflict, topics_of_link,
};
use crate::pattern::Pattern;
use crate::requests::{all_tenants_client, now_ms, require_version};
use crate::schema_guard::check_subjects;
use crate::secret::{LinkSecret, SourceSecurity};
use crate::settings::{LinkSettings, check_name, tenant_of};
use crate::status::JobStatus;
use crate::views::ViewBases;
use crate::{identity, status};

/// The largest secret that the broker stores.
const SECRET_BYTES_MAX: usize = 64 << 10;

/// The desired state of a link.
pub struct LinkSpec {
    /// What the link copies.
    pub settings: LinkSettings,
    /// `None` keeps the link's TLS settings and credentials.
    pub security: Option<SourceSecurity>,
    /// `None` leaves the link paused or running, as it is.
    pub is_paused: Option<bool>,
}

/// Creates a link, or replaces its settings. A link that has ended does not start again.
///
/// # Errors
/// If the input is wrong, or the cluster refuses.
pub fn put(client: &mut Client, name: &str, spec: &LinkSpec, dry_run: bool) -> Result<()> {
    check_name(name)?;
    spec.settings.selection()?;
    let secret = spec
        .security
        .as_ref()
        .map(|it| encode_secret(&spec.settings, it))
        .transpose()?;
    if spec.settings.schema_context_override().is_some() {
        require_version(client, 6, "a link with a context for schemas")?;
    }
    let client = &mut all_tenants_client(client)?;
    retry_on_conflict(|| {
        let mirrors = latest_mirrors(client, false)?;
        let link = find_link(&mirrors, name).ok();
        let before = link.map(LinkOptions::from_link).transpose()?;
        let mut topics = topics_of_link(&mirrors, name);
        topics.retain(|topic| topic.state.is_mirror());
        if let Some(topic) = topics
            .iter()
            .find(|it| spec.settings.tenants.is_empty() && tenant_of(&it.name).is_some())
        {
            return Err(MirrorError::Conflict(format!(
                "link {name} needs --tenants, because it mirrors {}; delete or switch such topics first",
                topic.name
            )));
        }
        let mut after = before.clone().unwrap_or_else(|| LinkOptions {
            settings: spec.settings.clone(),
            security: None,
            created_ms: now_ms(),
            is_paused: spec.is_paused.unwrap_or(false),
            ending: None,
            job: None,
            inherits_topics: !topics.is_empty(),
        });
        if let Some(security) = &spec.security {
            after.security = security.summary();
        } else if after.security.is_some() && after.settings.source != spec.settings.source {
            return Err(MirrorError::Conflict(format!(
                "link {name} sends its secret only to {}; give the secret again with the new source",
                after.settings.source
            )));
        }
        after.settings = spec.settings.clone();
        if dry_run || (before.as_ref() == Some(&after) && secret.as_ref().is_none_or(Vec::is_empty))
        {
            return Ok(());
        }
        after.put(client, name, link, secret.as_deref())
    })?;
    match spec.is_paused.filter(|_| !dry_run) {
        Some(is_paused) => set_paused(client, name, is_paused),
        None => Ok(()),
    }
}

/// The secret as the metadata stores it. It is empty if there is neither TLS nor a login.
fn encode_secret(settings: &LinkSettings, security: &SourceSecurity) -> Result<Vec<u8>> {
    security.client_security()?;
    if security.summary().is_none() {
        return Ok(Vec::new());
    }
    let secret = LinkSecret {
        source: settings.source.clone(),
        security: security.clone(),
    };
    let bytes = serde_json::json!(secret).to_string().into_bytes();
    if bytes.len() > SECRET_BYTES_MAX {
        return Err(MirrorError::Invalid(format!(
            "the certificates, key and password have more than {SECRET_BYTES_MAX} bytes; name only the source's authority"
        )));
    }
    Ok(bytes)
}

/// Applies `change` to the link's topics that are in `state`. Returns their names.
fn alter_topics(
    client: &mut Client,
    name: &str,
    state: MirrorState,
    change: &MirrorChange,
    dry_run: bool,
) -> Result<Vec<String>> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = latest_mirrors(client, false)?;
    let mut changed = Vec::new();
    for topic in topics_of_link(&mirrors, name)
        .into_iter()
        .filter(|it| it.state == state)
    {
        client.alter_mirror(&topic.name, change, dry_run)?;
        changed.push(topic.name.clone());
    }
    Ok(changed)
}

fn set_paused(client: &mut Client, name: &str, is_paused: bool) -> Result<()> {
    let has_ended = edit_link_options(client, name, |options, _| {
        options.is_paused = is_paused;
        Ok(options.ending.is_some())
    })?;
    let (from, change) = if is_paused {
        (MirrorState::Mirroring, MirrorChange::Pause)
    } else {
        (MirrorState::Paused, MirrorChange::Resume)
    };
    if !has_ended {
        alter_topics(client, name, from, &change, false)?;
    }
    Ok(())
}

/// The options of a link that has not ended.
fn running_link_options(mirrors: &Mirrors, name: &str) -> Result<LinkOptions> {
    let options = LinkOptions::from_link(find_link(mirrors, name)?)?;
    if options.ending.is_some() {
        return Err(MirrorError::Conflict(format!(
            "link {name} has ended, and its topics have switched; `streambus mirror failback` on the other cluster turns the direction round"
        )));
    }
    Ok(options)
}

/// Pauses a link. Once this returns, its topics take no record.
///
/// # Errors
/// If there is no such link, or it has ended.
pub fn pause(client: &mut Client, name: &str, dry_run: bool) -> Result<()> {
    running_link_options(&latest_mirrors(client, false)?, name)?;
    if dry_run {
        return Ok(());
    }
    set_paused(client, name, true)
}

/// Resumes a link, and lets its stopped topics try again. Returns the names of those topics.
///
/// # Errors
/// If there is no such link, or it has ended.
pub fn resume(client: &mut Client, name: &str, dry_run: bool) -> Result<Vec<String>> {
    running_link_options(&latest_mirrors(client, false)?, name)?;
    if !dry_run {
        set_paused(client, name, false)?;
    }
    alter_topics(
        client,
        name,
        MirrorState::Stopped,
        &MirrorChange::Resume,
        dry_run,
    )
}

/// Deletes a link. Returns the topics that stay read-only.
///
/// # Errors
/// If there is no such link, or it is being promoted.
pub fn delete(client: &mut Client, name: &str, dry_run: bool) -> Result<Vec<String>> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = latest_mirrors(client, false)?;
    let job = LinkOptions::from_link(find_link(&mirrors, name)?)
        .ok()
        .and_then(|options| options.job);
    if job.is_some_and(|job| job.kind == JobKind::Promote) {
        return Err(MirrorError::Conflict(format!(
            "link {name} is being promoted, and its source may be read-only; wait for that, or fail over"
        )));
    }
    if !dry_run {
        match client.delete_mirror_link(name).map_err(MirrorError::from) {
            Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {}
            other => other?,
        }
    }
    let left = topics_of_link(&mirrors, name)
        .into_iter()
        .filter(|topic| topic.state.is_mirror());
    Ok(left.map(|topic| topic.name.clone()).collect())
}

/// The link's topics that match the pattern `topics`. Fails if a given pattern matches none.
pub(crate) fn matching_topics<'m>(
    mirrors: &'m Mirrors,
    name: &str,
    topics: Option<&str>,
) -> Result<Vec<&'m MirroredTopic>> {
    let pattern = Pattern::topics_or_all(topics)?;
    let mut found = topics_of_link(mirrors, name);
    if found.is_empty() {
        find_link(mirrors, name)?;
    }
    found.retain(|topic| pattern.matches(&topic.name));
    match topics {
        Some(text) if found.is_empty() => Err(MirrorError::NotFound(format!(
            "no topic of link {name} matches {text:?}; `streambus mirror describe {name}` shows them"
        ))),
        _ => Ok(found),
    }
}

/// A job for a link.
pub struct JobRequest<'r> {
    /// What to do.
    pub kind: JobKind,
    /// A pattern, or `None` for the whole link.
    pub topics: Option<&'r str>,
    /// How long a promotion waits for the source's producers to stop.
    pub timeout: Duration,
}

/// Adds a job to a link, and returns the job's id. If an equal job runs, returns the id of that
/// job. Returns `None` for a promotion that is complete already.
///
/// # Errors
/// If the state of the link forbids the job.
pub fn begin_job(
    client: &mut Client,
    name: &str,
    request: &JobRequest<'_>,
    dry_run: bool,
) -> Result<Option<i64>> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = latest_mirrors(client, false)?;
    let topics = matching_topics(&mirrors, name, request.topics)?;
    if status::is_read_denied(client) {
        return Err(MirrorError::Conflict(format!(
            "the user may not read {}, which gets the result of the job, so nothing has begun; allow read on it",
            status::STATUS_TOPIC
        )));
    }
    let is_promotion = request.kind == JobKind::Promote;
    let ending = LinkOptions::from_link(find_link(&mirrors, name)?)?.ending;
    if is_promotion && ending == Some(LinkEnding::Promoted) {
        return Ok(None);
    }
    if is_promotion {
        check_promotion(name, &running_link_options(&mirrors, name)?, &topics)?;
    }
    edit_link_options(client, name, |options, revision| {
        let topics = request.topics.map(str::to_owned);
        match &options.job {
            Some(job) if (job.kind, &job.topics) == (request.kind, &topics) => {
                return Ok(Some(job.id));
            }
            // Only a promotion blocks. A comparison changes nothing, so the new job replaces it.
            Some(job) if job.kind == JobKind::Promote => {
                return Err(MirrorError::Conflict(format!(
                    "link {name} is being promoted; wait for that"
                )));
            }
            _ if dry_run => {}
            _ => {
                options.job = Some(Job {
                    id: revision,
                    kind: request.kind,
                    topics,
                    timeout_ms: u64::try_from(request.timeout.as_millis()).unwrap_or(u64::MAX),
                });
            }
        }
        Ok(Some(revision))
    })
}

fn check_promotion(name: &str, options: &LinkOptions, topics: &[&MirroredTopic]) -> Result<()> {
    if options.is_paused {
        return Err(MirrorError::Conflict(format!(
            "link {name} is paused; `streambus mirror resume {name}` lets it copy the rest"
        )));
    }
    match topics
        .iter()
        .find(|topic| topic.state == MirrorState::Stopped)
    {
        None => Ok(()),
        Some(MirroredTopic {
            name: topic,
            reason,
            ..
        }) => Err(MirrorError::Conflict(format!(
            "topic {topic} has stopped ({reason}); if the cause is mended, run `streambus mirror resume {name}`; otherwise delete it to copy it anew, or keep it as it is with `streambus mirror failover {name} --topics {topic}`"
        ))),
    }
}

/// The settings of a link.
///
/// # Errors
/// If there is no such link.
pub fn settings_of(client: &mut Client, name: &str) -> Result<LinkSettings> {
    Ok(LinkOptions::from_link(find_link(&latest_mirrors(client, false)?, name)?)?.settings)
}

/// Checks that creating a link replaces no other one.
///
/// # Errors
/// If the link exists, and has ended or has other settings.
pub fn check_new(client: &mut Client, name: &str, settings: &LinkSettings) -> Result<()> {
    let mirrors = latest_mirrors(client, false)?;
    if let Ok(link) = find_link(&mirrors, name) {
        let options = LinkOptions::from_link(link)?;
        let remedy = match options.ending {
            Some(_) => Some("has ended; delete it first, or choose another name"),
            None => (options.settings != *settings)
                .then_some("has other settings; `streambus mirror update` changes them"),
        };
        if let Some(remedy) = remedy {
            return Err(MirrorError::Conflict(format!(
                "link {name} exists and {remedy}"
            )));
        }
    }
    Ok(())
}

/// What a new link would copy.
pub struct LinkPreview {
    /// The topics that the link would create.
    pub topics: Vec<String>,
    /// Why the link would leave other topics out.
    pub notes: Vec<String>,
    /// A warning if the copies would be open to everybody.
    pub exposure: Option<String>,
    /// What a migration from the source takes, if that was asked for.
    pub assessment: Option<Assessment>,
}

/// Asks the source what a link would copy. With `assesses`, also assesses a migration.
///
/// # Errors
/// If a cluster does not answer, or refuses.
pub fn preview(
    client: &mut Client,
    name: &str,
    settings: &LinkSettings,
    security: &SourceSecurity,
    assesses: bool,
) -> Result<LinkPreview> {
    let client = &mut all_tenants_client(client)?;
    let selection = settings.selection()?;
    let mirrors = latest_mirrors(client, false)?;
    let mut source = crate::source::connect(settings, &security.client_security()?)?;
    let view = source.metadata(None)?;
    identity::check_cluster_id(&view, topics_of_link(&mirrors, name), None)?;
    let found = plan_new_topics(client, &mirrors, &mut source, &view, name, &selection)?;
    let cluster = view.cluster_id.as_deref();
    check_subjects(client, &mut source, cluster, settings, &found.new)?;
    let hidden = Vec::from_iter(hidden_schemas_note(&mut source, &view, settings)?);
    let mirrored = topics_of_link(&mirrors, name).into_iter();
    let mut bases: BTreeSet<&str> = mirrored.map(|it| &*it.name).collect();
    bases.extend(found.new.iter().map(|it| &*it.name));
    let present = ViewBases::of_cluster(client)?;
    let views = view.topics.iter().filter(|it| {
        let has_base = it.view_of.as_deref().is_some_and(|it| bases.contains(it));
        has_base && selection.has_topic(&it.name) && !present.has(&it.name)
    });
    let new = found.new.iter().copied().chain(views);
    Ok(LinkPreview {
        exposure: exposure_warning(client, &mut source, settings, &found.new)?,
        assessment: assesses.then(|| assess(client, &mut source, settings, &found.new)),
        topics: new.map(|it| it.name.to_string()).collect(),
        notes: [found.notes, hidden, settings.unlisted_topic_notes(&view)].concat(),
    })
}

/// Connects to the source of a link, if `spec` has a new address or a secret. Other changes are not
/// checked against the source, because they must also work while it is down.
///
/// # Errors
/// If [`put`] would fail, or the source does not answer, refuses the login, or is this cluster.
pub fn check_source(client: &mut Client, name: &str, spec: &LinkSpec) -> Result<()> {
    put(client, name, spec, true)?;
    let mirrors = latest_mirrors(client, false)?;
    let link = find_link(&mirrors, name).ok();
    if let Some(before) = link.map(LinkOptions::from_link).transpose()? {
        let keeps_source = before.settings.source == spec.settings.source;
        if before.ending.is_some() || (keeps_source && spec.security.is_none()) {
            return Ok(());
        }
    }
    let security = spec.security.clone().unwrap_or_default();
    preview(client, name, &spec.settings, &security, false).map(drop)
}

/// What the cluster knows about one job.
pub struct JobProgress {
    /// `None` until the service has begun the job, and again once it has begun another job.
    pub status: Option<JobStatus>,
    /// Whether the link still has the job.
    pub is_open: bool,
    /// When the service began its last stored round for the link, in milliseconds since 1970.
    pub checked_ms: i64,
}

/// The progress of the job with this id.
///
/// # Errors
/// If there is no such link.
pub fn job_status(client: &mut Client, name: &str, id: i64) -> Result<JobProgress> {
    let options = LinkOptions::from_link(find_link(&latest_mirrors(client, false)?, name)?)?;
    let status = status::read_link_status(client, name, options.created_ms)?.unwrap_or_default();
    let is_open = options.job.is_some_and(|job| job.id == id);
    Ok(JobProgress {
        status: status.job.filter(|job| job.id == id),
        is_open,
        checked_ms: status.checked_ms,
    })
}

/// Makes the matching topics writable that a promotion or a failback has made read-only. Calls
/// `each` after each topic, so that a failure does not hide the topics that were changed before.
///
/// # Errors
/// If the pattern is wrong, or the cluster refuses.
pub fn unfreeze(
    client: &mut Client,
    topics: &str,
    dry_run: bool,
    mut each: impl FnMut(&str),
) -> Result<()> {
    let pattern = Pattern::new("topics", topics)?;
    let client = &mut all_tenants_client(client)?;
    for topic in latest_mirrors(client, false)?.topics {
        if topic.state == MirrorState::ReadOnly && pattern.matches(&topic.name) {
            client.alter_mirror(&topic.name, &MirrorChange::Unfreeze, dry_run)?;
            each(&topic.name);
        }
    }
    Ok(())
}
