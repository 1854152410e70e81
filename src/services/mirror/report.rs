//! What the commands and the REST API say about links.

use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorLink, MirrorQuery, MirrorState, MirroredTopic, Mirrors};
use utoipa::ToSchema;

use crate::error::Result;
use crate::failover::{group_risk_notes, loss_notes};
use crate::follow::{UncopiedState, uncopied_state};
use crate::options::{JobKind, LinkEnding, LinkOptions, find_link, latest_mirrors, topics_of_link};
use crate::requests::{all_tenants_client, now_ms};
use crate::settings::LinkSettings;
use crate::status;
use crate::status::{JobState, JobStatus, LinkStatus};

/// A status of this age is reported as stale. One is written each second, unless requests to the
/// source time out.
const STALE_MS: i64 = 60_000;
/// A smaller lag is reported as 0, because the lag is measured only once a second.
pub(crate) const LAG_MS_MIN: i64 = 3_000;

/// The state of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// The service has not contacted the source yet.
    Starting,
    /// The link copies records.
    Mirroring,
    /// An operator has paused the link.
    Paused,
    /// The source does not answer.
    SourceDown,
    /// At least one topic has stopped. The others go on.
    Stopped,
    /// A promotion runs.
    Promoting,
    /// The link has ended with a promotion.
    Promoted,
    /// The link has ended with a failover.
    FailedOver,
}

/// A link with its topics.
#[derive(Debug, Clone)]
pub struct LinkReport {
    /// The link's name.
    pub name: String,
    /// The link's state.
    pub state: LinkState,
    /// What the link copies.
    pub settings: LinkSettings,
    /// How the link secures its connections, without the secret.
    pub security: Option<String>,
    /// The sum of the topics' lags in offsets.
    pub lag_records: Option<i64>,
    /// The largest of the mirrors' lags in seconds. `None` if the lag of one mirror is unknown.
    pub lag_seconds: Option<i64>,
    /// Why the link does not advance.
    pub error: Option<String>,
    /// What the link leaves out, and why.
    pub notes: Vec<String>,
    /// The kinds of state that the link never copies.
    pub not_carried: Vec<String>,
    /// Whether the link copies the source's schemas.
    pub copies_schemas: bool,
    /// The job that runs, or the last one.
    pub job: Option<JobStatus>,
    /// The link's topics, sorted by name.
    pub topics: Vec<TopicReport>,
}

/// A topic that came through a link.
#[derive(Debug, Clone)]
pub struct TopicReport {
    /// The topic's name.
    pub name: String,
    /// The topic's [`MirrorState`], as text.
    pub state: &'static str,
    /// Why the topic has stopped, or is read-only.
    pub reason: Option<String>,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of offsets that the mirror lacks, according to the source's last answer.
    pub lag_records: Option<i64>,
    /// A failover keeps everything that the source had this long ago. `None` during a first copy.
    pub lag_seconds: Option<i64>,
}

fn topic_report(topic: &MirroredTopic, status: Option<&LinkStatus>) -> TopicReport {
    let topic_status = status.and_then(|status| status.topics.get(&topic.name));
    let topic_status = topic_status.filter(|_| topic.state.is_mirror());
    let seconds = |reached_ms: i64| match now_ms() - reached_ms {
        age_ms if age_ms < LAG_MS_MIN => 0,
        age_ms => age_ms / 1_000,
    };
    TopicReport {
        name: topic.name.clone(),
        state: topic.state.as_str(),
        reason: Some(topic.reason.clone()).filter(|reason| !reason.is_empty()),
        partitions: topic.partition_count,
        lag_records: topic_status
            .map(|topic_status| topic_status.lag_records)
            .filter(|lag| *lag > 0 || topic.state != MirrorState::Stopped),
        lag_seconds: topic_status
            .filter(|topic_status| !topic_status.is_first_copy)
            .map(|topic_status| {
                let rewound_ms = status.and_then(|status| status.rewind_time_ms(topic));
                seconds(topic_status.reached_ms.min(rewound_ms.unwrap_or(i64::MAX)))
            }),
    }
}

