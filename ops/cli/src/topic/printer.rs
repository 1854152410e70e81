//! Prints the records that `topic consume` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use streambus_client::blocking::Offsets;
use streambus_client::partition::TopicPartition;
use streambus_operations::range::{Skips, TimeFilter};
use streambus_operations::record_json::{DecodedRecord, write_line};
use streambus_proto::ids::Offset;
use streambus_proto::records::Record;

use super::codecs::RecordDecoder;
use super::layout::Layout;
use crate::CliError;

/// Prints records, and knows when there are enough.
pub(super) struct Printer<'c, W> {
    out: W,
    format: Layout,
    /// The JSON of one record. Each record reuses its memory.
    line: Vec<u8>,
    key_separator: Option<&'c str>,
    pub(super) left: Option<u64>,
    /// Records from these offsets on are not printed. Absent if the output has no end.
    pub(super) ends: BTreeMap<TopicPartition, Offset>,
    pub(super) times: TimeFilter,
    pub(super) skips: Skips,
    /// Records with other keys are not printed.
    pub(super) keys: Option<BTreeSet<Vec<u8>>>,
    pub(super) printed: u64,
    /// For each partition, the offset after the last record that was printed since the last flush.
    printed_to: Offsets,
    /// The partitions with a record that it took and did not print.
    withheld: BTreeSet<TopicPartition>,
    /// The first error of the output or the registry. Nothing is printed after it.
    pub(super) failure: Option<CliError>,
    /// By topic, because each may have another context.
    pub(super) decoders: BTreeMap<String, RecordDecoder>,
}

impl<'c, W: Write> Printer<'c, W> {
    pub(super) fn new(out: W, format: Layout, key_separator: Option<&'c str>) -> Self {
        Printer {
            out,
            format,
            line: Vec::new(),
            key_separator,
            left: None,
            ends: Offsets::new(),
            times: TimeFilter::default(),
            skips: Skips::default(),
            keys: None,
            printed: 0,
            printed_to: Offsets::new(),
            withheld: BTreeSet::new(),
            failure: None,
            decoders: BTreeMap::new(),
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.left == Some(0) || self.failure.is_some()
    }

    pub(super) fn take(&mut self, partition: &TopicPartition, record: &Record<'_>) {
        let beyond = self
            .ends
            .get(partition)
            .is_some_and(|end| record.offset >= *end);
        let has_other_key = self
            .keys
            .as_ref()
            .is_some_and(|keys| !record.key.is_some_and(|key| keys.contains(key)));
        let has_other_time =
            !self.times.takes(record.timestamp) || self.skips.hides(partition, record);
        if self.is_done() || beyond || has_other_time || has_other_key {
            if !self.withheld.contains(partition) {
                self.withheld.insert(partition.clone());
            }
            return;
        }
        match self.write(partition, record) {
            Ok(()) => {
                self.printed += 1;
                self.left = self.left.map(|left| left - 1);
                let next = Offset(record.offset.0.saturating_add(1));
                match self.printed_to.get_mut(partition) {
                    Some(offset) => *offset = next,
                    None => drop(self.printed_to.insert(partition.clone(), next)),
                }
            }
            Err(error) => self.failure = Some(error),
        }
    }

    fn write(&mut self, partition: &TopicPartition, record: &Record<'_>) -> Result<(), CliError> {
        let decoded = match self.decoders.get_mut(&*partition.topic) {
            Some(decoder) => decoder.decode(partition, record)?,
            None => DecodedRecord::default(),
        };
        let shown = Record {
            key: decoded.key.as_deref().map(str::as_bytes).or(record.key),
            value: decoded.value.as_deref().map(str::as_bytes).or(record.value),
            ..*record
        };
        let written = match &self.format {
            Layout::Text => self.write_text(&shown),
            Layout::Json => {
                self.line.clear();
                write_line(partition, record, &decoded, &mut self.line);
                self.out.write_all(&self.line)
            }
            Layout::Pattern(pattern) => pattern.write(&mut self.out, partition, &shown),
        };
        written.map_err(CliError::Output)
    }

    fn write_text(&mut self, record: &Record<'_>) -> io::Result<()> {
        if let Some(separator) = self.key_separator {
            self.out.write_all(record.key.unwrap_or_default())?;
            self.out.write_all(separator.as_bytes())?;
        }
        self.out.write_all(record.value.unwrap_or_default())?;
        self.out.write_all(b"\n")
    }

    /// Flushes the output. Returns the new position of each partition that has advanced. Returns
    /// nothing if the flush failed.
    pub(super) fn flush(&mut self) -> Offsets {
        let printed_to = std::mem::take(&mut self.printed_to);
        if matches!(self.failure, Some(CliError::Output(_))) {
            return Offsets::new();
        }
        match self.out.flush() {
            Ok(()) => printed_to,
            Err(error) => {
                self.failure = Some(CliError::Output(error));
                Offsets::new()
            }
        }
    }

    /// Whether it has printed each record of the partition that it took.
    pub(super) fn has_printed_all(&self, partition: &TopicPartition) -> bool {
        self.failure.is_none() && !self.withheld.contains(partition)
    }

    /// Whether everything was printed that existed at the start.
    pub(super) fn is_at_end(&self, partition: &TopicPartition, position: Option<Offset>) -> bool {
        self.ends
            .get(partition)
            .is_none_or(|end| position >= Some(*end))
    }
}

#[cfg(test)]
mod tests {
    use argh::FromArgValue;
    use streambus_proto::records::Headers;

