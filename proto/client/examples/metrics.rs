//! Prints a client's own figures in Prometheus' format. Its argument is the address of a broker.
//!
//! It writes 1,000 records to the topic `ticks`, and reads them.

use streambus_client::app::{Cluster, ConsumerOptions, OutgoingRecord};
use streambus_client::error::ClientError;
use streambus_client::producer::ProducerConfig;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into());
    show_figures(&Cluster::connect(&address).await?).await
}

pub(crate) async fn show_figures(cluster: &Cluster) -> Result<(), ClientError> {
    let producer = cluster.producer(ProducerConfig::default());
    for tick in 0..1_000 {
        producer
            .send(OutgoingRecord::to("ticks").value(&tick.to_string()))
            .await?;
    }
    producer.flush().await?;
    let stats = producer.stats();
    println!("producer_stored_records_total {}", stats.stored_records);
    println!("producer_failed_records_total {}", stats.failed_records);
    println!("producer_retries_total {}", stats.retries);
    println!("producer_buffered_bytes {}", stats.buffered_bytes);

    let mut consumer = cluster.consumer(ConsumerOptions::of_topics(&["ticks"]))?;
    for _ in 0..stats.stored_records {
        consumer.recv().await?;
    }
    for (partition, lag) in consumer.lags() {
        println!("consumer_lag{{partition=\"{partition}\"}} {lag}");
    }
    Ok(())
}
