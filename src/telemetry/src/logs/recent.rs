//! Keeps the last lines of the log for the debug bundle.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

/// About 4,000 lines.
const BYTES_MAX: usize = 1 << 20;

/// Only the `log` thread and readers lock it.
static LINES: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

/// The last lines that this process has logged, the oldest first.
pub fn recent() -> Vec<u8> {
    LINES
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .make_contiguous()
        .to_vec()
}

/// An output whose last lines are kept.
pub(super) struct KeptOutput<W>(pub(super) W);

impl<W: Write> Write for KeptOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        keep(
            &mut LINES.lock().unwrap_or_else(PoisonError::into_inner),
            bytes,
            BYTES_MAX,
        );
        self.0.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn keep(lines: &mut VecDeque<u8>, new: &[u8], bytes_max: usize) {
    lines.extend(new);
    while lines.len() > bytes_max {
        let end = lines.iter().position(|byte| *byte == b'\n');
        lines.drain(..end.map_or(lines.len(), |end| end + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_lines_make_room() {
        let mut lines = VecDeque::new();
        for line in ["one\n", "two\n", "three\n"] {
            keep(&mut lines, line.as_bytes(), 12);
        }
        assert_eq!(lines, b"two\nthree\n");
    }
}