    use super::*;

    fn record(offset: i64) -> Record<'static> {
        Record {
            offset: Offset(offset),
            offset_delta: 0,
            timestamp: 7,
            key: Some(b"k"),
            value: Some(&[0xff, 0x00]),
            headers: Headers::default(),
        }
    }

    fn printer(format: Layout, left: Option<u64>) -> Printer<'static, Vec<u8>> {
        Printer {
            left,
            ..Printer::new(Vec::new(), format, Some(":"))
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_not_mangled() {
        // Proves: JSON carries every byte of a record (golden).
        let mut printer = printer(Layout::Json, None);
        printer.take(&TopicPartition::new("t", 2), &record(5));
        assert_eq!(
            String::from_utf8(printer.out).unwrap(),
            "{\"headers\":[],\"key\":\"k\",\"offset\":5,\"partition\":2,\"timestamp\":7,\
             \"topic\":\"t\",\"value_hex\":\"ff00\"}\n"
        );
    }

    #[test]
    fn a_pattern_prints_the_fields_that_it_names() {
        // Proves: each field and escape is printed (golden), and anything else is refused.
        let layout = Layout::from_arg_value(r"%t-%p@%o %d\t%k=%v%s 5%% \\ü\r\n").unwrap();
        let mut printer = printer(layout, None);
        printer.take(&TopicPartition::new("t", 2), &record(5));
        assert_eq!(
            printer.out,
            b"t-2@5 7\tk=\xff\x00\xff\x00 5% \\\xc3\xbc\r\n"
        );
        for wrong in ["", "yaml", "%", "%x", r"%v\q", "%v{hex}", "%h{a", "%h{%k}"] {
            assert!(Layout::from_arg_value(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_more_than_asked_for_is_printed() {
        // Proves: a count and an end stop the output in the middle of an answer.
        let partition = TopicPartition::new("t", 0);
        let mut counted = printer(Layout::Text, Some(2));
        let mut ended = printer(Layout::Text, None);
        ended.ends.insert(partition.clone(), Offset(1));
        for offset in 0..5 {
            counted.take(&partition, &record(offset));
            ended.take(&partition, &record(offset));
        }
        assert_eq!((counted.printed, counted.is_done()), (2, true));
        assert_eq!(
            counted.flush(),
            Offsets::from([(partition.clone(), Offset(2))]),
            "what was not printed is not committed"
        );
        assert_eq!(counted.out, b"k:\xff\x00\nk:\xff\x00\n");
        assert_eq!(ended.printed, 1);
        assert!(!counted.has_printed_all(&partition) && !ended.has_printed_all(&partition));
    }
}
