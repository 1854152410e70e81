//! The bytes of what a leader and a follower tell each other.
//!
//! The first frame of whoever connects is a [`Hello`]. A follower then sends [`ReplicateAck`]s and
//! gets [`ReplicateRequest`]. Others send [`Request`]s and get answers, or read stored batches.

use streambus_metadata::codec::{Bytes, put_bytes, put_key, put_many, put_option, put_text};
use streambus_metadata::derived::Numbered;
use streambus_metadata::{NodeId, THIRD_VERSION};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchView, EndTransactionMarker};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::partition::{LogTail, Overlap};
use streambus_rules::transactions::{Asker, ProducerIdAndEpoch, TopicPartition};
use streambus_shards::Buf;

use streambus_broker_peers::{Frame, Frames};
use streambus_broker_shard::asks::MarkerPlace;
use streambus_broker_shard::remote::{Markers, ParticipationQuery, PartitionResults, Request};
use streambus_broker_shard::remote_asks::AnyRemoteAsk;
use streambus_broker_shard::replicas::{
    CommittedLog, Comparison, Content, FollowingNode, OFFSET_MAX, Positions, ReplicateAck,
    ReplicateRequest,
};

const HELLO: u8 = 0;
const COMPARE: u8 = 1;
const DURABLE: u8 = 2;
const BATCHES: u8 = 3;
const DIFFERS_IN_ALL: u8 = 4;
const DIFFERS_FROM: u8 = 5;
const NOT_LED: u8 = 6;
const TAKES_PART: u8 = 7;
const WRITE_MARKERS: u8 = 8;
const ANSWER: u8 = 9;
const HIGH_WATERMARKS: u8 = 10;
const READ: u8 = 11;
const STORED: u8 = 12;
const DERIVED_ASK: u8 = 13;
const DERIVED_ANSWER: u8 = 14;
/// [`COMPARE`] with what the follower vouches for. From cluster version 2 on.
const COMPARE_COMMITTED: u8 = 32;
/// [`BATCHES`] with what the whole ISR has. Only partitions with slack send it.
const BATCHES_WITH_SLACK: u8 = 33;
/// Only tiered partitions send it, so from cluster version 4 on.
const TIERED: u8 = 34;

/// Who connects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) cluster_id: String,
    pub(super) node: NodeId,
    pub(super) broker_epoch: u64,
}

impl Hello {
    pub(super) fn put(&self, frames: &mut Frames) {
        let mut head = Vec::new();
        put_text(&mut head, &self.cluster_id);
        head.extend_from_slice(&self.node.0.to_le_bytes());
        head.extend_from_slice(&self.broker_epoch.to_le_bytes());
        frames.push(HELLO, &head, &[]);
    }

    pub(super) fn take(frame: &Frame) -> Option<Hello> {
        let mut bytes = Bytes(&frame.body);
        let hello = Hello {
            cluster_id: bytes.text()?,
            node: bytes.node()?,
            broker_epoch: bytes.u64()?,
        };
        bytes.end().filter(|()| frame.kind == HELLO)?;
        Some(hello)
    }

    pub(super) fn follower(&self) -> FollowingNode {
        FollowingNode {
            node: self.node,
            broker_epoch: self.broker_epoch,
        }
    }
}

fn about(key: PartitionKey, leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut head = Vec::with_capacity(64);
    put_key(&mut head, key);
    head.extend_from_slice(&leader_epoch.0.to_le_bytes());
    head
}

fn take_about(bytes: &mut Bytes<'_>) -> Option<(PartitionKey, LeaderEpoch)> {
    Some((bytes.key()?, LeaderEpoch(bytes.i32()?)))
}

fn put_offset(out: &mut Vec<u8>, offset: Offset) {
    out.extend_from_slice(&offset.0.to_le_bytes());
}

/// An offset of a log. None is negative or near the end of its type.
fn take_offset(bytes: &mut Bytes<'_>) -> Option<Offset> {
    let offset = bytes.i64()?;
    (0..OFFSET_MAX).contains(&offset).then_some(Offset(offset))
}

fn put_tail(out: &mut Vec<u8>, tail: LogTail) {
    put_offset(out, tail.end);
    put_option(out, tail.epoch, |out, epoch| {
        out.extend_from_slice(&epoch.0.to_le_bytes());
    });
}

fn take_tail(bytes: &mut Bytes<'_>) -> Option<LogTail> {
    Some(LogTail {
        end: take_offset(bytes)?,
        epoch: bytes.option(|bytes| bytes.i32().map(LeaderEpoch))?,
    })
}

