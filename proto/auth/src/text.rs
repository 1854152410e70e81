//! Turns the bytes of a file or a request into text.
//!
//! A byte order mark names the encoding: PowerShell writes UTF-16, and Notepad writes a mark before
//! UTF-8. Without a mark, the format of the input names it. Nothing is guessed from the content.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// The encoding of bytes that have no byte order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Charset {
    /// UTF-8.
    Utf8,
    /// ISO 8859-1, in which Java reads its properties.
    Latin1,
}

/// Why bytes are no text. It never shows the bytes, which may hold a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// They have a byte order mark of UTF-16, but the rest is malformed.
    #[error("it is damaged UTF-16; save it as UTF-8")]
    DamagedUtf16,
    /// This line, counted from 1, has another encoding.
    #[error("line {0} is not UTF-8; save the text as UTF-8")]
    NotUtf8(usize),
}

/// Decodes bytes as their byte order mark says, or else as `charset`. The mark is removed.
///
/// # Errors
/// If the bytes are malformed in that encoding.
pub fn decode(bytes: &[u8], charset: Charset) -> Result<Cow<'_, str>, EncodingError> {
    let (encoding, mark_bytes) = match (Encoding::for_bom(bytes), charset) {
        (Some(marked), _) => marked,
        (None, Charset::Utf8) => (UTF_8, 0),
        // The library's label "iso-8859-1" means Windows-1252, which differs from 0x80 to 0x9f.
        (None, Charset::Latin1) => return Ok(encoding_rs::mem::decode_latin1(bytes)),
    };
    let content = &bytes[mark_bytes..];
    match encoding.decode_without_bom_handling_and_without_replacement(content) {
        Some(text) => Ok(text),
        None if encoding == UTF_8 => {
            let valid = &content[..Encoding::utf8_valid_up_to(content)];
            let line = valid.split(|byte| *byte == b'\n').count();
            Err(EncodingError::NotUtf8(line))
        }
        None => Err(EncodingError::DamagedUtf16),
    }
}

/// Whether the bytes begin with any byte order mark.
pub(crate) fn has_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some()
}

/// Whether the bytes begin with a byte order mark of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
}

#[cfg(test)]
mod tests {
    use super::Charset::{Latin1, Utf8};
    use super::EncodingError::{DamagedUtf16, NotUtf8};
    use super::*;

    #[test]
    fn a_mark_names_the_encoding_whatever_the_charset() {
        let table: [(&[u8], Result<&str, EncodingError>); 9] = [
            (b"\xef\xbb\xbf\xc3\xbc\r\n", Ok("ü\r\n")),
            (b"\xff\xfe\xfc\x00\x3d\xd8\x00\xde", Ok("ü😀")),
            (b"\xfe\xff\x00\xfc\xd8\x3d\xde\x00", Ok("ü😀")),
            (b"\xef\xbb\xbf", Ok("")),
            (b"\xff\xfe", Ok("")),
            (b"\xef\xbb\xbfa\n\xfc", Err(NotUtf8(2))),
            // Half a code unit, and then half a surrogate pair in each byte order.
            (b"\xff\xfea", Err(DamagedUtf16)),
            (b"\xff\xfe\x3d\xd8", Err(DamagedUtf16)),
            (b"\xfe\xff\xd8\x3d\x00a", Err(DamagedUtf16)),
        ];
        for (bytes, expected) in table {
            for charset in [Utf8, Latin1] {
                let expected = expected.clone().map(Cow::from);
                assert_eq!(decode(bytes, charset), expected, "{bytes:?} {charset:?}");
            }
        }
    }

    #[test]
    fn without_a_mark_only_the_charset_counts() {
        let table: [(&[u8], Charset, Result<&str, EncodingError>); 8] = [
            (b"", Utf8, Ok("")),
            (b"\xc3\xbc", Utf8, Ok("ü")),
            (b"a\nb\xfc\n", Utf8, Err(NotUtf8(2))),
            (b"\xc3", Utf8, Err(NotUtf8(1))),
            (b"a\0b\0", Utf8, Ok("a\0b\0")),
            (b"user=\xfc", Latin1, Ok("user=ü")),
            (b"user=\xc3\xbc", Latin1, Ok("user=Ã¼")),
            // Windows-1252 has the euro sign here.
            (b"\x80", Latin1, Ok("\u{80}")),
        ];
        for (bytes, charset, expected) in table {
            let expected = expected.map(Cow::from);
            assert_eq!(decode(bytes, charset), expected, "{bytes:?} {charset:?}");
        }
    }
}
