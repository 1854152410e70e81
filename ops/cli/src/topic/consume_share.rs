//! Prints the records of topics as a member of a share group.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Offsets, ShareConsumer, SharePositions};
use streambus_client::consumer::{Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
use streambus_client::share::{Acknowledgement, ShareConfig};
use streambus_operations::tiers::unreadable;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_terminal::interrupt::stop_flag;
use streambus_terminal::output::count;
use streambus_terminal::progress::Progress;

use super::printer::Printer;
use crate::CliError;

/// After this time without records, those that are left count as held by others or delayed.
const IDLE_MAX: Duration = Duration::from_secs(3);
/// How long the member waits for partitions, and for their leaders to begin.
const UNSERVED_MAX: Duration = Duration::from_secs(30);
/// Leaders are asked in turn, so a silent one holds up the others for this long.
const ANSWER_MAX: Duration = Duration::from_secs(8);
const WAIT_MS: i32 = 200;
const RENEW_EVERY: Duration = Duration::from_secs(1);
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// Takes the output of a whole poll, so that only its flush waits for the reader.
pub(super) const SPOOL_BYTES: usize = 32 << 20;

pub(super) fn acknowledgement(text: &str) -> Result<Acknowledgement, String> {
    match text {
        "accept" => Ok(Acknowledgement::Accept),
        "release" => Ok(Acknowledgement::Release),
        "reject" => Ok(Acknowledgement::Reject),
        _ => Err("expected accept, release or reject".to_owned()),
    }
}

/// What a member of a share group does.
pub(super) struct ShareMembership<'a> {
    pub(super) group: &'a str,
    pub(super) how: Acknowledgement,
    /// Whether to wait for records that arrive later.
    pub(super) is_open_ended: bool,
}

impl ShareMembership<'_> {
    /// Prints and acknowledges records, and leaves the group. Returns partitions without leaders.
    pub(super) fn read(
        &self,
        client: &mut Client,
        topics: &[&str],
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        let is_new = client
            .share_positions(self.group)
            .is_ok_and(|all| all.values().all(|it| it.start.is_none()));
        client.set_request_timeout(ANSWER_MAX);
        let mut own = client.sibling(|_| ())?;
        let mut member = own.share_consumer(self.group, topics, ShareConfig::default());
        let outcome = self.read_on(client, &mut member, printer, progress);
        let left = member.leave();
        if is_new && printer.printed == 0 && outcome.is_ok() {
            progress.say(
                "a new share group begins where share.auto.offset.reset says, by default at the \
                 end; `streambus group seek` moves it",
            );
        }
        outcome.and_then(|gaps| Ok(left.map(|()| gaps)?))
    }

    fn read_on(
        &self,
        client: &mut Client,
        member: &mut ShareConsumer<'_>,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<Vec<Gap>, CliError> {
        let stop = stop_flag().map_err(CliError::Signals)?;
        let mut active = Instant::now();
        let mut unserved = Instant::now();
        let mut held = HeldRecords {
            places: BTreeSet::new(),
            renewed: active,
        };
        while !printer.is_done() && !stop.load(Relaxed) {
            if self.print_some(member, &mut held, printer, progress)? > 0
                || self.is_open_ended && held.places.is_empty()
            {
                active = Instant::now();
                continue;
            }
            let own = member.partitions();
            let positions = client.share_positions(self.group)?;
            let lag: Option<u64> = own.iter().map(|one| positions.get(one)?.lag).sum();
            let lag = lag.map(|all| all.saturating_sub(held.places.len() as u64));
            match lag.filter(|_| !own.is_empty()) {
                Some(0) => break,
                Some(lag) if active.max(unserved).elapsed() > IDLE_MAX => {
                    let remote = remote_starts(client, &own, &positions);
                    if !remote.is_empty() && active.elapsed() < UNSERVED_MAX {
                        unserved = Instant::now();
                        continue;
                    }
                    let at = |(one, offset): (&TopicPartition, &Offset)| {
                        (one.clone(), Start::Offset(*offset))
                    };
                    let stuck = unreadable(client, &remote.iter().map(at).collect::<Vec<_>>());
                    if !stuck.is_empty() {
                        return Ok(stuck);
                    }
                    let or_download = if remote.is_empty() {
                        ""
                    } else {
                        " or a download"
                    };
                    progress.say(&format!(
                        "left: {}, locked, delayed, not committed, or awaiting a dead letter{or_download}",
                        count(lag, "record")
                    ));
                    break;
                }
                Some(_) => {}
                None if active.elapsed() > ANSWER_MAX => {
                    let (_, gaps) = client
                        .impatiently(|it| it.end_offsets(&own, Isolation::ReadUncommitted))
                        .partial();
                    if !gaps.is_empty() {
                        return Ok(gaps);
                    }
                    if active.elapsed() > UNSERVED_MAX {
                        let why = "no leader serves the group; see `streambus cluster health`";
                        return Err(CliError::Refused(why.to_owned()));
                    }
                    unserved = Instant::now();
                }
                None => unserved = Instant::now(),
            }
        }
        Ok(Vec::new())
    }

    /// Acknowledges a record only once the output has it. One that is to be released stays held
    /// until the member leaves, or it would come again until its deliveries are used up.
    fn print_some(
        &self,
        member: &mut ShareConsumer<'_>,
        held: &mut HeldRecords,
        printer: &mut Printer<'_, impl Write>,
        progress: &Progress,
    ) -> Result<u64, CliError> {
        // A record that is acquired and not printed would lose one of its deliveries.
        let usual = ShareConfig::default();
        let left = printer.left.and_then(|left| i32::try_from(left).ok());
        member.set_config(ShareConfig {
            records_max: usual.records_max.min(left.unwrap_or(i32::MAX)),
            is_strict: true,
            wait_ms_max: WAIT_MS,
            bytes_max: FETCH_BYTES_MAX,
            ..usual
        });
        let earlier = printer.printed;
        let polled = member.poll(&mut |one| {
            let before = printer.printed;
            let place = (one.partition.clone(), one.record.offset);
            if held.places.contains(&place) {
                printer.left = Some(0);
            }
            printer.take(one.partition, one.record);
            held.places
                .extend((printer.printed > before).then_some(place));
            None
        });
        let is_written = held.renewing(member, || !printer.flush().is_empty());
        if is_written && self.how != Acknowledgement::Release {
            let lost = [
                ErrorCode::InvalidRecordState,
                ErrorCode::ShareSessionNotFound,
            ]
            .map(Some);
            match held.acknowledge(member, self.how) {
                Err(error) if error.may_pass() || lost.contains(&error.code()) => {
                    progress.say(&format!("the last records may be delivered again: {error}"));
                }
                committed => committed?,
            }
            held.places.clear();
        }
        progress.advance(printer.printed - earlier);
        Ok(polled?)
    }
}

