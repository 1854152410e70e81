//! Reads files with secrets and certificates, as people save them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::text::{self, Charset, EncodingError};

/// More than a bundle of all public authorities.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Why a file can't be used. It never shows the content.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The system refuses to read it.
    #[error("{0} can't be read: {1}")]
    Unreadable(PathBuf, io::Error),
    /// It is larger than any secret or bundle of certificates.
    #[error("{0} has more than {FILE_BYTES_MAX} bytes; name the right file")]
    TooLarge(PathBuf),
    /// Its bytes are malformed.
    #[error("{0} can't be read: {1}")]
    Malformed(PathBuf, EncodingError),
    /// Its content is no secret.
    #[error("{0} {1}")]
    NoSecret(PathBuf, SecretError),
}

/// Why bytes are no password or token. The message follows the name of their source.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// They are malformed in their encoding.
    #[error("is not text; save it as UTF-8")]
    NotText,
    /// They have nothing but line breaks.
    #[error("is empty; write the secret into it")]
    Empty,
    /// They have a line break or a zero inside.
    #[error("has several lines; leave only the secret in it")]
    SeveralLines,
}

/// Reads a file that may be text or binary, such as PEM or a key store. Text with a byte order mark
/// is returned as UTF-8, without the mark.
///
/// # Errors
/// The path and what is wrong with it.
pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let bytes = read_bytes(path)?;
    if !text::has_mark(&bytes) {
        return Ok(bytes);
    }
    decode_file(path, &bytes, Charset::Utf8).map(String::into_bytes)
}

/// Reads a text file. `charset` is its encoding, unless it has a byte order mark.
///
/// # Errors
/// The path and what is wrong with it.
pub fn read_text(path: &Path, charset: Charset) -> Result<String, FileError> {
    decode_file(path, &read_bytes(path)?, charset)
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Err(error) => Err(FileError::Unreadable(path.to_owned(), error)),
        Ok(count) if count as u64 > FILE_BYTES_MAX => Err(FileError::TooLarge(path.to_owned())),
        Ok(_) => Ok(bytes),
    }
}

fn decode_file(path: &Path, bytes: &[u8], charset: Charset) -> Result<String, FileError> {
    match text::decode(bytes, charset) {
        Ok(text) => Ok(text.into_owned()),
        Err(reason) => Err(FileError::Malformed(path.to_owned(), reason)),
    }
}

/// The password or token in a file: its one line, without the line break.
///
/// # Errors
/// What is wrong. It never shows the content.
pub fn secret(content: &[u8]) -> Result<String, SecretError> {
    let text = text::decode(content, Charset::Utf8).map_err(|_| SecretError::NotText)?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(SecretError::Empty),
        line if line.contains(['\n', '\0']) => Err(SecretError::SeveralLines),
        line => Ok(line.to_owned()),
    }
}

/// Reads a file with a [`secret`].
///
/// # Errors
/// The path and what is wrong with it.
pub fn read_secret(path: &Path) -> Result<String, FileError> {
    secret(&read_bytes(path)?).map_err(|reason| FileError::NoSecret(path.to_owned(), reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_it_was_saved() {
        let saved: [&[u8]; 5] = [
            b"p w ",
            b"p w \n\n",
            b"\xef\xbb\xbfp w \r\n",
            b"\xff\xfep\0 \0w\0 \0\n\0",
            b"\xfe\xff\0p\0 \0w\0 \0\n",
        ];
        for bytes in saved {
            assert_eq!(secret(bytes).as_deref(), Ok("p w "));
        }
        for wrong in [&b""[..], b"\r\n", b"a\nb", b"\xff", b"\xff\xfep\0w"] {
            assert!(secret(wrong).is_err(), "{wrong:?}");
        }
    }
}
