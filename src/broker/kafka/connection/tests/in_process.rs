//! Connections of services, on a real core.

use std::io;

use streambus_metadata::Endpoint;
use streambus_proto::in_process::{Caller, Channel, Entry, THIS_NODE};
use streambus_proto::principal::Principal;

use super::*;
use crate::InProcessEntry;

fn entry() -> Arc<InProcessEntry> {
    let endpoint = Endpoint {
        name: "main".to_owned(),
        host: "here".to_owned(),
        port: 9_092,
        core_ports: vec![10_092],
    };
    InProcessEntry::new(endpoint, 1, false)
}

fn open(entry: &InProcessEntry, host: &str, port: u16) -> Option<io::Result<Box<dyn Channel>>> {
    let caller = Caller {
        principal: Principal::user("alice"),
        address: [10, 0, 0, 7].into(),
        port: 0,
    };
    entry.open(&caller, host, port)
}

async fn connected(address: SocketAddr) -> (Rc<Broker>, Arc<InProcessEntry>, Box<dyn Channel>) {
    let (broker, _) = serving(address).await;
    let entry = entry();
    spawn(Arc::clone(&entry).accept(Rc::clone(&broker), plan(address))).detach();
    let channel = open(&entry, THIS_NODE, 0).unwrap().unwrap();
    (broker, entry, channel)
}

async fn write_all(channel: &mut dyn Channel, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let count = poll_fn(|cx| channel.poll_write(cx, bytes)).await?;
        bytes = &bytes[count..];
    }
    Ok(())
}

/// `None` if the connection ends first.
async fn read_exact(channel: &mut dyn Channel, length: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length];
    let mut read = 0;
    while read < length {
        let count = poll_fn(|cx| channel.poll_read(cx, &mut bytes[read..])).await;
        read += count.ok().filter(|count| *count > 0)?;
    }
    Some(bytes)
}

#[test]
fn batches_of_a_service_keep_their_order() {
    // Proves it for requests that are all sent before the first response is read, and that nothing
    // counts any more once the service has gone.
    simulated(|_, address| async move {
        let (broker, _, mut channel) = connected(address).await;
        for request in 0..8 {
            write_all(&mut *channel, &produce_of(-1, 1 + request * 12_000))
                .await
                .unwrap();
        }
        for request in 0..8 {
            let length = read_exact(&mut *channel, LENGTH_BYTES).await.unwrap();
            let length = frame_length(&length, 4 << 10).unwrap().unwrap();
            let frame = read_exact(&mut *channel, length).await.unwrap();
            let mut reader = Reader::new(&frame[size_of::<i32>()..]);
            let response = ProduceResponse::read(&mut reader, PRODUCE_VERSION).unwrap();
            let topic = response.responses.iter().next().unwrap();
            let partition = topic.partition_responses.iter().next().unwrap();
            assert_eq!((partition.error_code, partition.base_offset), (0, request));
        }
        drop(channel);
        until("it is closed", || broker.open.get() == 0).await;
        assert_eq!(
            (broker.in_flight.bytes(), broker.responses.bytes.get()),
            (0, 0)
        );
    });
}

#[test]
fn a_service_does_not_wait_for_the_turn() {
    // The request that has the turn may wait for the service.
    simulated(|_, address| async move {
        let (broker, entry, _) = connected(address).await;
        let in_flight = &broker.in_flight;
        let mut turn = broker.in_flight.charge(0);
        assert!(in_flight.try_grow(&mut turn, 1 << 20, Claimant::Large));
        let caller = Caller {
            principal: Principal::service("registry"),
            address: [127, 0, 0, 1].into(),
            port: 0,
        };
        let mut channel = entry.open(&caller, THIS_NODE, 0).unwrap().unwrap();
        let request = produce_of(-1, 100_000);
        write_all(&mut *channel, &request).await.unwrap();
        let answer = timeout(PATIENCE, read_exact(&mut *channel, LENGTH_BYTES)).await;
        assert!(answer.is_ok_and(|length| length.is_some()));
    });
}

#[test]
fn a_service_has_the_limits_of_any_client() {
    // Proves the limits of a request's size and of connections, and that a stop closes them.
    simulated(|_, address| async move {
        let (broker, entry, mut channel) = connected(address).await;
        write_all(&mut *channel, &i32::MAX.to_be_bytes())
            .await
            .unwrap();
        assert_eq!(read_exact(&mut *channel, 1).await, None);
        until("it is closed", || broker.open.get() == 0).await;
        let mut all = Vec::new();
        for count in 1..=2 * ASKERS {
            all.push(open(&entry, THIS_NODE, 0).unwrap().unwrap());
            until("it is accepted", || broker.open.get() == count).await;
        }
        let mut one_more = open(&entry, THIS_NODE, 0).unwrap().unwrap();
        assert_eq!(read_exact(&mut *one_more, 1).await, None);
        broker.drain();
        timeout(PATIENCE, broker.all_closed()).await.unwrap();
        assert_eq!(read_exact(&mut *all[0], 1).await, None);
    });
}

#[test]
fn the_entry_leads_only_to_cores_of_this_node_that_serve() {
    simulated(|_, address| async move {
        let (broker, _) = serving(address).await;
        let entry = entry();
        let opens = |host, port| open(&entry, host, port).map(|opened| opened.is_ok());
        assert_eq!(opens(THIS_NODE, 0), Some(false), "before the start");
        let accepting = Arc::clone(&entry).accept(broker, plan(address));
        for (host, port, expected) in [
            (THIS_NODE, 0, Some(true)),
            ("here", 9_092, Some(true)),
            ("here", 10_092, Some(true)),
            ("here", 10_093, None),
            ("there", 10_092, None),
        ] {
            assert_eq!(opens(host, port), expected, "{host}:{port}");
        }
        let is_bounded = (0..1_000).any(|_| opens(THIS_NODE, 0) == Some(false));
        assert!(is_bounded, "while the core does not come to accept");
        drop(accepting);
        assert_eq!(opens(THIS_NODE, 0), Some(false), "after the stop");
    });
}