fn link_state(
    options: &LinkOptions,
    status: Option<&LinkStatus>,
    topics: &[&MirroredTopic],
) -> LinkState {
    match (options.ending, status) {
        (Some(LinkEnding::Promoted), _) => LinkState::Promoted,
        (Some(LinkEnding::FailedOver), _) => LinkState::FailedOver,
        _ if options
            .job
            .as_ref()
            .is_some_and(|job| job.kind == JobKind::Promote) =>
        {
            LinkState::Promoting
        }
        _ if options.is_paused => LinkState::Paused,
        (_, Some(status)) if status.is_source_down => LinkState::SourceDown,
        _ if topics
            .iter()
            .any(|topic| topic.state == MirrorState::Stopped) =>
        {
            LinkState::Stopped
        }
        (_, Some(_)) => LinkState::Mirroring,
        (_, None) => LinkState::Starting,
    }
}

fn link_report(client: &mut Client, link: &MirrorLink, mirrors: &Mirrors) -> Result<LinkReport> {
    let options = LinkOptions::from_link(link)?;
    let topics = topics_of_link(mirrors, &link.name);
    let (status, unreadable) =
        match status::read_link_status(client, &link.name, options.created_ms) {
            Ok(None) if status::is_read_denied(client) => {
                let reason = "the status cannot be read: that needs read on the topic _mirrors";
                (None, Some(reason.to_owned()))
            }
            Ok(status) => (status, None),
            Err(error) => (None, Some(format!("the status cannot be read: {error}"))),
        };
    let status = status.as_ref();
    let live = status.filter(|_| options.ending.is_none());
    let age_ms = live
        .map(|status| now_ms() - status.checked_ms)
        .filter(|age_ms| *age_ms > STALE_MS);
    let stale = age_ms.map(|age_ms| {
        format!(
            "the status is {} s old; see `streambus cluster health`",
            age_ms / 1_000
        )
    });
    let last_job = status.and_then(|status| status.job.clone());
    let job = match &options.job {
        // An earlier promotion of some topics says nothing about the failover of the others.
        None if options.ending == Some(LinkEnding::FailedOver) => {
            last_job.filter(|job| job.kind == JobKind::Verify && job.state != JobState::Running)
        }
        None => last_job.filter(|job| job.state != JobState::Running),
        Some(job) => last_job
            .filter(|last| last.id == job.id)
            .or_else(|| Some(JobStatus::started(job))),
    };
    let reports: Vec<TopicReport> = topics
        .iter()
        .map(|topic| topic_report(topic, live))
        .collect();
    // A link that fails before it has a topic has copied nothing, so a lag of 0 would mislead.
    let measured =
        live.filter(|it| !reports.is_empty() || (it.error.is_none() && !it.is_source_down));
    let UncopiedState {
        kinds: not_carried,
        copies_schemas,
    } = uncopied_state(client, mirrors, &link.name, &options.settings);
    Ok(LinkReport {
        name: link.name.clone(),
        state: link_state(&options, status, &topics),
        lag_records: measured
            .map(|_| reports.iter().filter_map(|topic| topic.lag_records).sum())
            .filter(|lag| *lag > 0 || topics.iter().all(|it| it.state != MirrorState::Stopped)),
        lag_seconds: measured.and_then(|_| {
            let mirrors = topics.iter().zip(&reports);
            let mut mirrors = mirrors.filter(|(topic, _)| topic.state.is_mirror());
            mirrors.try_fold(0, |most, (_, report)| Some(report.lag_seconds?.max(most)))
        }),
        error: unreadable.or(stale).or_else(|| live?.error.clone()),
        notes: status.map_or_default(|status| {
            if options.ending == Some(LinkEnding::FailedOver) {
                [
                    loss_notes(status, &topics),
                    group_risk_notes(status, &topics),
                ]
                .concat()
            } else {
                status.notes.clone()
            }
        }),
        not_carried,
        copies_schemas,
        settings: options.settings,
        security: options.security,
        job,
        topics: reports,
    })
}

/// The latest links. If no controller answers quickly, the links as the node last knew them.
fn available_mirrors(client: &mut Client) -> Result<Mirrors> {
    match client.impatiently(|client| latest_mirrors(client, false)) {
        Ok(mirrors) => Ok(mirrors),
        Err(_) => Ok(client.describe_mirrors(&MirrorQuery::default())?),
    }
}

/// Reports on all links, sorted by name.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn list(client: &mut Client) -> Result<Vec<LinkReport>> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = available_mirrors(client)?;
    mirrors
        .links
        .iter()
        .map(|link| link_report(client, link, &mirrors))
        .collect()
}

/// Reports on one link.
///
/// # Errors
/// If there is no such link, or the cluster does not answer or refuses.
pub fn describe(client: &mut Client, name: &str) -> Result<LinkReport> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = available_mirrors(client)?;
    link_report(client, find_link(&mirrors, name)?, &mirrors)
}
