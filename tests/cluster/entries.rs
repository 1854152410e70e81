//! The largest requests made of the smallest entries, for every served API. The tests measure the
//! memory they take, how much of it stays, and how long a core works on them without a yield.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::request::Request;
use streambus_proto::api::ApiKey;
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::{
    AddPartitionsToTxnRequest, ApiVersionsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    OffsetCommitRequest,
};

use crate::process::{Broker, other_binary, peak_resident, reset_peak_resident, resident};
use crate::wire::Wire;

mod long;
pub(crate) mod requests;
#[path = "../../proto/generator/table.rs"]
#[allow(dead_code, reason = "the generator uses what this test doesn't")]
pub(crate) mod table;

use requests::Entries;

const MIB: u64 = 1 << 20;
/// `limits.request_bytes_max`.
const REQUEST_BYTES_MAX: usize = 100 << 20;
/// What a request may take beside its own bytes, and what may stay of it.
const MEMORY_MAX: u64 = 64 * MIB;
/// How long a core may work without a yield in the released build.
const STALL_MAX: Duration = Duration::from_millis(5);
/// The same for the broker in this binary, which is hardly optimized and checks its assertions.
pub(crate) const STALL_MAX_HERE: Duration = Duration::from_millis(50);
/// Entries to begin with when looking for how many are served; more than any API takes.
const ENTRIES_FIRST: usize = 450_000;
/// Many times what an answer takes on a busy machine.
const PATIENCE: Duration = Duration::from_mins(1);

/// Sends a frame and reads its answer away. `None` if the broker closes instead.
fn answered(broker: &Broker, frame: &[u8]) -> Option<usize> {
    let mut stream = TcpStream::connect(broker.core).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    // A broker that refuses may close before all is written.
    let _ = stream.write_all(frame);
    let mut length = [0; 4];
    match stream.read_exact(&mut length) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            panic!("neither an answer nor a close within {PATIENCE:?}")
        }
        Err(_) => return None,
    }
    let length = u64::try_from(i32::from_be_bytes(length)).unwrap();
    let read = std::io::copy(&mut stream.take(length), &mut std::io::sink()).unwrap();
    assert_eq!(read, length, "the answer ends early");
    usize::try_from(length).ok()
}

/// What a request cost.
#[derive(Debug)]
#[expect(dead_code, reason = "shown where a cost is too high")]
struct Cost {
    api: ApiKey,
    version: i16,
    path: String,
    what: Entries,
    resource_type: i64,
    entries: usize,
    frame_bytes: usize,
    answer_bytes: Option<usize>,
    grown_bytes: u64,
    stall: Duration,
}

/// Sends a frame. Returns the size of its answer, and the CPU time of its longest step.
fn stall_of(broker: &Broker, frame: &[u8]) -> (Option<usize>, Duration) {
    broker.longest_poll();
    let answer_bytes = answered(broker, frame);
    (answer_bytes, broker.longest_poll())
}

fn stall_max() -> Duration {
    match other_binary() {
        Some(_) => STALL_MAX,
        None => STALL_MAX_HERE,
    }
}

fn start(home: &Path) -> (Broker, Client) {
    let broker = Broker::start(
        home,
        &[
            ("STREAMBUS_PROFILING__ENABLED", "true"),
            ("STREAMBUS_CLIENTS__METRICS", "true"),
        ],
    );
    let client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    (broker, client)
}

/// A node with the topic, the group and the transaction that the requests name.
fn start_with_state(home: &Path) -> Broker {
    let (broker, mut client) = start(home);
    client.create_topic(requests::TOPIC, 1, 1).unwrap();
    give_much_to_tell(&broker, &mut client);
    broker
}

/// The longest step for a frame, on this node and on one that has never seen it. A long step of
/// ours shows again on one of them. A pause that the machine charged to the core does not.
fn stall_again(broker: &Broker, frame: &[u8]) -> Duration {
    let home = tempfile::tempdir().unwrap();
    let fresh = start_with_state(home.path());
    stall_of(broker, frame).1.max(stall_of(&fresh, frame).1)
}

fn measured(broker: &Broker, request: &requests::Request, entries: usize) -> Cost {
    let frame = request.frame(entries);
    let before = resident(broker.id());
    reset_peak_resident(broker.id());
    let (answer_bytes, mut stall) = stall_of(broker, &frame);
    let grown_bytes = peak_resident(broker.id()).saturating_sub(before);
    if stall > stall_max() {
        stall = stall.min(stall_again(broker, &frame));
    }
    Cost {
        api: ApiKey::from_i16(request.key).unwrap(),
        version: request.version,
        path: request.path.join("."),
        what: request.entries,
        resource_type: request.resource_type,
        entries,
        frame_bytes: frame.len(),
        answer_bytes,
        grown_bytes,
        stall,
    }
}

