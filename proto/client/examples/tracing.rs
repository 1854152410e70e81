//! Carries a trace through the topic `quotes`. Its argument is the address of a broker.

use streambus_client::app::{Cluster, ConsumerOptions, OutgoingRecord};
use streambus_client::consumer::Start;
use streambus_client::error::ClientError;
use streambus_client::producer::ProducerConfig;
use streambus_client::trace::TraceContext;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into());
    carry_a_trace(&Cluster::connect(&address).await?).await
}

pub(crate) async fn carry_a_trace(cluster: &Cluster) -> Result<(), ClientError> {
    // With a tracing library, make it from the ids of the present span: `TraceContext::new`.
    let span = TraceContext::begin(true).with_state("desk=rates");
    let quote = OutgoingRecord::to("quotes").value("1.0842").trace(&span);
    let producer = cluster.producer(ProducerConfig::default());
    let receipt = producer.send(quote).await?.await?;
    println!("sent in {}", span.parent());

    let start = receipt.offset.map_or(Start::Earliest, Start::Offset);
    let mut consumer =
        cluster.consumer(ConsumerOptions::of_partitions([(receipt.partition, start)]))?;
    if let Some(sender) = consumer.recv().await?.trace_context() {
        let own = sender.child();
        println!(
            "read in {} with {}",
            own.parent(),
            own.state().unwrap_or("no state")
        );
    }
    Ok(())
}
