//! Runs a comparison of both sides on a thread of its own, because it reads whole topics.

use std::sync::{Arc, Mutex};

use super::{Follower, Survey};
use crate::compare::compare;
use crate::error::Result;
use crate::link::{ActiveLink, Local, lock, spawn};
use crate::options::Job;
use crate::pattern::Pattern;
use crate::source::connect;
use crate::status::{JobState, JobStatus, TopicVerdict};

/// The verdicts so far. The thread ends when this is dropped.
pub(super) struct Verification {
    verdicts: Arc<Mutex<Vec<TopicVerdict>>>,
    topics: usize,
}

impl Verification {
    fn start(link: &Arc<ActiveLink>, job: &Job, survey: &Survey) -> Result<Verification> {
        let chosen = Pattern::or_all(job.topics.as_deref())?;
        let mut topics = survey.topics.clone();
        topics.retain(|topic| chosen.matches(&topic.name));
        let verification = Verification {
            verdicts: Arc::default(),
            topics: topics.len(),
        };
        let (verdicts, link) = (Arc::downgrade(&verification.verdicts), Arc::clone(link));
        let mut source = connect(&link.settings.source, &link.security)?;
        spawn("mirror-verify", move || {
            let (mut local, goes_on) = (Local::new(&link.entry), || verdicts.strong_count() > 0);
            for topic in topics {
                let compared = local
                    .client()
                    .and_then(|local| compare(&mut source, local, &topic, &goes_on));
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

impl Follower {
    pub(super) fn verify(&mut self, job: &Job, survey: &Result<Survey>, status: &mut JobStatus) {
        let verification = match (self.verification.take(), survey) {
            (Some(running), _) => Ok(running),
            (None, Ok(survey)) => {
                Verification::start(&self.link, job, survey).map_err(|it| it.to_string())
            }
            (None, Err(error)) => Err(error.to_string()),
        };
        let verification = match verification {
            Ok(verification) => self.verification.insert(verification),
            Err(reason) => {
                (status.state, status.message) = (JobState::Failed, reason);
                return;
            }
        };
        let (verdicts, all) = (lock(&verification.verdicts), verification.topics);
        if verdicts.len() < all {
            status.message = format!("{} of {all} topics are compared", verdicts.len());
            return;
        }
        status.topics.clone_from(&verdicts);
        (status.state, status.message) =
            match verdicts.iter().filter(|it| it.difference.is_some()).count() {
                0 => (
                    JobState::Done,
                    "all that both sides have is equal".to_owned(),
                ),
                differing => (
                    JobState::Failed,
                    format!("{differing} of {all} topics differ"),
                ),
            };
    }
}
