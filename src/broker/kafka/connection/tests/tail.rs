//! A reader at the tail: what its fetches cost, and that what it keeps between them never outlasts
//! a change.

use streambus_broker_shard::testing::{absorb, on_a_core, place_on};
use streambus_metadata::tables::client_quotas::{ClientEntity, EntityName};
use streambus_metadata::tables::{AclExists, ClientQuota};
use streambus_metadata::{Change, PartitionPlace};
use streambus_proto::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::messages::FetchResponse;

use super::*;
use crate::Guard;

const ID: TopicId = TopicId([7; 16]);
const PARTITIONS: i32 = 8;
/// The first version with sessions and leader epochs that has no tagged fields in its header.
const VERSION: i16 = 11;
/// Much shorter than a fetch waits, and than watches are trusted.
const MOMENT: Duration = Duration::from_millis(5);

/// What a response says.
#[derive(Debug, Default, PartialEq)]
struct Fetched {
    /// The partitions with records.
    busy: Vec<i32>,
    errors: Vec<(i32, ErrorCode)>,
    is_throttled: bool,
}

/// A consumer with a fetch session and the right to read.
struct Tail {
    broker: Rc<Broker>,
    conn: Rc<Conn>,
    session: (i32, i32),
    /// The positions that the next request names.
    named: Vec<(i32, i64)>,
    /// Those of the broker for the last fetch, from its frame to the slices of its response.
    allocations: u64,
}

fn acl(permission: Permission) -> Change {
    let acl = Acl {
        resource_type: ResourceType::Topic,
        name: TOPIC.to_owned(),
        pattern: PatternType::Literal,
        principal: "User:*".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission,
    };
    Change::put(acl, AclExists)
}

async fn respond(broker: &Rc<Broker>, conn: &Rc<Conn>, frame: Buf) -> Slices {
    let mut charge = broker.in_flight.charge(0);
    match dispatch(broker, conn, frame, &mut charge).await.unwrap() {
        Answer::Later(later) | Answer::Fetched(later) => later.await.unwrap(),
        _ => panic!("it is refused"),
    }
}

fn without_length(frame: &[u8]) -> Buf {
    Buf::from(frame[LENGTH_BYTES..].to_vec())
}

async fn put(broker: Rc<Broker>, index: i32) {
    let conn = Rc::new(crate::testing::conn());
    let frame = without_length(&produce_to(index, -1, 1_000));
    respond(&broker, &conn, frame).await;
}

impl Tail {
    /// A consumer that has followed each partition for some records.
    async fn new(shard: Rc<Shard>) -> Tail {
        let created = Change::TopicCreated {
            name: TOPIC.to_owned(),
            id: ID,
            partitions: (0..PARTITIONS).map(|_| place_on(&[0])).collect(),
            configs: streambus_settings::layers::ConfigMap::new(),
        };
        absorb(&shard, created);
        absorb(&shard, acl(Permission::Allow));
        let config = Arc::<Config>::default();
        let guard = Guard::default();
        let mut conn = crate::testing::conn();
        let access = guard.access(&shard.rights, &config, &conn.principal, conn.peer);
        conn.restrict(access.unwrap());
        let limits = ConnectionLimits::new(1, 1);
        let mut tail = Tail {
            broker: Broker::new(shard, config, limits, guard, &RECORD_APIS),
            conn: Rc::new(conn),
            session: (0, 0),
            named: (0..PARTITIONS).map(|index| (index, 0)).collect(),
            allocations: 0,
        };
        for index in (0..PARTITIONS).chain(0..PARTITIONS) {
            assert_eq!(tail.follow(index).await.busy, [index]);
        }
        tail
    }

    /// A fetch that waits until a partition gets a record.
    async fn follow(&mut self, index: i32) -> Fetched {
        self.fetch_beside(put(Rc::clone(&self.broker), index)).await
    }

    /// A fetch that waits until a change of the metadata, and a record for partition 0 after it.
    async fn after(&mut self, change: Change) -> Fetched {
        let broker = Rc::clone(&self.broker);
        let event = async move {
            absorb(&broker.shard, change);
            put(broker, 0).await;
        };
        self.fetch_beside(event).await
    }

    async fn fetch_beside(&mut self, event: impl Future<Output = ()> + 'static) -> Fetched {
        let frame = without_length(&self.request());
        let event = spawn(async move {
            sleep(MOMENT).await;
            event.await;
        });
        let mut allocations = 0;
        let slices = {
            let mut response = pin!(respond(&self.broker, &self.conn, frame));
            let counted = poll_fn(|cx| {
                let mut polled = Poll::Pending;
                let poll = || polled = response.as_mut().poll(cx);
                allocations += allocation_counter::measure(poll).count_total;
                polled
            });
            counted.await
        };
        self.allocations = allocations;
        event.await;
        let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.to_vec()).collect();
        let mut reader = Reader::new(&bytes[LENGTH_BYTES + size_of::<i32>()..]);
        self.take(&FetchResponse::read(&mut reader, VERSION).unwrap())
    }

    fn request(&mut self) -> Vec<u8> {
        let named = self.named.drain(..).map(|(index, offset)| FetchPartition {
            partition: index,
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        });
        let topic = FetchTopic {
            topic: TOPIC.into(),
            partitions: named.collect(),
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        };
        encode(ApiKey::Fetch, &request, VERSION)
    }

    fn take(&mut self, response: &FetchResponse<'_>) -> Fetched {
        assert_eq!(response.error_code, 0);
        self.session = (response.session_id, self.session.1 + 1);
        let mut fetched = Fetched {
            is_throttled: response.throttle_time_ms > 0,
            ..Fetched::default()
        };
        for topic in &response.responses {
            for one in &topic.partitions {
                let index = one.partition_index;
                let code = ErrorCode::from_i16(one.error_code);
                if code != ErrorCode::None {
                    fetched.errors.push((index, code));
                } else if one.records.bytes().is_some_and(|it| !it.is_empty()) {
                    fetched.busy.push(index);
                    self.named.push((index, one.high_watermark));
                }
            }
        }
        fetched.errors.sort_by_key(|(index, _)| *index);
        fetched
    }
}

