//! Prints the records of topics.

use std::collections::BTreeMap;
use std::io;
use std::io::{BufWriter, IsTerminal, Write, stdout};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{Client, LogRanges, Offsets};
use streambus_client::consumer::{ConsumeError, ConsumerConfig, Isolation, Reset, Start};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
use streambus_client::share::Acknowledgement;
use streambus_operations::position::Position;
use streambus_operations::range::{LateSearch, RecordRange};
use streambus_operations::tiers::unreadable;
use streambus_operations::topics;
use streambus_proto::ids::Offset;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::progress::Progress;
use streambus_terminal::range::{PositionFlag, RangeFlags, search_all, search_next};

use super::codecs::{RecordDecoder, subject_prefix};
use super::consume_group::{Membership, refuse_other_records};
use super::consume_latest::{NextPositions, all_keys, print_latest, save_positions};
use super::consume_share::{SPOOL_BYTES, ShareMembership, acknowledgement};
use super::consume_starts::{Starts, starts};
use super::layout::Layout;
use super::outages::{Outages, explain_denial, note_open_transactions, note_truncations};
use super::printer::Printer;
use super::separator::Separator;
use super::span::{Span, chosen_partitions, note_deletions, offsets_at, untils_at};
use crate::connect::{BRIEF_PATIENCE, connect};
use crate::registry::RegistryClient;
use crate::time::Age;
use crate::{CliError, gaps};

/// After this time without progress, the leaders are asked whether they are still there.
const STALL_MAX: Duration = Duration::from_secs(3);
/// What one write to the output takes: as much as a pipe holds. Each fetch ends with a flush.
const OUTPUT_BYTES: usize = 64 << 10;

/// Read records up to the current end. With --count or --follow, continue with new records.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "consume")]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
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
    until: Option<PositionFlag>,
    /// with a time in --until, read less: stop looking for late records when the timestamps stay
    /// this far past it, such as 1h (default: search to the end)
    #[argh(option)]
    margin: Option<Age>,
    /// read the rest if records of the range are deleted
    #[argh(switch)]
    allow_deleted: bool,
    /// uncommitted also prints the records of aborted and open transactions (default: committed)
    #[argh(option, from_str_fn(isolation))]
    isolation: Option<Isolation>,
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
    /// print the latest record of each key of a view or a topic that is compacted or has
    /// key.index; with --follow or --count, then all later records
    #[argh(switch)]
    latest: bool,
    /// with --latest, only these keys: with commas between them, and %2C for a comma or any other
    /// byte; may be repeated
    #[argh(option)]
    keys: Vec<String>,
    /// with --latest, write where the later records begin to this file, for --from from-file:PATH;
    /// not with --follow or --count
    #[argh(option)]
    save_offsets: Option<PathBuf>,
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

