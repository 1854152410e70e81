//! `/debug/pprof/block`: how long tasks wait, and in which calls.
//!
//! It samples by the wall clock. Each sample is a dump of a thread's tasks, and stands for the time
//! since the previous one. So the scheduler measures nothing, and a wait counts before it ends.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use streambus_profile::{Frame, ProfileError, Stack, frames_at, own_stack};
use streambus_telemetry::task_dumps::{self, TaskCounts};
use tokio::sync::Semaphore;

use crate::profiles::{Profile, Sample};
use crate::tasks::own_frames;

/// A thread rests this long for each task of its last dump. A task takes some tens of microseconds,
/// so a profile costs a core a few percent, however many connections it has.
const REST_PER_TASK: Duration = Duration::from_millis(1);
/// The most different stacks, each of at most 2 KiB. Further waits count for their task alone.
const STACKS_MAX: usize = 10_000;

/// A second profile would double the cost for the cores.
static TURN: Semaphore = Semaphore::const_new(1);

/// Numbers frames. A profile uses the numbers as addresses, because a task's name has no address.
#[derive(Default)]
struct FrameNumbers {
    numbers: BTreeMap<(String, String, u32), u64>,
    /// The numbers of the task's own calls in each stack that was seen.
    calls: BTreeMap<Stack, Stack>,
}

impl FrameNumbers {
    fn number(&mut self, function: &str, file: String, line: u32) -> u64 {
        let next = self.numbers.len() as u64 + 1;
        let function = function.replace("::{{closure}}", "");
        *self.numbers.entry((function, file, line)).or_insert(next)
    }

    /// A task may wait for several things, such as a response and a timeout. Its time counts once,
    /// for the deepest wait, which says the most about its work.
    fn of_task(&mut self, name: &str, waits: &[Stack]) -> Stack {
        for wait in waits {
            if self.calls.len() < STACKS_MAX && !self.calls.contains_key(wait) {
                let frames = own_frames(wait).into_iter();
                let calls = frames.map(|it| self.number(&it.function, it.file, it.line));
                let calls = calls.collect();
                self.calls.insert(wait.clone(), calls);
            }
        }
        let known = waits.iter().rev().filter_map(|wait| self.calls.get(wait));
        let deepest = known.max_by_key(|calls| calls.len());
        let mut stack = deepest.cloned().unwrap_or_default();
        stack.push(self.number(name, String::new(), 0));
        // A function and its closure read alike.
        stack.dedup();
        stack
    }

    fn into_frames(self) -> BTreeMap<u64, Vec<Frame>> {
        let frame = |(function, file, line)| Frame {
            function,
            file,
            line,
        };
        let numbers = self.numbers.into_iter();
        numbers
            .map(|(key, number)| (number, vec![frame(key)]))
            .collect()
    }
}

/// The samples of one thread. Each has its own pace, so a stuck one does not delay the others.
/// Times count from the start of the profile.
#[derive(Default)]
struct ThreadWaits {
    answer: Option<Receiver<TaskCounts>>,
    rests_until: Duration,
    counted_until: Duration,
    /// The stacks of the last dump, and the number of tasks in each.
    latest: Vec<(Stack, u64)>,
    /// The samples and the nanoseconds of each stack.
    totals: BTreeMap<Stack, [u64; 2]>,
}

impl ThreadWaits {
    fn is_due(&self, at: Duration) -> bool {
        self.answer.is_none() && at >= self.rests_until
    }

    fn take_answer(&mut self, frames: &mut FrameNumbers, at: Duration) {
        let counts = match self.answer.as_ref().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(answer) => answer.ok().flatten(),
        };
        self.answer = None;
        let Some(counts) = counts else {
            return;
        };
        let tasks = u32::try_from(counts.values().sum::<u64>()).unwrap_or(u32::MAX);
        self.rests_until = at + REST_PER_TASK * tasks;
        self.latest.clear();
        for ((name, waits), count) in counts {
            let stack = frames.of_task(name, &waits);
            self.totals.entry(stack.clone()).or_default()[0] += count;
            self.latest.push((stack, count));
        }
        self.count_until(at);
    }

    fn count_until(&mut self, at: Duration) {
        let passed = nanos(at.saturating_sub(self.counted_until));
        self.counted_until = at;
        for (stack, count) in &self.latest {
            self.totals.entry(stack.clone()).or_default()[1] += count * passed;
        }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Samples each thread at most `hertz` times a second, while `goes_on` says so.
pub(crate) fn profile(
    hertz: u32,
    mut goes_on: impl FnMut(Duration) -> bool,
) -> Result<Profile, ProfileError> {
    let _turn = TURN.try_acquire().map_err(|_| ProfileError::Busy)?;
    // The first look-up loads the symbols. No sample should stand for that time.
    frames_at(own_stack().first().copied().unwrap_or_default());
    let began = Instant::now();
    let period = Duration::from_secs(1) / hertz;
    let mut threads = BTreeMap::<String, ThreadWaits>::new();
    let mut frames = FrameNumbers::default();
    let mut at = Duration::ZERO;
    while goes_on(at) {
        let is_due = |name: &str| threads.get(name).is_none_or(|thread| thread.is_due(at));
        for (name, answer) in task_dumps::ask_some(own_stack, is_due) {
            threads.entry(name).or_default().answer = Some(answer);
        }
        std::thread::sleep(period);
        at = began.elapsed();
        for thread in threads.values_mut() {
            thread.take_answer(&mut frames, at);
        }
    }
    let mut samples = Vec::new();
    let mut silent = Vec::new();
    for (name, mut thread) in threads {
        thread.count_until(at);
        if thread.totals.is_empty() {
            silent.push(name.clone());
        }
        samples.extend(thread.totals.into_iter().map(|(stack, values)| Sample {
            thread: Some(name.clone()),
            stack,
            values,
        }));
    }
    let missing = || format!("no samples of {}; /debug/tasks says why", silent.join(", "));
    Ok(Profile {
        measures: [("samples", "count"), ("delay", "nanoseconds")],
        period: nanos(period),
        duration: at,
        comment: (!silent.is_empty()).then(missing),
        samples,
        frames: frames.into_frames(),
    })
}