pub(super) fn put_ack(frames: &mut Frames, report: &ReplicateAck) {
    match *report {
        ReplicateAck::Compare(Comparison {
            key,
            leader_epoch,
            tail,
            committed,
        }) => {
            let mut head = about(key, leader_epoch);
            put_tail(&mut head, tail);
            let Some(committed) = committed else {
                return frames.push(COMPARE, &head, &[]);
            };
            put_offset(&mut head, committed.log_start);
            put_tail(&mut head, committed.tail);
            frames.push(COMPARE_COMMITTED, &head, &[]);
        }
        ReplicateAck::Durable(key, leader_epoch, (start, end)) => {
            let mut head = about(key, leader_epoch);
            put_offset(&mut head, end);
            put_offset(&mut head, start);
            frames.push(DURABLE, &head, &[]);
        }
    }
}

/// `None` if the frame is malformed.
pub(super) fn take_ack(frame: &Frame) -> Option<ReplicateAck> {
    let mut bytes = Bytes(&frame.body);
    let (key, leader_epoch) = take_about(&mut bytes)?;
    let report = match frame.kind {
        COMPARE | COMPARE_COMMITTED => ReplicateAck::Compare(Comparison {
            key,
            leader_epoch,
            tail: take_tail(&mut bytes)?,
            committed: match frame.kind {
                COMPARE => None,
                _ => Some(CommittedLog {
                    log_start: take_offset(&mut bytes)?,
                    tail: take_tail(&mut bytes)?,
                }),
            },
        }),
        DURABLE => {
            let end = take_offset(&mut bytes)?;
            ReplicateAck::Durable(key, leader_epoch, (take_offset(&mut bytes)?, end))
        }
        _ => return None,
    };
    bytes.end()?;
    Some(report)
}

pub(super) fn put_replicate(frames: &mut Frames, request: &ReplicateRequest, version: u8) {
    let mut head = about(request.key, request.leader_epoch);
    match &request.content {
        Content::Batches {
            from,
            positions,
            batches,
        } => {
            for offset in [*from, positions.high_watermark, positions.log_start] {
                put_offset(&mut head, offset);
            }
            head.push(u8::from(positions.all_are_in_sync));
            if let Some(held) = positions.held_by_all {
                put_offset(&mut head, held);
                frames.push_batches(BATCHES_WITH_SLACK, &head, batches);
            } else if version >= THIRD_VERSION {
                frames.push_batches(BATCHES, &head, batches);
            } else {
                frames.push(BATCHES, &head, batches);
            }
        }
        Content::Differs(Overlap::All) => unreachable!("equal logs get no answer"),
        Content::Differs(Overlap::Nothing(start)) => {
            put_offset(&mut head, *start);
            frames.push(DIFFERS_IN_ALL, &head, &[]);
        }
        Content::Differs(Overlap::Until { epoch, end }) => {
            head.extend_from_slice(&epoch.0.to_le_bytes());
            put_offset(&mut head, *end);
            frames.push(DIFFERS_FROM, &head, &[]);
        }
        Content::Tiered(start) => {
            put_offset(&mut head, *start);
            frames.push(TIERED, &head, &[]);
        }
        Content::NotLed => frames.push(NOT_LED, &head, &[]),
    }
}

/// `None` if the frame is malformed. The caller must verify the batches.
pub(super) fn take_replicate(frame: &Frame) -> Option<ReplicateRequest> {
    let mut bytes = Bytes(&frame.body);
    let (key, leader_epoch) = take_about(&mut bytes)?;
    let content = match frame.kind {
        BATCHES | BATCHES_WITH_SLACK => {
            let from = take_offset(&mut bytes)?;
            let positions = Positions {
                high_watermark: take_offset(&mut bytes)?,
                log_start: take_offset(&mut bytes)?,
                all_are_in_sync: bytes.bool()?,
                held_by_all: match frame.kind {
                    BATCHES => None,
                    _ => Some(take_offset(&mut bytes)?),
                },
            };
            let rest = frame.body.len() - bytes.0.len();
            bytes = Bytes(&[]);
            Content::Batches {
                from,
                positions,
                batches: vec![frame.body.slice(rest..frame.body.len())],
            }
        }
        DIFFERS_IN_ALL => Content::Differs(Overlap::Nothing(take_offset(&mut bytes)?)),
        DIFFERS_FROM => Content::Differs(Overlap::Until {
            epoch: LeaderEpoch(bytes.i32()?),
            end: take_offset(&mut bytes)?,
        }),
        TIERED => Content::Tiered(take_offset(&mut bytes)?),
        NOT_LED => Content::NotLed,
        _ => return None,
    };
    bytes.end()?;
    Some(ReplicateRequest {
        key,
        leader_epoch,
        content,
    })
}