/// What [`Consume::bounds`] has found out about some partitions.
struct ReadPlan {
    starts: Starts,
    /// The partitions whose leaders do not answer.
    absent: Vec<Gap>,
    /// Finds the records of the range behind the printer's ends. `None` if the output has no end.
    search: Option<LateSearch>,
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
        if self.from.until.is_some() && (self.until.is_some() || self.follow) {
            return Err(CliError::Refused(
                "give only one of --until, --follow and a range in --from".to_owned(),
            ));
        }
        self.check_latest()
    }

    fn check_latest(&self) -> Result<(), CliError> {
        let refused = if !self.latest {
            let has_its_flags = !self.keys.is_empty() || self.save_offsets.is_some();
            has_its_flags.then_some("--keys and --save-offsets are refused: they need --latest")
        } else if self.group.is_some() || self.share_group.is_some() {
            Some("--group and --share-group are refused with --latest: a group has its own offsets")
        } else if self.from != Span::ALL || self.until.is_some() {
            Some("--from and --until are refused with --latest: it searches the whole topic")
        } else if self.isolation() == Isolation::ReadUncommitted {
            Some("--isolation is refused with --latest: only committed records count")
        } else if self.save_offsets.is_some() && self.is_open_ended() {
            Some("--save-offsets is refused with --follow and --count: they read past the offsets")
        } else {
            None
        };
        refused.map_or(Ok(()), |why| Err(CliError::Refused(why.to_owned())))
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
            Some(_) if self.isolation == Some(Isolation::ReadCommitted) => {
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
        let names = self.more.iter().chain([&self.name]);
        self.print()
            .map_err(|error| explain_denial(&self.bootstrap, names, error))
    }

    fn print(&self) -> Result<(), CliError> {
        self.check_flags()?;
        let range = &self.range_flags().range()?;
        let share = self.share_membership()?;
        let buffer_bytes = share.as_ref().map_or(OUTPUT_BYTES, |_| SPOOL_BYTES);
        let client = &mut connect(&self.bootstrap)?;
        let mut names: Vec<&str> = self
            .more
            .iter()
            .chain([&self.name])
            .map(String::as_str)
            .collect();
        names.sort_unstable();
        names.dedup();
        let mut partitions = Vec::new();
        let mut decoders = BTreeMap::new();
        // Share groups read no views.
        let find = match share {
            Some(_) => topics::find_stored,
            None => topics::find_readable,
        };
        let mut views = Vec::new();
        for name in names.iter().copied() {
            let topic = find(client, name)?;
            views.extend(topic.is_view().then_some(name));
            partitions.extend(chosen_partitions(&topic, &self.partition)?);
            decoders.extend(self.decoder(client, name)?.map(|it| (name.to_owned(), it)));
        }
        let out = BufWriter::with_capacity(buffer_bytes, stdout().lock());
        let key_separator = self.key_separator.as_ref().map(Separator::as_str);
        let mut printer = Printer::new(out, self.format.clone(), key_separator);
        printer.left = self.count;
        printer.decoders = decoders;
        let progress = if stdout().is_terminal() {
            // A progress bar would appear between the records.
            Progress::hidden()
        } else {
            Progress::start(format!("consuming {}", names.join(", ")), self.count)
        };
        let gaps = match (&self.group, share) {
            (_, Some(share)) => share.read(client, &names, &mut printer, &progress)?,
            (Some(group), None) => {
                let ends = &mut printer.ends;
                let plan = progress.suspend(|| self.bounds(client, range, &partitions, ends))?;
                let mut gaps = plan.absent;
                // The group would commit a wrong start for a partition that returns.
                if self.from != Span::ALL || self.until.is_some() {
                    gaps::check(&gaps)?;
                }
                let membership = Membership {
                    bootstrap: &self.bootstrap,
                    group,
                    topics: &names,
                    views,
                    config: self.config(),
                    starts: plan.starts,
                    is_open_ended: self.is_open_ended(),
                };
                gaps.extend(membership.read(client, &mut printer, &progress)?);
                gaps
            }
            (None, None) if self.latest => {
                self.read_latest(client, &partitions, &mut printer, &progress)?;
                Vec::new()
            }
            (None, None) => {
                // A group would commit past the records that this leaves out, and so lose them.
                printer.times = range.times();
                self.read_all(client, range, &partitions, &mut printer, &progress)?
            }
        };
        progress.finish();
        let decoders = printer.decoders.values();
        let decoded = decoders
            .map(RecordDecoder::finish)
            .fold(Ok(()), Result::and);
        match printer.failure {
            // The reader has closed the output, for example `| head`.
            Some(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Some(error) => Err(error),
            None => gaps::check(&gaps).and(decoded),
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

    fn isolation(&self) -> Isolation {
        self.isolation.unwrap_or(Isolation::ReadCommitted)
    }

    fn config(&self) -> ConsumerConfig {
        // Groups and followers go on after a deletion, as Kafka's consumers do.
        // But --latest promises that no record is missing.
        let is_follower = self.is_open_ended() && !self.latest;
        let may_skip = self.allow_deleted || self.group.is_some() || is_follower;
        ConsumerConfig {
            isolation: self.isolation(),
            reset: if may_skip {
                Reset::Earliest
            } else {
                Reset::Fail
            },
            ..ConsumerConfig::default()
        }
    }

    /// Prints the latest record of each key, and then the later records if the output has no end.
    fn read_latest(
        &self,
        client: &mut Client,
        partitions: &[TopicPartition],
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<(), CliError> {
        printer.keys = all_keys(&self.keys)?;
        note_open_transactions(client, partitions);
        let positions = print_latest(client, partitions, printer)?;
        progress.advance(printer.printed);
        if let Some(path) = &self.save_offsets {
            // A reader that goes on from these offsets would lack the keys that were not printed.
            if let Some(error) = &printer.failure {
                let path = path.display();
                return Err(CliError::Refused(format!(
                    "{path} is not written, because records were not printed: {error}"
                )));
            }
            save_positions(path, &positions)?;
        }
        if printer.is_done() || !self.is_open_ended() {
            return Ok(());
        }
        let starts = positions.iter();
        let starts = starts.map(|(one, at)| (one.clone(), Start::Offset(at.offset())));
        let mut starts: Starts = starts.collect();
        self.read_until_stalled(client, &mut starts, positions, printer, progress)
    }

    /// Prints the partitions that have leaders, before it waits for the others.
    fn read_all(
        &self,
        client: &mut Client,
        range: &RecordRange,
        partitions: &[TopicPartition],
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        let mut waiting = partitions.to_vec();
        let mut gaps = Vec::new();
        if !self.is_open_ended() {
            let plan = client.with_patience(BRIEF_PATIENCE, |it| {
                self.bounds(it, range, partitions, &mut printer.ends)
            })?;
            waiting = plan
                .absent
                .iter()
                .flat_map(Gap::partitions)
                .cloned()
                .collect();
            gaps = self.read(client, plan.starts, printer, progress)?;
            self.read_late(client, range, plan.search, &mut gaps, printer, progress)?;
        }
        if !waiting.is_empty() && !printer.is_done() {
            let plan = self.bounds(client, range, &waiting, &mut printer.ends)?;
            for gap in plan.absent.iter().filter(|_| self.is_open_ended()) {
                progress.say(&format!("left out: {gap}"));
            }
            gaps.extend(plan.absent);
            gaps.extend(self.read(client, plan.starts, printer, progress)?);
            self.read_late(client, range, plan.search, &mut gaps, printer, progress)?;
        }
        Ok(gaps)
    }

    /// Prints late records as the search finds them. `gaps` has the partitions that are lost.
    fn read_late(
        &self,
        client: &mut Client,
        range: &RecordRange,
        search: Option<LateSearch>,
        gaps: &mut Vec<Gap>,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<(), CliError> {
        let Some(mut search) = search else {
            return Ok(());
        };
        while !search.is_over() && !printer.is_done() {
            for lost in gaps.iter().flat_map(Gap::partitions) {
                search.leave_out(lost);
            }
            progress.suspend(|| search_next(client, &mut search, &AtomicBool::new(false)))?;
            note_deletions(&range.check_ends(&search)?);
            let mut found = search.take_found();
            found.retain(|_, offsets| !offsets.is_empty());
            if found.is_empty() {
                continue;
            }
            let partitions: Vec<_> = found.keys().cloned().collect();
            let stable = client.end_offsets(&partitions, self.isolation()).whole()?;
            let mut starts = Starts::new();
            for (one, offsets) in found {
                if stable[&one] < offsets.end {
                    range.check_held_back(&one, offsets.start, stable[&one]..offsets.end)?;
                }
                printer.ends.insert(one.clone(), offsets.end);
                starts.push((one, Start::Offset(offsets.start)));
            }
            printer.skips = search.skips();
            gaps.extend(self.read(client, starts, printer, progress)?);
        }
        Ok(())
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
            self.read_until_stalled(client, &mut starts, NextPositions::new(), printer, progress)?;
            if starts.is_empty() || printer.is_done() {
                return Ok(gaps);
            }
            let stalled: Vec<_> = starts.iter().map(|(one, _)| one.clone()).collect();
            let (led, lost) = client.end_offsets(&stalled, self.isolation()).partial();
            starts.retain(|(one, _)| led.contains_key(one));
            gaps.extend(lost);
            let stuck = unreadable(client, &starts);
            starts.retain(|(one, _)| stuck.iter().flat_map(Gap::partitions).all(|it| it != one));
            gaps.extend(stuck);
        }
    }

    /// Leaves the partitions in `open` that have not ended, with their positions. `bookmarks` add
    /// leader epochs to some of the starts.
    fn read_until_stalled(
        &self,
        client: &mut Client,
        open: &mut Starts,
        bookmarks: NextPositions,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<(), CliError> {
        let mut consumer = client.consumer(self.config());
        for (partition, start) in &*open {
            consumer.assign(partition.clone(), *start);
        }
        for (partition, bookmark) in bookmarks {
            consumer.assign_at(partition, bookmark);
        }
        let mut outages = self
            .is_open_ended()
            .then(|| Outages::new(&self.bootstrap, self.isolation()))
            .transpose()?;
        let mut advanced = Instant::now();
        loop {
            // Without an end, only the search for outages needs the positions. Most may be quiet.
            let needs_positions = outages.as_ref().is_none_or(Outages::is_due);
            if needs_positions {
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
            }
            let is_stalled = !self.is_open_ended() && advanced.elapsed() >= STALL_MAX;
            if open.is_empty() || is_stalled || printer.is_done() {
                return Ok(());
            }
            if let Some(outages) = outages.as_mut().filter(|_| needs_positions) {
                outages.look_if_due(open.iter().map(|(one, _)| one), progress);
                outages.note_store_if_due(open, progress);
            }
            let before = printer.printed;
            let polled = consumer.poll(&mut |partition, _, record| printer.take(partition, record));
            printer.flush();
            polled.map_err(overtaken)?;
            note_truncations(consumer.take_truncations(), progress);
            progress.advance(printer.printed - before);
        }
    }

    fn range_flags(&self) -> RangeFlags<'_> {
        RangeFlags {
            from: &self.from.first,
            until: self.until(),
            margin: self.margin.map(Age::duration),
            allows_deleted: self.allow_deleted,
            follows: self.follow,
        }
    }

    fn until(&self) -> Option<&PositionFlag> {
        self.until.as_ref().or(self.from.until.as_ref())
    }

    /// Whether to continue with records that arrive later.
    fn is_open_ended(&self) -> bool {
        self.until().is_none()
            && (self.follow || self.count.is_some() || self.from.first == PositionFlag::END)
    }

    /// Finds where the partitions begin. It adds to `ends`, unless later records are included.
    fn bounds(
        &self,
        client: &mut Client,
        range: &RecordRange,
        partitions: &[TopicPartition],
        ends: &mut Offsets,
    ) -> Result<ReadPlan, CliError> {
        // A command that follows needs no ends, and can begin while a partition has no leader.
        let needs_ends = matches!(
            range.from,
            Position::Offset(_) | Position::BeforeEnd(_) | Position::File(_)
        );
        if self.is_open_ended() && self.isolation() == Isolation::ReadCommitted {
            note_open_transactions(client, partitions);
        }
        if self.is_open_ended() && !needs_ends {
            for one in partitions
                .iter()
                .filter(|one| client.router().leader(one).is_none())
            {
                eprintln!("{one} has no leader; its records follow once it has one");
            }
            if range.times().from_ms.is_some() {
                let all = Isolation::ReadUncommitted;
                let logs = client.impatiently(|it| it.log_ranges(partitions, all));
                self.check_deleted(client, range, logs.partial().0)?;
            }
            let starts = starts(&range.from, partitions, &LogRanges::new(), true)?;
            return Ok(ReadPlan {
                starts,
                absent: Vec::new(),
                search: None,
            });
        }
        let (ranges, mut gaps) = client
            .log_ranges(partitions, Isolation::ReadUncommitted)
            .partial();
        if let Some(lasting) = gaps.iter().position(|gap| !gap.cause.may_pass()) {
            return Err(gaps.swap_remove(lasting).cause.into());
        }
        let led: Vec<_> = ranges.keys().cloned().collect();
        let are_all = gaps.is_empty() && ends.is_empty();
        let starts = starts(&range.from, &led, &ranges, are_all)?;
        self.check_deleted(client, range, ranges.clone())?;
        let mut search = None;
        if !self.is_open_ended() {
            let begun = self.begin_search(client, range, ranges, &starts)?;
            ends.extend(self.ends(client, range, &begun)?);
            search = Some(begun);
        }
        Ok(ReadPlan {
            starts,
            absent: gaps,
            search,
        })
    }

    fn begin_search(
        &self,
        client: &mut Client,
        range: &RecordRange,
        logs: LogRanges,
        starts: &Starts,
    ) -> Result<LateSearch, CliError> {
        let led: Vec<_> = logs.keys().cloned().collect();
        let untils = untils_at(client, &led, range)?;
        if let Some(group) = &self.group {
            // A group commits what it prints, so it needs the ends first. It may begin anywhere.
            let mut search = LateSearch::new(range, logs, &Offsets::new(), &untils);
            search_all(client, &mut search)?;
            if self.margin.is_none() {
                refuse_other_records(client, group, &search)?;
            }
            return Ok(search);
        }
        let offsets = starts.iter().filter_map(|(one, start)| match start {
            Start::Offset(offset) => Some((one.clone(), *offset)),
            Start::Latest => Some((one.clone(), logs[one].end)),
            Start::Earliest | Start::Timestamp(_) => None,
        });
        let offsets: Offsets = offsets.collect();
        Ok(LateSearch::new(range, logs, &offsets, &untils))
    }

    /// Fails if the range begins among deleted records, unless that is allowed.
    fn check_deleted(
        &self,
        client: &mut Client,
        range: &RecordRange,
        mut logs: LogRanges,
    ) -> Result<(), CliError> {
        logs.retain(|_, log| log.start > Offset(0));
        let counts_from_an_end = matches!(
            range.from,
            Position::Earliest | Position::Latest | Position::BeforeEnd(_)
        );
        if logs.is_empty() || counts_from_an_end {
            return Ok(());
        }
        if let Some(group) = &self.group {
            let committed = client.committed_offsets(group)?;
            logs.retain(|one, _| !committed.contains_key(one));
        }
        let shortened: Vec<_> = logs.keys().cloned().collect();
        let starts = offsets_at(client, &shortened, &range.from, "--from")?;
        note_deletions(&range.check_starts(client, &logs, &starts)?);
        Ok(())
    }

    /// Where the output ends in each partition, as far as the search has come.
    fn ends(
        &self,
        client: &mut Client,
        range: &RecordRange,
        search: &LateSearch,
    ) -> Result<Offsets, CliError> {
        let mut ends = search.ends();
        let led: Vec<_> = ends.keys().cloned().collect();
        // A group that has read the records before their deletion lacks nothing.
        let has_begun = match &self.group {
            Some(group) if range.has_fixed_end() => {
                let committed = client.committed_offsets(group)?;
                led.iter().any(|one| committed.contains_key(one))
            }
            _ => false,
        };
        if !has_begun {
            note_deletions(&range.check_ends(search)?);
        }
        if self.isolation() == Isolation::ReadCommitted {
            // The reading finds out about a leader that has gone since.
            let (mut stable, _) = client.end_offsets(&led, self.isolation()).partial();
            stable.retain(|one, stable| *stable < ends[one]);
            let mut starts = Offsets::new();
            if range.has_fixed_end() && !has_begun && !stable.is_empty() {
                let held: Vec<_> = stable.keys().cloned().collect();
                starts = offsets_at(client, &held, &range.from, "--from")?;
            }
            for (one, stable) in stable {
                let start = starts.get(&one).copied().unwrap_or(stable);
                eprintln!(
                    "{}",
                    range.check_held_back(&one, start, stable..ends[&one])?
                );
                ends.insert(one, stable);
            }
        }
        Ok(ends)
    }
}

/// Explains the error of a position that the log no longer has.
fn overtaken(error: ClientError) -> CliError {
    match error {
        ClientError::Consume(ConsumeError::OutOfRange(_)) => CliError::Refused(format!(
            "{error}: records were deleted before their turn; --allow-deleted reads the rest"
        )),
        error => error.into(),
    }
}
