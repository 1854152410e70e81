//! Runs jobs on a few threads. Each thread has one job at a time, which bounds the memory.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::BackupError;

/// How many partitions or files are worked on at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parallelism(usize);

impl Parallelism {
    /// The most.
    pub const MAX: usize = 64;

    /// `None` unless the count is from 1 to [`Parallelism::MAX`].
    pub fn new(count: usize) -> Option<Parallelism> {
        (1..=Self::MAX)
            .contains(&count)
            .then_some(Parallelism(count))
    }
}

impl Default for Parallelism {
    fn default() -> Parallelism {
        Parallelism(4)
    }
}

/// Tells a long job that another one has failed.
#[derive(Default)]
pub(crate) struct Stop(AtomicBool);

impl Stop {
    /// # Errors
    /// If the job should end. Nobody sees this error, because the first one is reported.
    pub(crate) fn check(&self) -> Result<(), BackupError> {
        if self.0.load(Ordering::Acquire) {
            return Err(BackupError::Stopped);
        }
        Ok(())
    }
}

/// Returns the results in the order of the jobs, or the first error. `prepare` makes the state of
/// one thread.
pub(crate) fn run<Job: Sync, State, Done: Send>(
    jobs: &[Job],
    Parallelism(threads): Parallelism,
    prepare: impl Fn() -> Result<State, BackupError> + Sync,
    work: impl Fn(&mut State, &Job, &Stop) -> Result<Done, BackupError> + Sync,
) -> Result<Vec<Done>, BackupError> {
    let next = AtomicUsize::new(0);
    let stop = Stop::default();
    let failure = OnceLock::new();
    let take_jobs = || {
        let mut state = prepare()?;
        let mut done = Vec::new();
        loop {
            stop.check()?;
            let index = next.fetch_add(1, Ordering::Relaxed);
            match jobs.get(index) {
                Some(job) => done.push((index, work(&mut state, job, &stop)?)),
                None => return Ok(done),
            }
        }
    };
    let worker = || {
        take_jobs().unwrap_or_else(|error: BackupError| {
            let _ = failure.set(error);
            stop.0.store(true, Ordering::Release);
            Vec::new()
        })
    };
    let mut done: Vec<(usize, Done)> = std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads.min(jobs.len()))
            .map(|_| scope.spawn(worker))
            .collect();
        let joined = handles.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .flat_map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    if let Some(error) = failure.into_inner() {
        return Err(error);
    }
    done.sort_by_key(|(index, _)| *index);
    Ok(done.into_iter().map(|(_, result)| result).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_and_a_failure_stops_the_others() {
        let jobs: Vec<u32> = (0..100).collect();
        let doubled = run(&jobs, Parallelism(3), || Ok(()), |(), job, _| Ok(job * 2)).unwrap();
        assert_eq!(doubled, (0..200).step_by(2).collect::<Vec<_>>());
        let failed = run(
            &jobs,
            Parallelism(3),
            || Ok(()),
            |(), job, stop| -> Result<(), _> {
                if *job == 2 {
                    return Err(BackupError::Invalid("the cause".to_owned()));
                }
                loop {
                    stop.check()?;
                    std::thread::yield_now();
                }
            },
        );
        assert_eq!(failed.unwrap_err().to_string(), "the cause");
    }
}
