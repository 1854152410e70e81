//! Reads standard input in its own thread. So a command can send records and react to Ctrl-C while
//! no input arrives.

use std::fs::File;
use std::io::{IsTerminal, Read, Seek, stdin};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use std::{io, thread};

use streambus_terminal::interrupt::stop_flag;

use crate::CliError;

/// How many bytes are read at once.
const CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that wait. With the one being read and the one being written, this is 1.5 MiB.
const CHUNKS_MAX: usize = 4;
/// The most chunks that are read but not processed: those that wait, and one that does not fit.
pub(crate) const CHUNKS_READ_MAX: usize = CHUNKS_MAX + 1;

/// The result of waiting for input.
#[derive(Debug)]
pub(crate) enum Event {
    /// Some bytes.
    Chunk(Vec<u8>),
    /// No input arrived in time.
    Nothing,
    /// The end of the input, or the error that ended it.
    End(Option<io::Error>),
}

/// Standard input.
pub(crate) struct Input {
    events: Receiver<Event>,
    stop: Arc<AtomicBool>,
    /// The size of a regular file, from where reading began.
    file_bytes: Option<u64>,
}

impl Input {
    /// Starts reading. From now on, the first Ctrl-C or termination signal only sets
    /// [`Input::is_stopped`]. The second one ends the process.
    pub(crate) fn begin() -> Result<Self, CliError> {
        let stop = stop_flag().map_err(CliError::Signals)?;
        let file_bytes = file_bytes();
        let (sender, events) = sync_channel(CHUNKS_MAX);
        thread::Builder::new()
            .name("input".to_owned())
            .spawn(move || read_chunks(stdin().lock(), &sender))
            .map_err(CliError::Input)?;
        Ok(Self {
            events,
            stop,
            file_bytes,
        })
    }

    /// Whether standard input is a terminal.
    pub(crate) fn is_typed() -> bool {
        stdin().is_terminal()
    }

    /// Whether a signal has asked the command to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Relaxed)
    }

    /// The next chunk. Waits for it at most `wait`.
    pub(crate) fn next(&self, wait: Duration) -> Event {
        match self.events.recv_timeout(wait) {
            Ok(event) => event,
            Err(RecvTimeoutError::Timeout) => Event::Nothing,
            Err(RecvTimeoutError::Disconnected) => Event::End(None),
        }
    }

    /// The number of unread bytes of a regular file after `taken` bytes were processed. `None` for
    /// other inputs.
    pub(crate) fn unread_bytes(&self, taken: u64) -> Option<u64> {
        Some(self.file_bytes?.saturating_sub(taken))
    }
}

fn file_bytes() -> Option<u64> {
    let mut file = File::from(stdin().as_fd().try_clone_to_owned().ok()?);
    let metadata = file.metadata().ok().filter(std::fs::Metadata::is_file)?;
    let position = file.stream_position().ok()?;
    Some(metadata.len().saturating_sub(position))
}

/// Reads until the input ends or the receiver has gone.
fn read_chunks(mut input: impl Read, sender: &SyncSender<Event>) {
    loop {
        let mut chunk = vec![0; CHUNK_BYTES];
        let event = match input.read(&mut chunk) {
            Ok(0) => Event::End(None),
            Ok(count) => {
                chunk.truncate(count);
                Event::Chunk(chunk)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Event::End(Some(error)),
        };
        let ends = matches!(event, Event::End(_));
        if sender.send(event).is_err() || ends {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct BrokenReader;

    impl Read for BrokenReader {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("broken"))
        }
    }

    #[test]
    fn chunks_come_as_they_are_read() {
        // Proves: input is passed on without waiting for a full buffer. The end of the input is an
        // event, and so is an error.
        let (sender, events) = sync_channel(CHUNKS_MAX);
        let mut input = io::Cursor::new(b"a\n").chain(io::Cursor::new(b"b"));
        read_chunks(&mut input, &sender);
        drop(sender);
        let shown: Vec<String> = events.iter().map(|event| format!("{event:?}")).collect();
        assert_eq!(shown, ["Chunk([97, 10])", "Chunk([98])", "End(None)"]);
        let (sender, events) = sync_channel(CHUNKS_MAX);
        read_chunks(BrokenReader, &sender);
        assert!(matches!(events.recv(), Ok(Event::End(Some(_)))));
    }
}
