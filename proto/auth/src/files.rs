//! Reads files with secrets and certificates, as people save them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// More than a bundle of all public authorities.
const FILE_BYTES_MAX: u64 = 4 << 20;
const BOM: &[u8] = b"\xef\xbb\xbf";

/// The content of a file, without a byte order mark.
///
/// # Errors
/// The path and what is wrong with it.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let path = path.display();
    match read {
        Err(error) => Err(format!("{path} can't be read: {error}")),
        Ok(count) if count as u64 > FILE_BYTES_MAX => Err(format!(
            "{path} has more than {FILE_BYTES_MAX} bytes; name the right file"
        )),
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
pub fn secret(content: &[u8]) -> Result<&str, &'static str> {
    let text = str::from_utf8(content).map_err(|_| "is not text; save it as UTF-8")?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("is empty; write the secret into it"),
        text if text.contains(['\n', '\0']) => {
            Err("has several lines; leave only the secret in it")
        }
        text => Ok(text),
    }
}

/// Reads a file with a [`secret`].
///
/// # Errors
/// The path and what is wrong with it.
pub fn read_secret(path: &Path) -> Result<String, String> {
    let content = read(path)?;
    let secret = secret(&content).map_err(|reason| format!("{} {reason}", path.display()))?;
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
