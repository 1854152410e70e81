//! Prints the records of a topic.

use std::collections::BTreeMap;
use std::io;
use std::io::{BufWriter, IsTerminal, Write, stdout};

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::blocking::{Client, OffsetSpec, Offsets};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::position::Position;
use streambus_operations::time::ago;
use streambus_operations::{partitions, topics};
use streambus_proto::ids::Offset;
use streambus_proto::records::Record;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::progress::Progress;

use super::codecs::{DecodedRecord, RecordDecoder, subject_prefix};
use super::consume_group::Membership;
use super::layout::Layout;
use super::separator::Separator;
use crate::connect::connect;
use crate::registry::RegistryClient;
use crate::{CliError, offsets_file};

/// Read records up to the current end. With --count or --follow, continue with new records.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "consume")]
pub(super) struct Consume {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// where to begin: start (or earliest, the default), end (or latest), an offset, -5 (before the
    /// end), -1h30m (before now), 2026-12-18 or 2026-12-18T10:30 (UTC, or with a zone such as
    /// +0200), timestamp:MILLISECONDS, or from-file:PATH with lines of TOPIC,PARTITION,OFFSET; with
    /// --group, only for partitions without a committed offset
    #[argh(option, short = 'o', default = "Position::Earliest")]
    from: Position,
    /// stop after this many records, and wait for them if necessary
    #[argh(option, short = 'n')]
    count: Option<u64>,
    /// a partition; may be repeated (default: all)
    #[argh(option, short = 'p')]
    partition: Vec<i32>,
    /// read as a member of this consumer group, and commit the printed records
    #[argh(option, short = 'g')]
    group: Option<String>,
    /// continue with new records (also with --from=latest)
    #[argh(switch)]
    follow: bool,
    /// print keys too, with this text between key and value; \t is a tab
    #[argh(option, short = 'K')]
    key_separator: Option<Separator>,
    /// text (values), json (everything, one object a line), or a pattern with %t (topic), %p
    /// (partition), %o (offset), %d (timestamp), %k (key) and %v (value)
    #[argh(option, short = 'f', default = "Layout::Text")]
    format: Layout,
    /// print keys and values as JSON, with the schemas that they name
    #[argh(switch)]
    decode: bool,
    /// the registry's context that has these schemas; implies --decode (default: the
    /// topic's schema.context)
    #[argh(option)]
    context: Option<String>,
    /// the schema registry's URL (default: that of the profile, or /registry on the admin port of
    /// the first broker)
    #[argh(option)]
    registry: Option<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Prints records, and knows when there are enough.
pub(super) struct Printer<'c, W> {
    out: W,
    format: Layout,
    key_separator: Option<&'c str>,
    left: Option<u64>,
    /// Records from these offsets on are not printed. Absent if the output has no end.
    ends: BTreeMap<TopicPartition, Offset>,
    pub(super) printed: u64,
    /// For each partition, the offset after the last record that was printed since the last flush.
    printed_to: Offsets,
    /// The first error of the output or the registry. Nothing is printed after it.
    failure: Option<CliError>,
    decoder: Option<RecordDecoder>,
}

