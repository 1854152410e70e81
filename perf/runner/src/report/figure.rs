//! The table of figures: their names in JSON, their titles and units, and their limits.

use super::Figures;

/// `name | title | unit`, in the order of a report. `*` stands for each percentile.
const MEASURED: &str = "\
max_records_per_second | highest rate within the bound | records/s
sustained_mb_per_second | produce, with the last sync | MB/s
produce_mb_per_second | produce | MB/s
produce_records_per_second | produce | records/s
consume_mb_per_second | consume | MB/s
consume_records_per_second | consume | records/s
transactions_per_second | commit | transactions/s
connections_per_second | connect | connections/s
fill_mb_per_second | write the tiered topic | MB/s
upload_mb_per_second | uploads of the background | MB/s
replay_mb_per_second | replay of the background | MB/s
offload_seconds | wait until it has left the disks | s
topic_to_disk | size of the topic, to the disk | times
last_sync_seconds | last sync and merges | s
drain_seconds | read the backlog | s
connections_held | idle connections held | connections
refused_after_mb | written until refused | MB
recovery_ms | time until it serves again | ms
produce_*_ms | produce latency, * | ms
quiet_produce_p99_ms | produce latency alone, p99 | ms
produce_p99_to_quiet | p99 beside the background, to alone | times
untiered_produce_p99_ms | produce latency beside untiered writes, p99 | ms
produce_p99_to_untiered | p99 beside the background, to untiered | times
background_to_quota | rate of the background, to its quota | times
end_to_end_*_ms | end-to-end latency, * | ms
connect_*_ms | connect latency, * | ms
sender_late_p99_ms | delay of the runner itself, p99 | ms
unsent_records | due and never sent | records
retries | retries after an error | times
broker_cpu_seconds_per_gb | broker CPU for each GB | s
broker_cpu_us_per_record | broker CPU for each record | µs
machine_cpu_seconds_per_gb | CPU for each GB, with the kernel | s
broker_cpu_cores | broker CPU | cores
broker_memory_mib | broker memory, peak | MiB
broker_written_bytes_per_byte | written to disk for each byte produced | bytes
device_written_bytes_per_byte | the same, as the devices count | bytes
broker_read_bytes_per_byte | read from disk for each byte consumed | bytes
generator_cpu_cores | generator CPU | cores
other_cpu_cores | CPU of other work | cores
machine_paused_ms | pauses of the machine, in all | ms
machine_pause_max_ms | pauses of the machine, longest | ms
disk_stalled_ms | delays of a bare synced write, in all | ms
disk_stall_max_ms | delays of a bare synced write, longest | ms
own_stalls_percent | time in the broker's own stalls | %";

/// The same for the limits of a machine.
const LIMITS: &str = "\
synced_write_ms | one synced write of 4 KiB, p50 | ms
synced_write_p99_ms | one synced write of 4 KiB, p99 | ms
synced_write_p999_ms | one synced write of 4 KiB, p99.9 | ms
synced_write_max_ms | one synced write of 4 KiB, max | ms
synced_write_mb_per_second | synced writes of 1 MiB | MB/s
disk_read_mb_per_second | reads of 1 MiB from the disk | MB/s
sustained_write_mb_per_second | synced writes, sustained | MB/s
sustained_read_mb_per_second | reads from the disk, sustained | MB/s
round_trip_ms | round trip over loopback, p50 | ms
loopback_mb_per_second | one connection over loopback | MB/s
checksum_mb_per_second | CRC-32C on one core | MB/s
copy_mb_per_second | copy on one core | MB/s
generator_mb_per_second | one generator thread, records of 1 KiB | MB/s
generator_records_per_second | one generator thread, records of 100 B | records/s";

/// In names and in titles.
const PERCENTILES: [(&str, &str); 5] = [
    ("p50", "p50"),
    ("p99", "p99"),
    ("p999", "p99.9"),
    ("p9999", "p99.99"),
    ("max", "max"),
];

