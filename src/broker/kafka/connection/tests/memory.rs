//! A core whose memory for requests or for responses is used up.

use streambus_proto::messages::FetchResponse;

use super::*;
use crate::in_flight::CROWDED_WAIT_MAX;

/// A request with such a record outgrows the first buffer.
const LARGE_BYTES: usize = 100_000;
/// The buffer that it gets.
const BUFFER_BYTES: usize = POOLED_BYTES[1];
/// How many clients overload the core.
const CLIENTS: usize = 30;

fn large() -> Buf {
    Buf::from(produce_of(-1, LARGE_BYTES))
}

async fn sent(address: SocketAddr, bytes: Buf) -> Stream {
    let stream = Stream::connect(address).await.unwrap();
    stream.write_all(&[bytes]).await.unwrap();
    stream
}

/// The bytes of records in the next response, which is to a fetch.
async fn fetched_bytes(stream: &Stream) -> usize {
    let frame = response_frame(stream).await;
    let mut reader = Reader::new(&frame[size_of::<i32>()..]);
    let response = FetchResponse::read(&mut reader, FETCH_VERSION).unwrap();
    let topic = response.responses.iter().next().unwrap();
    let partition = topic.partitions.iter().next().unwrap();
    partition.records.bytes().map_or(0, <[u8]>::len)
}

/// Lets clients send large requests to a core that does not take them yet. Each gives up after
/// `patience`. Returns how many were acknowledged.
async fn overload_another_core(address: SocketAddr, patience: Duration) -> usize {
    let mut config = config();
    let bytes_max = 2 * BUFFER_BYTES;
    config.limits.in_flight_bytes_per_core_max = bytes_max;
    let (_, owner, broker) = two_cores_at_rest(config, address).await;
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let produced = async move { answered(&sent(address, large()).await).await };
        clients.push(spawn(timeout(patience, produced)));
        sleep(Duration::from_secs(1)).await;
        let bytes = broker.in_flight.bytes();
        assert!(bytes <= bytes_max + BUFFER_BYTES + READ_BYTES, "{bytes}");
    }
    assert!(broker.in_flight.is_crowded());
    serve_meshes(&owner, &broker);
    let mut acknowledged = 0;
    for client in clients {
        acknowledged += usize::from(client.await.ok() == Some(ErrorCode::None));
    }
    until("nothing counts any more", || broker.in_flight.bytes() == 0).await;
    acknowledged
}

#[test]
fn requests_that_wait_for_their_commit_exceed_the_limit_by_only_one() {
    // Proves that complete requests keep further ones from being read, and that all get their turn.
    simulated(|_, address| async move {
        assert_eq!(overload_another_core(address, PATIENCE).await, CLIENTS);
    });
}

#[test]
fn so_do_requests_whose_clients_have_given_up() {
    simulated(|_, address| async move {
        let patience = Duration::from_millis(500);
        assert_eq!(overload_another_core(address, patience).await, 0);
    });
}

#[test]
fn half_read_requests_that_each_exceed_the_limit_all_finish() {
    // Also proves that a small request is answered meanwhile.
    simulated(|_, address| async move {
        let (broker, _) = serving(address).await;
        let client = move || async move {
            let request = large();
            let half = READ_BYTES + 1;
            let stream = sent(address, request.slice(0..half)).await;
            sleep(Duration::from_secs(10)).await;
            let rest = request.slice(half..request.len());
            stream.write_all(&[rest]).await.unwrap();
            answered(&stream).await
        };
        let clients: Vec<_> = (0..CLIENTS).map(|_| spawn(client())).collect();
        until("one has the turn", || broker.in_flight.is_crowded()).await;
        let small = Stream::connect(address).await.unwrap();
        let answer = timeout(Duration::from_secs(5), produced(&small)).await;
        assert_eq!(answer.ok(), Some(ErrorCode::None));
        for client in clients {
            assert_eq!(timeout(PATIENCE, client).await.ok(), Some(ErrorCode::None));
        }
    });
}

