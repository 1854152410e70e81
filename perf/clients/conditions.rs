//! Measures conditional appends beside other ways to write one partition. Its argument is the
//! address of a broker.

use std::error::Error;
use std::time::{Duration, Instant};

use streambus_client::app::{Cluster, OutgoingRecord};
use streambus_client::driver::NewTopic;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::conditions::{APPEND_CONDITIONS, Condition};
use streambus_proto::ids::Offset;

type TrialResult<T> = Result<T, Box<dyn Error>>;

const ROUNDS: usize = 9;
const BULK_RECORDS: i32 = 2_000_000;
const TIMED_RECORDS: i32 = 1_000;
const VALUE: [u8; 100] = [7; 100];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteStyle {
    Idempotent,
    /// The same bytes as with conditions, to a topic that does not check them.
    Unchecked,
    Conditional,
    /// Two writers take the partition from each other with each record.
    Claims,
    Transactions,
}

/// Writes a new topic. With `is_timed`, each record waits for its commit. Returns the median of
/// those waits, or the time for all records.
async fn measure(cluster: &Cluster, style: WriteStyle, is_timed: bool) -> TrialResult<f64> {
    let topic = format!(
        "conditions-{}",
        std::time::UNIX_EPOCH.elapsed()?.as_micros()
    );
    let config = ProducerConfig::default();
    let mut new = NewTopic::default();
    (new.name, new.partitions) = (topic.clone(), Some(1));
    let is_checked = matches!(style, WriteStyle::Conditional | WriteStyle::Claims);
    let mode = is_checked.then(|| (APPEND_CONDITIONS.to_owned(), "required".to_owned()));
    new.configs.extend(mode);
    for (name, created) in cluster.client().create_topics(&[new], false).await? {
        created.map_err(|refusal| refusal.of(name))?;
    }
    let plain = cluster.producer(config);
    let record = OutgoingRecord::to(&topic);
    let record = record.partition(0).value(&VALUE);
    let limit = Duration::from_secs(30);
    let mut transactional = cluster
        .exactly_once_producer("conditions", limit, config)
        .await?;
    let mut writers = Vec::new();
    for _ in (0..2).filter(|_| is_checked) {
        writers.push(
            cluster
                .sole_writer(TopicPartition::new(&*topic, 0), config)
                .await?,
        );
    }
    let all = Instant::now();
    let mut times = Vec::new();
    for number in 0..if is_timed {
        TIMED_RECORDS
    } else {
        BULK_RECORDS
    } {
        let began = is_timed.then(Instant::now);
        let offset = Offset(number.into());
        match style {
            WriteStyle::Idempotent | WriteStyle::Unchecked => {
                let condition = (style == WriteStyle::Unchecked).then(|| Condition::next(offset));
                let header = condition.as_ref().map(Condition::header);
                let delivery = plain.send(record.headers(header.as_slice())).await?;
                if is_timed {
                    delivery.await?;
                }
            }
            WriteStyle::Conditional if number > 0 => {
                let delivery = writers[0].send(record).await?;
                if is_timed {
                    delivery.await?;
                }
            }
            WriteStyle::Conditional | WriteStyle::Claims => {
                let writer = &mut writers[usize::from(number % 2 == 1)];
                writer.claim(offset, record).await?;
            }
            WriteStyle::Transactions => {
                transactional.begin().await?;
                transactional.send(record).await?;
                transactional.commit().await?;
            }
        }
        times.extend(began.map(|began| began.elapsed().as_secs_f64()));
    }
    plain.flush().await?;
    if style == WriteStyle::Conditional {
        writers[0].flush().await?;
    }
    times.extend((!is_timed).then(|| all.elapsed().as_secs_f64()));
    cluster.client().delete_topics(&[&topic]).await?;
    Ok(sorted(times)[1])
}

/// The least, the median and the largest.
fn sorted(mut all: Vec<f64>) -> [f64; 3] {
    all.sort_by(f64::total_cmp);
    [0, all.len() / 2, all.len() - 1].map(|place| all[place])
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> TrialResult<()> {
    use WriteStyle::{Claims, Conditional, Idempotent, Transactions, Unchecked};
    let address = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    let cluster =
        Cluster::connect(&address.ok_or("give the address of a broker: HOST:PORT")?).await?;
    // Latencies come first. After bulk work, flushes and deletions would be in them.
    for (is_timed, styles) in [
        (true, &[Idempotent, Conditional, Claims, Transactions][..]),
        (false, &[Idempotent, Unchecked, Conditional]),
    ] {
        let mut figures = vec![Vec::new(); styles.len()];
        for round in 0..ROUNDS {
            for place in (0..styles.len()).map(|place| (place + round) % styles.len()) {
                let seconds = measure(&cluster, styles[place], is_timed).await?;
                let rate = f64::from(BULK_RECORDS) / seconds;
                figures[place].push(if is_timed { seconds * 1e6 } else { rate });
            }
        }
        let unit = if is_timed { "µs at p50" } else { "records/s" };
        for (style, own) in styles.iter().zip(&figures) {
            let ratios = own.iter().zip(&figures[0]).map(|(own, plain)| own / plain);
            let [_, median, _] = sorted(own.clone());
            let [low, ratio, high] = sorted(ratios.collect());
            println!(
                "{style:?}: {median:.0} {unit}, ratio {ratio:.2} (range {low:.2} to {high:.2})"
            );
        }
    }
    Ok(())
}
