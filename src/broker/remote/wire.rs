//! The bytes of requests between cores, and of their answers.
//!
//! The first frame of whoever connects is a [`Hello`]. The kinds that are missing here are those of
//! replication, which uses the same connections.

use streambus_broker_peers::{Frame, Frames};
use streambus_broker_shard::asks::MarkerPlace;
use streambus_broker_shard::remote::{Markers, ParticipationQuery, PartitionResults, Request};
use streambus_broker_shard::remote_asks::AnyRemoteAsk;
use streambus_broker_shard::replicas::{FollowingNode, OFFSET_MAX};
use streambus_metadata::NodeId;
use streambus_metadata::codec::{Bytes, put_bytes, put_key, put_many, put_option, put_text};
use streambus_metadata::derived::Numbered;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchView, EndTransactionMarker};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::{Asker, ProducerIdAndEpoch, TopicPartition};
use streambus_shards::Buf;

const HELLO: u8 = 0;
const TAKES_PART: u8 = 7;
const WRITE_MARKERS: u8 = 8;
const ANSWER: u8 = 9;
const HIGH_WATERMARKS: u8 = 10;
const DERIVED_ASK: u8 = 13;
const DERIVED_ANSWER: u8 = 14;

/// Who connects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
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

    /// The node, if it copies partitions.
    pub fn follower(&self) -> FollowingNode {
        FollowingNode {
            node: self.node,
            broker_epoch: self.broker_epoch,
        }
    }
}

/// Appends an offset of a log.
#[inline]
pub fn put_offset(out: &mut Vec<u8>, offset: Offset) {
    out.extend_from_slice(&offset.0.to_le_bytes());
}

/// An offset of a log. None is negative or near the end of its type.
#[inline]
pub fn take_offset(bytes: &mut Bytes<'_>) -> Option<Offset> {
    let offset = bytes.i64()?;
    (0..OFFSET_MAX).contains(&offset).then_some(Offset(offset))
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
    use streambus_broker_peers::testing::arrived;
    use streambus_broker_shard::remote_asks::CountPartitions;
    use streambus_metadata::derived::{assert_golden_lines, golden_line};
    use streambus_proto::ids::TopicId;
    use streambus_proto::partition::PartitionKey;
    use streambus_proto::records::{ControlKind, Decision};

    use super::*;

    const KEY: PartitionKey = PartitionKey {
        topic: TopicId([7; 16]),
        index: 3,
    };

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

    fn results() -> PartitionResults {
        let refused = Err(ErrorCode::NotLeaderOrFollower);
        vec![Ok(None), Ok(Some(Offset(6))), refused]
    }

    /// One frame of each kind, with its name in the golden file. Each has the number 1.
    fn samples() -> Vec<(String, Frame)> {
        let mut frames = Frames::default();
        let mut names = Vec::new();
        for request in requests() {
            put_request(&mut frames, 1, &request);
            names.push(format!("{request:?}"));
        }
        put_answer(&mut frames, 1, &results());
        put_derived_ask(&mut frames, 1, &CountPartitions(KEY.topic).into());
        put_derived_answer(&mut frames, 1, &[4]);
        let hello = Hello {
            cluster_id: "c".to_owned(),
            node: NodeId(1),
            broker_epoch: 2,
        };
        hello.put(&mut frames);
        names.extend(["Answer", "DerivedAsk", "DerivedAnswer", "Hello"].map(str::to_owned));
        let arrived = arrived(frames, names.len());
        names.into_iter().zip(arrived).collect()
    }

    #[test]
    fn frames_arrive_as_they_were_sent() {
        let mut frames = samples().into_iter().map(|(_, frame)| frame);
        for request in requests() {
            assert_eq!(take_request(&frames.next().unwrap()), Some((1, request)));
        }
        assert_eq!(take_answer(&frames.next().unwrap()), Some((1, results())));
    }

    #[test]
    fn golden_frames_of_requests() {
        let lines = samples().into_iter();
        let lines =
            lines.map(|(name, frame)| golden_line(&name, &[&[frame.kind], &*frame.body].concat()));
        assert_golden_lines(lines, include_str!("../golden/asks.txt"));
    }

    #[test]
    fn no_frame_is_too_much_for_the_decoders() {
        let samples = samples().into_iter();
        let samples = samples.map(|(_, frame)| [&*frame.body, &[frame.kind]].concat());
        let samples: Vec<Vec<u8>> = samples.collect();
        streambus_shards::sim::mutated(&samples, |bytes| {
            let Some((kind, body)) = bytes.split_last() else {
                return;
            };
            let frame = Frame {
                kind: *kind,
                body: Buf::from(body.to_vec()),
            };
            let _ = (take_request(&frame), take_answer(&frame));
            let _ = (take_derived_ask(&frame), take_derived_answer(&frame));
            let _ = Hello::take(&frame);
        });
    }
}
