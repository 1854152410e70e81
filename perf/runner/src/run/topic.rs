//! A topic for the length of one load: its creation, its backlog, its verification, its deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};

use streambus_client::blocking::{Client, ConfigResource, NewTopic, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::unbuffered::UnbufferedReplicas;
use streambus_proto::inserted::Inserted;
use streambus_settings::caching::{CachingMode, WRITE_CACHING};
use streambus_settings::topics::IN_SYNC_MIN;

use super::team::Team;
use super::{Plan, Runner, Subject};
use crate::connect::Endpoint;
use crate::error::PerfError;
use crate::load::{Job, Order, Tally, Window, group_name, set_share_start};
use crate::report::Figures;
use crate::scenarios::Stress;
use crate::verify::{Written, settle, settle_ends};
use crate::workload::{GIB, KIB, MIB, Workload};

/// With `acks=1` the high watermark follows the acknowledgements. It gets this long to catch up.
const WATERMARK_PATIENCE: Duration = Duration::from_secs(10);
/// What a record takes besides its value, if it has a batch of its own.
const RECORD_OVERHEAD_BYTES_MAX: u64 = 160;

/// A topic that is deleted when this is dropped.
pub(super) struct LoadedTopic<'r> {
    runner: &'r Runner,
    plan: &'r Plan,
    endpoint: Endpoint,
    keeps_records: bool,
    is_temporary_broker: bool,
    client: Client,
    pub(super) job: Job,
    /// What has filled it.
    written: Vec<Written>,
    /// How a tiered topic was filled.
    pub(super) figures: Figures,
}

impl<'r> LoadedTopic<'r> {
    /// Creates a topic for a workload, and fills it if the workload says so.
    pub(super) fn create(
        runner: &'r Runner,
        subject: &Subject,
        plan: &'r Plan,
        workload: &Workload,
        window: Window,
    ) -> Result<Self, PerfError> {
        runner.bar.set_message("creating the topic");
        let machines = runner.agents.len().max(1) as u32;
        let mut client = subject.endpoint.client()?;
        let mut new = new_topic(workload);
        // Kafka always acknowledges from its cache, and refuses the setting.
        new.configs
            .retain(|(name, _)| name != WRITE_CACHING || !subject.processes().runs("java"));
        for (name, outcome) in client.create_topics(std::slice::from_ref(&new), false)? {
            let what = format!("cannot create topic {name}");
            outcome.map_err(|refusal| ClientError::Refused { what, refusal })?;
        }
        let mut topic = LoadedTopic {
            runner,
            plan,
            endpoint: subject.endpoint.clone(),
            keeps_records: subject.keeps_records,
            is_temporary_broker: subject.cluster.is_some(),
            client,
            job: Job {
                bootstrap: subject.endpoint.bootstrap.clone(),
                topic: new.name,
                workload: workload.clone(),
                window,
                share: (0, machines),
                first_writer: 0,
                keys_each: workload.keys_each(machines * workload.produce.producers),
                backlog: Vec::new(),
                starts: Vec::new(),
                bytes_max: u64::MAX,
                expects_refusal: false,
            },
            written: Vec::new(),
            figures: Figures::new(),
        };
        let connections = &mut topic.job.workload.connections;
        connections.each_client = connections.each_client.or(subject.client_connections);
        for reader in (0..workload.consume.readers).filter(|_| workload.consume.in_share_groups) {
            set_share_start(
                &mut topic.client,
                &group_name(&topic.job.topic, reader),
                true,
            )?;
        }
        let found = topic.client.wait_for_topic(&topic.job.topic)?;
        // A leader that is named may not serve yet. Once it gives its offsets, it does.
        topic.ends()?;
        if workload.topic.fill_bytes > 0 {
            topic.fill()?;
        }
        if workload.topic.displace_bytes > 0 {
            let mut other = Workload::base();
            other.topic.replicas = workload.topic.replicas;
            other.topic.fill_bytes = workload.topic.displace_bytes;
            LoadedTopic::create(runner, subject, plan, &other, Window::OPEN)?;
            subject.processes().evict(&topic.job.topic);
        }
        // Brokers delete late, and in large steps.
        let is_bounded = |room: &u64| {
            workload
                .topic
                .retention_bytes
                .is_some_and(|kept| kept < room / 4)
        };
        let room = || {
            topic
                .room(&found)
                .filter(|room| !is_bounded(room))
                .unwrap_or(u64::MAX)
        };
        topic.job.bytes_max = plan.bytes_max.unwrap_or_else(room);
        Ok(topic)
    }

