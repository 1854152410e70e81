//! Runs the Rust client and rust-rdkafka in turn. Its argument is the address of a broker.
//!
//! Both are idempotent, wait for all replicas, and verify checksums. CPU time is this process's.

mod ours;
mod theirs;

use std::error::Error;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

const BULK_PAIRS: usize = 5;
/// A tail scatters more than a rate.
const ECHO_PAIRS: usize = 11;
const PARTITIONS: i32 = 6;
const RECORDS: u64 = 3_000_000;
const VALUE: [u8; 100] = [7; 100];
/// The records whose latency counts, those before them, and the pause between two.
const TIMED: usize = 2_000;
const UNTIMED: usize = 200;
const PAUSE: Duration = Duration::from_millis(1);

/// What a client has to do. Each call gets a broker's address and a topic.
struct Contender {
    produce: fn(&str, &str) -> Outcome<()>,
    /// Returns the bytes of all values.
    consume: fn(&str, &str) -> Outcome<usize>,
    /// Returns the time from each send until a consumer has the record.
    echo: fn(&str, &str) -> Outcome<Vec<Duration>>,
}

fn cpu_seconds() -> Outcome<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace();
    let ticks: Result<f64, _> = fields.skip(11).take(2).map(str::parse::<f64>).sum();
    Ok(ticks? / 100.0)
}

fn latencies(contender: &Contender, address: &str, topic: &str) -> Outcome<[f64; 2]> {
    let mut times = (contender.echo)(address, topic)?.split_off(UNTIMED);
    times.sort_unstable();
    Ok([50, 99].map(|percent| times[times.len() * percent / 100].as_secs_f64() * 1e6))
}

fn rates(contender: &Contender, address: &str, topic: &str) -> Outcome<[f64; 2]> {
    let began = cpu_seconds()?;
    (contender.produce)(address, topic)?;
    let produced = cpu_seconds()?;
    let bytes = (contender.consume)(address, topic)?;
    let consumed = cpu_seconds()?;
    assert_eq!(bytes as u64, RECORDS * VALUE.len() as u64);
    let records = f64::from(u32::try_from(RECORDS)?);
    Ok([
        records / (produced - began),
        records / (consumed - produced),
    ])
}

fn main() -> Outcome<()> {
    let address = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    let address = address.ok_or("give the address of a broker: HOST:PORT")?;
    // All latencies come first. After bulk work, flushes and deletions would set their tails.
    let names = ["end-to-end p50 in µs", "end-to-end p99 in µs"];
    compare(&address, (ECHO_PAIRS, 1), names, latencies)?;
    let names = [
        "produced records for each CPU second",
        "consumed records for each CPU second",
    ];
    compare(&address, (BULK_PAIRS, PARTITIONS), names, rates)
}

/// Measures both clients in turn, each time on a new topic, and prints two figures.
fn compare(
    address: &str,
    (count, partitions): (usize, i32),
    names: [&str; 2],
    measure: fn(&Contender, &str, &str) -> Outcome<[f64; 2]>,
) -> Outcome<()> {
    let mut admin = Client::connect(address, ClientConfig::default())?;
    let mut pairs = Vec::new();
    for pair in 0..count {
        let mut both = [[0.0; 2]; 2];
        for side in [pair % 2, 1 - pair % 2] {
            let topic = format!("clients-{}", std::time::UNIX_EPOCH.elapsed()?.as_millis());
            admin.create_topic(&topic, partitions, 1)?;
            both[side] = measure(&[ours::CLIENT, theirs::CLIENT][side], address, &topic)?;
            admin.delete_topics(&[&topic])?;
        }
        pairs.push(both);
    }
    for (place, name) in names.iter().enumerate() {
        let sorted = |of: &dyn Fn(f64, f64) -> f64| {
            let mut all: Vec<f64> = pairs
                .iter()
                .map(|[ours, theirs]| of(ours[place], theirs[place]))
                .collect();
            all.sort_by(f64::total_cmp);
            all
        };
        let ours = sorted(&|ours, _| ours);
        let theirs = sorted(&|_, theirs| theirs);
        let ratios = sorted(&|ours, theirs| ours / theirs);
        let middle = count / 2;
        println!(
            "{name}: {:.0} to {:.0}, ratio {:.2} (range {:.2} to {:.2})",
            ours[middle],
            theirs[middle],
            ratios[middle],
            ratios[0],
            ratios[count - 1]
        );
    }
    Ok(())
}