/// Asks for the batches that a replica has from an offset on.
pub(super) fn put_read(frames: &mut Frames, key: PartitionKey, from: Offset) {
    let mut head = Vec::new();
    put_key(&mut head, key);
    put_offset(&mut head, from);
    frames.push(READ, &head, &[]);
}

/// `None` if the frame is not from [`put_read`].
pub(super) fn take_read(frame: &Frame) -> Option<(PartitionKey, Offset)> {
    let mut bytes = (frame.kind == READ).then(|| Bytes(&frame.body))?;
    let read = (bytes.key()?, take_offset(&mut bytes)?);
    bytes.end().map(|()| read)
}

/// Answers [`put_read`].
pub(super) fn put_stored(frames: &mut Frames, batches: &[Buf]) {
    frames.push(STORED, &[], batches);
}

/// `None` if the frame is not from [`put_stored`].
pub(super) fn take_stored(frame: Frame) -> Option<Buf> {
    (frame.kind == STORED).then_some(frame.body)
}

/// The requests of clients that lead to [`ParticipationQuery`], by their numbers in the frame.
const ASKERS: [fn(i16) -> Asker; 2] = [Asker::Produce, Asker::TxnOffsetCommit];

pub(super) fn put_request(frames: &mut Frames, number: u64, request: &Request) {
    let mut head = number.to_le_bytes().to_vec();
    match request {
        Request::ParticipationQuery(ParticipationQuery {
            transactional_id,
            producer,
            partition,
            asker,
        }) => {
            put_text(&mut head, transactional_id);
            head.extend_from_slice(&producer.id.0.to_le_bytes());
            head.extend_from_slice(&producer.epoch.0.to_le_bytes());
            put_text(&mut head, &partition.topic);
            head.extend_from_slice(&partition.index.to_le_bytes());
            let (kind, version) = match asker {
                Asker::TxnOffsetCommit(version) => (1, version),
                Asker::Produce(version) => (0, version),
                other => unreachable!("{other:?} goes to the coordinator itself"),
            };
            head.push(kind);
            head.extend_from_slice(&version.to_le_bytes());
            frames.push(TAKES_PART, &head, &[]);
        }
        Request::WriteMarkers(Markers {
            end,
            epoch_is_new,
            places,
        }) => {
            let marker = &end.marker;
            let batch = marker.to_batch(end.producer_id, end.producer_epoch, end.timestamp_ms);
            put_bytes(&mut head, &batch);
            head.push(u8::from(*epoch_is_new));
            put_many(&mut head, places.iter(), |out, place| {
                put_key(out, place.key);
                put_option(out, place.leader_epoch, |out, epoch| {
                    out.extend_from_slice(&epoch.0.to_le_bytes());
                });
            });
            frames.push(WRITE_MARKERS, &head, &[]);
        }
        Request::HighWatermarks(keys) => {
            put_many(&mut head, keys.iter(), |out, key| put_key(out, *key));
            frames.push(HIGH_WATERMARKS, &head, &[]);
        }
    }
}

/// A request with its number. `None` if the frame is not one, or is malformed.
pub(super) fn take_request(frame: &Frame) -> Option<(u64, Request)> {
    let mut bytes = Bytes(&frame.body);
    let number = bytes.u64()?;
    let request = match frame.kind {
        TAKES_PART => Request::ParticipationQuery(ParticipationQuery {
            transactional_id: bytes.text()?.into(),
            producer: ProducerIdAndEpoch {
                id: ProducerId(bytes.i64()?),
                epoch: ProducerEpoch(bytes.i16()?),
            },
            partition: TopicPartition {
                topic: bytes.text()?.into(),
                index: bytes.i32()?,
            },
            asker: ASKERS.get(usize::from(bytes.u8()?))?(bytes.i16()?),
        }),
        HIGH_WATERMARKS => Request::HighWatermarks(bytes.many(Bytes::key)?),
        WRITE_MARKERS => {
            let batch = BatchView::whole(bytes.bytes()?).ok()?;
            Request::WriteMarkers(Markers {
                end: TransactionEnd {
                    producer_id: batch.producer_id()?,
                    producer_epoch: batch.producer_epoch(),
                    marker: EndTransactionMarker::of_batch(&batch).ok()??,
                    timestamp_ms: batch.max_timestamp(),
                },
                epoch_is_new: bytes.bool()?,
                places: bytes.many(take_place)?,
            })
        }
        _ => return None,
    };
    bytes.end()?;
    Some((number, request))
}

