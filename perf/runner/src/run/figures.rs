//! Turns what was counted into the figures of a report.

use super::Observation;
use crate::error::PerfError;
use crate::load::{Job, Latencies, Tally, Volume};
use crate::report::{Curve, Moment, RunResult};
use crate::stalls::{Culprit, Spans, Standstills};
use crate::units::{nanos, number, whole};
use crate::workload::MIB;

const PERCENTILES: [(&str, f64); 5] = [
    ("p50", 0.5),
    ("p99", 0.99),
    ("p999", 0.999),
    ("p9999", 0.999_9),
    ("max", 1.0),
];
/// A curve has ten points from one nine to the next, up to p99.99.
const CURVE_POINTS: u32 = 40;
/// CPU time comes in steps of 10 ms. Less than this gives no figure.
const CPU_SECONDS_MIN: f64 = 0.03;
const OBSERVED_SECONDS_MIN: f64 = 0.1;
/// A machine is busy if other work takes this share of its CPUs.
const BUSY_SHARE: f64 = 0.1;
/// The sender of a shape is late if its p99 exceeds this, and half of the produce latency's.
const LATE_NS_MAX: u64 = 1_000_000;

pub(super) fn fill_in(
    result: &mut RunResult,
    job: &Job,
    tally: &Tally,
    seen: &Observation,
) -> Result<(), PerfError> {
    if tally.measured_ns == 0 {
        return Err(PerfError::Failed(format!(
            "the run reached its limit of {} during the warm-up; raise --bytes-max, free some disk, \
             or shorten --warm-up",
            streambus_terminal::output::bytes(job.bytes_max)
        )));
    }
    let seconds = tally.measured_ns as f64 / 1e9;
    let total = tally.total();
    result.seconds = seconds;
    let produce = &job.workload.produce;
    let consume = &job.workload.consume;
    for (verb, volume, clients) in [
        ("produce", total.produced, produce.producers),
        ("consume", total.consumed, consume.readers),
    ] {
        if clients > 0 {
            let (records, megabytes) = rates(volume, seconds);
            result.set(&format!("{verb}_records_per_second"), records);
            result.set(&format!("{verb}_mb_per_second"), megabytes);
        }
    }
    add_latencies(result, "produce", &tally.produce);
    add_latencies(result, "end_to_end", &tally.end_to_end);
    add_latencies(result, "connect", &tally.connect);
    add_sender_lateness(result, tally);
    let events = &tally.events;
    result.is_limited = events.limited > 0;
    let refused_after = seen.last.status.produced.bytes as f64 / 1e6;
    for (name, value) in [
        (
            "connections_per_second",
            tally.connect.0.len() as f64 / seconds,
        ),
        (
            "transactions_per_second",
            events.transactions as f64 / seconds,
        ),
        ("retries", events.retries as f64),
        ("unsent_records", events.unsent as f64),
    ] {
        if value > 0.0 {
            result.set(name, value);
        }
    }
    if events.refusals > 0 {
        result.set("refused_after_mb", refused_after);
    }
    result.conditions.requests_in_flight = (events.in_flight > 0).then_some(events.in_flight);
    add_timeline(result, job, tally);
    add_costs(result, seen);
    add_notes(result, job, tally);
    add_stalls(result, job, tally, seen);
    result.stages = seen.last.stages.since(&seen.first.stages);
    result.slow_commits = seen.last.stages.slow_commits_since(&seen.first.stages);
    Ok(())
}

/// A latency counts from the time when its record was due, so it includes the runner's own delay.
fn add_sender_lateness(result: &mut RunResult, tally: &Tally) {
    if tally.late.0.is_empty() {
        return;
    }
    let [late_ns, all_ns] = [&tally.late, &tally.produce].map(|it| it.0.value_at_quantile(0.99));
    result.set("sender_late_p99_ms", late_ns as f64 / 1e6);
    result.conditions.sender_late = Some(late_ns > LATE_NS_MAX.max(all_ns / 2));
}

