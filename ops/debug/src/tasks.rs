//! `/debug/tasks`: the tasks of each thread, with the calls in which they wait.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_profile::{Frame, Stack, frames_at, is_of_rust, own_stack};
use streambus_telemetry::task_dumps;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// This module polls a task, and is called where the task waits.
const PROBE: &str = "shards::scheduler::dump::";
/// These modules stand around every task.
const WRAPPERS: [&str; 2] = ["shards::scheduler::", "shards::real_task::"];

/// Blocks until all threads have answered, or the time is up.
pub(crate) fn dump() -> String {
    let deadline = Instant::now() + ANSWER_WITHIN;
    let threads = task_dumps::ask(own_stack);
    if threads.is_empty() {
        return "no core has started yet\n".to_owned();
    }
    let parts = threads.into_iter().map(|(name, answer)| {
        let tasks = match answer.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(Some(counts)) => of_thread(&counts),
            Ok(None) => "glommio does not list its tasks; see node.io\n".to_owned(),
            Err(_) => "no answer; a CPU profile shows what it runs\n".to_owned(),
        };
        format!("# {name}: {tasks}")
    });
    parts.collect::<Vec<_>>().join("\n")
}

fn tasks(count: u64) -> String {
    format!("{count} task{}", if count == 1 { "" } else { "s" })
}

fn of_thread(counts: &BTreeMap<(&str, Vec<Stack>), u64>) -> String {
    let mut alike = BTreeMap::<String, u64>::new();
    for ((name, waits), count) in counts {
        let waits: Vec<_> = waits
            .iter()
            .map(|stack| calls(stack))
            .filter(|calls| !calls.is_empty())
            .collect();
        let text = if waits.is_empty() {
            "    an unknown place\n".to_owned()
        } else {
            waits.join("  and in\n")
        };
        let text = format!("{text}  of {}\n", name.replace("::{{closure}}", ""));
        *alike.entry(text).or_default() += count;
    }
    let mut alike = Vec::from_iter(alike);
    alike.sort_by_key(|(_, count)| Reverse(*count));
    let mut parts = vec![tasks(counts.values().sum()) + "\n"];
    parts.extend(
        alike
            .iter()
            .map(|(waits, count)| format!("{} in\n{waits}", tasks(*count))),
    );
    parts.join("\n")
}

/// The calls of the task itself. The wait for its cancellation has none.
pub(crate) fn own_frames(stack: &[u64]) -> Vec<Frame> {
    let frames = stack.iter().flat_map(|address| frames_at(*address));
    let frames = frames.filter(|frame| !is_of_rust(&frame.function));
    let is_probe = |frame: &Frame| frame.function.contains(PROBE);
    let own = frames
        .skip_while(|frame| !is_probe(frame))
        .skip_while(is_probe);
    let mut own: Vec<_> = own.take_while(|frame| !is_probe(frame)).collect();
    while own
        .pop_if(|frame| WRAPPERS.iter().any(|one| frame.function.contains(one)))
        .is_some()
    {}
    own
}

/// A line for each call of the task itself.
fn calls(stack: &[u64]) -> String {
    let own = own_frames(stack);
    let lines = own.iter().map(
        |Frame {
             function,
             file,
             line,
         }| {
            let function = function.replace("::{{closure}}", "");
            match file.rsplit_once('/') {
                Some((_, file)) => format!("    {function} ({file}:{line})\n"),
                None => format!("    {function}\n"),
            }
        },
    );
    // A function and its closure read alike.
    let mut lines: Vec<_> = lines.collect();
    lines.dedup();
    lines.concat()
}
