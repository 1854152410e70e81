//! The value of `--key-separator`.

use argh::FromArgValue;

/// The text between a key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Separator(String);

impl Separator {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromArgValue for Separator {
    /// Replaces `\t`, `\n`, `\r`, `\0`, `\\` and `\x00` to `\x7f`. Any other backslash stays.
    fn from_arg_value(value: &str) -> Result<Self, String> {
        if value.is_empty() {
            // `-K=` arrives as an empty value.
            return Err("it must not be empty; for = write `-K =`".to_owned());
        }
        let mut text = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once('\\') {
            let (letter, length) = escaped(after).unwrap_or(('\\', 0));
            text.push_str(before);
            text.push(letter);
            rest = &after[length..];
        }
        Ok(Separator(text + rest))
    }
}

/// What the text after a backslash stands for, and how many of its bytes belong to that.
fn escaped(text: &str) -> Option<(char, usize)> {
    Some(match text.chars().next()? {
        't' => ('\t', 1),
        'n' => ('\n', 1),
        'r' => ('\r', 1),
        '0' => ('\0', 1),
        '\\' => ('\\', 1),
        'x' => {
            let digits = text.get(1..3).filter(|digits| !digits.starts_with('+'))?;
            let byte = u8::from_str_radix(digits, 16).ok().filter(u8::is_ascii)?;
            (char::from(byte), 3)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;

    fn read(text: &str) -> String {
        Separator::from_arg_value(text).unwrap().0
    }

    #[test]
    fn escapes_are_replaced() {
        assert_eq!(read(r"\t"), "\t");
        assert_eq!(read(r"a\x1f\0\\t"), "a\x1f\0\\t");
        for literal in [":", "\t", "\\", r"\q", r"\x1", r"\xff", r"\xü"] {
            assert_eq!(read(literal), literal);
        }
    }

    #[test]
    fn an_empty_separator_is_refused() {
        let refusal = Separator::from_arg_value("").unwrap_err();
        assert!(refusal.contains("`-K =`"), "{refusal}");
    }

    #[test]
    fn any_bytes_can_be_written_with_escapes() {
        mutated(&[br"\t\x1f\\".to_vec()], |bytes| {
            if bytes.is_empty() {
                return;
            }
            let text = String::from_utf8_lossy(bytes);
            assert!(read(&text).len() <= text.len());
            assert_eq!(read(&text.replace('\\', r"\\").replace('\t', r"\t")), text);
        });
    }
}