    /// How many bytes of records take half of the free disk, if the broker tells.
    fn room(&mut self, topic: &Topic) -> Option<u64> {
        let first = topic.partitions.get(&0)?;
        let dirs = self
            .client
            .describe_log_dirs(first.leader?, &topic.name, &[0]);
        let free = dirs.ok()?.iter().filter_map(|dir| dir.usable_bytes).min()?;
        let brokers = self.client.router().brokers();
        let hosts: BTreeSet<_> = brokers.map(|broker| &broker.host).inserted();
        let replicas = first.replicas.len().max(1);
        Some(free as u64 / 2 / replicas as u64 * hosts.len().max(1) as u64)
    }

    fn fill(&mut self) -> Result<(), PerfError> {
        let mut job = self.side_job();
        job.workload.produce.producers = 1;
        job.bytes_max = job.workload.topic.fill_bytes;
        let mut team = Team::prepare(self.runner, &self.endpoint, self.plan, job)?;
        let began = team.start()?;
        self.written = team.finish("filling the topic")?.written;
        let seconds = began.elapsed().as_secs_f64();
        self.job.backlog = self.ends()?;
        self.job.first_writer = self.job.share.1 as u16;
        if self.job.workload.topic.is_tiered {
            let rate = self.job.workload.topic.fill_bytes as f64 / 1e6 / seconds;
            self.figures.insert("fill_mb_per_second".to_owned(), rate);
            if self.plan.scenario.stress != Some(Stress::History) {
                let waited = self.runner.offload(self)?;
                self.figures.insert("offload_seconds".to_owned(), waited);
            }
        }
        Ok(())
    }

    /// A job on this topic that is not measured, and has no clients yet.
    fn side_job(&self) -> Job {
        Job {
            workload: self.job.workload.without_clients(),
            window: Window::OPEN,
            backlog: Vec::new(),
            ..self.job.clone()
        }
    }

    fn ends(&mut self) -> Result<Vec<i64>, PerfError> {
        self.offsets(OffsetSpec::Latest)
    }

    /// This offset of each partition, or 0 where there is none.
    pub(super) fn offsets(&mut self, spec: OffsetSpec) -> Result<Vec<i64>, PerfError> {
        let question = |index: u32| {
            let partition = TopicPartition::new(self.job.topic.as_str(), index.cast_signed());
            (partition, spec)
        };
        let wanted: Vec<_> = (0..self.job.workload.topic.partitions)
            .map(question)
            .collect();
        let found = self
            .client
            .list_offsets(&wanted, Isolation::ReadUncommitted)?;
        let end = |partition| found.get(partition)?.offset;
        let ends = wanted.iter().map(|(one, _)| end(one).unwrap_or_default().0);
        Ok(ends.collect())
    }

    /// The ends of the partitions, once they cover the records that the job has produced.
    fn final_ends(&mut self, produced: u64) -> Result<Vec<i64>, PerfError> {
        let filled: i64 = self.job.backlog.iter().sum();
        let began = Instant::now();
        let may_lag = self.job.workload.produce.acks == 1;
        loop {
            let ends = self.ends()?;
            let is_short = ends.iter().sum::<i64>() < filled + produced.cast_signed();
            if !(may_lag && is_short && began.elapsed() < WATERMARK_PATIENCE) {
                return Ok(ends);
            }
            std::thread::sleep(WATERMARK_PATIENCE / 500);
        }
    }