/// Adds the latencies of the same load on a quiet broker.
pub(super) fn add_quiet(result: &mut RunResult, quiet: RunResult) {
    let p99 = |run: &RunResult| run.figures.get("produce_p99_ms").copied();
    if let (Some(alone), Some(beside)) = (p99(&quiet), p99(result)) {
        result.set("quiet_produce_p99_ms", alone);
        result.set("produce_p99_to_quiet", beside / alone);
    }
    let conditions = &mut result.conditions;
    conditions.machine_busy = conditions.machine_busy.max(quiet.conditions.machine_busy);
    conditions.disk_settled = conditions.disk_settled.min(quiet.conditions.disk_settled);
    let alone = quiet.latencies.into_iter();
    let alone = alone.map(|(name, curve)| (format!("quiet_{name}"), curve));
    result.latencies.extend(alone);
}

/// Lists the load's stalls, and what else stood still. The latencies leave none of them out.
fn add_stalls(result: &mut RunResult, job: &Job, tally: &Tally, seen: &Observation) {
    let from_ns = nanos(job.window.warm_up);
    let beside = &seen.standstills;
    let listed = |all: &Spans| all.listed(from_ns, &Standstills::default());
    result.stalls = tally.stalls.listed(from_ns, beside);
    result.pauses = beside.pauses.as_ref().map(listed);
    for (spans, sum, longest) in [
        (&beside.pauses, "machine_paused_ms", "machine_pause_max_ms"),
        (&beside.disk, "disk_stalled_ms", "disk_stall_max_ms"),
    ] {
        if let Some(all) = spans.as_ref().map(listed) {
            let lengths = all.iter().map(|one| one.ms);
            result.set(sum, lengths.clone().fold(0.0, |a, b| a + b));
            result.set(longest, lengths.fold(0.0, f64::max));
        }
    }
    if beside.disk.is_some() {
        let own = result.stalls.iter();
        let own = own.filter(|one| one.culprit() == Culprit::Broker);
        let late_ns: u64 = own.map(|one| one.late_ns).sum();
        let share = late_ns as f64 / tally.measured_ns as f64;
        result.set("own_stalls_percent", 100.0 * share);
    }
}

/// Records a second, and megabytes a second.
fn rates(volume: Volume, seconds: f64) -> (f64, f64) {
    let megabytes = volume.bytes as f64 / 1e6;
    (volume.records as f64 / seconds, megabytes / seconds)
}

fn add_latencies(result: &mut RunResult, name: &str, latencies: &Latencies) {
    let histogram = &latencies.0;
    if histogram.is_empty() {
        return;
    }
    let ms = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1e6;
    for (percentile, quantile) in PERCENTILES {
        result.set(&format!("{name}_{percentile}_ms"), ms(quantile));
    }
    let quantiles = (0..=CURVE_POINTS).map(|step| 1.0 - 0.1_f64.powf(f64::from(step) / 10.0));
    let curve = Curve {
        count: histogram.len(),
        percentile_ms: quantiles.map(|share| (100.0 * share, ms(share))).collect(),
    };
    result.latencies.insert(name.to_owned(), curve);
}

fn add_timeline(result: &mut RunResult, job: &Job, tally: &Tally) {
    let step_ns = job.window.step_ns();
    // A last step that is not whole would show as a dip.
    for step in 0..tally.measured_ns / step_ns {
        let slice = tally
            .timeline
            .get(step as usize)
            .copied()
            .unwrap_or_default();
        let produced = rates(slice.produced, step_ns as f64 / 1e9);
        let consumed = rates(slice.consumed, step_ns as f64 / 1e9);
        result.timeline.push(Moment {
            seconds: ((step + 1) * step_ns) as f64 / 1e9,
            produce_records_per_second: produced.0,
            produce_mb_per_second: produced.1,
            consume_records_per_second: consumed.0,
            consume_mb_per_second: consumed.1,
            produce_max_ms: slice.latency_max_ns as f64 / 1e6,
        });
    }
}

