//! Runs jobs on a few threads. Each thread has one job at a time, which bounds the memory.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use streambus_cli::CliError;

/// The default of `--parallel`.
pub(crate) const THREADS: usize = 4;
const THREADS_MAX: usize = 64;

/// Reads `--parallel`.
pub(crate) fn threads(text: &str) -> Result<usize, String> {
    let count = text
        .parse()
        .ok()
        .filter(|count| (1..=THREADS_MAX).contains(count));
    count.ok_or_else(|| format!("expected 1 to {THREADS_MAX}"))
}

/// Tells a long job that another one has failed.
#[derive(Default)]
pub(crate) struct Stop(AtomicBool);

impl Stop {
    /// # Errors
    /// If the job should end. Nobody sees this error, because the first one is reported.
    pub(crate) fn check(&self) -> Result<(), CliError> {
        if self.0.load(Ordering::Acquire) {
            return Err(CliError::Refused("stopped".to_owned()));
        }
        Ok(())
    }
}

/// Returns the results in the order of the jobs, or the first error. `prepare` makes the state of
/// one thread.
pub(crate) fn run<Job: Sync, State, Done: Send>(
    jobs: &[Job],
    threads: usize,
    prepare: impl Fn() -> Result<State, CliError> + Sync,
    work: impl Fn(&mut State, &Job, &Stop) -> Result<Done, CliError> + Sync,
) -> Result<Vec<Done>, CliError> {
    let (next, stop, failure) = (AtomicUsize::new(0), Stop::default(), OnceLock::new());
    let take_jobs = || {
        let (mut state, mut done) = (prepare()?, Vec::new());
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
        take_jobs().unwrap_or_else(|error: CliError| {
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
        let doubled = run(&jobs, 3, || Ok(()), |(), job, _| Ok(job * 2)).unwrap();
        assert_eq!(doubled, (0..200).step_by(2).collect::<Vec<_>>());
        let failed = run(
            &jobs,
            3,
            || Ok(()),
            |(), job, stop| -> Result<(), _> {
                if *job == 2 {
                    return Err(CliError::Refused("the cause".to_owned()));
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
