//! Writes log lines to standard error without ever blocking a core.
//!
//! A core formats its line and puts it into a bounded queue. The `log` thread writes it. That
//! thread does nothing else, because a full pipe blocks it, and the health report must still work
//! then. If the queue is full, the line is dropped and counted. The count is logged and is a
//! metric. Lines that repeat are summed up: see `repeats`.

mod level;
mod recent;
mod repeats;
mod timestamp;

use std::{
    io::{self, IsTerminal, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use tracing_subscriber::{EnvFilter, fmt::MakeWriter, layer::SubscriberExt};

use crate::LogError;
pub use level::set_level;
use recent::KeptOutput;
pub use recent::recent;
use repeats::{PERIOD, Repeats, Sameness};
use timestamp::{LineClock, Timestamp};

/// The most lines in the queue. With [`LINE_BYTES_MAX`] the queue holds at most 64 MiB, and in
/// practice 1 MiB.
const LINES_MAX: usize = 8_192;
/// Longer lines are cut. They contain a client's data, which does not belong into a log.
const LINE_BYTES_MAX: usize = 8 << 10;
/// How long an exit waits for queued lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The format of log lines.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Format {
    /// Text if standard error is a terminal, otherwise JSON.
    Auto,
    /// One readable line per event.
    Text,
    /// One JSON object per event.
    Json,
}

enum Message {
    Line(Vec<u8>, Sameness),
    Flush(SyncSender<()>),
}

/// The running log. Dropping it flushes.
pub struct Logs {
    queue: Queue,
}

impl Logs {
    /// Lines dropped so far.
    pub fn dropped(&self) -> DropCount {
        DropCount(self.queue.dropped.clone())
    }

    /// Waits until every line queued so far is written, at most a second.
    pub fn flush(&self) {
        let (done, written) = sync_channel(1);
        if self.queue.lines.try_send(Message::Flush(done)).is_ok() {
            // After the timeout, the reader of standard error is gone or stuck, so the lines cannot
            // be saved.
            let _ = written.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        self.flush();
    }
}

/// The count of dropped lines.
#[derive(Clone, Debug, Default)]
pub struct DropCount(Arc<AtomicU64>);

impl DropCount {
    /// Lines dropped so far.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Starts the log of this process.
///
/// # Errors
/// If the level is invalid, the system refuses a thread, or the log has already started.
pub fn start(level: &str, format: Format) -> Result<Logs, LogError> {
    let text = match format {
        Format::Auto => io::stderr().is_terminal(),
        Format::Text => true,
        Format::Json => false,
    };
    let filter = level::changeable(filter(level)?);
    let (queue, lines) = Queue::new(LINES_MAX);
    let dropped = queue.dropped.clone();
    thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || write_lines(&lines, &dropped, &mut KeptOutput(io::stderr()), text))
        .map_err(LogError::Thread)?;
    let subscriber = subscriber(filter, text, io::stderr().is_terminal(), queue.clone());
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LogError::LogsTwice)?;
    Ok(Logs { queue })
}

fn filter(level: &str) -> Result<EnvFilter, LogError> {
    check_level(level)
        .map_err(|error| error.to_string())
        .and_then(|()| {
            let parsed = EnvFilter::builder().parse(level.replace(' ', ""));
            parsed.map_err(|error| error.to_string())
        })
        .map_err(|reason| LogError::LogLevel {
            level: level.to_owned(),
            reason,
        })
}

/// The levels of a filter, from the least to the most detailed.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// The parts of the program that log. A filter may name one of them, or a module inside.
const PARTS: [&str; 24] = [
    "streambus",
    "streambus_api",
    "streambus_audit",
    "streambus_broker",
    "streambus_broker_config",
    "streambus_broker_control",
    "streambus_broker_coordinators",
    "streambus_broker_handlers",
    "streambus_broker_kafka",
    "streambus_broker_peers",
    "streambus_broker_replication",
    "streambus_broker_shard",
    "streambus_debug",
    "streambus_mirror",
    "streambus_registry",
    "streambus_runtime",
    "streambus_security",
    "streambus_streams",
    "streambus_shards",
    "streambus_storage",
    "streambus_proto",
    "streambus_telemetry",
    "streambus_http",
    "streambus_tests",
];

/// The unknown word in a filter of the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    /// It stands before `=`.
    #[error("{0:?} is no part of the program")]
    Part(String),
    /// It stands after `=`.
    #[error("{0:?} is no level")]
    Level(String),
    /// It stands alone.
    #[error("{0:?} is no level and no part of the program")]
    Word(String),
}

