//! The scenarios of tiered storage. They use only Kafka's settings and offsets (KIP-405).

use std::time::{Duration, Instant};

use streambus_client::blocking::OffsetSpec;
use streambus_terminal::output::bytes;

use super::topic::{LoadedTopic, new_topic};
use super::{Plan, Runner, Subject, figures};
use crate::error::PerfError;
use crate::load::{Order, Tally, Window};
use crate::report::RunResult;
use crate::scenarios::{Stress, uploaded_load};
use crate::units::whole;
use crate::workload::Workload;

/// The first offset on the leader's disk.
const EARLIEST_LOCAL: OffsetSpec = OffsetSpec::Timestamp(-4);
/// The last offset in the store.
const LATEST_TIERED: OffsetSpec = OffsetSpec::Timestamp(-5);
/// By default, StreamBus uploads a tail after 10 minutes, and Kafka applies retention every 5.
const OFFLOAD_PATIENCE: Duration = Duration::from_mins(16);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const HISTORY_TO_DISK: u64 = 10;
/// Ten times a usual disk would take days, and a store charges for it.
const HISTORY_BYTES_MAX: u64 = 50_000_000_000;

impl Subject {
    /// Why this broker cannot run a plan, if that needs tiered storage.
    pub(crate) fn tiering_obstacle(&self, plan: &Plan) -> Option<String> {
        let mut loads = plan.background.iter().chain([&plan.workload]);
        let topic = new_topic(loads.find(|load| load.topic.is_tiered)?);
        // The run itself reports a broker that does not answer.
        let outcomes = self.endpoint.client().ok()?.create_topics(&[topic], true);
        let name = &self.name;
        if let (_, Err(refusal)) = outcomes.ok()?.first()? {
            return Some(format!(
                "it needs tiered storage, and {name} refuses a tiered topic: {refusal}"
            ));
        }
        if plan.scenario.stress != Some(Stress::History) {
            return None;
        }
        let needed = self.disk_bytes().ok()?.saturating_mul(HISTORY_TO_DISK);
        (needed > plan.bytes_max.unwrap_or(HISTORY_BYTES_MAX)).then(|| {
            let needed = bytes(needed);
            format!(
                "it writes {needed} to {name}; use a smaller disk, or allow it with --bytes-max"
            )
        })
    }

    /// The size of all disks of the first broker.
    fn disk_bytes(&self) -> Result<u64, PerfError> {
        let unknown = || PerfError::Failed("the broker does not tell its disk's size".to_owned());
        let mut client = self.endpoint.client()?;
        let broker = client.router().brokers().next().ok_or_else(unknown)?.id;
        let dirs = client.describe_log_dirs(broker, "streambus-perf-", &[])?;
        let total: i64 = dirs.iter().filter_map(|dir| dir.total_bytes).sum();
        (total > 0).then_some(total as u64).ok_or_else(unknown)
    }
}

impl Runner {
    /// Waits until the leaders' disks have no record of the backlog. Returns the seconds.
    pub(super) fn offload(&self, topic: &mut LoadedTopic<'_>) -> Result<f64, PerfError> {
        let began = Instant::now();
        let filled = topic.job.backlog.iter().sum::<i64>();
        let mut moved = began;
        let mut fewest = filled;
        loop {
            let local = filled - topic.offsets(EARLIEST_LOCAL)?.iter().sum::<i64>();
            if local <= 0 {
                return Ok(began.elapsed().as_secs_f64());
            }
            if local < fewest {
                (moved, fewest) = (Instant::now(), local);
            }
            let state = format!("{} records have not left the disks", whole(local as u64));
            if moved.elapsed() > OFFLOAD_PATIENCE {
                return Err(PerfError::Failed(format!(
                    "{state} after {} s; check the broker's store, and the topic's local retention",
                    began.elapsed().as_secs()
                )));
            }
            if self.is_stopped() {
                return Err(PerfError::Interrupted);
            }
            self.bar.set_message(state);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Measures the load alone, beside writes to a plain topic, and beside the same writes to a
    /// tiered topic and a replay. So the last two differ only in the work of tiering.
    pub(super) fn measure_beside_tiers(
        &self,
        subject: &mut Subject,
        plan: &Plan,
        replay: &Workload,
    ) -> Result<RunResult, PerfError> {
        let quiet = self.measure_load(subject, plan, None)?;
        // All topics stay until the end, or their deletion would be measured.
        let create = |load: &Workload| LoadedTopic::create(self, subject, plan, load, Window::OPEN);
        let mut replayed = create(replay)?;
        let mut local = create(&uploaded_load(replay, false))?;
        let mut tiered = create(&uploaded_load(replay, true))?;

        let mut writers = local.team()?;
        let untiered = self.measure_load(subject, plan, Some(&mut writers))?;
        local.finish(writers)?;

        let mut writers = tiered.team()?;
        let mut readers = replayed.team()?;
        readers.start()?;
        let mut result = self.measure_load(subject, plan, Some(&mut writers))?;
        readers.order(|| Order::Stop)?;
        let uploaded: i64 = tiered.offsets(LATEST_TIERED)?.iter().sum();
        if uploaded <= 0 {
            let why = "the broker uploaded nothing during the run; raise --duration";
            return Err(PerfError::Failed(why.to_owned()));
        }
        let read = replayed.finish(readers)?.0;
        let written = tiered.finish(writers)?.0;

        let rate = |bytes: u64, tally: &Tally| bytes as f64 * 1e3 / tally.measured_ns.max(1) as f64;
        let uploaded_bytes = uploaded as u64 * tiered.job.workload.records.bytes_max;
        result.set("upload_mb_per_second", rate(uploaded_bytes, &written));
        result.set(
            "replay_mb_per_second",
            rate(read.total().consumed.bytes, &read),
        );
        let p99 = |run: &RunResult| run.figures.get("produce_p99_ms").copied();
        if let (Some(without), Some(with)) = (p99(&untiered), p99(&result)) {
            result.set("untiered_produce_p99_ms", without);
            result.set("produce_p99_to_untiered", with / without);
        }
        figures::add_quiet(&mut result, quiet);
        Ok(result)
    }

    /// Writes ten times the disk's size, and measures how it is read back.
    pub(super) fn measure_history(
        &self,
        subject: &mut Subject,
        plan: &Plan,
    ) -> Result<RunResult, PerfError> {
        let disk_bytes = subject.disk_bytes()?;
        let mut sized = plan.clone();
        let topic = &mut sized.workload.topic;
        let fill_bytes = topic
            .fill_bytes
            .max(disk_bytes.saturating_mul(HISTORY_TO_DISK));
        topic.fill_bytes = fill_bytes;
        // A tail stays, so the consumer also crosses from the store to the disk.
        let kept = disk_bytes / 4 / u64::from(topic.partitions);
        let local = [
            ("local.retention.bytes".to_owned(), kept.to_string()),
            ("local.retention.ms".to_owned(), "-2".to_owned()),
        ];
        topic.configs.splice(..0, local);
        let mut result = self.measure_load(subject, &sized, None)?;
        // A baseline compares the load as it was asked for.
        result.workload = plan.workload.clone();
        result.set("topic_to_disk", fill_bytes as f64 / disk_bytes as f64);
        Ok(result)
    }
}