impl<W: Write> Printer<'_, W> {
    pub(super) fn is_done(&self) -> bool {
        self.left == Some(0) || self.failure.is_some()
    }

    pub(super) fn take(&mut self, partition: &TopicPartition, record: &Record<'_>) {
        let beyond = self
            .ends
            .get(partition)
            .is_some_and(|end| record.offset >= *end);
        if self.is_done() || beyond {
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
        let decoded = match &mut self.decoder {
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
            Layout::Json => writeln!(self.out, "{}", decoded.spliced(to_json(partition, &shown))),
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

    /// Whether everything was printed that existed at the start.
    pub(super) fn is_at_end<'p>(
        &self,
        mut partitions: impl Iterator<Item = &'p TopicPartition>,
        position: impl Fn(&TopicPartition) -> Option<Offset>,
    ) -> bool {
        partitions.all(|partition| {
            let end = self.ends.get(partition);
            end.is_none_or(|end| position(partition).is_some_and(|position| position >= *end))
        })
    }
}

impl Consume {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.group.is_some() && !self.partition.is_empty() {
            return Err(CliError::Refused(
                "--partition is refused: the group says which partitions are read".to_owned(),
            ));
        }
        if self.key_separator.is_some() && matches!(self.format, Layout::Pattern(_)) {
            return Err(CliError::Refused(
                "--key-separator is refused: in a pattern, %k prints the key".to_owned(),
            ));
        }
        let mut client = connect(&self.bootstrap)?;
        let topic = topics::find(&mut client, &self.name)?;
        let partitions = self.partitions(&topic)?;
        let (starts, ends) = self.bounds(&mut client, &partitions)?;
        let mut printer = Printer {
            out: BufWriter::new(stdout().lock()),
            format: self.format.clone(),
            key_separator: self.key_separator.as_ref().map(Separator::as_str),
            left: self.count,
            ends,
            printed: 0,
            printed_to: Offsets::new(),
            failure: None,
            decoder: self.decoder(&mut client)?,
        };
        let progress = if stdout().is_terminal() {
            // A progress bar would appear between the records.
            Progress::hidden()
        } else {
            Progress::start(format!("consuming {}", self.name), self.count)
        };
        match &self.group {
            Some(group) => {
                let membership = Membership {
                    group,
                    topic: &self.name,
                    starts,
                    is_open_ended: self.is_open_ended(),
                };
                membership.read(&mut client, &mut printer, &progress)?;
            }
            None => self.read(&mut client, starts, &mut printer, &progress)?,
        }
        progress.finish();
        printer.decoder.iter().for_each(RecordDecoder::finish);
        match printer.failure {
            // The reader has closed the output, for example `| head`.
            Some(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    fn decoder(&self, client: &mut Client) -> Result<Option<RecordDecoder>, CliError> {
        if !self.decode && self.context.is_none() && self.registry.is_none() {
            return Ok(None);
        }
        let registry = RegistryClient::new(self.registry.as_deref(), &self.bootstrap)?;
        let prefix = subject_prefix(client, &self.name, self.context.as_deref())?;
        Ok(Some(RecordDecoder::new(registry, prefix)))
    }

    fn read(
        &self,
        client: &mut Client,
        starts: Vec<(TopicPartition, Start)>,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<(), CliError> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        let partitions: Vec<_> = starts.iter().map(|(name, _)| name.clone()).collect();
        for (partition, start) in starts {
            consumer.assign(partition, start);
        }
        while !printer.is_done() {
            let position = |partition: &TopicPartition| consumer.position(partition);
            if !self.is_open_ended() && printer.is_at_end(partitions.iter(), position) {
                break;
            }
            let before = printer.printed;
            consumer.poll(&mut |partition, _, record| printer.take(partition, record))?;
            printer.flush();
            progress.advance(printer.printed - before);
        }
        Ok(())
    }

    /// Whether to continue with records that arrive later.
    fn is_open_ended(&self) -> bool {
        self.follow || self.count.is_some() || self.from == Position::Latest
    }

    fn partitions(&self, topic: &Topic) -> Result<Vec<TopicPartition>, CliError> {
        for index in &self.partition {
            partitions::find(topic, *index)?;
        }
        let indexes = topic.partitions.keys().copied();
        Ok(indexes
            .filter(|index| self.partition.is_empty() || self.partition.contains(index))
            .map(|index| TopicPartition::new(topic.name.clone(), index))
            .collect())
    }

    /// The start and end offset of each partition. There are no ends if later records are included.
    fn bounds(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
    ) -> Result<(Vec<(TopicPartition, Start)>, Offsets), CliError> {
        let mut offsets = |spec: OffsetSpec| {
            let wanted: Vec<_> = partitions.iter().map(|name| (name.clone(), spec)).collect();
            let listed = client.list_offsets(&wanted, Isolation::ReadUncommitted)?;
            let found = listed
                .into_iter()
                .filter_map(|(name, at)| Some((name, at.offset?)));
            Ok::<Offsets, CliError>(found.collect())
        };
        let all = |start: Start| {
            partitions
                .iter()
                .map(|name| (name.clone(), start))
                .collect()
        };
        // A command that follows needs no ends, and can begin while a partition has no leader.
        let needs_ends = matches!(
            self.from,
            Position::Offset(_) | Position::BeforeEnd(_) | Position::File(_)
        );
        let (mut first, mut ends) = (Offsets::new(), Offsets::new());
        if needs_ends {
            first = offsets(OffsetSpec::Earliest)?;
        }
        if needs_ends || !self.is_open_ended() {
            ends = offsets(OffsetSpec::Latest)?;
        }
        let each = |offset: &dyn Fn(&TopicPartition, Offset) -> Offset| -> Offsets {
            let wanted = ends.iter();
            wanted
                .map(|(name, end)| (name.clone(), offset(name, *end)))
                .collect()
        };
        let starts = match &self.from {
            Position::Earliest => all(Start::Earliest),
            Position::Latest => all(Start::Latest),
            Position::Time(ms) => all(Start::Timestamp(*ms)),
            Position::Ago(ms) => all(Start::Timestamp(ago(*ms))),
            Position::Offset(offset) => starts_at(&each(&|_, _| Offset(*offset)), &first, &ends)?,
            Position::BeforeEnd(records) => {
                let start = |name: &TopicPartition| first.get(name).copied().unwrap_or(Offset(0));
                let wanted = each(&|name, end| Offset(end.0 - records).max(start(name)));
                starts_at(&wanted, &first, &ends)?
            }
            Position::File(path) => starts_at(&self.in_file(path, &ends)?, &first, &ends)?,
            Position::Current | Position::ShiftBy(_) => {
                return Err(CliError::Refused(
                    "--from is refused: it counts from a committed offset; move the group with \
                     `streambus group seek`, and read with --group"
                        .to_owned(),
                ));
            }
        };
        if self.is_open_ended() {
            ends.clear();
        }
        Ok((starts, ends))
    }

    /// The offsets in a file of the partitions that are read. It may name other topics too.
    fn in_file(&self, path: &str, ends: &Offsets) -> Result<Offsets, CliError> {
        let mut offsets = offsets_file::read(path)?;
        offsets.retain(|name, _| ends.contains_key(name));
        match ends.keys().find(|name| !offsets.contains_key(*name)) {
            None => Ok(offsets),
            Some(missing) => Err(CliError::Refused(format!(
                "{path} has no offset of {missing}; add one, or choose partitions of {} with \
                 --partition",
                self.name
            ))),
        }
    }
}

/// Where to begin to read from the `wanted` offsets. Prints the warnings of [`outside`].
fn starts_at(
    wanted: &Offsets,
    first: &Offsets,
    ends: &Offsets,
) -> Result<Vec<(TopicPartition, Start)>, CliError> {
    for line in outside(wanted, first, ends)? {
        eprintln!("{line}");
    }
    let starts = wanted.iter().map(|(name, offset)| match ends.get(name) {
        // If the partition does not reach the offset yet, wait for new records.
        Some(end) if offset > end => (name.clone(), Start::Latest),
        _ => (name.clone(), Start::Offset(*offset)),
    });
    Ok(starts.collect())
}

/// Warnings for a start offset: partitions that do not reach it, and partitions that have deleted
/// it.
///
/// # Errors
/// If no partition reaches the offset, because there is nothing to read and it is probably a
/// mistake.
fn outside(wanted: &Offsets, starts: &Offsets, ends: &Offsets) -> Result<Vec<String>, CliError> {
    let mut lines = Vec::new();
    let mut reached = false;
    for (partition, end) in ends {
        let offset = wanted.get(partition).copied().unwrap_or(*end);
        let start = starts.get(partition).copied().unwrap_or(Offset(0));
        reached |= offset <= *end;
        if offset > *end {
            lines.push(format!(
                "offset {} is past the end of {partition}, which is {}",
                offset.0, end.0
            ));
        } else if offset < start {
            lines.push(format!(
                "offset {} of {partition} is deleted; reading begins at {}",
                offset.0, start.0
            ));
        }
    }
    if !reached && !lines.is_empty() {
        return Err(CliError::Refused(lines.join("; ")));
    }
    Ok(lines)
}

/// A record with all its fields. Bytes that are not text appear in hexadecimal, in a field `…_hex`.
pub(crate) fn to_json(partition: &TopicPartition, record: &Record<'_>) -> Value {
    let mut value = json!({
        "topic": &*partition.topic,
        "partition": partition.index,
        "offset": record.offset.0,
        "timestamp": record.timestamp,
    });
    put_bytes(&mut value, "key", record.key);
    put_bytes(&mut value, "value", record.value);
    let headers = record.headers.iter().map(|header| {
        let mut one = json!({ "name": String::from_utf8_lossy(header.key) });
        put_bytes(&mut one, "value", header.value);
        one
    });
    value["headers"] = headers.collect();
    value
}

fn put_bytes(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
        None => object[name] = Value::Null,
        Some(Ok(text)) => object[name] = text.into(),
        Some(Err(bytes)) => {
            use std::fmt::Write;
            let mut hex = String::with_capacity(2 * bytes.len());
            for byte in bytes {
                // Writing to a string does not fail.
                let _ = write!(hex, "{byte:02x}");
            }
            object[format!("{name}_hex")] = hex.into();
        }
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
            out: Vec::new(),
            format,
            key_separator: Some(":"),
            left,
            ends: BTreeMap::new(),
            printed: 0,
            printed_to: Offsets::new(),
            failure: None,
            decoder: None,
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
        for wrong in ["", "yaml", "%", "%x", r"%v\q", "%v{hex}"] {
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
    }

    #[test]
    fn an_offset_outside_a_partition_is_reported() {
        // Proves: reading may start at the end offset. An offset past the end of every partition is
        // refused. One past the end of only some, or before the first record, is reported (golden).
        let at = |offsets: [i64; 2]| -> Offsets {
            (0..)
                .zip(offsets)
                .map(|(index, offset)| (TopicPartition::new("t", index), Offset(offset)))
                .collect()
        };
        let (starts, ends) = (at([0, 3]), at([5, 9]));
        let reported =
            |offset| outside(&at([offset; 2]), &starts, &ends).map_err(|error| error.to_string());
        let past = |index: i32, end: i64, offset: i64| {
            format!("offset {offset} is past the end of t-{index}, which is {end}")
        };
        assert_eq!(reported(4), Ok(vec![]));
        assert_eq!(reported(5), Ok(vec![]));
        assert_eq!(reported(9), Ok(vec![past(0, 5, 9)]));
        assert_eq!(
            reported(10),
            Err([past(0, 5, 10), past(1, 9, 10)].join("; "))
        );
        let deleted = "offset 1 of t-1 is deleted; reading begins at 3".to_owned();
        assert_eq!(reported(1), Ok(vec![deleted]));
    }
}