/// The APIs that the broker says it serves, each with the last version.
fn served(wire: &mut Wire) -> Vec<(i16, i16)> {
    let request = ApiVersionsRequest {
        client_software_name: streambus_proto::in_process::OWN_SOFTWARE.into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    wire.ask(&request, 3, |answer| {
        let keys = answer.api_keys.iter();
        keys.map(|api| (api.api_key, api.max_version)).collect()
    })
}

/// Asks until the broker has created what the request needs.
fn accepted<R: Request>(
    wire: &mut Wire,
    request: &R,
    version: i16,
    code: impl Fn(R::Response<'_>) -> i16,
) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let code = wire.ask(request, version, &code);
        if code == 0 {
            return;
        }
        assert!(Instant::now() < deadline, "error {code}");
    }
}

/// Gives the group and the transactional id that the requests name as much state as a client can:
/// an offset with long metadata, and a transaction over many partitions.
fn give_much_to_tell(broker: &Broker, client: &mut Client) {
    const WIDE: (&str, i32) = ("wide", 2_000);
    client.create_topic(WIDE.0, WIDE.1, 1).unwrap();
    let mut wire = Wire::connect(broker.core);
    for key_type in [0, 1] {
        let find = FindCoordinatorRequest {
            key: requests::TOPIC.into(),
            key_type,
            ..Default::default()
        };
        accepted(&mut wire, &find, 3, |answer| answer.error_code);
    }
    let offset = OffsetCommitRequestPartition {
        committed_metadata: Some("m".repeat(4_096).into()),
        ..Default::default()
    };
    let commit = OffsetCommitRequest {
        group_id: requests::TOPIC.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: requests::TOPIC.into(),
            partitions: vec![offset].into(),
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    accepted(&mut wire, &commit, 8, |answer| {
        let topic = answer.topics.iter().next().unwrap();
        topic.partitions.iter().next().unwrap().error_code
    });
    let init = InitProducerIdRequest {
        transactional_id: Some(requests::TOPIC.into()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let producer = Cell::new(0);
    accepted(&mut wire, &init, 4, |answer| {
        producer.set(answer.producer_id);
        answer.error_code
    });
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: requests::TOPIC.into(),
        v3_and_below_producer_id: producer.get(),
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: WIDE.0.into(),
            partitions: (0..WIDE.1).collect(),
        }]
        .into(),
        ..Default::default()
    };
    accepted(&mut wire, &add, 3, |answer| {
        let topic = answer.results_by_topic_v3_and_below.iter().next().unwrap();
        let partition = topic.results_by_partition.iter().next().unwrap();
        partition.partition_error_code
    });
}

#[test]
#[ignore = "slow"]
fn entries_cost_no_more_than_is_charged_for_them() {
    // Proves bounds for each served API and each array of its request. It sends the largest request
    // allowed and the largest that is answered, both made of the smallest entries. Memory grows by
    // at most the request's size plus 64 MiB, none of it stays, and no task runs for long without a
    // yield.
    let home = tempfile::tempdir().unwrap();
    let broker = start_with_state(home.path());
    let before = resident(broker.id());
    let mut costs = Vec::new();
    for (key, last) in served(&mut Wire::connect(broker.core)) {
        let requests = requests::requests(key, last);
        // Once for each API: all end at the same check.
        if let Some(request) = requests.first() {
            let cost = measured(&broker, request, request.entries_in(REQUEST_BYTES_MAX));
            assert!(cost.answer_bytes.is_none(), "{cost:?}");
            costs.push(cost);
        }
        for request in requests {
            let mut entries = ENTRIES_FIRST;
            loop {
                let cost = measured(&broker, &request, entries);
                let served = cost.answer_bytes.is_some();
                println!("{cost:?}");
                costs.push(cost);
                if served {
                    break;
                }
                entries = entries * 2 / 3;
                let cost = costs.last();
                // `CreateTopics` has three more in each, when they are nested. A subtopology has
                // eleven more, and a topology may have 1,024 of them.
                let is_topology = request.path == ["topology", "subtopologies"];
                let least = if is_topology { 2_048 } else { 5_000 };
                assert!(entries > least, "few entries are served: {cost:?}");
            }
        }
    }
    let stall_max = stall_max();
    for cost in &costs {
        let most = cost.frame_bytes as u64 + MEMORY_MAX;
        assert!(
            cost.grown_bytes <= most,
            "{cost:?} grew by more than {most}"
        );
        assert!(
            cost.stall <= stall_max,
            "{cost:?} ran for more than {stall_max:?}"
        );
    }
    let deadline = Instant::now() + PATIENCE;
    while resident(broker.id()) > before + MEMORY_MAX {
        assert!(
            Instant::now() < deadline,
            "{} MiB stay",
            (resident(broker.id()) - before) / MIB
        );
        // Memory of large requests goes back some seconds later.
        thread::sleep(Duration::from_millis(100));
    }
}
