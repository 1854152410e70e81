//! The flags that `run`, `suite` and `compare` share, and the plan that follows from them.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use argh::FromArgValue;
use streambus_terminal::Format;

use crate::error::PerfError;
use crate::launch::JavaJars;
use crate::load::{Lines, Window};
use crate::run::{Plan, RunPreparation};
use crate::scenarios::{
    Background, Fault, SCENARIOS, SUSTAINED, Scenario, Stress, bulk_load, replayed_load,
};
use crate::shape::Shape;
use crate::units::nanos;
use crate::workload::{KIB, RANDOM_KEYS, StockClient, Workload};

/// Calls `$declare!` with its arguments and the shared flags. argh cannot nest structs of flags.
macro_rules! with_shared_flags {
    ($declare:ident $arguments:tt) => {
        $declare! { $arguments
            /// how long to measure (default: 30s at a rate or with retention, otherwise 10s)
            #[argh(option, from_str_fn(units::duration))]
            duration: Option<Duration>,
            /// how long the load runs before that (default: a fifth of the duration, at most 5s)
            #[argh(option, from_str_fn(units::duration))]
            warm_up: Option<Duration>,
            /// first warm a local broker until its CPU for each record is steady, for at most this
            /// long (default: 2m in comparisons and for started brokers, but 0 with --warm-up)
            #[argh(option, from_str_fn(units::duration))]
            warm_up_max: Option<Duration>,
            /// wait at most this long for idle disks before each run on a local broker (default:
            /// 15s where brokers are warmed)
            #[argh(option, from_str_fn(units::duration))]
            settle_max: Option<Duration>,
            /// measure at several values of rate, partitions, replicas or record-size, such as
            /// rate=10k,50k,100k
            #[argh(option)]
            sweep: Option<String>,
            /// records a second of all producers, such as 50k, in an open loop; 0 for a closed loop
            #[argh(option, from_str_fn(units::count))]
            rate: Option<u64>,
            /// send the records of this time within 100 ms, such as 2s
            #[argh(option, from_str_fn(units::duration))]
            burst_every: Option<Duration>,
            /// send the load with Kafka's client and its defaults: java, or java=FOLDER of its jars
            #[argh(option)]
            client: Option<JavaJars>,
            /// how many producers write, on each agent
            #[argh(option)]
            producers: Option<u32>,
            /// how often each record is read during the run
            #[argh(option)]
            readers: Option<u32>,
            /// how many consumers share the partitions of one reader, on each agent
            #[argh(option)]
            consumers: Option<u32>,
            /// make each reader a consumer group (KIP-848) that commits its offsets
            #[argh(switch)]
            groups: bool,
            /// make each reader a share group (KIP-932) that accepts each record
            #[argh(switch)]
            share_groups: bool,
            /// the most records that a member of a share group acquires at a time (default: 500,
            /// rounded up to whole batches)
            #[argh(option)]
            record_limit: Option<u32>,
            /// the partitions of the topic
            #[argh(option)]
            partitions: Option<u32>,
            /// the replicas of each partition (default: the broker's)
            #[argh(option)]
            replicas: Option<u16>,
            /// a setting of the topic as NAME=VALUE, such as write.caching=local; may be repeated
            #[argh(option, from_str_fn(crate::commands::flags::topic_config))]
            topic_config: Vec<(String, String)>,
            /// how much of the whole topic retention keeps; 0 for all
            #[argh(option, from_str_fn(units::size))]
            retention: Option<u64>,
            /// the size of a value, or a range such as 100..10KiB
            #[argh(option, from_str_fn(units::size_range))]
            record_size: Option<(u64, u64)>,
            /// take the values from the lines of this file, which must not change meanwhile
            #[argh(option)]
            lines: Option<PathBuf>,
            /// send the traffic in this file of `perf capture`; --rate then changes its speed
            #[argh(option)]
            shape: Option<ShapeFile>,
            /// how many different keys the records have; 0 for none
            #[argh(option, from_str_fn(units::count))]
            keys: Option<u64>,
            /// send each record to a random partition, as its key would
            #[argh(switch)]
            random_keys: bool,
            /// none, gzip, snappy, lz4 or zstd
            #[argh(option)]
            compression: Option<String>,
            /// the size of a batch before compression (default: 64KiB)
            #[argh(option, from_str_fn(units::size))]
            batch_size: Option<u64>,
            /// send one batch in each request, with at most this many records
            #[argh(option)]
            batch_records: Option<u32>,
            /// how long a record of an open loop waits for its batch to fill
            #[argh(option, from_str_fn(units::duration))]
            linger: Option<Duration>,
            /// requests that a connection has in flight (default: 5)
            #[argh(option)]
            in_flight: Option<u32>,
            /// the least connections of each producer and consumer (default: one for each leader,
            /// and in a comparison as many as the side with the most brokers has)
            #[argh(option)]
            client_connections: Option<u32>,
            /// let the runner's clients poll instead of sleeping, and also a StreamBus that this
            /// command starts; that gets half of the CPUs
            #[argh(switch)]
            poll: bool,
            /// all (the default) or 1
            #[argh(option, from_str_fn(units::acks))]
            acks: Option<i16>,
            /// produce without a producer id; a retry may then double a record, and void the run
            #[argh(switch)]
            no_idempotence: bool,
            /// write in transactions of this many records
            #[argh(option)]
            transaction_records: Option<u32>,
            /// write this much before the run, for consumers to read
            #[argh(option, from_str_fn(units::size))]
            fill: Option<u64>,
            /// for cold reads, write this much to another topic after that (default: 4GiB)
            #[argh(option, from_str_fn(units::size))]
            displace: Option<u64>,
            /// end a run after this many bytes (default: half of the broker's free disk)
            #[argh(option, from_str_fn(units::size))]
            bytes_max: Option<u64>,
            /// go on after --duration until this much is written (default: 20GB for sustained and
            /// random-keys, unless --duration or --bytes-max is given)
            #[argh(option, from_str_fn(units::size))]
            bytes_min: Option<u64>,
            /// measure again beside a load: bulk, compaction, cold-readers, connections or memory
            #[argh(option)]
            beside: Option<Background>,
            /// the most idle connections that exhaust-connections opens (default: 20000)
            #[argh(option)]
            connections: Option<u32>,
            /// for failover, a shell command that kills the broker at $LEADER
            #[argh(option)]
            fault: Option<String>,
            /// send the load from the `perf agent` at this HOST:PORT; may be repeated
            #[argh(option)]
            agent: Vec<String>,
            /// the file with the token of the agents
            #[argh(option)]
            token_file: Option<PathBuf>,
            /// the nodes of a broker that this command starts (default: 1, and 3 for faults)
            #[argh(option)]
            nodes: Option<usize>,
            /// a folder on the disk to measure, for started brokers and the probe (default: .)
            #[argh(option)]
            dir: Option<PathBuf>,
            /// beside a load at a rate, write and sync a block in --dir every 4 ms, to tell the
            /// disk's stalls from those of a local broker
            #[argh(switch)]
            watch_disk: bool,
            /// take the machine's limits from this JSON file of `perf probe`
            #[argh(option)]
            limits: Option<PathBuf>,
            /// do not probe the machine's limits, as is done for a local broker
            #[argh(switch)]
            no_probe: bool,
            /// exit with 1 if a headline is worse than in this JSON file of an earlier call
            #[argh(option)]
            baseline: Option<PathBuf>,
            /// by how many percent a headline may be worse than the baseline (default: 10)
            #[argh(option)]
            tolerance: Option<u8>,
            /// write the report to this file, as JSON
            #[argh(option)]
            json: Option<PathBuf>,
            /// write the report to this file, as HTML with charts
            #[argh(option)]
            html: Option<PathBuf>,
            /// text or json
            #[argh(option)]
            format: Option<Format>,
        }
    };
}

