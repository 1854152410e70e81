//! Runs a comparison of both sides on a thread of its own, because it reads whole topics.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_proto::inserted::Inserted;

use super::LinkFollower;
use crate::compare::compare_topic;
use crate::error::Result;
use crate::follow::topics_mirrored_from;
use crate::link::{ActiveLink, LocalClient, lock, spawn};
use crate::options::{Job, LinkOptions, find_link, latest_mirrors, topics_of_link};
use crate::pattern::Pattern;
use crate::settings::is_schemas_topic;
use crate::source::connect;
use crate::status::{JobState, JobStatus, TopicVerdict};
use crate::views::view_definitions;

const NO_COPY: &str = "the link selects it, and has no copy";

/// A running `verify` job. Dropping it cancels the comparing thread.
pub(super) struct Verification {
    /// The results of the topics that are compared so far.
    verdicts: Arc<Mutex<Vec<TopicVerdict>>>,
    /// The number of results at the end.
    topics: usize,
}

impl Verification {
    fn start(link: &Arc<ActiveLink>, job: &Job, local: &mut Client) -> Result<Verification> {
        let chosen = Pattern::topics_or_all(job.topics.as_deref())?;
        let mirrors = latest_mirrors(local, true)?;
        let mut source = connect(&link.settings, &link.security)?;
        let with_switched = job.topics.is_some()
            || LinkOptions::from_link(find_link(&mirrors, &link.name)?)?
                .ending
                .is_some();
        let mut topics: Vec<_> = topics_of_link(&mirrors, &link.name)
            .into_iter()
            .cloned()
            .collect();
        let mut known = topics_mirrored_from(&mut source, local.router().cluster_id())?;
        known.extend(topics.iter().map(|topic| topic.name.clone()));
        topics.retain(|topic| {
            chosen.matches(&topic.name) && (with_switched || topic.state.is_mirror())
        });
        let mut absent = source.metadata(None)?.topics;
        let mut views: Vec<Topic> = absent.extract_if(.., |it| it.is_view()).collect();
        let mirroring = topics.iter().filter(|it| it.state.is_mirror());
        let bases: BTreeSet<Option<&str>> = mirroring.map(|it| Some(&*it.name)).inserted();
        views.retain(|it| {
            link.selection.has_topic(&it.name) && bases.contains(&it.view_of.as_deref())
        });
        let of_views = compare_views(&mut source, local, &views)?;
        absent.retain(|it| {
            // With a context, the user has imported the schemas.
            let is_imported =
                is_schemas_topic(&it.name) && link.settings.schema_context_override().is_some();
            !it.is_internal
                && !is_imported
                && link.selection.has_topic(&it.name)
                && chosen.matches(&it.name)
                && !known.contains(&*it.name)
        });
        let verdicts = absent.iter().map(|topic| TopicVerdict {
            name: topic.name.to_string(),
            difference: Some(NO_COPY.to_owned()),
            ..TopicVerdict::default()
        });
        let verification = Verification {
            verdicts: Arc::new(Mutex::new(verdicts.chain(of_views).collect())),
            topics: topics.len() + absent.len() + views.len(),
        };
        let verdicts = Arc::downgrade(&verification.verdicts);
        let link = Arc::clone(link);
        spawn("mirror-verify", move || {
            let mut local = LocalClient::new(&link.entry);
            let is_wanted = || verdicts.strong_count() > 0;
            for topic in topics {
                let compared = local
                    .client()
                    .and_then(|local| compare_topic(&mut source, local, &topic, &is_wanted));
                let verdict = compared.unwrap_or_else(|error| TopicVerdict {
                    name: topic.name.clone(),
                    difference: Some(format!("it cannot be compared: {error}")),
                    ..TopicVerdict::default()
                });
                let Some(verdicts) = verdicts.upgrade() else {
                    return;
                };
                lock(&verdicts).push(verdict);
            }
        })?;
        Ok(verification)
    }
}

/// A verdict for each of the source's views. A view has no records, so its definition is compared.
fn compare_views(
    source: &mut Client,
    local: &mut Client,
    views: &[Topic],
) -> Result<Vec<TopicVerdict>> {
    let names: Vec<&str> = views.iter().map(|it| &*it.name).collect();
    let (originals, _) = view_definitions(source, &names)?.partial();
    let (copies, _) = view_definitions(local, &names)?.partial();
    let verdicts = names.iter().map(|name| {
        let difference = match (originals.get(*name), copies.get(*name)) {
            (None, _) => Some("it cannot be compared: the source does not show its settings"),
            (_, None) => Some(NO_COPY),
            (original, copy) => (original != copy).then_some("its filter or its owner differs"),
        };
        TopicVerdict {
            name: (*name).to_owned(),
            unit: "definitions".to_owned(),
            compared: 1,
            difference: difference.map(str::to_owned),
            ..TopicVerdict::default()
        }
    });
    Ok(verdicts.collect())
}

impl LinkFollower {
    /// Starts the comparison if none runs, and writes its progress or its result to `status`.
    pub(super) fn advance_verification(&mut self, job: &Job, status: &mut JobStatus) {
        let verification = match self.verification.take() {
            Some(verification) => Ok(verification),
            None => self
                .local
                .client()
                .and_then(|local| Verification::start(&self.link, job, local)),
        };
        let verification = match verification {
            Ok(verification) => self.verification.insert(verification),
            Err(reason) => {
                status.state = JobState::Failed;
                status.message = reason.to_string();
                return;
            }
        };
        let verdicts = lock(&verification.verdicts);
        let all = verification.topics;
        if verdicts.len() < all {
            status.message = format!("{} of {all} topics are compared", verdicts.len());
            return;
        }
        status.topics.clone_from(&verdicts);
        let differing = verdicts.iter().filter(|it| it.difference.is_some()).count();
        if differing == 0 {
            status.state = JobState::Done;
            "nothing is missing, and all that both sides have is equal"
                .clone_into(&mut status.message);
        } else {
            status.state = JobState::Failed;
            status.message = format!("{differing} of {all} topics differ");
        }
    }
}