/// The group's next offsets that only the store has. Their download may take a while.
fn remote_starts(
    client: &mut Client,
    own: &[TopicPartition],
    positions: &SharePositions,
) -> Offsets {
    let (tiers, _) = client.impatiently(|it| it.describe_tiers(own)).partial();
    let remote = tiers.into_iter().filter_map(|(partition, one)| {
        let start = positions.get(&partition)?.start?.max(one.log_start);
        (start < one.local_start).then_some((partition, start))
    });
    remote.inserted()
}

/// The printed records that the member has not settled.
struct HeldRecords {
    places: BTreeSet<(TopicPartition, Offset)>,
    renewed: Instant,
}

impl HeldRecords {
    fn acknowledge(
        &self,
        member: &mut ShareConsumer<'_>,
        how: Acknowledgement,
    ) -> Result<(), ClientError> {
        let mut outcome = Ok(());
        for (partition, offset) in &self.places {
            outcome = outcome.and(member.acknowledge(partition, *offset, how));
        }
        member.commit().and(outcome)
    }

    /// Keeps the locks while `write` waits for a slow reader.
    fn renewing(&mut self, member: &mut ShareConsumer<'_>, write: impl FnOnce() -> bool) -> bool {
        if self.places.is_empty() {
            return write();
        }
        let (writing, written) = channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while written.recv_timeout(RENEW_EVERY.saturating_sub(self.renewed.elapsed()))
                    == Err(RecvTimeoutError::Timeout)
                {
                    // A group may forbid this. A lost lock is reported when its record is settled.
                    drop(
                        self.acknowledge(member, Acknowledgement::Renew)
                            .and(member.heartbeat()),
                    );
                    self.renewed = Instant::now();
                }
            });
            let is_written = write();
            drop(writing);
            is_written
        })
    }
}
