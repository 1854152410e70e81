//! `streambus_client::app` with its defaults, on one thread.

use std::time::{Duration, Instant};

use streambus_client::app::{Cluster, ConsumerOptions, OutgoingRecord};
use streambus_client::producer::ProducerConfig;

use crate::{Contender, Outcome, PAUSE, RECORDS, TIMED, UNTIMED, VALUE};

pub(crate) const CLIENT: Contender = Contender {
    produce,
    consume,
    echo,
};

#[tokio::main(flavor = "current_thread")]
async fn produce(address: &str, topic: &str) -> Outcome<()> {
    let producer = Cluster::connect(address)
        .await?
        .producer(ProducerConfig::default());
    for number in 0..RECORDS {
        producer
            .send(
                OutgoingRecord::to(topic)
                    .key(&number.to_be_bytes())
                    .value(&VALUE),
            )
            .await?;
    }
    Ok(producer.close().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn consume(address: &str, topic: &str) -> Outcome<usize> {
    let cluster = Cluster::connect(address).await?;
    let mut consumer = cluster.consumer(ConsumerOptions::of_topics(&[topic]))?;
    let mut bytes = 0;
    for _ in 0..RECORDS {
        bytes += consumer.recv().await?.value().map_or(0, <[u8]>::len);
    }
    Ok(bytes)
}

#[tokio::main(flavor = "current_thread")]
async fn echo(address: &str, topic: &str) -> Outcome<Vec<Duration>> {
    let cluster = Cluster::connect(address).await?;
    let producer = cluster.producer(ProducerConfig::default());
    let mut consumer = cluster.consumer(ConsumerOptions::of_topics(&[topic]))?;
    let mut times = Vec::new();
    for _ in 0..UNTIMED + TIMED {
        let began = Instant::now();
        producer
            .send(OutgoingRecord::to(topic).value(&VALUE))
            .await?;
        consumer.recv().await?;
        times.push(began.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times)
}