    pub(super) fn team(&self) -> Result<Team<'r>, PerfError> {
        Team::prepare(self.runner, &self.endpoint, self.plan, self.job.clone())
    }

    /// The settings that have a value, if the broker tells.
    fn settings(&mut self) -> Option<BTreeMap<String, String>> {
        let topic = ConfigResource::Topic(self.job.topic.clone());
        let all = self.client.describe_configs(&topic, false).ok()?;
        let set = all
            .into_iter()
            .filter_map(|one| Some((one.name, one.value?)));
        Some(set.collect())
    }

    /// Whether Kafka syncs each append to this topic, if it tells.
    pub(super) fn kafka_syncs(&mut self) -> Option<bool> {
        Some(self.settings()?.get("flush.messages")? == "1")
    }

    /// Whether StreamBus syncs the job's records before it acknowledges them, if it tells.
    pub(super) fn streambus_syncs(&mut self) -> Option<bool> {
        // Only a topic's own setting turns caching on, and transactions always sync.
        let Workload { topic, produce, .. } = &self.job.workload;
        let asked = topic
            .configs
            .iter()
            .rfind(|(name, _)| name == WRITE_CACHING);
        let mode = asked.and_then(|(_, value)| CachingMode::of(value));
        let Some(mode) = mode.filter(|_| produce.transaction_records.is_none()) else {
            return Some(true);
        };
        let in_sync_min = self.settings()?.get(IN_SYNC_MIN)?.trim().parse().ok()?;
        let topic = self.client.router().topic(&self.job.topic)?.clone();
        let replicas = topic.partitions.get(&0)?.replicas.len();
        if mode.obstacle(&topic.name, replicas, in_sync_min).is_some() {
            return Some(true);
        }
        let unbuffered = UnbufferedReplicas::of(&mut self.client, &topic).ok()?;
        Some(unbuffered.is_some_and(|replicas| replicas.are_all()))
    }

    /// Lets the team end. Returns the tally, and the ends of the partitions.
    pub(super) fn end(&mut self, mut team: Team<'_>) -> Result<(Tally, Vec<i64>), PerfError> {
        team.wait("waiting for answers", |status| Ok(status.producing == 0))?;
        let produced = team.order(|| Order::Status)?.produced.records;
        let ends = self.final_ends(produced)?;
        team.order(|| Order::ReadTo(ends.clone()))?;
        Ok((team.finish("reading the rest")?, ends))
    }

    /// Lets the team end, and verifies the topic. Returns the tally, and the number of records
    /// that were verified.
    pub(super) fn finish(&mut self, team: Team<'_>) -> Result<(Tally, u64), PerfError> {
        let (mut tally, ends) = self.end(team)?;
        if !self.keeps_records {
            return Ok((tally, 0));
        }
        let mut written = std::mem::take(&mut tally.written);
        written.extend(&self.written);
        let workload = &self.job.workload;
        // Java's consumers only take the time.
        let (read, readers) = match (workload.consume.readers, workload.client) {
            (readers @ 1.., None) => (std::mem::take(&mut tally.read), readers),
            _ if workload.topic.retention_bytes.is_some() => {
                return Ok((tally, self.verify_kept(&written, &ends)?));
            }
            _ => (self.read_back(Vec::new(), &ends)?.read, 1),
        };
        let verified = settle(&written, &read, readers, self.job.keys_each)?;
        Ok((tally, verified))
    }

    /// Verifies the records that retention must have kept.
    fn verify_kept(&self, written: &[Written], ends: &[i64]) -> Result<u64, PerfError> {
        let workload = &self.job.workload;
        let record_bytes_max = workload.records.bytes_max + RECORD_OVERHEAD_BYTES_MAX;
        let kept = workload.retention_bytes_each().unwrap_or(0) / record_bytes_max;
        let offsets: Vec<_> = ends
            .iter()
            .map(|end| (end - kept.cast_signed()).max(0)..*end)
            .collect();
        let starts = offsets.iter().map(|one| one.start).collect();
        settle_ends(written, &self.read_back(starts, ends)?.read, &offsets)
    }

    fn read_back(&self, starts: Vec<i64>, ends: &[i64]) -> Result<Tally, PerfError> {
        let mut job = Job {
            starts,
            ..self.side_job()
        };
        job.workload.consume.readers = 1;
        job.workload.consume.consumers = 2;
        // The consumers then read only what is committed.
        job.workload.produce.transaction_records = self.job.workload.produce.transaction_records;
        let mut team = Team::prepare(self.runner, &self.endpoint, self.plan, job)?;
        team.order(|| Order::ReadTo(ends.to_vec()))?;
        team.start()?;
        team.finish("verifying")
    }
}