#[test]
fn a_long_poll_on_a_crowded_core_ends_soon_but_not_at_once() {
    simulated(|_, address| async move {
        let (broker, _) = serving(address).await;
        let stream = sent(address, Buf::from(fetch())).await;
        until("the fetch is parked", || broker.parked.get() == 1).await;
        let mut turn = broker.in_flight.charge(0);
        let in_flight = &broker.in_flight;
        assert!(in_flight.try_grow(&mut turn, BUFFER_BYTES, Claimant::Large));
        let soon = Duration::from_secs(2);
        assert_eq!(timeout(soon, fetched_bytes(&stream)).await.ok(), Some(0));
        let began = now();
        stream.write_all(&[Buf::from(fetch())]).await.unwrap();
        assert_eq!(timeout(soon, fetched_bytes(&stream)).await.ok(), Some(0));
        assert!(began.elapsed() >= CROWDED_WAIT_MAX);
    });
}

#[test]
fn clients_that_do_not_read_exhaust_the_responses_and_take_no_more() {
    // Proves the bound, that small batches are still served, and that a fetch of a large batch
    // waits until there is room.
    simulated(|_, address| async move {
        let mut config = config();
        let bytes_max = 1 << 20;
        config.limits.fetch_bytes_per_core_max = bytes_max;
        config.limits.write_timeout_ms = 3_600_000;
        config.storage.memtables_kept_bytes = Some(1 << 20);
        let lanes = vec![lane_of_topic(&config).await];
        let broker = accepting(shard(mesh_seeds(1).remove(0), lanes), config, address);
        let producer = sent(address, large()).await;
        assert_eq!(answered(&producer).await, ErrorCode::None);
        assert_eq!(produced(&producer).await, ErrorCode::None);
        let mut deaf = Vec::new();
        for _ in 0..CLIENTS {
            deaf.push(sent(address, Buf::from(fetch().repeat(100))).await);
            sleep(Duration::from_secs(1)).await;
        }
        let bytes = broker.responses.bytes.get();
        assert!(broker.responses.is_exhausted(), "{bytes}");
        assert!(bytes < 2 * bytes_max + 2 * COALESCED_BYTES_MAX, "{bytes}");

        let of_small = sent(address, Buf::from(fetch_from(1))).await;
        let bytes = timeout(Duration::from_secs(2), fetched_bytes(&of_small)).await;
        assert!(bytes.is_ok_and(|bytes| bytes > VALUE_BYTES));
        let of_large = sent(address, Buf::from(fetch())).await;
        let mut waiting = pin!(fetched_bytes(&of_large));
        let early = timeout(Duration::from_secs(10), waiting.as_mut()).await;
        assert!(early.is_err(), "{early:?}");
        drop(deaf);
        let bytes = timeout(PATIENCE, waiting).await;
        assert!(bytes.is_ok_and(|bytes| bytes > LARGE_BYTES));
    });
}

#[test]
fn stalled_clients_make_room_long_before_their_write_timeout() {
    simulated(|_, address| async move {
        let mut config = config();
        config.limits.fetch_bytes_per_core_max = 1 << 20;
        config.limits.write_timeout_ms = 1_500_000;
        let write_timeout = Duration::from_millis(config.limits.write_timeout_ms);
        config.storage.memtables_kept_bytes = Some(1 << 20);
        let lanes = vec![lane_of_topic(&config).await];
        let broker = accepting(shard(mesh_seeds(1).remove(0), lanes), config, address);
        let producer = sent(address, large()).await;
        assert_eq!(answered(&producer).await, ErrorCode::None);
        let mut stalled = Vec::new();
        while !broker.responses.is_exhausted() {
            assert!(stalled.len() < CLIENTS, "they hold no memory");
            stalled.push(sent(address, Buf::from(fetch().repeat(100))).await);
            sleep(Duration::from_secs(1)).await;
        }
        let healthy = Stream::connect(address).await.unwrap();
        let served = async {
            loop {
                healthy.write_all(&[Buf::from(fetch())]).await.unwrap();
                if fetched_bytes(&healthy).await > LARGE_BYTES {
                    break;
                }
            }
        };
        assert!(timeout(write_timeout / 5, served).await.is_ok());
    });
}