/// Checks a filter: a level, or a list of levels and `PART=LEVEL`. Without this check, a misspelt
/// level would be taken for the name of a part, and nothing would be logged.
///
/// # Errors
/// Says which item is wrong and why, without a remedy.
pub fn check_level(filter: &str) -> Result<(), LevelError> {
    let is_level = |word: &str| LEVELS.iter().any(|level| word.eq_ignore_ascii_case(level));
    let is_part = |word: &str| {
        let part = word.split("::").next().unwrap_or(word);
        PARTS.contains(&part)
    };
    for item in filter.split(',').map(str::trim) {
        let (part, level) = match item.split_once('=') {
            Some((part, level)) => (Some(part), Some(level)),
            None if is_level(item) => (None, Some(item)),
            None => (Some(item), None),
        };
        if let Some(part) = part.filter(|part| !is_part(part)) {
            return Err(match level {
                Some(_) => LevelError::Part(part.to_owned()),
                None => LevelError::Word(part.to_owned()),
            });
        }
        if let Some(level) = level.filter(|level| !is_level(level)) {
            return Err(LevelError::Level(level.to_owned()));
        }
    }
    Ok(())
}

fn subscriber(
    filter: impl tracing_subscriber::Layer<tracing_subscriber::Registry> + Send + Sync,
    text: bool,
    colors: bool,
    queue: Queue,
) -> Box<dyn tracing::Subscriber + Send + Sync> {
    let base = tracing_subscriber::registry().with(filter);
    let layer = tracing_subscriber::fmt::layer()
        .with_writer(queue)
        .with_timer(LineClock)
        .with_thread_names(true);
    if text {
        Box::new(base.with(layer.with_ansi(colors)))
    } else {
        Box::new(base.with(layer.json().flatten_event(true)))
    }
}

/// The sending end of the queue.
#[derive(Clone)]
struct Queue {
    lines: SyncSender<Message>,
    dropped: Arc<AtomicU64>,
    /// That of the line which is written next.
    sameness: Sameness,
}

impl Queue {
    fn new(lines_max: usize) -> (Self, Receiver<Message>) {
        let (lines, receiver) = sync_channel(lines_max);
        (
            Self {
                lines,
                dropped: Arc::default(),
                sameness: Sameness::Never,
            },
            receiver,
        )
    }
}

impl Write for Queue {
    /// Queues one complete line; the formatter writes each event with one call. Never waits and
    /// never fails.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let kept = line.get(..LINE_BYTES_MAX).map_or_else(
            || line.to_vec(),
            |start| {
                let mut start = start.to_vec();
                start.push(b'\n');
                start
            },
        );
        if self
            .lines
            .try_send(Message::Line(kept, self.sameness))
            .is_err()
        {
            self.dropped.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Queue {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }

    fn make_writer_for(&'a self, event: &tracing::Metadata<'_>) -> Self {
        Self {
            sameness: Sameness::of(event),
            ..self.clone()
        }
    }
}