impl Drop for LoadedTopic<'_> {
    fn drop(&mut self) {
        // Ctrl-C has also reached the brokers that the runner started.
        if self.is_temporary_broker && self.runner.is_stopped() {
            return;
        }
        let name = &self.job.topic;
        let consume = &self.job.workload.consume;
        for reader in (0..consume.readers).filter(|_| consume.in_groups) {
            // A group that stays expires by itself.
            let _ = self.client.delete_group(&group_name(name, reader));
        }
        for reader in (0..consume.readers).filter(|_| consume.in_share_groups) {
            let group = group_name(name, reader);
            let unset = set_share_start(&mut self.client, &group, false);
            if let Err(error) = self.client.delete_group(&group).and(unset) {
                self.runner.say(&format!(
                    "streambus: group {group} was not deleted: {error}"
                ));
            }
        }
        let outcomes = self.client.delete_topics(&[name]);
        if !outcomes.is_ok_and(|all| all.iter().all(|(_, outcome)| outcome.is_ok())) {
            self.runner.say(&format!(
                "streambus: topic {name} was not deleted; `streambus topic delete {name}` does it"
            ));
        }
    }
}

pub(super) fn new_topic(workload: &Workload) -> NewTopic {
    static CREATED: AtomicU32 = AtomicU32::new(0);
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let number = CREATED.fetch_add(1, Relaxed);
    let mut configs = Vec::new();
    let mut set = |name: &str, value: &dyn ToString| {
        configs.push((name.to_owned(), value.to_string()));
    };
    let records = &workload.records;
    let produce = &workload.produce;
    // With different sizes, a batch may exceed its limit by one record.
    let uneven = records.bytes_max - records.bytes_min;
    let batch_bytes = produce.batch_bytes.max(records.bytes_max) + uneven + KIB;
    if batch_bytes > MIB {
        set("max.message.bytes", &batch_bytes);
    }
    if workload.topic.is_compacted {
        set("cleanup.policy", &"compact");
        set("min.cleanable.dirty.ratio", &0.1);
        // Kafka compacts only segments that are closed.
        set("segment.bytes", &(16 * MIB));
    }
    if let Some(bytes) = workload.retention_bytes_each() {
        set("retention.bytes", &bytes);
        // Kafka deletes only whole segments, and takes no batch above their size.
        set("segment.bytes", &bytes.clamp(batch_bytes, GIB));
    }
    if workload.topic.is_tiered {
        set("remote.storage.enable", &true);
        set("local.retention.bytes", &0);
        // Kafka uploads only closed segments. It closes the last one once that is too old to keep.
        set("local.retention.ms", &1_000);
        set("segment.bytes", &batch_bytes.max(16 * MIB));
    }
    for given in &workload.topic.configs {
        configs.retain(|(name, _)| *name != given.0);
        configs.push(given.clone());
    }
    let replicas = workload.topic.replicas;
    NewTopic {
        name: format!("streambus-perf-{:x}-{number}", since_1970.as_micros()),
        partitions: Some(workload.topic.partitions.cast_signed()),
        replication_factor: replicas.map(u16::cast_signed),
        configs,
        ..NewTopic::default()
    }
}
