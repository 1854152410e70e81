//! Writes a few files from memory as a compressed tar archive.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;

const BLOCK_BYTES: usize = 512;

/// The block before a file. The path has at most 100 bytes.
fn header(path: &str, bytes: usize, modified: u64) -> [u8; BLOCK_BYTES] {
    let mut header = [0; BLOCK_BYTES];
    let size = format!("{bytes:011o}");
    let modified = format!("{modified:011o}");
    // The checksum counts its own field as spaces.
    let fields = [
        (0, path),
        (100, "0000600"),
        (108, "0000000"),
        (116, "0000000"),
        (124, &size),
        (136, &modified),
        (148, "        "),
        (156, "0"),
        (257, "ustar"),
        (263, "00"),
    ];
    for (position, text) in fields {
        header[position..][..text.len()].copy_from_slice(text.as_bytes());
    }
    let sum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    header
}

/// Puts the files into one folder. `modified` is in seconds since 1970.
pub(super) fn write(
    out: impl Write,
    folder: &str,
    files: &[(&str, Vec<u8>)],
    modified: u64,
) -> io::Result<()> {
    let mut out = GzEncoder::new(out, Compression::default());
    for (name, content) in files {
        let bytes = content.len();
        out.write_all(&header(&format!("{folder}/{name}"), bytes, modified))?;
        out.write_all(content)?;
        out.write_all(&[0; BLOCK_BYTES][..bytes.next_multiple_of(BLOCK_BYTES) - bytes])?;
    }
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    out.finish()?.flush()
}