/// Declares a verb with its own flags and the shared ones.
macro_rules! verb {
    (
        { $(#[$($head:tt)*])* struct $verb:ident { $($own:tt)* } }
        $($(#[$($about:tt)*])* $name:ident: $outer:ident $(<$inner:ty>)?,)*
    ) => {
        #[derive(Debug, FromArgs, ArgsInfo)]
        $(#[$($head)*])*
        pub(super) struct $verb {
            $($own)*
            $($(#[$($about)*])* $name: $outer $(<$inner>)?,)*
        }

        impl $verb {
            fn shared(&self) -> SharedFlags {
                SharedFlags { $($name: self.$name.clone(),)* }
            }
        }
    };
}

macro_rules! plain_struct {
    ({} $($(#[$($about:tt)*])* $name:ident: $outer:ident $(<$inner:ty>)?,)*) => {
        #[derive(Debug, Clone, Default)]
        pub(super) struct SharedFlags { $(pub(super) $name: $outer $(<$inner>)?,)* }
    };
}

with_shared_flags!(plain_struct {});

const DURATION: Duration = Duration::from_secs(10);
const SUSTAINED_BYTES: u64 = 20_000_000_000;
const WARM_UP_MAX: Duration = Duration::from_secs(5);
/// The default for a run that ends when a backlog is read or a disk is full.
const DURATION_TO_AN_END: Duration = Duration::from_mins(2);
const DURATION_OF_A_LARGE_BACKLOG: Duration = Duration::from_mins(20);
const STEADY_WARM_UP_MAX: Duration = Duration::from_mins(2);
const SETTLE_MAX: Duration = Duration::from_secs(15);
/// A shorter run only tries a command out, so it gets no long preparation.
pub(super) const SERIOUS_DURATION_MIN: Duration = Duration::from_secs(1);

/// The file of `--shape`. The first plan reads it, and the others share its content.
#[derive(Debug, Clone)]
pub(super) struct ShapeFile {
    path: String,
    content: Arc<OnceLock<Result<Arc<Shape>, String>>>,
}

impl FromArgValue for ShapeFile {
    fn from_arg_value(path: &str) -> Result<Self, String> {
        Ok(ShapeFile {
            path: path.to_owned(),
            content: Arc::default(),
        })
    }
}

impl ShapeFile {
    fn read(&self) -> Result<&Arc<Shape>, PerfError> {
        let content = self.content.get_or_init(|| Shape::open(&self.path));
        let refused = |why| PerfError::Usage(format!("--shape {} is refused: {why}", self.path));
        content.as_ref().map_err(refused)
    }
}

fn set<T>(field: &mut T, flag: Option<T>) {
    if let Some(value) = flag {
        *field = value;
    }
}

pub(super) fn topic_config(text: &str) -> Result<(String, String), String> {
    let pair = text
        .split_once('=')
        .filter(|(name, _)| !name.trim().is_empty());
    let (name, value) = pair.ok_or("expected NAME=VALUE, such as write.caching=true")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

impl SharedFlags {
    /// The scenario as the flags change it.
    pub(super) fn plan(
        &self,
        mut scenario: Scenario,
        lines: Option<&Arc<Lines>>,
    ) -> Result<Plan, PerfError> {
        let usage = |why: &str| Err(PerfError::Usage(why.to_owned()));
        if self.beside.is_some()
            && matches!(scenario.stress, Some(Stress::Fault(_) | Stress::FullDisk))
        {
            return usage("--beside is refused: exhaust-disk and the faults of nodes run alone");
        }
        if self.beside.is_some() && matches!(scenario.stress, Some(Stress::Tiers | Stress::History))
        {
            return usage("--beside is refused: beside-tiers and tiered-history run alone");
        }
        set(
            &mut scenario.stress,
            self.beside.map(|load| Some(Stress::Beside(load))),
        );
        let mut workload = scenario.workload();
        if let Some(shape) = &self.shape {
            self.check_beside_shape()?;
            workload.follow(shape.read()?);
        }
        self.change_load(&mut workload);
        if let Some(lines) = lines {
            if self.record_size.is_some() {
                return usage("--record-size is refused: the lines of --lines have their sizes");
            }
            workload.records.lines_checksum = Some(lines.checksum);
            (workload.records.bytes_min, workload.records.bytes_max) = lines.sizes();
        }
        let background = match scenario.stress {
            Some(Stress::Beside(load)) => Some(self.background(load.workload())?),
            Some(Stress::NoisyTenant) => Some(self.background(Background::Bulk.workload())?),
            Some(Stress::Tiers) => Some(self.background(replayed_load())?),
            Some(Stress::AfterBulk) => Some(self.background(bulk_load())?),
            _ => None,
        };
        // Beside a background with a backlog, --fill is meant for that one.
        if background
            .as_ref()
            .is_none_or(|load| load.topic.fill_bytes == 0)
        {
            set(&mut workload.topic.fill_bytes, self.fill);
        }
        workload.check()?;
        let window = self.window(&workload, scenario);
        if window.bytes_min > 0 && (workload.produce.producers == 0 || scenario.stress.is_some()) {
            return usage("--bytes-min is refused: it needs producers, and no fault or background");
        }
        if self.bytes_max.is_some_and(|most| most < window.bytes_min) {
            return usage("--bytes-min is refused: it is above --bytes-max");
        }
        if window.duration < Duration::from_millis(100) {
            return usage("--duration is refused: it must be at least 100ms");
        }
        Ok(Plan {
            scenario,
            workload,
            background,
            window,
            bytes_max: self.bytes_max,
            lines: lines.cloned(),
            fault: self.fault.clone(),
            sweep: self.sweep.clone(),
            preparation: RunPreparation::default(),
        })
    }

    fn check_beside_shape(&self) -> Result<(), PerfError> {
        let flags = [
            ("--partitions", self.partitions.is_some()),
            ("--record-size", self.record_size.is_some()),
            ("--lines", self.lines.is_some()),
            ("--keys", self.keys.is_some()),
            ("--random-keys", self.random_keys),
            ("--burst-every", self.burst_every.is_some()),
            ("--agent", !self.agent.is_empty()),
        ];
        match flags.into_iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => Err(PerfError::Usage(format!("use either --shape or {flag}"))),
            None => Ok(()),
        }
    }

    /// The scenario of a command that names none.
    pub(super) fn usual_scenario(&self) -> Scenario {
        let name = self.shape.as_ref().map(|_| "end-to-end");
        let named = SCENARIOS.iter().find(|one| Some(one.name) == name);
        *named.unwrap_or(&SCENARIOS[0])
    }

    /// The plans of several scenarios, each at every point of a sweep. With several scenarios,
    /// `--fill` gives a backlog to none that has none.
    pub(super) fn plans(
        &self,
        scenarios: &[Scenario],
        lines: Option<&Arc<Lines>>,
    ) -> Result<Vec<Plan>, PerfError> {
        let points = self.points()?;
        let mut plans = Vec::new();
        let fills = |plan: &Plan| {
            plan.background
                .iter()
                .chain([&plan.workload])
                .any(|load| load.topic.fill_bytes > 0)
        };
        for scenario in scenarios {
            for point in &points {
                let unfilled = SharedFlags {
                    fill: None,
                    ..point.clone()
                };
                plans.push(match unfilled.plan(*scenario, lines) {
                    Ok(plan) if scenarios.len() > 1 && !fills(&plan) => plan,
                    _ => point.plan(*scenario, lines)?,
                });
            }
        }
        Ok(plans)
    }

    /// What precedes each run. `is_usual` says whether this kind of run is prepared by default.
    pub(super) fn preparation(&self, is_usual: bool) -> RunPreparation {
        let is_serious = self
            .duration
            .is_none_or(|time| time >= SERIOUS_DURATION_MIN);
        let is_default = is_usual && is_serious && self.warm_up.is_none();
        let warm_up_max = self
            .warm_up_max
            .or(is_default.then_some(STEADY_WARM_UP_MAX))
            .unwrap_or_default();
        let settles = is_default || !warm_up_max.is_zero();
        let settle_max = self
            .settle_max
            .or(settles.then_some(SETTLE_MAX))
            .unwrap_or_default();
        RunPreparation {
            warm_up_max,
            settle_max,
        }
    }

    fn change_load(&self, workload: &mut Workload) {
        self.change_topic(workload);
        let records = &mut workload.records;
        let produce = &mut workload.produce;
        set(&mut workload.topic.partitions, self.partitions);
        set(
            &mut records.bytes_min,
            self.record_size.map(|range| range.0),
        );
        set(
            &mut records.bytes_max,
            self.record_size.map(|range| range.1),
        );
        if self.random_keys {
            (produce.has_random_keys, records.keys) = (true, RANDOM_KEYS);
        }
        set(&mut records.keys, self.keys);
        let burst_every_ms = self.burst_every.map(|time| Some(nanos(time) / 1_000_000));
        set(&mut produce.burst_every_ms, burst_every_ms);
        let retention = self.retention.map(|bytes| (bytes > 0).then_some(bytes));
        set(&mut workload.topic.retention_bytes, retention);
        set(&mut records.compression, self.compression.clone());
        set(&mut produce.producers, self.producers);
        set(
            &mut produce.rate,
            self.rate.map(|rate| (rate > 0).then_some(rate)),
        );
        if self.client.is_some() {
            workload.client = Some(StockClient::Java);
            // The defaults of Kafka's producer.
            (produce.batch_bytes, produce.linger_us) = (16 * KIB, 5_000);
        }
        set(&mut produce.batch_bytes, self.batch_size);
        set(&mut produce.batch_records, self.batch_records.map(Some));
        set(
            &mut produce.linger_us,
            self.linger.map(|time| nanos(time) / 1_000),
        );
        set(&mut produce.in_flight, self.in_flight);
        set(&mut produce.acks, self.acks);
        set(
            &mut produce.transaction_records,
            self.transaction_records.map(Some),
        );
        produce.is_idempotent &= !self.no_idempotence;
        set(&mut workload.consume.readers, self.readers);
        set(&mut workload.consume.consumers, self.consumers);
        workload.connections.each_client = self.client_connections;
        workload.connections.polls = self.poll && self.client.is_none();
        workload.consume.in_groups |= self.groups;
        workload.consume.in_share_groups |= self.share_groups;
        workload.consume.record_limit = self.record_limit;
    }

    /// What the measured load and a background have in common.
    fn change_topic(&self, workload: &mut Workload) {
        set(&mut workload.topic.replicas, self.replicas.map(Some));
        workload.topic.configs.clone_from(&self.topic_config);
        if workload.topic.displace_bytes > 0 {
            set(&mut workload.topic.displace_bytes, self.displace);
        }
    }

    fn background(&self, mut workload: Workload) -> Result<Workload, PerfError> {
        self.change_topic(&mut workload);
        if workload.topic.fill_bytes > 0 {
            set(
                &mut workload.topic.fill_bytes,
                self.fill.map(|bytes| bytes.max(1)),
            );
        }
        if workload.connections.idle > 0 {
            set(&mut workload.connections.idle, self.connections);
        }
        workload.check_ranges().map(|()| workload)
    }

    fn window(&self, workload: &Workload, scenario: Scenario) -> Window {
        let stress = scenario.stress;
        let is_sustained = scenario.headline == SUSTAINED;
        let has_backlog = workload.topic.fill_bytes > 0 && workload.consume.readers > 0;
        let ends_itself = has_backlog && !workload.rereads()
            || matches!(
                stress,
                Some(Stress::FullDisk | Stress::Fault(Fault::RollingRestart))
            );
        let paced = workload.shape_length();
        let cycle = paced.unwrap_or_default();
        let usual = match (ends_itself, stress) {
            (true, Some(Stress::Backlog | Stress::History)) => DURATION_OF_A_LARGE_BACKLOG,
            (true, _) => DURATION_TO_AN_END,
            _ if is_sustained || workload.produce.rate.is_some() => Window::LONG.max(cycle),
            _ => DURATION,
        };
        let mut duration = self.duration.unwrap_or(usual);
        // A lower rate stretches a shape, and each point must still have its bursts.
        if self
            .sweep
            .as_ref()
            .is_some_and(|at| at.starts_with("rate="))
        {
            duration = duration.max(cycle);
        }
        // Work that is used up must not be spent on a warm-up.
        let is_limited =
            ends_itself || workload.connections.loops > 0 || stress == Some(Stress::AfterBulk);
        // The beginning of a shape, such as a market's open, is what its user wants measured.
        let usual_warm_up = paced.map_or((duration / 5).min(WARM_UP_MAX), |_| Duration::ZERO);
        let warm_up = self.warm_up.unwrap_or(usual_warm_up);
        let is_sized = self.duration.is_some() || self.bytes_max.is_some();
        let is_long = is_sustained && !is_sized && stress.is_none();
        Window {
            // A sustained rate counts all records, because its last sync covers all.
            warm_up: if is_limited || is_sustained {
                Duration::ZERO
            } else {
                warm_up
            },
            duration,
            bytes_min: self
                .bytes_min
                .unwrap_or(if is_long { SUSTAINED_BYTES } else { 0 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fixed_warm_up_or_a_short_run_has_no_preparation_unless_it_asks() {
        for (milliseconds, is_usual, expected) in [
            ([None, None, None], true, [120, 15]),
            ([None, None, None], false, [0, 0]),
            ([Some(300), None, None], true, [0, 0]),
            ([None, Some(0), None], true, [0, 0]),
            ([None, None, Some(0)], true, [0, 15]),
            ([Some(300), Some(0), Some(9_000)], false, [9, 15]),
        ] {
            let [duration, warm_up, warm_up_max] =
                milliseconds.map(|ms| ms.map(Duration::from_millis));
            let flags = SharedFlags {
                duration,
                warm_up,
                warm_up_max,
                ..SharedFlags::default()
            };
            let found = flags.preparation(is_usual);
            let found = [found.warm_up_max.as_secs(), found.settle_max.as_secs()];
            assert_eq!(found, expected, "{milliseconds:?}");
        }
    }
}