/// What the load cost the broker and the generator.
fn add_costs(result: &mut RunResult, seen: &Observation) {
    let first = &seen.first;
    let last = &seen.last;
    let seconds = (last.time - first.time).as_secs_f64();
    if seconds < OBSERVED_SECONDS_MIN {
        return;
    }
    if let (Some((before, _)), Some((after, cpus))) = (first.machine, last.machine) {
        let ours = [
            first.broker.zip(last.broker),
            first.generator.zip(last.generator),
        ];
        let ours = ours
            .iter()
            .flatten()
            .map(|(then, now)| now.since(*then).user_seconds);
        let others = (after - before - ours.sum::<f64>()).max(0.0) / seconds;
        // A node that was killed has taken its CPU time with it.
        if first.broker.is_some() == last.broker.is_some() {
            result.set("other_cpu_cores", others);
            result.conditions.machine_busy = Some(others > BUSY_SHARE * cpus as f64);
        }
    }
    if let (Some(before), Some(after)) = (first.generator, last.generator) {
        result.set(
            "generator_cpu_cores",
            after.since(before).cpu_seconds / seconds,
        );
    }
    let (Some(before), Some(after)) = (first.broker, last.broker) else {
        return;
    };
    let used = after.since(before);
    let then = &first.status;
    let now = &last.status;
    let produced = (now.produced.bytes - then.produced.bytes) as f64;
    let consumed = (now.consumed.bytes - then.consumed.bytes) as f64;
    let records = now.produced.records + now.consumed.records;
    let records = (records - then.produced.records - then.consumed.records) as f64;
    result.set(
        "broker_memory_mib",
        seen.resident_bytes_max as f64 / MIB as f64,
    );
    result.set("broker_cpu_cores", used.cpu_seconds / seconds);
    // With a background, the broker's costs are not those of the measured records.
    if result.background.is_some() {
        return;
    }
    if used.cpu_seconds >= CPU_SECONDS_MIN {
        let gigabytes = (produced + consumed) / 1e9;
        result.set("broker_cpu_seconds_per_gb", used.cpu_seconds / gigabytes);
        result.set("broker_cpu_us_per_record", used.cpu_seconds * 1e6 / records);
    }
    if let Some((read, written)) = used.disk_bytes {
        result.set("broker_written_bytes_per_byte", written as f64 / produced);
        result.set("broker_read_bytes_per_byte", read as f64 / consumed);
    }
}

fn add_notes(result: &mut RunResult, job: &Job, tally: &Tally) {
    let mut notes = tally.notes.clone();
    let is_early =
        tally.measured_ns < nanos(job.window.duration) || job.bytes_max < job.window.bytes_min;
    if job.drains() && is_early {
        result.set("drain_seconds", result.seconds);
    } else if job.drains() {
        notes.push("the backlog was not read within --duration".to_owned());
    } else if is_early && job.workload.produce.producers > 0 && tally.events.refusals == 0 {
        notes.push(format!(
            "the run ended after {} s, at its limit of {} (--bytes-max)",
            number(result.seconds),
            streambus_terminal::output::bytes(job.bytes_max)
        ));
    }
    if let Some(length) = job.workload.shape_length()
        && length > job.window.warm_up + job.window.duration
    {
        notes.push(format!(
            "--duration leaves out the end of the shape, which lasts {} s",
            number(length.as_secs_f64())
        ));
    }
    if tally.events.unsent > 0 {
        notes.push(format!(
            "the rate was not reached: {} records were never sent, and count with their wait so far",
            whole(tally.events.unsent)
        ));
    }
    let total = tally.total();
    if job.drains()
        && total.consumed.bytes <= total.produced.bytes * u64::from(job.workload.consume.readers)
    {
        notes.push("the readers did not gain on the producers".to_owned());
    }
    let read = result.figures.get("broker_read_bytes_per_byte");
    if job.workload.topic.displace_bytes > 0 && read.is_some_and(|share| *share < 0.8) {
        notes.push("some records came from memory; raise --displace".to_owned());
    }
    result.notes.extend(notes);
}
