//! rust-rdkafka, tuned for each task. Its base types do the least work for each record.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use crate::{Contender, Outcome, PARTITIONS, PAUSE, RECORDS, TIMED, UNTIMED, VALUE};

pub(crate) const CLIENT: Contender = Contender {
    produce,
    consume,
    echo,
};

const WAIT: Duration = Duration::from_secs(30);

fn config(address: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", address)
        .set("socket.nagle.disable", "true");
    config
}

fn producer(address: &str, linger_ms: &str) -> Outcome<BaseProducer> {
    Ok(config(address)
        .set("enable.idempotence", "true")
        .set("linger.ms", linger_ms)
        .set("queue.buffering.max.messages", "300000")
        .set("delivery.report.only.error", "true")
        .create()?)
}

fn consumer(address: &str, topic: &str, partitions: i32) -> Outcome<BaseConsumer> {
    let consumer: BaseConsumer = config(address)
        .set("group.id", topic)
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("check.crcs", "true")
        .set("fetch.queue.backoff.ms", "10")
        .create()?;
    let mut all = TopicPartitionList::new();
    for partition in 0..partitions {
        all.add_partition_offset(topic, partition, Offset::Beginning)?;
    }
    consumer.assign(&all)?;
    Ok(consumer)
}

fn produce(address: &str, topic: &str) -> Outcome<()> {
    let producer = producer(address, "20")?;
    for number in 0..RECORDS {
        let key = number.to_be_bytes();
        while let Err((error, _)) = producer.send(BaseRecord::to(topic).key(&key).payload(&VALUE)) {
            if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(error.into());
            }
            std::thread::sleep(Duration::from_millis(5));
            producer.poll(Duration::ZERO);
        }
    }
    Ok(producer.flush(WAIT)?)
}

fn consume(address: &str, topic: &str) -> Outcome<usize> {
    let consumer = consumer(address, topic, PARTITIONS)?;
    let mut bytes = 0;
    for _ in 0..RECORDS {
        bytes += consumer.poll(WAIT).ok_or("no record came")??.payload_len();
    }
    Ok(bytes)
}

/// It pauses on the same timer as the other client. Tokio rounds a pause up to about 2 ms, and the
/// length of the pause changes how fast the machine wakes up.
#[tokio::main(flavor = "current_thread")]
async fn echo(address: &str, topic: &str) -> Outcome<Vec<Duration>> {
    let producer = producer(address, "0")?;
    let consumer = consumer(address, topic, 1)?;
    let mut times = Vec::new();
    for _ in 0..UNTIMED + TIMED {
        let began = Instant::now();
        producer
            .send(BaseRecord::<(), _>::to(topic).payload(&VALUE))
            .map_err(|(error, _)| error)?;
        consumer.poll(WAIT).ok_or("no record came")??;
        times.push(began.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times)
}
