//! Prints the records of topics.

use std::collections::BTreeMap;
use std::io;
use std::io::{BufWriter, IsTerminal, Write, stdout};
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_client::blocking::{Client, LogRanges, Offsets};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
use streambus_client::share::Acknowledgement;
use streambus_operations::position::Position;
use streambus_operations::tiers::unreadable;
use streambus_operations::time::ago;
use streambus_operations::topics;
use streambus_proto::ids::Offset;
use streambus_proto::records::Record;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::progress::Progress;

use super::codecs::{DecodedRecord, RecordDecoder, subject_prefix};
use super::consume_group::Membership;
use super::consume_share::{SPOOL_BYTES, ShareMembership, acknowledgement};
use super::layout::Layout;
use super::outages::{Outages, note_held_back, note_open_transactions, note_truncations};
use super::separator::Separator;
use super::span::{Span, chosen_partitions, in_file, offsets_at};
use crate::connect::{BRIEF_PATIENCE, connect};
use crate::registry::RegistryClient;
use crate::{CliError, gaps};

/// After this time without progress, the leaders are asked whether they are still there.
const STALL_MAX: Duration = Duration::from_secs(3);

/// Read records up to the current end. With --count or --follow, continue with new records.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "consume")]
pub(super) struct Consume {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// further topics
    #[argh(positional)]
    more: Vec<String>,
    /// where to begin: start (or earliest, the default), end (or latest), an offset, -5 (before the
    /// end), -1h30m (before now), 2026-12-18 or 2026-12-18T10:30 (UTC, or with a zone such as
    /// +0200), timestamp:MILLISECONDS, or from-file:PATH with lines of TOPIC,PARTITION,OFFSET; with
    /// --group, only for partitions without a committed offset; 10:20 also gives --until
    #[argh(option, short = 'o', default = "Span::ALL")]
    from: Span,
    /// stop before this position in each partition, or at its current end; written as --from
    #[argh(option)]
    until: Option<Position>,
    /// committed hides aborted and open transactions (default: uncommitted)
    #[argh(option, default = "Isolation::ReadUncommitted", from_str_fn(isolation))]
    isolation: Isolation,
    /// stop after this many records, and wait for them if necessary
    #[argh(option, short = 'n')]
    count: Option<u64>,
    /// a partition; may be repeated (default: all)
    #[argh(option, short = 'p')]
    partition: Vec<i32>,
    /// read as a member of this consumer group, and commit the printed records
    #[argh(option, short = 'g')]
    group: Option<String>,
    /// read as a member of this share group, until it has no records to give
    #[argh(option)]
    share_group: Option<String>,
    /// what --share-group does with printed records: accept (default), reject, or release them at
    /// the end, which uses one of their deliveries
    #[argh(option, from_str_fn(acknowledgement))]
    ack: Option<Acknowledgement>,
    /// continue with new records (also with --from=latest)
    #[argh(switch)]
    follow: bool,
    /// print keys too, with this text between key and value; \t is a tab
    #[argh(option, short = 'K')]
    key_separator: Option<Separator>,
    /// text (values), json (everything, one object a line), or a pattern with %t (topic), %p
    /// (partition), %o (offset), %d (timestamp), %k (key), %v (value) and %h (headers; with a
    /// name in braces, that one)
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

/// Also takes Kafka's words.
fn isolation(text: &str) -> Result<Isolation, String> {
    match text {
        "committed" | "read_committed" | "read-committed" => Ok(Isolation::ReadCommitted),
        "uncommitted" | "read_uncommitted" | "read-uncommitted" => Ok(Isolation::ReadUncommitted),
        _ => Err("expected committed or uncommitted".to_owned()),
    }
}

type Starts = Vec<(TopicPartition, Start)>;

/// Prints records, and knows when there are enough.
pub(super) struct Printer<'c, W> {
    out: W,
    format: Layout,
    key_separator: Option<&'c str>,
    pub(super) left: Option<u64>,
    /// Records from these offsets on are not printed. Absent if the output has no end.
    ends: BTreeMap<TopicPartition, Offset>,
    pub(super) printed: u64,
    /// For each partition, the offset after the last record that was printed since the last flush.
    printed_to: Offsets,
    /// The first error of the output or the registry. Nothing is printed after it.
    failure: Option<CliError>,
    /// By topic, because each may have another context.
    decoders: BTreeMap<String, RecordDecoder>,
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
    pub(super) fn is_at_end(&self, partition: &TopicPartition, position: Option<Offset>) -> bool {
        self.ends
            .get(partition)
            .is_none_or(|end| position >= Some(*end))
    }
}

