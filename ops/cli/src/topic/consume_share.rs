//! Prints the records of topics as a member of a share group.

use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ShareConsumer};
use streambus_client::consumer::Isolation;
use streambus_client::gathered::Gap;
use streambus_client::share::{Acknowledgement, ShareConfig};
use streambus_proto::error_code::ErrorCode;
use streambus_terminal::interrupt::stop_flag;
use streambus_terminal::output::count;
use streambus_terminal::progress::Progress;

use super::consume::Printer;
use crate::CliError;

/// After this time without records, those that are left count as held by others or delayed.
const IDLE_MAX: Duration = Duration::from_secs(3);
/// How long the member waits for partitions, and for their leaders to begin.
const UNSERVED_MAX: Duration = Duration::from_secs(30);
const WAIT_MS: i32 = 200;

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
            .is_ok_and(|all| all.is_empty());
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
        let (mut active, mut unserved) = (Instant::now(), Instant::now());
        while !printer.is_done() && !stop.load(Relaxed) {
            if self.print_some(member, printer, progress)? > 0 || self.is_open_ended {
                active = Instant::now();
                continue;
            }
            let (own, positions) = (member.partitions(), client.share_positions(self.group)?);
            let lag: Option<u64> = own.iter().map(|one| positions.get(one)?.lag).sum();
            match lag.filter(|_| !own.is_empty()) {
                Some(0) => break,
                Some(lag) if active.max(unserved).elapsed() > IDLE_MAX => {
                    progress.say(&format!(
                        "left: {}, held by others, delayed or not committed",
                        count(lag, "record")
                    ));
                    break;
                }
                Some(_) => {}
                None if active.elapsed() > UNSERVED_MAX => {
                    let (_, gaps) = client
                        .impatiently(|it| it.end_offsets(&own, Isolation::ReadUncommitted))
                        .partial();
                    let why = "no leader serves the group; see `streambus cluster health`";
                    return if gaps.is_empty() {
                        Err(CliError::Refused(why.to_owned()))
                    } else {
                        Ok(gaps)
                    };
                }
                None => unserved = Instant::now(),
            }
        }
        Ok(Vec::new())
    }

    /// Acknowledges a record only once the output has it.
    fn print_some(
        &self,
        member: &mut ShareConsumer<'_>,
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
            ..usual
        });
        let mut shown = Vec::new();
        let polled = member.poll(&mut |one| {
            let before = printer.printed;
            printer.take(one.partition, one.record);
            shown.extend(
                (printer.printed > before).then(|| (one.partition.clone(), one.record.offset)),
            );
            None
        });
        if !printer.flush().is_empty() {
            for (partition, offset) in &shown {
                member.acknowledge(partition, *offset, self.how)?;
            }
            let lost = [
                ErrorCode::InvalidRecordState,
                ErrorCode::ShareSessionNotFound,
            ]
            .map(Some);
            match member.commit() {
                Err(error) if error.may_pass() || lost.contains(&error.code()) => {
                    progress.say(&format!("the last records may be delivered again: {error}"));
                }
                committed => committed?,
            }
        }
        progress.advance(shown.len() as u64);
        Ok(polled?)
    }
}
