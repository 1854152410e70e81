//! A service in the broker of the tests. Its routes use the async client, so they compile only if
//! the client's futures are `Send`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::driver::{
    AsyncClient, ClientConfig, InProcess, Pending, Stream, Tcp, Transport, TransportError,
};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_http::axum::Router;
use streambus_http::axum::extract::{Path, State};
use streambus_http::axum::http::StatusCode;
use streambus_http::axum::response::{IntoResponse, Response};
use streambus_http::axum::routing::post;
use streambus_http::error_response;
use streambus_proto::ids::Offset;
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::principal::Principal;

use crate::wire::PATIENCE;

pub(crate) fn routes(entry: Arc<dyn Entry>) -> Router {
    Router::new()
        .route("/echo/{reach}/{topic}/{bytes}", post(serve))
        .with_state(entry)
}

/// Has the service write a value of `bytes` to each partition of a topic in a transaction, and read
/// them in the group of the topic's name. `reach` is `node` if it may open no socket, or `cluster`.
/// Returns the status and the body.
pub fn echo(admin: SocketAddr, reach: &str, topic: &str, bytes: usize) -> (u16, String) {
    let mut stream = TcpStream::connect(admin).unwrap();
    stream.set_read_timeout(Some(2 * PATIENCE)).unwrap();
    let head = "HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    write!(stream, "POST /echo/{reach}/{topic}/{bytes} {head}").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        body.to_owned(),
    )
}

async fn serve(
    State(entry): State<Arc<dyn Entry>>,
    Path((reach, topic, bytes)): Path<(String, String, usize)>,
) -> Response {
    let caller = Caller {
        principal: Principal::user("echo"),
        address: [127, 0, 0, 1].into(),
        port: 0,
    };
    let mut transport = InProcess::new(entry, caller);
    if reach == "node" {
        transport = transport.with_other_nodes(Arc::new(NoSockets));
    }
    match Box::pin(write_and_read(transport, &topic, bytes)).await {
        Ok(report) => report.into_response(),
        Err(error) => {
            let category = format!("{:?}", error.category());
            error_response(StatusCode::BAD_GATEWAY, &category, &error.to_string())
        }
    }
}

async fn write_and_read(
    transport: InProcess,
    topic: &str,
    bytes: usize,
) -> Result<String, ClientError> {
    let mut client = AsyncClient::in_process(transport, ClientConfig::default()).await?;
    let count = client.wait_for_topic(topic).await?.partitions.len();
    let value: Vec<u8> = (0..=250).cycle().take(bytes).collect();
    let mut producer = client
        .transactional_producer(topic, PATIENCE, ProducerConfig::default())
        .await?;
    producer.begin().await?;
    for index in 0..i32::try_from(count).unwrap() {
        producer
            .send(&TopicPartition::new(topic, index), None, &value)
            .await?;
    }
    producer.commit().await?;
    let config = ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    };
    let mut consumer = client.group_consumer(topic, &[topic], Start::Earliest, config);
    let mut offsets = BTreeMap::new();
    let mut equal = 0;
    while offsets.len() < count {
        consumer
            .poll(&mut |partition, _, record| {
                equal += usize::from(record.value == Some(&value[..]));
                offsets.insert(partition.clone(), Offset(record.offset.0 + 1));
            })
            .await?;
    }
    consumer.commit(&offsets).await?;
    consumer.leave().await?;
    let groups = client.gather_groups().await?.whole()?.len();
    Ok(format!("{equal} of {count} are equal; groups: {groups}"))
}

/// Proves that the in-process transport needs no other for this node.
#[derive(Debug)]
struct NoSockets;

impl Transport for NoSockets {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        _: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        panic!("the service opens a socket to {host}:{port}")
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Tcp.sleep(time)
    }
}
