//! Prints the rows of a `SELECT` as a table.

use std::fmt;

use console::{Alignment, measure_text_width, pad_str};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use streambus_terminal::output::plain;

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

/// Reads an object in the order of its members, and keeps all digits of its numbers.
struct Cells;

impl<'de> Visitor<'de> for Cells {
    type Value = Vec<(String, String)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut cells = Vec::new();
        while let Some((name, value)) = members.next_entry::<String, &RawValue>()? {
            let text = match value.get() {
                "null" => "NULL".to_owned(),
                // The text keeps its quotes, so that it differs from a null.
                json @ r#""NULL""# => json.to_owned(),
                json => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
            };
            cells.push((plain(&name), plain(&text)));
        }
        Ok(cells)
    }
}

impl RowTable {
    /// The lines for further rows.
    pub(super) fn lines(&mut self, rows: &[String]) -> String {
        let cells = |row: &String| {
            let read = serde_json::Deserializer::from_str(row).deserialize_map(Cells);
            read.unwrap_or_else(|_| vec![("value".to_owned(), plain(row))])
        };
        let rows: Vec<_> = rows.iter().map(cells).collect();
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
                out += &self.line(|name| name);
                self.has_heading = true;
            }
            for row in &rest[..count] {
                let cell = |name| row.iter().find(|(own, _)| own == name);
                out += &self.line(|name| cell(name).map_or("NULL", |(_, text)| text));
            }
            rest = &rest[count..];
        }
        out
    }

    fn widen(&mut self, row: &[(String, String)]) {
        for (name, text) in row {
            let width = measure_text_width(text).min(WIDTH_MAX);
            match self.columns.iter_mut().find(|(known, _)| known == name) {
                Some((_, known)) => *known = width.max(*known),
                None => self
                    .columns
                    .push((name.clone(), width.max(measure_text_width(name)).max(4))),
            }
        }
    }

    fn line<'a>(&'a self, cell: impl Fn(&'a str) -> &'a str) -> String {
        let padded = |(name, width): &'a (String, usize)| {
            pad_str(cell(name), *width.min(&WIDTH_MAX), Alignment::Left, None)
        };
        let cells: Vec<_> = self.columns.iter().map(padded).collect();
        format!("{}\n", cells.join("  ").trim_end())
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