/// The `log` thread. Ends when the last sender is dropped.
fn write_lines(lines: &Receiver<Message>, dropped: &AtomicU64, out: &mut impl Write, text: bool) {
    let mut reported = 0;
    let mut repeats = Repeats::default();
    let mut period_began = Instant::now();
    loop {
        let message = if repeats.is_empty() {
            let first = lines.recv().map_err(RecvTimeoutError::from);
            period_began = Instant::now();
            first
        } else {
            lines.recv_timeout(PERIOD.saturating_sub(period_began.elapsed()))
        };
        // If standard error fails, there is nowhere to report it.
        if !matches!(message, Ok(Message::Line(..))) || period_began.elapsed() >= PERIOD {
            let _ = out.write_all(&repeats.end_period(text));
            period_began = Instant::now();
        }
        match message {
            Ok(Message::Line(line, sameness)) => {
                let _ = out.write_all(&repeats.admit(line, sameness).unwrap_or_default());
            }
            Ok(Message::Flush(done)) => {
                let _ = out.flush();
                let _ = done.send(());
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let now = dropped.load(Relaxed);
        if now != reported {
            let words = format!(
                "{} log lines dropped: standard error is read too slowly",
                now - reported
            );
            let time = Timestamp::now().to_string();
            let _ = if text {
                writeln!(out, "{time}  WARN streambus_telemetry::logs: {words}")
            } else {
                writeln!(
                    out,
                    "{}",
                    serde_json::json!({ "timestamp": time, "level": "WARN", "message": words, "target": "streambus_telemetry::logs" })
                )
            };
            reported = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `body` with a log queue of `lines_max` lines. Returns the queued lines, and how many
    /// were dropped.
    fn logged(text: bool, lines_max: usize, body: impl FnOnce()) -> (String, u64) {
        let (queue, lines) = Queue::new(lines_max);
        let dropped = queue.dropped.clone();
        let subscriber = subscriber(filter("info").unwrap(), text, false, queue);
        tracing::subscriber::with_default(subscriber, body);
        let mut out = Vec::new();
        write_lines(&lines, &dropped, &mut out, text);
        (String::from_utf8(out).unwrap(), dropped.load(Relaxed))
    }

    #[test]
    fn json_lines_carry_their_fields() {
        // Proves: each event is one JSON object with level, message and fields at the top.
        let (out, dropped) = logged(false, 10, || {
            tracing::info!(lane = 3, "opened");
            tracing::debug!("not shown");
        });
        let line: serde_json::Value = serde_json::from_str(out.trim_end()).unwrap();
        assert_eq!(
            (&line["level"], &line["message"], &line["lane"]),
            (&"INFO".into(), &"opened".into(), &3.into())
        );
        assert_eq!(dropped, 0);
    }

    #[test]
    fn text_lines_are_readable() {
        // Proves: text has no escape codes where there are no colours, and ends in its fields.
        let (out, _) = logged(true, 10, || tracing::warn!(bytes = 12, "tail cut"));
        assert!(
            out.contains(" WARN ") && out.ends_with("tail cut bytes=12\n"),
            "{out}"
        );
        assert!(!out.contains('\u{1b}'));
    }

    #[test]
    fn a_full_queue_drops_and_says_so() {
        // Proves: the writer of a line never waits, and the loss is logged once.
        for text in [true, false] {
            let (out, dropped) = logged(text, 2, || {
                for number in 0..5 {
                    tracing::info!(number, "event");
                }
            });
            assert_eq!(dropped, 3);
            assert_eq!(out.lines().count(), 3, "{out}");
            assert_eq!(out.matches("3 log lines dropped").count(), 1, "{out}");
        }
    }

    #[test]
    fn lines_that_repeat_are_summed_up() {
        // Proves that the port of a peer does not make a line new, and that other numbers do.
        for (text, count) in [(true, " repeats=15\n"), (false, ",\"repeats\":15}\n")] {
            let (out, _) = logged(text, 100, || {
                for number in 0..20 {
                    tracing::warn!("stuck");
                    tracing::warn!(peer = format!("10.0.0.1:{number}"), "refused");
                    tracing::info!(lane = number, "opened");
                }
            });
            let counts =
                ["stuck", "refused", "opened", count].map(|part| out.matches(part).count());
            assert_eq!(counts, [6, 6, 20, 2], "{out}");
            let is_json = |line| serde_json::from_str::<serde_json::Value>(line).is_ok();
            assert!(text || out.lines().all(is_json), "{out}");
        }
    }

    #[test]
    fn a_huge_line_is_cut() {
        // Proves: what waits in the queue is bounded in bytes too.
        let (mut queue, lines) = Queue::new(1);
        assert_eq!(queue.write(&vec![b'x'; 100_000]).unwrap(), 100_000);
        let Ok(Message::Line(line, _)) = lines.try_recv() else {
            panic!("a line")
        };
        assert_eq!(line.len(), LINE_BYTES_MAX + 1);
    }

    #[test]
    fn a_filter_names_levels_and_parts() {
        // Proves: a word that is neither a level nor a part of the program is refused by name,
        // anywhere in the list. Levels in any letter case, parts, their modules and a level for a
        // part are accepted.
        let neither = |word: &str| Some(format!("{word:?} is no level and no part of the program"));
        let no_part = |word: &str| Some(format!("{word:?} is no part of the program"));
        let table = [
            ("info", None),
            ("WARN", None),
            ("off", None),
            ("info,streambus_storage=debug", None),
            ("warn, streambus_broker_kafka::connection=trace", None),
            ("streambus_storage", None),
            ("inof", neither("inof")),
            ("info,streambus_strage=debug", no_part("streambus_strage")),
            (
                "info,streambus=loud",
                Some("\"loud\" is no level".to_owned()),
            ),
            ("info,", neither("")),
            ("", neither("")),
            ("streambusx=info", no_part("streambusx")),
        ];
        for (level, expected) in table {
            assert_eq!(filter(level).is_ok(), expected.is_none(), "{level}");
            let checked = check_level(level).map_err(|error| error.to_string());
            assert_eq!(checked.err(), expected, "{level}");
        }
    }

    #[test]
    fn a_wrong_level_is_refused_with_the_choice() {
        // Proves: the error names the value and the remedy in one line.
        let error = filter("info,streambus=loud")
            .err()
            .map(|error| error.to_string());
        let error = error.expect("loud is no level");
        assert!(
            error.starts_with("log.level = \"info,streambus=loud\" is refused: "),
            "{error}"
        );
        assert!(!error.contains('\n'));
    }
}
