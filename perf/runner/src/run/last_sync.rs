//! Counts the work that a broker has put off until after its last acknowledgement: the page cache,
//! and the merges that wait.

use std::time::{Duration, Instant};

use super::team::Team;
use super::{Plan, Runner};
use crate::error::PerfError;
use crate::load::Order;
use crate::process::{Processes, busy_seconds, device_written_bytes};
use crate::report::RunResult;
use crate::scenarios::SUSTAINED;
use crate::workload::MIB;

/// A broker that still writes then has other clients.
const PATIENCE: Duration = Duration::from_mins(2);

/// A broker has finished when it writes less than a mebibyte in this time. It writes nothing while
/// it syncs a merged table, and only a long run has large ones.
fn quiet_after(produced_bytes: f64) -> Duration {
    Duration::from_secs_f64((produced_bytes / 2e9).clamp(0.3, 3.0))
}

/// What the machine has used since its start.
#[derive(Debug, Clone, Copy)]
pub(super) struct Totals {
    written_bytes: Option<u64>,
    /// Without that of the generator.
    cpu_seconds: Option<f64>,
}

impl Totals {
    fn now(generator: &Processes) -> Totals {
        let both = busy_seconds().zip(generator.usage());
        Totals {
            written_bytes: device_written_bytes(),
            cpu_seconds: both.map(|(all, own)| all - own.cpu_seconds),
        }
    }

    /// `None` for a run whose last sync is not counted.
    pub(super) fn before(plan: &Plan, broker: &Processes, generator: &Processes) -> Option<Totals> {
        let is_wanted =
            plan.scenario.headline == SUSTAINED || !plan.preparation.settle_max.is_zero();
        let only_load = plan.workload.produce.producers > 0 && plan.scenario.stress.is_none();
        (is_wanted && only_load && !broker.0.is_empty()).then(|| {
            rustix::fs::sync();
            Totals::now(generator)
        })
    }
}

impl Runner {
    /// Adds the figures from the `start` of the load until the broker's disk has all of it.
    pub(super) fn count_last_sync(
        &self,
        result: &mut RunResult,
        (before, start): (Option<Totals>, Instant),
        broker: &Processes,
        team: &mut Team<'_>,
    ) -> Result<(), PerfError> {
        if before.is_none() && result.headline != SUSTAINED {
            return Ok(());
        }
        team.wait("waiting for answers", |status| Ok(status.producing == 0))?;
        let answered = Instant::now();
        let status = team.order(|| Order::Status)?;
        let produced = status.produced.bytes as f64;
        let mut end = answered;
        if let Some(before) = before {
            end = wait_until_written(result, broker, team, quiet_after(produced))?;
            result.set("last_sync_seconds", (end - answered).as_secs_f64());
            let after = Totals::now(&self.generator());
            if let Some((then, now)) = before.written_bytes.zip(after.written_bytes) {
                result.set(
                    "device_written_bytes_per_byte",
                    now.saturating_sub(then) as f64 / produced,
                );
            }
            let gigabytes = (produced + status.consumed.bytes as f64) / 1e9;
            if let Some((then, now)) = before.cpu_seconds.zip(after.cpu_seconds) {
                result.set(
                    "machine_cpu_seconds_per_gb",
                    (now - then).max(0.0) / gigabytes,
                );
            }
        } else {
            let note = "the last sync is not counted: that needs a broker on this machine, and no background";
            result.notes.push(note.to_owned());
        }
        if result.workload.produce.rate.is_none() || result.headline == SUSTAINED {
            result.set(SUSTAINED, produced / 1e6 / (end - start).as_secs_f64());
        }
        Ok(())
    }
}

/// Syncs, and waits until the broker writes no more. Returns when it wrote last.
fn wait_until_written(
    result: &mut RunResult,
    broker: &Processes,
    team: &mut Team<'_>,
    quiet: Duration,
) -> Result<Instant, PerfError> {
    let written = || {
        broker
            .usage()
            .and_then(|used| Some(used.disk_bytes?.1))
            .unwrap_or(0)
    };
    rustix::fs::sync();
    let began = Instant::now();
    let mut last = began;
    let mut bytes = written();
    team.wait("waiting for the last writes", |_| {
        let now = written();
        if now >= bytes + MIB {
            (last, bytes) = (Instant::now(), now);
        }
        Ok(last.elapsed() >= quiet || began.elapsed() >= PATIENCE)
    })?;
    if last.elapsed() < quiet {
        let note = "the broker still wrote two minutes after the load; the rest is not counted";
        result.notes.push(note.to_owned());
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_sync_of_a_merged_table_does_not_end_the_wait_after_a_long_run() {
        let quiet = [0.0, 1e8, 4e9, 2e10].map(|bytes| super::quiet_after(bytes).as_millis());
        assert_eq!(quiet, [300, 300, 2_000, 3_000]);
    }
}