fn everywhere(code: ErrorCode) -> Fetched {
    Fetched {
        errors: (0..PARTITIONS).map(|index| (index, code)).collect(),
        ..Fetched::default()
    }
}

#[test]
fn a_fetch_at_the_tail_makes_few_allocations() {
    // Its topic's name, its partitions and its future; two for its wait; one for its batches; seven
    // for its response. The simulator's timers and the trees of waiters add the rest.
    const ALLOCATIONS_MAX: u64 = 16;
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        let mut counts = Vec::new();
        for index in (0..PARTITIONS).cycle().take(21) {
            assert_eq!(tail.follow(index).await.busy, [index]);
            counts.push(tail.allocations);
        }
        counts.sort_unstable();
        assert!(counts[counts.len() / 2] <= ALLOCATIONS_MAX, "{counts:?}");
    });
}

#[test]
fn a_reader_that_does_not_advance_gets_the_same_records_again() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        assert_eq!(tail.follow(2).await.busy, [2]);
        // The next request leaves the session's position as it is, and the one after goes back.
        for named in [vec![], vec![(2, 0)]] {
            tail.named = named;
            let began = now();
            assert_eq!(tail.fetch_beside(async {}).await.busy, [2]);
            assert!(began.elapsed() < 2 * MOMENT);
        }
        assert_eq!(tail.follow(2).await.busy, [2]);
    });
}

#[test]
fn a_record_that_comes_between_two_fetches_is_returned_at_once() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        assert_eq!(tail.follow(2).await.busy, [2]);
        put(Rc::clone(&tail.broker), 2).await;
        let began = now();
        assert_eq!(tail.fetch_beside(async {}).await.busy, [2]);
        assert!(began.elapsed() < 2 * MOMENT);
    });
}

#[test]
fn a_reader_at_the_tail_gets_no_record_after_it_has_lost_its_right() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        let denied = everywhere(ErrorCode::TopicAuthorizationFailed);
        assert_eq!(tail.after(acl(Permission::Deny)).await, denied);
        assert_eq!(tail.follow(1).await, denied);
    });
}

#[test]
fn a_reader_at_the_tail_pays_to_a_new_quota() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        let everybody = ClientEntity {
            user: EntityName::Absent,
            client_id: EntityName::Exact("test".to_owned()),
        };
        let bytes_out = Some(100_f64.to_bits());
        let quota = ClientQuota {
            values: [None, bytes_out, None, None],
        };
        assert_eq!(tail.after(Change::put(everybody, quota)).await.busy, [0]);
        assert!(tail.follow(1).await.is_throttled);
    });
}

#[test]
fn a_reader_at_the_tail_learns_at_once_that_a_quiet_partition_has_a_new_leader() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(Rc::clone(&shard)).await;
        let place = PartitionPlace {
            leader_epoch: LeaderEpoch(1),
            partition_epoch: 1,
            ..place_on(&[1, 0])
        };
        let moved = Change::PartitionChanged {
            id: ID,
            index: 3,
            place,
        };
        let began = now();
        let fetched = tail
            .fetch_beside(async move { absorb(&shard, moved) })
            .await;
        assert_eq!(fetched.errors, [(3, ErrorCode::NotLeaderOrFollower)]);
        assert!(began.elapsed() < 2 * MOMENT);
    });
}

#[test]
fn a_reader_at_the_tail_finds_new_partitions_and_loses_a_deleted_topic() {
    on_a_core(async |shard| {
        let mut tail = Tail::new(shard).await;
        let added = Change::PartitionsAdded {
            id: ID,
            first: PARTITIONS,
            partitions: vec![place_on(&[0])],
        };
        assert_eq!(tail.after(added).await.busy, [0]);
        tail.named.push((PARTITIONS, 0));
        assert_eq!(tail.follow(PARTITIONS).await.busy, [PARTITIONS]);
        let shard = Rc::clone(&tail.broker.shard);
        let deleted = async move { absorb(&shard, Change::TopicDeleted { id: ID }) };
        let mut errors = tail.fetch_beside(deleted).await.errors;
        assert_eq!(errors.pop().map(|(index, _)| index), Some(PARTITIONS));
        assert_eq!(
            errors,
            everywhere(ErrorCode::UnknownTopicOrPartition).errors
        );
    });
}

#[test]
fn the_watches_of_a_reader_that_has_gone_end() {
    on_a_core(async |shard| {
        let tail = Tail::new(Rc::clone(&shard)).await;
        // Also the partition that has just had a record.
        assert_eq!((tail.broker.watched.get(), shard.waiting()), (8, 8));
        sleep(Duration::from_secs(4)).await;
        assert_eq!((tail.broker.watched.get(), shard.waiting()), (0, 0));
    });
}
