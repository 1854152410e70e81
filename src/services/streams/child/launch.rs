//! Starts the SQL process, copies its log into the node's, and finds out why it has ended.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Map, Value, json};
use streambus_runtime::{Service, lock};

use super::blame::{Cause, StallWatch};
use super::trail::{self, OpenSlices};
use super::{ChildLimits, Suspect};

/// The first argument of the binary as a SQL process. The second is for [`crate::run_sql_process`].
pub const SQL_PROCESS_ARGUMENT: &str = "--sql-process";
/// The node's other variables may hold secrets, and a backtrace takes much memory.
const KEPT_VARIABLES: [&str; 2] = ["LD_LIBRARY_PATH", "LLVM_PROFILE_FILE"];
const LINE_BYTES_MAX: u64 = 16 << 10;
/// The unit of CPU time in `/proc`.
const TICK_MS: u64 = 10;

/// A running SQL process.
pub(super) struct ChildProcess {
    child: OwnedChild,
    open: Arc<OpenSlices>,
    watch: StallWatch,
    trail: JoinHandle<()>,
    log: JoinHandle<Option<Cause>>,
}

/// Dropping it ends the process. That loses nothing: only what is committed counts.
struct OwnedChild(Child);

impl Drop for OwnedChild {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl ChildProcess {
    /// The child ends with the calling thread at the latest.
    pub(super) fn start(
        service: &Service,
        limits: ChildLimits,
        is_careful: bool,
    ) -> io::Result<(ChildProcess, tokio::net::UnixStream)> {
        let (ours, theirs) = UnixStream::pair()?;
        let kept = KEPT_VARIABLES.map(|name| Some((name, std::env::var_os(name)?)));
        // This is the running binary, also after an upgrade has replaced its file.
        let mut child = Command::new("/proc/self/exe")
            .arg0("streambus-sql")
            .args([
                SQL_PROCESS_ARGUMENT,
                &json!((limits, is_careful)).to_string(),
            ])
            .env_clear()
            .envs(kept.into_iter().flatten())
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map(OwnedChild)?;
        let pipes = child.0.stdout.take().zip(child.0.stderr.take());
        let (marks, lines) = pipes.expect("both are piped");
        let open = Arc::<OpenSlices>::default();
        let memory_bytes = limits.memory_bytes;
        let followed = Arc::clone(&open);
        let trail = service.spawn("sql-trail", move || trail::follow(marks, &followed));
        let log = service.spawn("sql-log", move || copy_log(lines, memory_bytes));
        tracing::info!(pid = child.0.id(), memory_bytes, "the SQL process starts");
        let process = ChildProcess {
            child,
            open,
            watch: StallWatch::default(),
            trail: trail.map_err(io::Error::other)?,
            log: log.map_err(io::Error::other)?,
        };
        ours.set_nonblocking(true)?;
        Ok((process, tokio::net::UnixStream::from_std(ours)?))
    }

    /// Whose slice does not end. Call it regularly.
    pub(super) fn stalled(&mut self) -> Option<Suspect> {
        let (&slice, &suspect) = lock(&self.open).first_key_value()?;
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.0.id())).ok()?;
        let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        let ticks: u64 = times.filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
        let cpu = Duration::from_millis(ticks * TICK_MS);
        self.watch
            .is_stalled(slice, Instant::now(), cpu)
            .then_some(suspect)
    }

    /// Ends it, if it still runs. Returns why it has ended, and who was at work. It blocks.
    pub(super) fn end(mut self) -> (Cause, BTreeSet<Suspect>) {
        let status = self.child.0.kill().and_then(|()| self.child.0.wait());
        let (_, said) = (self.trail.join(), self.log.join());
        let faults = [Signal::ABORT, Signal::SEGV, Signal::BUS, Signal::ILL].map(Signal::as_raw);
        let cause = said.ok().flatten().unwrap_or_else(|| match status {
            Ok(status) => match status.signal() {
                Some(signal) if faults.contains(&signal) => Cause::Fault(signal),
                _ => Cause::Outside(status.to_string()),
            },
            Err(error) => Cause::Outside(error.to_string()),
        });
        (cause, lock(&self.open).values().copied().collect())
    }
}

/// Logs each line again, so that the node's level and format apply. Returns what Rust's runtime has
/// said before an abort.
fn copy_log(pipe: impl Read, memory_bytes: u64) -> Option<Cause> {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    let mut cause = None;
    while let Ok(1..) = pipe
        .by_ref()
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
    {
        let text = String::from_utf8_lossy(line.trim_ascii());
        if let Ok(fields) = serde_json::from_str(&text) {
            log_again(fields);
        } else if text.starts_with("memory allocation of") {
            cause = Some(Cause::Memory(memory_bytes));
        } else if text.starts_with("fatal runtime error: stack overflow") {
            cause = Some(Cause::Stack);
        } else if !text.is_empty() && cause.is_none() {
            tracing::warn!(line = &*text, "the SQL process wrote a line");
        }
        line.clear();
    }
    cause
}

fn log_again(mut fields: Map<String, Value>) {
    fields.retain(|name, _| !matches!(&**name, "timestamp" | "target" | "threadName"));
    let names = ["level", "message", "query", "input", "error", "reason"];
    let known = names.map(|name| fields.remove(name).unwrap_or_default());
    let [level, message, query, input, error, reason] = known.each_ref().map(Value::as_str);
    let message = message.unwrap_or_default();
    let more = (!fields.is_empty()).then(|| Value::Object(fields).to_string());
    match level {
        Some("ERROR") => tracing::error!(query, input, error, reason, more, "{message}"),
        Some("WARN") => tracing::warn!(query, input, error, reason, more, "{message}"),
        Some("INFO") => tracing::info!(query, input, error, reason, more, "{message}"),
        _ => tracing::debug!(query, input, error, reason, more, "{message}"),
    }
}
