//! The bytes of what a leader and a follower tell each other.
//!
//! A follower sends [`ReplicateAck`]s and gets [`ReplicateRequest`]s. A node with damage reads
//! stored batches. The other kinds of frames are in [`streambus_broker_remote::wire`].

use streambus_broker_peers::{Frame, Frames};
use streambus_broker_remote::wire::{put_offset, take_offset};
use streambus_broker_shard::replicas::{
    CommittedLog, Comparison, Content, Positions, ReplicateAck, ReplicateRequest,
};
use streambus_metadata::codec::{Bytes, put_key, put_option};
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::{LogTail, Overlap};
use streambus_shards::Buf;

const COMPARE: u8 = 1;
const DURABLE: u8 = 2;
const BATCHES: u8 = 3;
const DIFFERS_IN_ALL: u8 = 4;
const DIFFERS_FROM: u8 = 5;
const NOT_LED: u8 = 6;
const READ: u8 = 11;
const STORED: u8 = 12;
/// [`COMPARE`] with what the follower vouches for.
const COMPARE_COMMITTED: u8 = 32;
/// [`BATCHES`] with what the whole ISR has. Only partitions with slack send it.
const BATCHES_WITH_SLACK: u8 = 33;
/// Only tiered partitions send it.
const TIERED: u8 = 34;

fn about(key: PartitionKey, leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut head = Vec::with_capacity(64);
    put_key(&mut head, key);
    head.extend_from_slice(&leader_epoch.0.to_le_bytes());
    head
}

fn take_about(bytes: &mut Bytes<'_>) -> Option<(PartitionKey, LeaderEpoch)> {
    Some((bytes.key()?, LeaderEpoch(bytes.i32()?)))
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

pub(super) fn put_replicate(frames: &mut Frames, request: &ReplicateRequest) {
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
            } else {
                frames.push_batches(BATCHES, &head, batches);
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

#[cfg(test)]
mod tests {
    use streambus_broker_peers::testing::arrived;
    use streambus_metadata::derived::{assert_golden_lines, golden_line};
    use streambus_proto::ids::TopicId;

    use super::*;

    const KEY: PartitionKey = PartitionKey {
        topic: TopicId([7; 16]),
        index: 3,
    };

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

    #[test]
    fn frames_arrive_as_they_were_sent() {
        // Proves the round trip of everything that nodes tell each other about partitions.
        let reports = reports();
        let mut frames = Frames::default();
        for report in &reports {
            put_ack(&mut frames, report);
        }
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
        );
        let arrived = arrived(frames, reports.len() + 1);
        let mut next = arrived.iter();
        for report in reports {
            assert_eq!(take_ack(next.next().unwrap()), Some(report));
        }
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
        let mut frames = Frames::default();
        let mut names = Vec::new();
        for ack in reports() {
            put_ack(&mut frames, &ack);
            names.push(format!("{ack:?}"));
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
        let epoch = LeaderEpoch(4);
        let end = Offset(6);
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
            put_replicate(&mut frames, &request);
        }
        put_read(&mut frames, KEY, end);
        put_stored(&mut frames, &[Buf::from(vec![4])]);
        names.extend(["Read", "Stored"].map(str::to_owned));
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
        let from = Offset(1);
        let batches = Vec::new();
        let mut frames = Frames::default();
        let request = ReplicateRequest {
            key: KEY,
            leader_epoch: LeaderEpoch(5),
            content: Content::Batches {
                from,
                positions,
                batches,
            },
        };
        put_replicate(&mut frames, &request);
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
        let count = reports().len();
        for report in reports() {
            put_ack(&mut frames, &report);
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
            let _ = (take_ack(&frame), take_replicate(&frame));
        });
    }
}