fn take_place(bytes: &mut Bytes<'_>) -> Option<MarkerPlace> {
    Some(MarkerPlace {
        key: bytes.key()?,
        leader_epoch: bytes.option(|bytes| bytes.i32().map(LeaderEpoch))?,
    })
}

pub(super) fn put_answer(frames: &mut Frames, number: u64, results: &PartitionResults) {
    let mut head = number.to_le_bytes().to_vec();
    put_many(&mut head, results.iter(), |out, result| {
        let code = i16::from(result.err().unwrap_or_default());
        out.extend_from_slice(&code.to_le_bytes());
        if let Ok(offset) = result {
            put_option(out, *offset, put_offset);
        }
    });
    frames.push(ANSWER, &head, &[]);
}

/// An answer with the number of its request. `None` if the frame is malformed.
pub(super) fn take_answer(frame: &Frame) -> Option<(u64, PartitionResults)> {
    let mut bytes = Bytes(&frame.body);
    let number = bytes.u64()?;
    let results = bytes.many(|bytes| {
        Some(match ErrorCode::from_i16(bytes.i16()?) {
            ErrorCode::None => Ok(bytes.option(take_offset)?),
            code => Err(code),
        })
    })?;
    bytes.end().filter(|()| frame.kind == ANSWER)?;
    Some((number, results))
}

pub(super) fn put_derived_ask(frames: &mut Frames, number: u64, ask: &AnyRemoteAsk) {
    let mut head = number.to_le_bytes().to_vec();
    ask.encode(&mut head);
    frames.push(DERIVED_ASK, &head, &[]);
}

/// An ask with its number. `None` if the frame is not one, or is malformed.
pub(super) fn take_derived_ask(frame: &Frame) -> Option<(u64, AnyRemoteAsk)> {
    let (number, ask) = numbered(frame, DERIVED_ASK)?;
    AnyRemoteAsk::take(&mut Bytes(&ask)).map(|ask| (number, ask))
}

pub(super) fn put_derived_answer(frames: &mut Frames, number: u64, answer: &[u8]) {
    let head = [&number.to_le_bytes(), answer].concat();
    frames.push(DERIVED_ANSWER, &head, &[]);
}

/// `None` if the frame is not from [`put_derived_answer`].
pub(super) fn take_derived_answer(frame: &Frame) -> Option<(u64, Buf)> {
    numbered(frame, DERIVED_ANSWER)
}

