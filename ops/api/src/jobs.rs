//! Work that outlasts its call: it begins reassignments, a few at a time, until a plan is done.
//!
//! A job lives in the memory of the node that was asked. The reassignments that it has begun are in
//! the metadata, so after a restart the same call continues where the job ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use streambus_client::blocking::Client;
use streambus_operations::{OperationError, Watcher};
use streambus_runtime::{Service, Turns, catch, lock};

use crate::ApiError;
use crate::session::Session;
use crate::shares::{JOBS, busy};

/// The most jobs whose errors are remembered.
const REMEMBERED_MAX: usize = 64;

/// What a job is about. There is one job for each at most.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobName {
    Rebalance,
    Decommission(i32),
    /// Of this node and directory.
    Drain(i32, String),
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

pub(crate) struct Jobs {
    states: Mutex<BTreeMap<JobName, JobState>>,
    turns: Turns,
}

impl Default for Jobs {
    fn default() -> Jobs {
        Jobs {
            states: Mutex::default(),
            turns: Turns::new(JOBS),
        }
    }
}

impl Jobs {
    pub(crate) fn state(&self, name: &JobName) -> JobState {
        lock(&self.states).get(name).cloned().unwrap_or_default()
    }

    /// Lets a job begin no further reassignment.
    pub(crate) fn cancel(&self, name: &JobName) {
        if let Some(state) = lock(&self.states).get_mut(name) {
            (state.is_cancelled, state.error) = (true, None);
        }
    }

    /// Starts a job that acts as the session's caller, unless one of this name runs.
    pub(crate) fn start(
        self: &Arc<Self>,
        session: &Session,
        name: JobName,
        work: impl FnOnce(&mut Client, &mut Watcher<'_>) -> Result<(), OperationError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let mut client = session.backend.connect(session.caller.clone())?;
        let mut all = lock(&self.states);
        match all.get(&name).filter(|state| state.running) {
            Some(state) if state.is_cancelled => {
                return Err(ApiError::conflict(
                    "the job before is still ending; try again",
                ));
            }
            Some(_) => return Ok(()),
            None => {}
        }
        let turn = self.turns.try_take(&session.owner()).map_err(|_| {
            busy(format!(
                "{} jobs run on this node; wait until one has ended",
                JOBS.shared
            ))
        })?;
        if all.len() >= REMEMBERED_MAX {
            all.retain(|_, state| state.running);
        }
        let jobs = Arc::clone(self);
        let own = name.clone();
        let service = Service::current().expect("calls run on the threads of a service");
        let started = service.spawn("ops-job", move || {
            let ended = catch(|| work(&mut client, &mut |_| !jobs.state(&own).is_cancelled));
            let error = match ended {
                Ok(ended) => ended.err().map(|error| ApiError::from(error).message),
                Err(bug) => Some(bug.to_string()),
            };
            drop(turn);
            jobs.end(own, error);
        });
        started.map_err(|error| ApiError::unavailable(error.to_string()))?;
        // The job waits for this lock before it looks at its state.
        let state = JobState {
            running: true,
            ..JobState::default()
        };
        all.insert(name, state);
        Ok(())
    }

    fn end(&self, name: JobName, error: Option<String>) {
        let mut all = lock(&self.states);
        all.remove(&name);
        if let Some(error) = error {
            tracing::warn!(job = ?name, %error, "a job of the REST API failed; repeat its call");
            let state = JobState {
                error: Some(error),
                ..JobState::default()
            };
            all.insert(name, state);
        }
    }
}
