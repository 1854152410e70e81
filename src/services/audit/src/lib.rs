//! Writes the audit log to a file, to standard error or to a topic, on a thread of its own.
//!
//! Lines that cannot be written are tried again. Meanwhile they fill the queue, which then drops
//! new events or refuses their requests.

#![forbid(unsafe_code)]

mod file;
mod topic;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::in_process::Entry;
use streambus_runtime::{Service, ServiceThread, StopSignal, ThreadRefused};
use streambus_settings::Config;
use streambus_settings::security::{AuditConfig, AuditOutput};
use streambus_telemetry::Registry;
use streambus_telemetry::audit::AuditLines;

use file::RotatedFile;
use topic::AuditTopic;

/// The pause once the queue is empty. A crash loses the events of about this time.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The most bytes that are written at once.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Why the audit log can't start.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// Its file can't be opened.
    #[error("the audit log {0} can't be opened: {1}; set audit.file")]
    File(PathBuf, std::io::Error),
    /// The system refuses what the client of its topic needs.
    #[error("the audit thread can't start: {0}")]
    Runtime(std::io::Error),
    /// The system refuses a thread.
    #[error(transparent)]
    Thread(#[from] ThreadRefused),
}

/// Where lines go.
trait Output: Send {
    /// Writes all lines durably. After an error, some may have been written.
    fn write(&mut self, lines: &[String]) -> Result<(), String>;
}

struct StandardError;

impl Output for StandardError {
    fn write(&mut self, lines: &[String]) -> Result<(), String> {
        // One call for each line, so that lines of the log come only between them.
        let mut whole = lines.iter().map(|line| format!("{line}\n"));
        let written = whole.try_for_each(|line| std::io::stderr().write_all(line.as_bytes()));
        written.map_err(|error| error.to_string())
    }
}

/// The running thread. Dropping it writes the last lines.
pub struct AuditWriter {
    _thread: ServiceThread,
}

/// The file that the settings name for the events.
pub fn file_path(config: &Config) -> PathBuf {
    let in_data = || Path::new(&config.data.dir).join("audit/audit.log");
    config
        .audit
        .file
        .as_ref()
        .map_or_else(in_data, PathBuf::from)
}

/// Starts to write `lines` where the settings say.
///
/// # Errors
/// If the file cannot be opened, or the system refuses the thread.
pub fn start(
    config: &Config,
    lines: AuditLines,
    node: Arc<dyn Entry>,
    metrics: &Registry,
) -> Result<AuditWriter, AuditError> {
    let mut backlog = Backlog {
        lines,
        batch: Vec::new(),
        path: file_path(config),
        audit: config.audit.clone(),
    };
    let mut first = Some(backlog.open(&node)?);
    let thread = Service::new("audit", metrics).supervise("audit", move |stop| {
        let output = first.take().map_or_else(|| backlog.open(&node), Ok);
        backlog.keep_writing(output.map_err(|error| error.to_string())?, stop);
        Ok(())
    })?;
    Ok(AuditWriter {
        _thread: thread.awaited_for(Duration::MAX),
    })
}

/// The lines that are not written yet. It outlasts a restart of the writer.
struct Backlog {
    lines: AuditLines,
    /// Taken from the queue.
    batch: Vec<String>,
    path: PathBuf,
    audit: AuditConfig,
}

impl Backlog {
    fn open(&self, node: &Arc<dyn Entry>) -> Result<Box<dyn Output>, AuditError> {
        Ok(match self.audit.output {
            AuditOutput::File => Box::new(RotatedFile::open(&self.path, &self.audit)?),
            AuditOutput::Topic => Box::new(AuditTopic::new(Arc::clone(node), &self.audit)?),
            AuditOutput::Stderr | AuditOutput::Off => Box::new(StandardError),
        })
    }

    /// Writes until it is stopped, and then for as long as that succeeds.
    fn keep_writing(&mut self, mut output: Box<dyn Output>, stop: &StopSignal) {
        let mut has_failed = false;
        loop {
            let is_stopping = stop.is_set();
            if self.batch.is_empty() {
                self.batch = self.lines.take(BATCH_BYTES_MAX);
            }
            match (!self.batch.is_empty()).then(|| output.write(&self.batch)) {
                Some(Ok(())) => {
                    if std::mem::take(&mut has_failed) {
                        tracing::info!("the audit log is written again");
                    }
                    self.lines.written(&std::mem::take(&mut self.batch));
                }
                _ if is_stopping => return,
                Some(Err(error)) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::error!(
                            error,
                            "the audit log can't be written; events wait in memory"
                        );
                    }
                    stop.sleep(RETRY_AFTER);
                }
                None => {
                    stop.sleep(LOOK_EVERY);
                    stop.block_on(self.lines.added());
                }
            }
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.batch.extend(self.lines.take(usize::MAX));
        if self.batch.is_empty() {
            return;
        }
        // The cores have stopped, so the topic takes nothing more.
        let file = RotatedFile::open(&self.path, &self.audit);
        let events = self.batch.len();
        let path = self.path.display();
        let file = file.map_err(|error| error.to_string());
        match file.and_then(|mut file| file.write(&self.batch)) {
            Ok(()) => tracing::warn!(events, %path, "the last audit events are in a file"),
            Err(error) => tracing::error!(events, error, "the last audit events are lost"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use streambus_proto::in_process::{Caller, Channel};
    use streambus_telemetry::audit::{Actor, AuditEvent, audit_queue};

    use super::*;

    #[derive(Debug)]
    struct FaultyNode(Sender<()>);

    impl Entry for FaultyNode {
        fn open(&self, _: &Caller, _: &str, _: u16) -> Option<std::io::Result<Box<dyn Channel>>> {
            self.0.send(()).unwrap();
            panic!("planned")
        }
    }

    #[test]
    fn an_event_outlasts_the_panics_of_its_writer() {
        let home = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.data.dir = home.path().display().to_string();
        config.audit.output = AuditOutput::Topic;
        let metrics = Registry::new();
        let (attempts, attempted) = channel();
        let (queue, lines) = audit_queue(&metrics, 1_000, false);
        let writer = start(&config, lines, Arc::new(FaultyNode(attempts)), &metrics).unwrap();
        let actor = Actor {
            is_service: false,
            node: 0,
            user: Some("alice"),
            address: ([127, 0, 0, 1], 1).into(),
            listener: "main",
            client_id: "",
        };
        queue.record(AuditEvent {
            time_ms: 0,
            kind: "login",
            actor,
            fields: ().into(),
        });
        assert_eq!(attempted.iter().take(2).count(), 2);
        drop(writer);
        let saved = std::fs::read_to_string(file_path(&config)).unwrap();
        assert_eq!(saved.matches("User:alice").count(), 1);
    }
}
