//! Reads files with secrets and certificates, as people save them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// More than a bundle of all public authorities.
const FILE_BYTES_MAX: u64 = 4 << 20;
const BOM: &[u8] = b"\xef\xbb\xbf";

/// Why a file can't be used. It never shows the content.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The system refuses to read it.
    #[error("{0} can't be read: {1}")]
    Unreadable(PathBuf, io::Error),
    /// It is larger than any secret or bundle of certificates.
    #[error("{0} has more than {FILE_BYTES_MAX} bytes; name the right file")]
    TooLarge(PathBuf),
    /// Its content is no secret.
    #[error("{0} {1}")]
    NoSecret(PathBuf, SecretError),
}

/// Why bytes are no password or token. The message follows the name of their source.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// They are not UTF-8.
    #[error("is not text; save it as UTF-8")]
    NotText,
    /// They have nothing but line breaks.
    #[error("is empty; write the secret into it")]
    Empty,
    /// They have a line break or a zero inside.
    #[error("has several lines; leave only the secret in it")]
    SeveralLines,
}

/// The content of a file, without a byte order mark.
///
/// # Errors
/// The path and what is wrong with it.
pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Err(error) => Err(FileError::Unreadable(path.to_owned(), error)),
        Ok(count) if count as u64 > FILE_BYTES_MAX => Err(FileError::TooLarge(path.to_owned())),
        Ok(_) => Ok(without_mark(bytes)),
    }
}

/// PowerShell writes UTF-16, and Notepad writes a mark before UTF-8.
pub fn without_mark(bytes: Vec<u8>) -> Vec<u8> {
    if let Some(wide) = bytes.strip_prefix(b"\xff\xfe") {
        let units: Vec<u16> = wide
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(u16::from_le_bytes)
            .collect();
        if let Ok(text) = String::from_utf16(&units) {
            return text.into_bytes();
        }
    }
    bytes.strip_prefix(BOM).map(<[u8]>::to_vec).unwrap_or(bytes)
}

/// The password or token in a file: its one line, without the line break.
///
/// # Errors
/// What is wrong. It never shows the content.
pub fn secret(content: &[u8]) -> Result<&str, SecretError> {
    let text = str::from_utf8(content).map_err(|_| SecretError::NotText)?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(SecretError::Empty),
        text if text.contains(['\n', '\0']) => Err(SecretError::SeveralLines),
        text => Ok(text),
    }
}

/// Reads a file with a [`secret`].
///
/// # Errors
/// The path and what is wrong with it.
pub fn read_secret(path: &Path) -> Result<String, FileError> {
    let content = read(path)?;
    let secret = secret(&content).map_err(|reason| FileError::NoSecret(path.to_owned(), reason))?;
    Ok(secret.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_it_was_saved() {
        let saved: [&[u8]; 4] = [
            b"p w ",
            b"p w \n\n",
            b"\xef\xbb\xbfp w \r\n",
            b"\xff\xfep\0 \0w\0 \0\n\0",
        ];
        for bytes in saved {
            assert_eq!(secret(&without_mark(bytes.to_vec())), Ok("p w "));
        }
        for wrong in [&b""[..], b"\r\n", b"a\nb", b"\xff"] {
            assert!(secret(wrong).is_err(), "{wrong:?}");
        }
    }
}
