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
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use streambus_proto::in_process::Entry;
use streambus_settings::Config;
use streambus_settings::security::AuditOutput;
use streambus_telemetry::audit::AuditLines;

use file::RotatedFile;
use topic::AuditTopic;

/// How often the queue is looked at. A crash loses the events of about this time.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The most bytes that are written at once.
const BATCH_BYTES_MAX: usize = 512 << 10;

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
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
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
) -> Result<AuditWriter, String> {
    let (path, audit) = (file_path(config), config.audit.clone());
    let output: Box<dyn Output> = match audit.output {
        AuditOutput::File => Box::new(RotatedFile::open(&path, &audit)?),
        AuditOutput::Topic => Box::new(AuditTopic::new(node, &audit)?),
        AuditOutput::Stderr | AuditOutput::Off => Box::new(StandardError),
    };
    let (stop, stopped) = channel();
    let run = move || {
        let left = keep_writing(output, &lines, &stopped);
        if left.is_empty() {
            return;
        }
        // The cores have stopped, so the topic takes nothing more.
        let saved = RotatedFile::open(&path, &audit).and_then(|mut file| file.write(&left));
        let (events, path) = (left.len(), path.display());
        match saved {
            Ok(()) => tracing::warn!(events, %path, "the last audit events are in a file"),
            Err(error) => tracing::error!(events, error, "the last audit events are lost"),
        }
    };
    let thread = thread::Builder::new().name("audit".to_owned()).spawn(run);
    Ok(AuditWriter {
        stop: Some(stop),
        thread: Some(thread.map_err(|error| format!("the audit thread can't start: {error}"))?),
    })
}

/// Writes until it is stopped. Returns the lines that could not be written by then.
fn keep_writing(
    mut output: Box<dyn Output>,
    lines: &AuditLines,
    stopped: &Receiver<()>,
) -> Vec<String> {
    let (mut batch, mut has_failed, mut is_stopping) = (Vec::new(), false, false);
    loop {
        if batch.is_empty() {
            batch = lines.take(BATCH_BYTES_MAX);
        }
        let is_idle = batch.is_empty();
        let pause = match if is_idle {
            Ok(())
        } else {
            output.write(&batch)
        } {
            Ok(()) if is_idle => LOOK_EVERY,
            Ok(()) => {
                if std::mem::take(&mut has_failed) {
                    tracing::info!("the audit log is written again");
                }
                lines.written(&std::mem::take(&mut batch));
                continue;
            }
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) && !is_stopping {
                    tracing::error!(
                        error,
                        "the audit log can't be written; events wait in memory"
                    );
                }
                RETRY_AFTER
            }
        };
        if is_stopping {
            batch.extend(lines.take(usize::MAX));
            return batch;
        }
        is_stopping = stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout);
    }
}

impl Drop for AuditWriter {
    fn drop(&mut self) {
        drop(self.stop.take());
        if self
            .thread
            .take()
            .is_some_and(|thread| thread.join().is_err())
        {
            tracing::error!("the audit thread had panicked");
        }
    }
}
