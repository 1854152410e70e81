//! Prints the rows of a `SELECT` as a table.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use streambus_terminal::output::{escaped, push_row, text_width};

/// Prints rows as they come. The heading is repeated when a column appears or must widen.
#[derive(Default)]
pub(super) struct RowTable {
    /// The name and the width of each.
    columns: Vec<(String, usize)>,
    has_heading: bool,
}

/// A wider cell pushes its neighbours aside, and does not widen its column.
const WIDTH_MAX: usize = 48;
/// Rows of `SELECT *` may all have other fields. Beyond this many, earlier columns are forgotten.
const COLUMNS_KEPT_MAX: usize = 64;

/// The name of a column and its text. Most are slices of the row's JSON.
type NamedCell<'a> = (Cow<'a, str>, Cow<'a, str>);

/// The content of a string, or any other JSON as it is.
fn unquoted(json: &str) -> serde_json::Result<Cow<'_, str>> {
    match json.strip_circumfix('"', '"') {
        Some(content) if content.contains('\\') => serde_json::from_str(json).map(Cow::Owned),
        content => Ok(content.unwrap_or(json).into()),
    }
}

/// Reads an object in the order of its members, and keeps all digits of its numbers.
struct Cells;

impl<'de> Visitor<'de> for Cells {
    type Value = Vec<NamedCell<'de>>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut cells = Vec::new();
        while let Some((name, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            let name = unquoted(name.get()).map_err(A::Error::custom)?;
            let text = match value.get() {
                "null" => "NULL".into(),
                // The text keeps its quotes, so that it differs from a null.
                json @ r#""NULL""# => json.into(),
                json => unquoted(json).unwrap_or(json.into()),
            };
            cells.push((escaped(name), escaped(text)));
        }
        Ok(cells)
    }
}

impl RowTable {
    /// The lines for further rows.
    pub(super) fn lines(&mut self, rows: &[String]) -> String {
        let cells = rows.iter().map(|row| {
            let read = serde_json::Deserializer::from_str(row).deserialize_map(Cells);
            read.unwrap_or_else(|_| vec![("value".into(), escaped(row.into()))])
        });
        let rows: Vec<_> = cells.collect();
        let mut out = String::new();
        let mut rest = &rows[..];
        while !rest.is_empty() {
            if self.columns.len() > COLUMNS_KEPT_MAX {
                self.columns.clear();
            }
            let before = self.columns.clone();
            let mut count = 0;
            while count < rest.len() && self.columns.len() <= COLUMNS_KEPT_MAX {
                self.widen(&rest[count]);
                count += 1;
            }
            if self.columns != before {
                out += if self.has_heading { "\n" } else { "" };
                self.push_line(|name| name, &mut out);
                self.has_heading = true;
            }
            for row in &rest[..count] {
                let cell = |name: &str| row.iter().find(|(own, _)| own == name);
                self.push_line(|name| cell(name).map_or("NULL", |(_, text)| text), &mut out);
            }
            rest = &rest[count..];
        }
        out
    }

    fn widen(&mut self, row: &[NamedCell<'_>]) {
        for (name, text) in row {
            let width = text_width(text).min(WIDTH_MAX);
            match self.columns.iter_mut().find(|(known, _)| known == name) {
                Some((_, known)) => *known = width.max(*known),
                None => self
                    .columns
                    .push((name.to_string(), width.max(text_width(name)).max(4))),
            }
        }
    }

    fn push_line<'a>(&'a self, cell: impl Fn(&'a str) -> &'a str, out: &mut String) {
        let columns = self.columns.iter();
        let cells = columns.map(|(name, width)| (cell(name), *width.min(&WIDTH_MAX)));
        push_row(cells, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_null_differs_from_a_null() {
        let rows = [r#"{"a":"NULL","b":null}"#.to_owned()];
        assert_eq!(
            RowTable::default().lines(&rows),
            "a       b\n\"NULL\"  NULL\n"
        );
    }

    #[test]
    fn escapes_and_wide_letters_keep_the_columns_aligned() {
        let rows = [
            r#"{"\u00fc\n":"漢字漢","b":"\ud800","c":"\"x\""}"#.to_owned(),
            "{\"\\u00fc\\n\":\"\u{7f}\",\"b\":\"\",\"c\":\" \"}".to_owned(),
        ];
        assert_eq!(
            RowTable::default().lines(&rows),
            "ü\\n     b         c\n漢字漢  \"\\ud800\"  \"x\"\n\\u{7f}\n"
        );
    }

    #[test]
    fn columns_keep_their_order_and_values_their_digits() {
        let mut table = RowTable::default();
        let mut lines = |rows: &[&str]| {
            table.lines(&rows.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>())
        };
        let first = lines(&[r#"{"z":"a\u001b","n":0.10}"#, r#"{"z":null,"n":[1]}"#]);
        assert_eq!(first, "z        n\na\\u{1b}  0.10\nNULL     [1]\n");
        assert_eq!(lines(&[r#"{"z":"b","n":2}"#]), "b        2\n");
        assert_eq!(
            lines(&[r#"{"x":true}"#]),
            "\nz        n     x\nNULL     NULL  true\n"
        );
    }
}
