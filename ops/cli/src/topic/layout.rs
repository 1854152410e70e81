//! How `topic consume` prints a record.

use std::io::{self, Write};

use argh::FromArgValue;
use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;

/// The value of `--format`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// The value, and a line break.
    Text,
    /// All fields, as one object a line.
    Json,
    /// Text with fields in it, as rpk and kcat write it.
    Pattern(Pattern),
}

/// The parts of a line, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Literal(char),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    /// All, as `NAME=VALUE` with commas.
    Headers,
    /// The last value with this name.
    Header(String),
}

const PIECES: &str = r"%t %p %o %d %k %v %h %h{NAME} %% \n \r \t \\";

impl FromArgValue for Layout {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        match value {
            "text" => Ok(Layout::Text),
            "json" => Ok(Layout::Json),
            _ if value.contains('%') => Pattern::parse(value).map(Layout::Pattern),
            _ => Err(format!("expected text, json, or a pattern with {PIECES}")),
        }
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Pattern, String> {
        let mut pieces = Vec::new();
        let mut chars = text.chars().peekable();
        while let Some(first) = chars.next() {
            let second = matches!(first, '%' | '\\').then(|| chars.next());
            pieces.push(match (first, second) {
                (_, None) => Piece::Literal(first),
                ('%', Some(Some('t'))) => Piece::Topic,
                ('%', Some(Some('p'))) => Piece::Partition,
                ('%', Some(Some('o'))) => Piece::Offset,
                ('%', Some(Some('d'))) => Piece::Timestamp,
                ('%', Some(Some('k'))) => Piece::Key,
                ('%', Some(Some('h'))) if chars.next_if_eq(&'{').is_some() => {
                    let name: String =
                        std::iter::from_fn(|| chars.next_if(|it| *it != '}')).collect();
                    if chars.next().is_none() || name.contains('%') {
                        return Err("write %h for all headers, or %h{NAME} for one".to_owned());
                    }
                    Piece::Header(name)
                }
                ('%', Some(Some('h'))) => Piece::Headers,
                // kcat calls the value %s.
                ('%', Some(Some('v' | 's'))) => Piece::Value,
                ('\\', Some(Some('n'))) => Piece::Literal('\n'),
                ('\\', Some(Some('r'))) => Piece::Literal('\r'),
                ('\\', Some(Some('t'))) => Piece::Literal('\t'),
                (_, Some(Some(second))) if second == first => Piece::Literal(first),
                (_, Some(second)) => {
                    let second = second.map_or_default(String::from);
                    return Err(format!("{first}{second} is not one of {PIECES}"));
                }
            });
            if !matches!(pieces.last(), Some(Piece::Literal(_))) && chars.peek() == Some(&'{') {
                return Err("modifiers such as {hex} are not supported; use json".to_owned());
            }
        }
        Ok(Pattern(pieces))
    }

    /// Prints a record. A null key or value is printed as nothing.
    pub(super) fn write(
        &self,
        out: &mut impl Write,
        partition: &TopicPartition,
        record: &Record<'_>,
    ) -> io::Result<()> {
        self.0.iter().try_for_each(|piece| match piece {
            Piece::Literal(literal) => out.write_all(literal.encode_utf8(&mut [0; 4]).as_bytes()),
            Piece::Topic => out.write_all(partition.topic.as_bytes()),
            Piece::Partition => write!(out, "{}", partition.index),
            Piece::Offset => write!(out, "{}", record.offset.0),
            Piece::Timestamp => write!(out, "{}", record.timestamp),
            Piece::Key => out.write_all(record.key.unwrap_or_default()),
            Piece::Value => out.write_all(record.value.unwrap_or_default()),
            Piece::Headers => record
                .headers
                .iter()
                .enumerate()
                .try_for_each(|(nth, one)| {
                    let comma: &[u8] = if nth == 0 { b"" } else { b"," };
                    out.write_all(&[comma, one.key, b"=", one.value.unwrap_or_default()].concat())
                }),
            Piece::Header(name) => {
                let named = record
                    .headers
                    .iter()
                    .filter(|one| one.key == name.as_bytes());
                out.write_all(named.last().and_then(|one| one.value).unwrap_or_default())
            }
        })
    }
}
