//! Splits standard input into lines.

/// The byte order mark of UTF-8, which Windows writes at the start of a file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Splits chunks of input into lines of bounded length.
#[derive(Debug)]
pub(crate) struct Lines {
    bytes_max: usize,
    /// Whether lines keep a byte order mark, and `\r` at their end.
    is_raw: bool,
    chunk: Vec<u8>,
    /// The position of the next unread byte in `chunk`.
    position: usize,
    line: Vec<u8>,
    /// Whether the current line is complete, so that the next one starts empty.
    complete: bool,
    count: u64,
    bytes: u64,
}

/// The line is longer than a record may be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooLong;

impl Lines {
    /// Lines of at most `bytes_max` bytes.
    pub(crate) fn new(bytes_max: usize, is_raw: bool) -> Self {
        Self {
            bytes_max,
            is_raw,
            chunk: Vec::new(),
            position: 0,
            line: Vec::new(),
            complete: false,
            count: 0,
            bytes: 0,
        }
    }

    /// Adds a chunk. The previous one must be used up.
    pub(crate) fn put(&mut self, chunk: Vec<u8>) {
        assert!(self.position == self.chunk.len(), "a chunk is left");
        self.chunk = chunk;
        self.position = 0;
    }

    /// The next line, without its line end. `None` if more input is needed.
    ///
    /// # Errors
    /// [`TooLong`]: no further lines can be read.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>, TooLong> {
        if std::mem::take(&mut self.complete) {
            self.line.clear();
        }
        let rest = self.chunk.get(self.position..).unwrap_or_default();
        let end = memchr::memchr(b'\n', rest);
        let part = rest.get(..end.unwrap_or(rest.len())).unwrap_or_default();
        if self.line.len() + part.len() > self.bytes_max {
            return Err(TooLong);
        }
        self.line.extend_from_slice(part);
        self.position += part.len();
        if end.is_none() {
            return Ok(None);
        }
        self.position += 1;
        Ok(Some(self.taken(1)))
    }

    /// The last line, if it has no line end. Call this after the end of the input.
    pub(crate) fn last(&mut self) -> Option<&[u8]> {
        let unfinished = self.unfinished() > 0;
        // An empty file may have the mark.
        let is_only_mark = !self.is_raw && self.line == BYTE_ORDER_MARK;
        (unfinished && !is_only_mark).then(|| self.taken(0))
    }

    fn taken(&mut self, end_bytes: u64) -> &[u8] {
        self.complete = true;
        self.count += 1;
        self.bytes += self.line.len() as u64 + end_bytes;
        if self.is_raw {
            return &self.line;
        }
        // After `cat a b`, the mark of the second file begins a later line.
        let line = self
            .line
            .strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(&self.line);
        line.strip_suffix(b"\r").unwrap_or(line)
    }

    /// The length of an incomplete line.
    pub(crate) fn unfinished(&self) -> usize {
        if self.complete { 0 } else { self.line.len() }
    }

    /// The number of lines so far.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The bytes of these lines, including line ends.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// Splits a line at the first separator into key and value.
pub(crate) fn split_key<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = line
        .windows(separator.len())
        .position(|window| window == separator)?;
    Some((line.get(..at)?, line.get(at + separator.len()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_cut_and_bounded_wherever_chunks_end() {
        // Proves: empty lines and a last line without a newline count as lines, at any chunk size.
        // A line that is too long is detected before it is stored. Lines and bytes are counted.
        let text = b"a\n\nbcd\nlast";
        for size in 1..=text.len() {
            let mut lines = Lines::new(4, false);
            let mut found: Vec<Vec<u8>> = Vec::new();
            for chunk in text.chunks(size) {
                lines.put(chunk.to_vec());
                while let Some(line) = lines.next().unwrap() {
                    found.push(line.to_vec());
                }
            }
            assert_eq!(
                (lines.count(), lines.bytes(), lines.unfinished()),
                (3, 7, 4)
            );
            found.extend(lines.last().map(<[u8]>::to_vec));
            let expected: [&[u8]; 4] = [b"a", b"", b"bcd", b"last"];
            assert_eq!(found, expected, "chunks of {size}");
            assert_eq!((lines.count(), lines.bytes(), lines.last()), (4, 11, None));
            let mut lines = Lines::new(3, false);
            let mut long = None;
            for chunk in text.chunks(size) {
                lines.put(chunk.to_vec());
                long = long.or_else(|| {
                    loop {
                        match lines.next() {
                            Ok(Some(_)) => {}
                            Ok(None) => break None,
                            Err(TooLong) => break Some(lines.count()),
                        }
                    }
                });
                if long.is_some() {
                    break;
                }
            }
            assert_eq!(long, Some(3), "chunks of {size}");
        }
    }

    fn all_lines(text: &[u8], chunk_bytes: usize, is_raw: bool) -> Vec<Vec<u8>> {
        let mut lines = Lines::new(usize::MAX, is_raw);
        let mut found = Vec::new();
        for chunk in text.chunks(chunk_bytes) {
            lines.put(chunk.to_vec());
            while let Some(line) = lines.next().unwrap() {
                found.push(line.to_vec());
            }
        }
        found.extend(lines.last().map(<[u8]>::to_vec));
        found
    }

    #[test]
    fn any_bytes_saved_on_windows_are_the_same_lines() {
        // Proves it wherever chunks end, and that raw lines have every byte.
        assert!(all_lines(BYTE_ORDER_MARK, 1, false).is_empty());
        streambus_shards::sim::mutated(&[b"a:1\nb:\n\nc\rd".to_vec()], |bytes| {
            let chunk_bytes = 1 + bytes.len() % 5;
            let expected: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
            let windows = [BYTE_ORDER_MARK, &expected.join(&b"\r\n"[..]), b"\r\n"].concat();
            assert_eq!(all_lines(&windows, chunk_bytes, false), expected);
            let raw = all_lines(&windows, chunk_bytes, true).join(&b'\n');
            assert_eq!(raw, windows[..windows.len() - 1]);
        });
    }

    #[test]
    fn the_first_separator_splits() {
        // Proves: a value may hold the separator, and separators may be longer than a byte.
        assert_eq!(split_key(b"k:v:w", b":"), Some((&b"k"[..], &b"v:w"[..])));
        assert_eq!(split_key(b"k::v", b"::"), Some((&b"k"[..], &b"v"[..])));
        assert_eq!(split_key(b":v", b":"), Some((&b""[..], &b"v"[..])));
        assert_eq!(split_key(b"v", b":"), None);
    }
}
