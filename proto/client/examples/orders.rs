//! Confirms each order exactly once. Its argument is the address of a broker.
//!
//! It reads the topic `orders` and writes `confirmations`. Kill it at any time, and start it again.
//! It then waits until the group has removed its predecessor, by default for 45 s. It ends when
//! no order has come for five seconds.

use std::time::Duration;

use streambus_client::app::{
    Cluster, ConsumerOptions, ExactlyOnceProducer, OutgoingRecord, StreamConsumer,
};
use streambus_client::error::ClientError;
use streambus_client::producer::ProducerConfig;
use streambus_client::transactional::TransactionError;
use tokio::time::{Instant, timeout, timeout_at};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into());
    confirm_all(&Cluster::connect(&address).await?).await
}

pub(crate) async fn confirm_all(cluster: &Cluster) -> Result<(), ClientError> {
    let limit = Duration::from_secs(30);
    let config = ProducerConfig::default();
    let mut producer = cluster
        .exactly_once_producer("confirmer", limit, config)
        .await?;
    let mut options = ConsumerOptions::in_group("confirmers", &["orders"]);
    options.commit_every = None;
    let mut consumer = cluster.consumer(options)?;
    loop {
        match confirm(&mut consumer, &mut producer).await {
            Ok(0) if !consumer.partitions().is_empty() => return consumer.close().await,
            Ok(count) => println!("confirmed {count} orders"),
            Err(ClientError::Transaction(TransactionError::Abortable(_))) => {
                producer.abort().await?;
                consumer.rewind();
            }
            Err(error) => return Err(error),
        }
    }
}

/// One transaction, with the orders of a tenth of a second.
async fn confirm(
    consumer: &mut StreamConsumer,
    producer: &mut ExactlyOnceProducer,
) -> Result<usize, ClientError> {
    let mut next = timeout(Duration::from_secs(5), consumer.recv()).await;
    let end = Instant::now() + Duration::from_millis(100);
    let mut count = 0;
    producer.begin().await?;
    while let Ok(order) = next {
        let order = order?;
        let text = [b"confirmed ", order.value().unwrap_or_default()].concat();
        producer
            .send(OutgoingRecord::to("confirmations").value(&text))
            .await?;
        count += 1;
        next = timeout_at(end, consumer.recv()).await;
    }
    producer.send_positions(consumer).await?;
    producer.commit().await?;
    Ok(count)
}
