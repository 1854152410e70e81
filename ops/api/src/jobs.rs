//! Work that outlasts its call: it begins reassignments, a few at a time, until a plan is done.
//!
//! A job lives in the memory of the node that was asked. The reassignments that it has begun are in
//! the metadata, so after a restart the same call continues where the job ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use streambus_cli::CliError;
use streambus_cli::operations::Watcher;
use streambus_client::blocking::Client;

use crate::ApiError;
use crate::backend::lock;
use crate::session::Session;

/// The most jobs at a time. Each has a thread, and surveys the cluster twice a second.
const RUNNING_MAX: usize = 8;
/// The most jobs whose errors are remembered.
const REMEMBERED_MAX: usize = 64;

/// What a job is about. There is one job for each at most.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobName {
    Rebalance,
    Decommission(i32),
    /// A change of this topic's replication factor.
    Resize(String),
}

/// A job that runs or has failed.
#[derive(Debug, Clone, Default)]
pub(crate) struct JobState {
    pub(crate) running: bool,
    pub(crate) error: Option<String>,
    is_cancelled: bool,
}

#[derive(Default)]
pub(crate) struct Jobs(Mutex<BTreeMap<JobName, JobState>>);

impl Jobs {
    pub(crate) fn state(&self, name: &JobName) -> JobState {
        lock(&self.0).get(name).cloned().unwrap_or_default()
    }

    /// Lets a job begin no further reassignment.
    pub(crate) fn cancel(&self, name: &JobName) {
        if let Some(state) = lock(&self.0).get_mut(name) {
            (state.is_cancelled, state.error) = (true, None);
        }
    }

    /// Starts a job that acts as the session's caller, unless one of this name runs.
    pub(crate) fn start(
        self: &Arc<Self>,
        session: &Session,
        name: JobName,
        work: impl FnOnce(&mut Client, &mut Watcher<'_>) -> Result<(), CliError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let mut client = session.backend.connect(session.caller.clone())?;
        let mut all = lock(&self.0);
        match all.get(&name).filter(|state| state.running) {
            Some(state) if state.is_cancelled => {
                return Err(ApiError::conflict(
                    "the job before is still ending; try again",
                ));
            }
            Some(_) => return Ok(()),
            None => {}
        }
        if all.values().filter(|state| state.running).count() >= RUNNING_MAX {
            return Err(ApiError {
                status: StatusCode::TOO_MANY_REQUESTS,
                code: "busy",
                message: format!("{RUNNING_MAX} jobs run on this node; wait until one has ended"),
            });
        }
        if all.len() >= REMEMBERED_MAX {
            all.retain(|_, state| state.running);
        }
        let (jobs, own) = (Arc::clone(self), name.clone());
        let thread = std::thread::Builder::new().name("ops-job".to_owned());
        let started = thread.spawn(move || {
            let ended = work(&mut client, &mut |_| !jobs.state(&own).is_cancelled);
            jobs.end(own, ended);
        });
        started.map_err(|error| ApiError::unavailable(format!("no thread can start: {error}")))?;
        // The job waits for this lock before it looks at its state.
        let state = JobState {
            running: true,
            ..JobState::default()
        };
        all.insert(name, state);
        Ok(())
    }

    fn end(&self, name: JobName, ended: Result<(), CliError>) {
        let mut all = lock(&self.0);
        all.remove(&name);
        if let Err(error) = ended {
            tracing::warn!(job = ?name, %error, "a job of the REST API failed; repeat its call");
            let state = JobState {
                error: Some(error.to_string()),
                ..JobState::default()
            };
            all.insert(name, state);
        }
    }
}