#[derive(Debug, Default)]
pub(crate) struct Description {
    pub(crate) name: String,
    pub(crate) title: String,
    pub(crate) unit: &'static str,
}

fn descriptions() -> impl Iterator<Item = Description> {
    MEASURED.lines().chain(LIMITS.lines()).flat_map(|row| {
        let cells: Vec<&str> = row.split(" | ").collect();
        let count = if row.contains('*') { usize::MAX } else { 1 };
        PERCENTILES
            .iter()
            .take(count)
            .map(move |(short, long)| Description {
                name: cells[0].replace('*', short),
                title: cells[1].replace('*', long),
                unit: cells[2],
            })
    })
}

pub(crate) fn names() -> impl Iterator<Item = String> {
    descriptions().map(|one| one.name)
}

pub(crate) fn describe(name: &str) -> Description {
    descriptions()
        .find(|one| one.name == name)
        .expect("each figure has a row")
}

/// The figures in the order of a report.
pub(crate) fn in_order(figures: &Figures) -> impl Iterator<Item = (Description, f64)> {
    descriptions().filter_map(|one| figures.get(&one.name).map(|value| (one, *value)))
}

pub(crate) fn more_is_better(name: &str) -> bool {
    name.ends_with("_per_second") || name == "connections_held"
}

/// Whether one value is better than another. A broker that uses more cores may do more work.
pub(crate) fn is_compared(name: &str) -> bool {
    !name.ends_with("_cores")
        && !name.starts_with("machine_pause")
        && !name.contains("_stall")
        && !name.starts_with("sender_")
        && !["last_sync_seconds", "offload_seconds", "topic_to_disk"].contains(&name)
        && !["refused_after_mb", "retries", "background_to_quota"].contains(&name)
}

fn is_cold(figures: &Figures) -> bool {
    figures
        .get("broker_read_bytes_per_byte")
        .is_some_and(|read| *read > 0.5)
}

/// A figure's share of the disk's sustained rate, if the disk bounds it.
pub(super) fn sustained_share(name: &str, figures: &Figures, limits: &Figures) -> Option<f64> {
    let limit = match name {
        "produce_mb_per_second" | "sustained_mb_per_second" => "sustained_write_mb_per_second",
        "consume_mb_per_second" if is_cold(figures) => "sustained_read_mb_per_second",
        _ => return None,
    };
    Some(figures.get(name)? / limits.get(limit).filter(|limit| **limit > 0.0)?)
}

/// How close figures come to what the machine allows: the figure, its share, and the limit's name.
pub(super) fn shares(
    figures: &Figures,
    limits: &Figures,
) -> Vec<(&'static str, f64, &'static str)> {
    let limit = |name: &str| limits.get(name).copied();
    let source = if is_cold(figures) {
        (limit("disk_read_mb_per_second"), "disk reads")
    } else {
        (limit("loopback_mb_per_second"), "one loopback connection")
    };
    let round_trip = limit("round_trip_ms");
    let commit = limit("synced_write_ms").zip(round_trip).map(|(a, b)| a + b);
    let delivery = commit.zip(round_trip).map(|(a, b)| a + b / 2.0);
    let table = [
        (
            "produce_mb_per_second",
            limit("synced_write_mb_per_second"),
            "synced writes",
        ),
        (
            "sustained_mb_per_second",
            limit("synced_write_mb_per_second"),
            "synced writes",
        ),
        ("consume_mb_per_second", source.0, source.1),
        ("produce_p50_ms", commit, "a synced write and a round trip"),
        (
            "end_to_end_p50_ms",
            delivery,
            "a synced write and 1.5 round trips",
        ),
        (
            "connect_p50_ms",
            round_trip.map(|ms| 2.0 * ms),
            "two round trips",
        ),
    ];
    let shares = table.into_iter().filter_map(|(name, limit, what)| {
        let share = figures.get(name)? / limit.filter(|limit| *limit > 0.0)?;
        Some((name, share, what))
    });
    shares.collect()
}
