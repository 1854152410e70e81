//! Formats and prints results.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};

use argh::FromArgValue;
use console::measure_text_width;
pub use streambus_settings::units::{bytes, count};

/// The format of a command's output.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// For people.
    #[default]
    Text,
    /// For programs: one JSON value, or one per line if results arrive one by one.
    Json,
}

impl FromArgValue for Format {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        match value {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err("expected \"text\" or \"json\"".to_owned()),
        }
    }
}

/// Formats rows below their headings. Each column is as wide as its widest cell, with two spaces in
/// between. Each cell is [`plain`].
pub fn table(heads: &[&str], rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> = rows
        .iter()
        .map(|row| row.iter().map(|cell| plain(cell)).collect())
        .collect();
    let width = |column: usize| {
        let cells = rows
            .iter()
            .filter_map(|row| row.get(column))
            .map(|cell| text_width(cell));
        cells
            .chain(heads.get(column).map(|head| text_width(head)))
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..heads.len()).map(width).collect();
    let mut out = String::new();
    push_row(heads.iter().copied().zip(widths.iter().copied()), &mut out);
    for row in &rows {
        let cells = row.iter().map(String::as_str);
        push_row(cells.zip(widths.iter().copied()), &mut out);
    }
    out
}

/// Appends a line of a table. Each cell is a [`plain`] text, and the width of its column.
pub fn push_row<'a>(cells: impl Iterator<Item = (&'a str, usize)>, out: &mut String) {
    let start = out.len();
    for (text, width) in cells {
        out.push_str(text);
        let spaces = width.saturating_sub(text_width(text)) + 2;
        out.extend(std::iter::repeat_n(' ', spaces));
    }
    out.truncate(start + out[start..].trim_end().len());
    out.push('\n');
}

/// The columns that a [`plain`] text takes on the screen.
pub fn text_width(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        measure_text_width(text)
    }
}

/// Formats the facts about one thing as a line. Each is [`plain`].
pub fn headline(facts: &[String]) -> String {
    plain(&facts.join("  ")) + "\n"
}

/// Whether a terminal acts on a character, or changes the order of others for it.
fn is_active(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Whole lines for a terminal, whoever has written them. The escapes are those of JSON, so that
/// JSON keeps its meaning.
pub fn inert(lines: &str) -> String {
    let mut shown = String::with_capacity(lines.len());
    for letter in lines.replace("\r\n", "\n").chars() {
        if is_active(letter) && !matches!(letter, '\n' | '\t') {
            shown.extend(["\\u", &format!("{:04x}", u32::from(letter))]);
        } else {
            shown.push(letter);
        }
    }
    shown
}

/// A client's text for a terminal: control characters are written as escapes.
pub fn plain(text: &str) -> String {
    escaped(text.into()).into_owned()
}

/// As [`plain`], without a copy of a text that has nothing to escape.
pub fn escaped(text: Cow<'_, str>) -> Cow<'_, str> {
    if !text.contains(is_active) {
        return text;
    }
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_active(letter) {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    shown.into()
}

/// Writes to standard output. Returns `false` if the reader has closed it, as `| head` does. A
/// terminal gets the text [`inert`].
///
/// # Errors
/// Any other failure, such as a full disk.
pub fn print(text: &str) -> io::Result<bool> {
    if io::stdout().is_terminal() {
        return draw(&inert(text));
    }
    draw(text)
}

/// As [`print()`], for a text with control sequences of our own.
///
/// # Errors
/// The same.
pub fn draw(text: &str) -> io::Result<bool> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_by_their_width_in_a_terminal() {
        let rows = [["注文", "1"], ["e\u{301}", "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(
            table(&["A", "B"], &rows),
            "A     B\n注文  1\ne\u{301}     2\n"
        );
    }

    #[test]
    fn columns_line_up() {
        // Proves: a column is as wide as its widest cell and no line ends in spaces (golden).
        let rows = [
            ["orders".to_owned(), "6".to_owned()],
            ["a".to_owned(), "12".to_owned()],
        ];
        let text = table(&["TOPIC", "PARTITIONS"], &rows.map(Vec::from));
        assert_eq!(text, "TOPIC   PARTITIONS\norders  6\na       12\n");
    }

    #[test]
    fn names_stay_text() {
        let name = "a\x1b[2J\n\u{9b}\u{202e}ü".to_owned();
        let escaped = "a\\u{1b}[2J\\n\\u{9b}\\u{202e}ü\n";
        assert_eq!(inert(&name), "a\\u001b[2J\n\\u009b\\u202eü");
        let row = vec![name];
        assert_eq!(headline(&row), escaped);
        assert_eq!(table(&["ID"], &[row]), format!("ID\n{escaped}"));
    }

    #[test]
    fn numbers_are_written_for_people() {
        // Proves: singular and plural, and the unit and rounding of bytes at the ends of each unit
        // (golden).
        assert_eq!(
            [0, 1, 2].map(|number| count(number, "record")),
            ["0 records", "1 record", "2 records"]
        );
        let table = [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_024, "1.0 KiB"),
            (1_536, "1.5 KiB"),
            ((1 << 20) - 1, "1023.9 KiB"),
            (1 << 20, "1.0 MiB"),
            (5 << 30, "5.0 GiB"),
            (u64::MAX, "15.9 EiB"),
        ];
        for (number, expected) in table {
            assert_eq!(bytes(number), expected);
        }
    }

    #[test]
    fn an_empty_table_still_names_its_columns() {
        // Proves: nothing to list looks like an empty list, not like nothing.
        assert_eq!(table(&["TOPIC"], &[]), "TOPIC\n");
    }
}