impl Consume {
    fn check_flags(&self) -> Result<(), CliError> {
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
        let ends = [self.until.is_some(), self.from.until.is_some(), self.follow];
        if ends.into_iter().filter(|is_given| *is_given).count() > 1 {
            return Err(CliError::Refused(
                "give only one of --until, --follow and a range in --from".to_owned(),
            ));
        }
        if let (Position::Offset(first), Some(Position::Offset(until))) =
            (&self.from.first, self.until())
            && until < first
        {
            return Err(CliError::Refused(format!(
                "the range is refused: it ends at {until}, before its start at {first}"
            )));
        }
        Ok(())
    }

    fn share_membership(&self) -> Result<Option<ShareMembership<'_>>, CliError> {
        let refused = match &self.share_group {
            None if self.ack.is_none() => return Ok(None),
            None => "--ack is refused: it needs --share-group",
            Some(_) if self.group.is_some() || !self.partition.is_empty() => {
                "--group and --partition are refused with --share-group"
            }
            Some(_) if self.from != Span::ALL || self.until.is_some() => {
                "--from and --until are refused: move a share group with `streambus group seek`"
            }
            Some(_) if self.follow && self.ack == Some(Acknowledgement::Release) => {
                "--follow is refused with --ack=release: it would use up all deliveries"
            }
            Some(_) if self.isolation == Isolation::ReadCommitted => {
                "--isolation is refused: set share.isolation.level with `streambus group config set`"
            }
            Some(group) => {
                return Ok(Some(ShareMembership {
                    group,
                    how: self.ack.unwrap_or(Acknowledgement::Accept),
                    is_open_ended: self.is_open_ended(),
                }));
            }
        };
        Err(CliError::Refused(refused.to_owned()))
    }

    pub(super) fn run(&self) -> Result<(), CliError> {
        self.check_flags()?;
        let share = self.share_membership()?;
        let buffer_bytes = share.as_ref().map_or(8 << 10, |_| SPOOL_BYTES);
        let client = &mut connect(&self.bootstrap)?;
        let mut names: Vec<&str> = self
            .more
            .iter()
            .chain([&self.name])
            .map(String::as_str)
            .collect();
        names.sort_unstable();
        names.dedup();
        let (mut partitions, mut decoders) = (Vec::new(), BTreeMap::new());
        for name in names.iter().copied() {
            partitions.extend(chosen_partitions(
                &topics::find(client, name)?,
                &self.partition,
            )?);
            decoders.extend(self.decoder(client, name)?.map(|it| (name.to_owned(), it)));
        }
        let mut printer = Printer {
            out: BufWriter::with_capacity(buffer_bytes, stdout().lock()),
            format: self.format.clone(),
            key_separator: self.key_separator.as_ref().map(Separator::as_str),
            left: self.count,
            ends: Offsets::new(),
            printed: 0,
            printed_to: Offsets::new(),
            failure: None,
            decoders,
        };
        let progress = if stdout().is_terminal() {
            // A progress bar would appear between the records.
            Progress::hidden()
        } else {
            Progress::start(format!("consuming {}", names.join(", ")), self.count)
        };
        let gaps = match (&self.group, share) {
            (_, Some(share)) => share.read(client, &names, &mut printer, &progress)?,
            (Some(group), None) => {
                let (starts, mut gaps) = self.bounds(client, &partitions, &mut printer.ends)?;
                // The group would commit a wrong start for a partition that returns.
                if self.from != Span::ALL || self.until.is_some() {
                    gaps::check(&gaps)?;
                }
                let membership = Membership {
                    bootstrap: &self.bootstrap,
                    group,
                    topics: &names,
                    config: self.config(),
                    starts,
                    is_open_ended: self.is_open_ended(),
                };
                gaps.extend(membership.read(client, &mut printer, &progress)?);
                gaps
            }
            (None, None) => self.read_all(client, &partitions, &mut printer, &progress)?,
        };
        progress.finish();
        printer.decoders.values().for_each(RecordDecoder::finish);
        match printer.failure {
            // The reader has closed the output, for example `| head`.
            Some(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Some(error) => Err(error),
            None => gaps::check(&gaps),
        }
    }

    fn decoder(&self, client: &mut Client, topic: &str) -> Result<Option<RecordDecoder>, CliError> {
        if !self.decode && self.context.is_none() && self.registry.is_none() {
            return Ok(None);
        }
        let registry = RegistryClient::new(self.registry.as_deref(), &self.bootstrap)?;
        let prefix = subject_prefix(client, topic, self.context.as_deref())?;
        Ok(Some(RecordDecoder::new(registry, prefix)))
    }

    fn config(&self) -> ConsumerConfig {
        ConsumerConfig {
            isolation: self.isolation,
            ..ConsumerConfig::default()
        }
    }

    /// Prints the partitions that have leaders, before it waits for the others.
    fn read_all(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        let (mut late, mut gaps) = (partitions.to_vec(), Vec::new());
        if !self.is_open_ended() {
            let (starts, absent) = client.with_patience(BRIEF_PATIENCE, |it| {
                self.bounds(it, partitions, &mut printer.ends)
            })?;
            gaps = self.read(client, starts, printer, progress)?;
            late = absent.iter().flat_map(Gap::partitions).cloned().collect();
        }
        if !late.is_empty() && !printer.is_done() {
            let (starts, absent) = self.bounds(client, &late, &mut printer.ends)?;
            for gap in absent.iter().filter(|_| self.is_open_ended()) {
                progress.say(&format!("left out: {gap}"));
            }
            gaps.extend(absent);
            gaps.extend(self.read(client, starts, printer, progress)?);
        }
        Ok(gaps)
    }

    /// Returns the partitions that have lost their leaders meanwhile, or cannot be read.
    fn read(
        &self,
        client: &mut Client,
        mut starts: Starts,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        let mut gaps = Vec::new();
        loop {
            self.read_until_stalled(client, &mut starts, printer, progress)?;
            if starts.is_empty() || printer.is_done() {
                return Ok(gaps);
            }
            let stalled: Vec<_> = starts.iter().map(|(one, _)| one.clone()).collect();
            let (led, lost) = client.end_offsets(&stalled, self.isolation).partial();
            starts.retain(|(one, _)| led.contains_key(one));
            gaps.extend(lost);
            let stuck = unreadable(client, &starts);
            starts.retain(|(one, _)| stuck.iter().flat_map(Gap::partitions).all(|it| it != one));
            gaps.extend(stuck);
        }
    }

    /// Leaves the partitions in `open` that have not ended, with their positions.
    fn read_until_stalled(
        &self,
        client: &mut Client,
        open: &mut Starts,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<(), CliError> {
        let mut consumer = client.consumer(self.config());
        for (partition, start) in &*open {
            consumer.assign(partition.clone(), *start);
        }
        let mut outages = self
            .is_open_ended()
            .then(|| Outages::new(&self.bootstrap))
            .transpose()?;
        let mut advanced = Instant::now();
        loop {
            open.retain_mut(|(one, start)| {
                let Some(position) = consumer.position(one) else {
                    return true;
                };
                if std::mem::replace(start, Start::Offset(position)) != *start {
                    advanced = Instant::now();
                }
                let goes_on = printer.ends.get(one).is_none_or(|end| position < *end);
                if !goes_on {
                    consumer.unassign(one);
                }
                goes_on
            });
            let is_stalled = !self.is_open_ended() && advanced.elapsed() >= STALL_MAX;
            if open.is_empty() || is_stalled || printer.is_done() {
                return Ok(());
            }
            if let Some(outages) = &mut outages {
                outages.look_if_due(open.iter().map(|(one, _)| one), progress);
                outages.note_store_if_due(open, progress);
            }
            let before = printer.printed;
            consumer.poll(&mut |partition, _, record| printer.take(partition, record))?;
            printer.flush();
            note_truncations(consumer.take_truncations(), progress);
            progress.advance(printer.printed - before);
        }
    }

    fn until(&self) -> Option<&Position> {
        self.until.as_ref().or(self.from.until.as_ref())
    }

    /// Whether to continue with records that arrive later.
    fn is_open_ended(&self) -> bool {
        self.until().is_none()
            && (self.follow || self.count.is_some() || self.from.first == Position::Latest)
    }

    /// Where the partitions begin, and those whose leaders do not answer. It adds to `ends`, unless
    /// later records are included.
    fn bounds(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
        ends: &mut Offsets,
    ) -> Result<(Starts, Vec<Gap>), CliError> {
        // A command that follows needs no ends, and can begin while a partition has no leader.
        let needs_ends = matches!(
            self.from.first,
            Position::Offset(_) | Position::BeforeEnd(_) | Position::File(_)
        );
        if self.is_open_ended() && self.isolation == Isolation::ReadCommitted {
            note_open_transactions(client, partitions);
        }
        if self.is_open_ended() && !needs_ends {
            for one in partitions
                .iter()
                .filter(|one| client.router().leader(one).is_none())
            {
                eprintln!("{one} has no leader; its records follow once it has one");
            }
            return Ok((
                self.starts(partitions, &LogRanges::new(), true)?,
                Vec::new(),
            ));
        }
        let (ranges, mut gaps) = client
            .log_ranges(partitions, Isolation::ReadUncommitted)
            .partial();
        if let Some(lasting) = gaps.iter().position(|gap| !gap.cause.may_pass()) {
            return Err(gaps.swap_remove(lasting).cause.into());
        }
        let led: Vec<_> = ranges.keys().cloned().collect();
        let starts = self.starts(&led, &ranges, gaps.is_empty() && ends.is_empty())?;
        if self.is_open_ended() {
            return Ok((starts, gaps));
        }
        let until = self
            .until()
            .map(|at| offsets_at(client, &led, at, "--until"))
            .transpose()?
            .unwrap_or_default();
        let stable = match self.isolation {
            Isolation::ReadCommitted => client.end_offsets(&led, self.isolation).whole()?,
            Isolation::ReadUncommitted => Offsets::new(),
        };
        for (one, range) in ranges {
            let mut end = until.get(&one).map_or(range.end, |at| range.end.min(*at));
            if let Some(stable) = stable.get(&one).filter(|stable| **stable < end) {
                note_held_back(&one, *stable, end);
                end = *stable;
            }
            ends.insert(one, end);
        }
        Ok((starts, gaps))
    }

    /// `are_all` says that the command reads no other partitions.
    fn starts(
        &self,
        partitions: &[TopicPartition],
        ranges: &LogRanges,
        are_all: bool,
    ) -> Result<Starts, CliError> {
        let all = |start: Start| {
            partitions
                .iter()
                .map(|name| (name.clone(), start))
                .collect()
        };
        let each = |offset: &dyn Fn(Offset, Offset) -> Offset| -> Offsets {
            ranges
                .iter()
                .map(|(name, range)| (name.clone(), offset(range.start, range.end)))
                .collect()
        };
        let at = |wanted: Offsets| {
            starts_at(
                &wanted,
                &each(&|first, _| first),
                &each(&|_, end| end),
                are_all,
            )
        };
        Ok(match &self.from.first {
            Position::Earliest => all(Start::Earliest),
            Position::Latest => all(Start::Latest),
            Position::Time(ms) => all(Start::Timestamp(*ms)),
            Position::Ago(ms) => all(Start::Timestamp(ago(*ms))),
            Position::Offset(offset) => at(each(&|_, _| Offset(*offset)))?,
            Position::BeforeEnd(records) => {
                at(each(&|first, end| Offset(end.0 - records).max(first)))?
            }
            Position::File(path) => at(in_file(path, partitions)?)?,
            Position::Current | Position::ShiftBy(_) => {
                return Err(CliError::Refused(
                    "--from is refused: it counts from a committed offset; move the group with \
                     `streambus group seek`, and read with --group"
                        .to_owned(),
                ));
            }
        })
    }
}

/// Where to begin to read from the `wanted` offsets. Prints the warnings of [`outside`].
fn starts_at(
    wanted: &Offsets,
    first: &Offsets,
    ends: &Offsets,
    are_all: bool,
) -> Result<Starts, CliError> {
    let lines = match outside(wanted, first, ends) {
        Err(unreached) if !are_all => vec![unreached.to_string()],
        lines => lines?,
    };
    for line in lines {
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
            decoders: BTreeMap::new(),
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
