//! Prints the records of a topic as a member of a consumer group.

use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, GroupConsumer, Offsets};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gap;
use streambus_client::member::GroupError;
use streambus_client::partition::TopicPartition;
use streambus_operations::range::LateSearch;
use streambus_terminal::interrupt::stop_flag;
use streambus_terminal::progress::Progress;

use super::outages::{Outages, note_truncations};
use super::printer::Printer;
use crate::CliError;

/// After this time without partitions, the member says why it prints nothing. Longer than a
/// rebalance usually takes.
const IDLE_MAX: Duration = Duration::from_secs(3);

/// A group prints all records before the last one of its range. This fails if a late record would
/// so bring in a long run of later ones, which the group's next range would then lack.
pub(super) fn refuse_other_records(
    client: &mut Client,
    group: &str,
    search: &LateSearch,
) -> Result<(), CliError> {
    let skips = search.skips();
    let mut runs = skips.last_runs().peekable();
    if runs.peek().is_none() {
        return Ok(());
    }
    let committed = client.committed_offsets(group)?;
    let unread = runs.find(|(one, run)| committed.get(*one).is_none_or(|at| *at < run.end));
    let Some((one, run)) = unread else {
        return Ok(());
    };
    Err(CliError::Refused(format!(
        "--group is refused with this --until: {one} has a late record of the range at offset {}, \
         so the group would also consume the other records from offset {}; read the range without \
         --group, or say with --margin how late a record may be, and a later run gets the rest",
        run.end, run.start
    )))
}

/// What a member of a group prints.
pub(super) struct Membership<'a> {
    pub(super) bootstrap: &'a str,
    pub(super) group: &'a str,
    pub(super) topics: &'a [&'a str],
    /// Those of the topics that are views.
    pub(super) views: Vec<&'a str>,
    pub(super) config: ConsumerConfig,
    /// Where to start in partitions without a committed offset.
    pub(super) starts: Vec<(TopicPartition, Start)>,
    /// Whether to continue with records that arrive later.
    pub(super) is_open_ended: bool,
}

impl Membership<'_> {
    /// Prints what the group has not consumed, commits what was printed, and leaves the group.
    /// Returns the partitions that were lost before their end.
    pub(super) fn read(
        &self,
        client: &mut Client,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        // All records of a partition that is added meanwhile are new.
        let mut consumer = client
            .group_consumer(self.group, self.topics, Start::Earliest, self.config)
            .with_starts(self.starts.iter().cloned());
        let outcome = self.read_on(&mut consumer, printer, progress);
        let left = consumer.leave();
        let gaps = outcome?;
        left?;
        Ok(gaps)
    }

    fn read_on(
        &self,
        consumer: &mut GroupConsumer<'_>,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        // Leave the group on Ctrl-C. The group would notice a killed member only after the session
        // timeout.
        let stop = stop_flag().map_err(CliError::Signals)?;
        let mut idle_since = Some(Instant::now());
        // A command with an end has named the open transactions before it.
        let isolation = if self.is_open_ended {
            self.config.isolation
        } else {
            Isolation::ReadUncommitted
        };
        let mut outages = Outages::new(self.bootstrap, isolation)?;
        let mut uncommitted = Offsets::new();
        let mut passed = Offsets::new();
        while !printer.is_done() && !stop.load(Relaxed) {
            let has_partitions = consumer.partitions().next().is_some();
            // Without an end, only the search for outages needs the positions. Most may be quiet.
            if !self.is_open_ended || outages.is_due() {
                let unread = consumer.partitions().filter(|one| {
                    self.is_open_ended || !printer.is_at_end(one, consumer.position(one))
                });
                let unread: Vec<_> = unread.collect();
                outages.look_if_due(unread.iter().copied(), progress);
                // All partitions that still look for their time have the same one.
                let time = self.starts.first().map(|(_, start)| *start);
                let time = time.filter(|start| matches!(start, Start::Timestamp(_)));
                let position = |one| consumer.position(one).map(Start::Offset).or(time);
                let positions = unread
                    .iter()
                    .filter_map(|&one| Some((one.clone(), position(one)?)));
                let positions: Vec<_> = positions.collect();
                if !self.is_open_ended && has_partitions {
                    if unread.is_empty() {
                        break;
                    }
                    if unread.iter().all(|one| outages.is_lost(one)) {
                        return Ok(outages.gaps);
                    }
                    let stuck = outages.stuck_at(positions);
                    if !stuck.is_empty() {
                        return Ok(stuck);
                    }
                } else {
                    outages.note_store_if_due(&positions, progress);
                }
            }
            if has_partitions {
                idle_since = None;
            } else if idle_since.is_some_and(|since| since.elapsed() > IDLE_MAX) {
                idle_since = None;
                let group = self.group;
                progress.say(&format!(
                    "waiting: other members of group {group} read all partitions"
                ));
            }
            let before = printer.printed;
            consumer.poll(&mut |partition, _, record| printer.take(partition, record))?;
            uncommitted.extend(printer.flush());
            uncommitted.extend(self.advances_in_views(consumer, printer, &mut passed));
            note_truncations(consumer.take_truncations(), progress);
            match commit(consumer, &mut uncommitted, progress) {
                // The coordinator is away. The next round tries again.
                Err(error) if self.is_open_ended && error.may_pass() => {}
                committed => committed?,
            }
            progress.advance(printer.printed - before);
        }
        commit(consumer, &mut uncommitted, progress)?;
        Ok(Vec::new())
    }

    /// The positions in views that differ from `passed`, which it updates. Committing only what
    /// was printed would leave a lag wherever the last records of the base do not match.
    fn advances_in_views(
        &self,
        consumer: &GroupConsumer<'_>,
        printer: &Printer<'_, impl Write>,
        passed: &mut Offsets,
    ) -> Offsets {
        let mut advances = Offsets::new();
        if self.views.is_empty() {
            return advances;
        }
        for one in consumer.partitions() {
            if self.views.contains(&&*one.topic)
                && printer.has_printed_all(one)
                && let Some(position) = consumer.position(one)
                && passed.get(one) != Some(&position)
            {
                passed.insert(one.clone(), position);
                advances.insert(one.clone(), position);
            }
        }
        advances
    }
}

/// Commits the offsets of its own partitions. They stay after a failure.
fn commit(
    consumer: &mut GroupConsumer<'_>,
    offsets: &mut Offsets,
    progress: &Progress,
) -> Result<(), ClientError> {
    offsets.retain(|partition, _| consumer.position(partition).is_some());
    match consumer.commit(offsets) {
        // This happens if a pager blocks the output.
        Err(ClientError::Group(GroupError::Fenced(_))) => progress.say(
            "the group went on without this member, which was silent for too long: \
             others may read its last records again",
        ),
        committed => committed?,
    }
    offsets.clear();
    Ok(())
}
