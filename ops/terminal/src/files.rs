//! Paths and text files as people write them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use streambus_auth::text::{self, Charset, EncodingError};

/// How people write the home directory. No shell expands these in a file, or after `--flag=`.
const HOME_NAMES: [&str; 3] = ["~", "$HOME", "${HOME}"];

/// Why the start of a path can't be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HomeError {
    /// It begins with this other variable, or the home of another user.
    #[error("{0:?} is not expanded, only ~ and $HOME are; write the whole path")]
    OtherName(String),
    /// The home directory is unknown.
    #[error("the variable HOME is not set; write the whole path")]
    Unset,
}

/// The system has refused to write a file.
#[derive(Debug, thiserror::Error)]
#[error("{path} can't be written: {cause}")]
pub struct WriteError {
    path: PathBuf,
    cause: io::Error,
}

/// Replaces `~` or `$HOME` at the start of a path by the home directory. A path that exists as it
/// is written stays, with `./` in front: it may hold a node's data.
///
/// # Errors
/// Why the path can't be expanded, and the remedy.
pub fn expand_home(path: &str) -> Result<String, HomeError> {
    let home = std::env::var("HOME").ok();
    expanded(path, home.as_deref(), Path::new(path).exists())
}

fn expanded(path: &str, home: Option<&str>, exists: bool) -> Result<String, HomeError> {
    if !path.starts_with(['~', '$']) {
        return Ok(path.to_owned());
    }
    if exists {
        return Ok(format!("./{path}"));
    }
    let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    match home.filter(|home| !home.is_empty()) {
        _ if !HOME_NAMES.contains(&first) => Err(HomeError::OtherName(first.to_owned())),
        Some(home) if rest.is_empty() => Ok(home.to_owned()),
        Some(home) => Ok(format!("{}{rest}", home.trim_end_matches('/'))),
        None => Err(HomeError::Unset),
    }
}

/// Reads a text file without its byte order mark. It may be UTF-8, or UTF-16 as PowerShell writes
/// it. Every line of the result ends in `\n`, if it has an end.
///
/// # Errors
/// If it can't be read, or has another encoding.
pub fn read_text(path: &str) -> io::Result<String> {
    let path = expand_home(path).map_err(io::Error::other)?;
    decode(&fs::read(path)?).map_err(io::Error::other)
}

/// Writes a file that only its owner can read, whole or not at all. Creates its directory.
///
/// # Errors
/// The path and the reason.
pub fn write_private(path: &Path, text: &str) -> Result<(), WriteError> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let write = || {
        path.parent().map(fs::create_dir_all).transpose()?;
        let new = path.with_added_extension("new");
        // One that was left behind may have other rights.
        let _ = fs::remove_file(&new);
        let mut file = fs::File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    write().map_err(|cause| WriteError {
        path: path.to_owned(),
        cause,
    })
}

/// The text of a file, without its byte order mark. Every line ends in `\n`, if it has an end.
///
/// # Errors
/// Why the bytes are no text.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = text::decode(bytes, Charset::Utf8)?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;

    #[test]
    fn the_home_directory_is_expanded_unless_the_path_exists_as_written() {
        for (path, exists, expected) in [
            ("~/data", false, "/home/a/data"),
            ("~", false, "/home/a"),
            ("$HOME/data", false, "/home/a/data"),
            ("${HOME}/data", false, "/home/a/data"),
            ("~/data", true, "./~/data"),
            ("data/~", false, "data/~"),
        ] {
            assert_eq!(expanded(path, Some("/home/a"), exists).unwrap(), expected);
        }
        assert_eq!(expanded("~/data", Some("/"), false).unwrap(), "/data");
        for (path, home) in [("~bob/a", Some("/")), ("$DATA", Some("/")), ("~", None)] {
            let error = expanded(path, home, false).unwrap_err().to_string();
            assert!(error.ends_with("write the whole path"), "{error}");
        }
    }

    #[test]
    fn any_bytes_of_a_text_mean_the_same_however_they_are_saved() {
        mutated(&["a,1\nü😀\n".into()], |bytes| {
            let Ok(text) = decode(bytes) else { return };
            // Only the first mark is removed.
            let text = text.trim_start_matches('\u{feff}');
            let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let wide = |unit: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(unit).collect();
            let saved: [Vec<u8>; 4] = [
                wide(u16::to_le_bytes),
                wide(u16::to_be_bytes),
                text.replace('\n', "\r").into(),
                windows.clone().into(),
            ];
            for bytes in saved {
                assert_eq!(decode(&bytes).unwrap(), text);
            }
        });
    }
}