fn numbered(frame: &Frame, kind: u8) -> Option<(u64, Buf)> {
    let number = (frame.kind == kind).then(|| Bytes(&frame.body))?.u64()?;
    Some((number, frame.body.slice(size_of::<u64>()..frame.body.len())))
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::{assert_golden_lines, golden_line};
    use streambus_proto::ids::TopicId;
    use streambus_proto::records::{ControlKind, Decision};
    use streambus_shards::{Buf, run_alone};

    use super::*;
    use streambus_broker_peers::FrameReader;
    use streambus_broker_peers::testing::peer;
    use streambus_broker_shard::remote_asks::CountPartitions;

    const KEY: PartitionKey = PartitionKey {
        topic: TopicId([7; 16]),
        index: 3,
    };

    /// The frames as they arrive over a socket.
    fn arrived(frames: Frames, count: usize) -> Vec<Frame> {
        let (sender, came) = std::sync::mpsc::channel();
        let sent = async move {
            let listener = streambus_shards::Listener::bind(([127, 0, 0, 1], 0).into(), false);
            let listener = listener.unwrap();
            let address = listener.local_addr().unwrap();
            let sending = streambus_shards::spawn(async move {
                let stream = streambus_shards::Stream::connect(address).await.unwrap();
                frames.send(&peer(stream)).await.unwrap();
            });
            let mut reader = FrameReader::new(peer(listener.accept().await.unwrap()));
            for _ in 0..count {
                sender.send(reader.next().await.unwrap()).unwrap();
            }
            sending.await;
        };
        run_alone(sent).unwrap();
        came.iter().collect()
    }

    fn reports() -> Vec<ReplicateAck> {
        let question = |epoch, committed| {
            ReplicateAck::Compare(Comparison {
                key: KEY,
                leader_epoch: LeaderEpoch(5),
                tail: LogTail {
                    end: Offset(9),
                    epoch,
                },
                committed,
            })
        };
        let durable = ReplicateAck::Durable(KEY, LeaderEpoch(5), (Offset(2), Offset(11)));
        let epoch = Some(LeaderEpoch(4));
        let committed = CommittedLog {
            log_start: Offset(2),
            tail: LogTail {
                end: Offset(8),
                epoch: Some(LeaderEpoch(3)),
            },
        };
        let vouching = question(epoch, Some(committed));
        vec![
            question(epoch, None),
            vouching,
            question(None, None),
            durable,
        ]
    }

    #[test]
    fn comparisons_keep_their_bytes() {
        let mut frames = Frames::default();
        for report in &reports()[..2] {
            put_ack(&mut frames, report);
        }
        let released = [
            &[7; 16][..],
            b"\x03\0\0\0\x05\0\0\0\x09\0\0\0\0\0\0\0\x01\x04\0\0\0",
        ]
        .concat();
        let more = b"\x02\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x01\x03\0\0\0";
        let found = arrived(frames, 2).into_iter();
        let found: Vec<_> = found.map(|one| (one.kind, one.body.to_vec())).collect();
        assert_eq!(
            found,
            [(1, released.clone()), (32, [&released, &more[..]].concat())]
        );
    }

    fn requests() -> Vec<Request> {
        let producer = ProducerIdAndEpoch {
            id: ProducerId(1 << 40),
            epoch: ProducerEpoch(3),
        };
        let takes_part = |asker| {
            Request::ParticipationQuery(ParticipationQuery {
                transactional_id: "id".into(),
                producer,
                partition: TopicPartition {
                    topic: "t".into(),
                    index: 2,
                },
                asker,
            })
        };
        let place = |leader_epoch| MarkerPlace {
            key: KEY,
            leader_epoch,
        };
        let markers = Request::WriteMarkers(Markers {
            end: TransactionEnd {
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                marker: EndTransactionMarker {
                    kind: ControlKind::Commit,
                    coordinator_epoch: 8,
                    decision: Some(Decision {
                        epoch: LeaderEpoch(8),
                        offset: Offset(77),
                    }),
                },
                timestamp_ms: 1_700_000_000_000,
            },
            epoch_is_new: true,
            places: vec![place(None), place(Some(LeaderEpoch(2)))],
        });
        let askers = [Asker::Produce(12), Asker::TxnOffsetCommit(3)];
        askers
            .map(takes_part)
            .into_iter()
            .chain([markers, Request::HighWatermarks(vec![KEY])])
            .collect()
    }

    #[test]
    fn frames_arrive_as_they_were_sent() {
        // Proves the round trip of everything that nodes tell each other about partitions.
        let (reports, requests) = (reports(), requests());
        let mut frames = Frames::default();
        for report in &reports {
            put_ack(&mut frames, report);
        }
        for (number, request) in (0..).zip(&requests) {
            put_request(&mut frames, number, request);
        }
        let results = vec![
            Ok(None),
            Ok(Some(Offset(7))),
            Err(ErrorCode::NotLeaderOrFollower),
        ];
        put_answer(&mut frames, 6, &results);
        let content = Content::Batches {
            from: Offset(1),
            positions: Positions::default(),
            batches: vec![Buf::from(vec![1, 2]), Buf::from(vec![3])],
        };
        put_replicate(
            &mut frames,
            &ReplicateRequest {
                key: KEY,
                leader_epoch: LeaderEpoch(5),
                content,
            },
            THIRD_VERSION,
        );
        let arrived = arrived(frames, reports.len() + requests.len() + 2);
        let mut next = arrived.iter();
        for report in reports {
            assert_eq!(take_ack(next.next().unwrap()), Some(report));
        }
        for (number, request) in (0..).zip(requests) {
            assert_eq!(take_request(next.next().unwrap()), Some((number, request)));
        }
        assert_eq!(take_answer(next.next().unwrap()), Some((6, results)));
        let request = take_replicate(next.next().unwrap()).unwrap();
        let Content::Batches { from, batches, .. } = request.content else {
            panic!("{request:?}");
        };
        assert_eq!(
            (request.key, from, &*batches[0]),
            (KEY, Offset(1), &[1, 2, 3][..])
        );
    }

    #[test]
    fn golden_frames_of_cores() {
        // A line has the frame's kind, and then its body.
        let (mut frames, mut names) = (Frames::default(), vec!["Hello".to_owned()]);
        let hello = Hello {
            cluster_id: "c".to_owned(),
            node: NodeId(1),
            broker_epoch: 2,
        };
        hello.put(&mut frames);
        for ack in reports() {
            put_ack(&mut frames, &ack);
            names.push(format!("{ack:?}"));
        }
        for request in requests() {
            put_request(&mut frames, 1, &request);
            names.push(format!("{request:?}"));
        }
        let batches = Content::Batches {
            from: Offset(1),
            positions: Positions {
                high_watermark: Offset(2),
                log_start: Offset(3),
                all_are_in_sync: true,
                held_by_all: None,
            },
            batches: vec![Buf::from(vec![4])],
        };
        let (epoch, end) = (LeaderEpoch(4), Offset(6));
        let overlaps = [Overlap::Nothing(Offset(7)), Overlap::Until { epoch, end }];
        for content in overlaps.map(Content::Differs).into_iter().chain([
            batches,
            Content::NotLed,
            Content::Tiered(Offset(7)),
        ]) {
            names.push(format!("{content:?}"));
            let request = ReplicateRequest {
                key: KEY,
                leader_epoch: LeaderEpoch(5),
                content,
            };
            put_replicate(&mut frames, &request, streambus_metadata::SECOND_VERSION);
        }
        let results = vec![Ok(None), Ok(Some(end)), Err(ErrorCode::NotLeaderOrFollower)];
        put_answer(&mut frames, 1, &results);
        put_read(&mut frames, KEY, end);
        put_stored(&mut frames, &[Buf::from(vec![4])]);
        put_derived_ask(&mut frames, 1, &CountPartitions(KEY.topic).into());
        put_derived_answer(&mut frames, 1, &[4]);
        names
            .extend(["Answer", "Read", "Stored", "DerivedAsk", "DerivedAnswer"].map(str::to_owned));
        let arrived = arrived(frames, names.len());
        let line = |(name, frame): (&String, Frame)| {
            golden_line(name, &[&[frame.kind], &*frame.body].concat())
        };
        let golden = include_str!("../golden/cores.txt");
        assert_golden_lines(names.iter().zip(arrived).map(line), golden);
    }

    #[test]
    fn golden_frame_of_batches_with_slack() {
        let positions = Positions {
            high_watermark: Offset(2),
            log_start: Offset(3),
            all_are_in_sync: true,
            held_by_all: Some(Offset(6)),
        };
        let (from, batches, mut frames) = (Offset(1), Vec::new(), Frames::default());
        let request = ReplicateRequest {
            key: KEY,
            leader_epoch: LeaderEpoch(5),
            content: Content::Batches {
                from,
                positions,
                batches,
            },
        };
        put_replicate(&mut frames, &request, streambus_metadata::FOURTH_VERSION);
        let frame = arrived(frames, 1).remove(0);
        assert_eq!(
            golden_line(&"Slack", &[&[frame.kind], &*frame.body].concat()),
            "Slack 2107070707070707070707070707070707030000000500000001000000000000000200000000000000\
             0300000000000000010600000000000000"
        );
        let content = take_replicate(&frame).unwrap().content;
        assert!(matches!(content, Content::Batches { positions: read, .. } if read == positions));
    }

    #[test]
    fn no_frame_is_too_much_for_the_decoders() {
        // Proves that damaged frames are refused and never cause a panic.
        let mut frames = Frames::default();
        let count = reports().len() + requests().len();
        for report in reports() {
            put_ack(&mut frames, &report);
        }
        for request in requests() {
            put_request(&mut frames, 1, &request);
        }
        let samples = arrived(frames, count).into_iter().map(|frame| {
            let mut bytes = frame.body.to_vec();
            bytes.push(frame.kind);
            bytes
        });
        let samples: Vec<Vec<u8>> = samples.collect();
        streambus_shards::sim::mutated(&samples, |bytes| {
            let Some((kind, body)) = bytes.split_last() else {
                return;
            };
            let frame = Frame {
                kind: *kind,
                body: Buf::from(body.to_vec()),
            };
            let _ = (
                take_ack(&frame),
                take_replicate(&frame),
                take_request(&frame),
            );
            let _ = (take_answer(&frame), Hello::take(&frame));
            let _ = (take_derived_ask(&frame), take_derived_answer(&frame));
        });
    }
}
