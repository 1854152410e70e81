//! The records of a shuffle topic. They have no key. The value is a version, a kind and a side,
//! and then a row, a watermark, or the kinds of a join's keys.

use super::key_kinds::KeyTag;
use crate::values::codec::{self, Reader};
use crate::values::time::ExactTime;

const VERSION: u8 = 1;
const MARK: u8 = 0;
const ROW: u8 = 1;
const DELETION: u8 = 2;
/// As `ROW` and `DELETION`, with nanoseconds behind the time. They need plan version 2.
const EXACT_ROW: u8 = 3;
const EXACT_DELETION: u8 = 4;
/// Added to the kind of a row that begins with tags. Alone, only tags follow. From plan version 2.
const TAGGED: u8 = 0x80;
/// The watermark of a partition that has had no event time.
pub(super) const UNKNOWN: i64 = i64::MIN;

/// A sender's promise that no row before `watermark` follows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Mark {
    pub(super) partition: u32,
    /// How many senders the side has.
    pub(super) partitions: u32,
    pub(super) watermark: i64,
    /// An idle sender does not hold the others back.
    pub(super) is_idle: bool,
    /// Where an idle sender has stopped, from plan version 2 on: the next offset of its partition,
    /// or the sum of those of all partitions that it gets its time from.
    pub(super) position: Option<i64>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Parcel<'a> {
    pub(super) side: usize,
    pub(super) time: i64,
    /// What the time has beyond its microseconds.
    pub(super) nanos: u16,
    pub(super) key: &'a [u8],
    pub(super) tags: &'a [KeyTag],
    /// The columns, or partial aggregates.
    pub(super) payload: &'a [u8],
    /// A tombstone of a table.
    pub(super) is_deletion: bool,
}

pub(super) enum Message<'a> {
    /// With its side.
    Mark(usize, Mark),
    /// The kinds of keys that a side of a join will send.
    Tags(usize, &'a [KeyTag]),
    Parcel(Parcel<'a>),
}

impl Parcel<'_> {
    pub(super) fn exact_time(&self) -> ExactTime {
        ExactTime {
            micros: self.time,
            nanos: self.nanos,
        }
    }
}

impl Mark {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        codec::put_count(self.partition.into(), out);
        codec::put_count(self.partitions.into(), out);
        codec::put_int(self.watermark, out);
        match self.position {
            Some(position) => {
                out.push(2);
                codec::put_int(position, out);
            }
            None => out.push(self.is_idle.into()),
        }
    }

    pub(super) fn take(reader: &mut Reader<'_>) -> Option<Mark> {
        let mark = Mark {
            partition: reader.count()?.try_into().ok()?,
            partitions: reader.count()?.try_into().ok()?,
            watermark: reader.int()?,
            is_idle: *reader.0.first()? > 0,
            position: match reader.byte()? {
                0 | 1 => None,
                2 => Some(reader.int()?),
                _ => return None,
            },
        };
        (mark.partition < mark.partitions).then_some(mark)
    }
}

impl<'a> Message<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        match self {
            Message::Mark(side, mark) => {
                out.extend([VERSION, MARK, u8::from(*side == 1)]);
                mark.put(out);
            }
            Message::Tags(side, tags) => {
                out.extend([VERSION, TAGGED, u8::from(*side == 1)]);
                codec::put_bytes(tags.as_flattened(), out);
            }
            Message::Parcel(parcel) => {
                let kind = match (parcel.is_deletion, parcel.nanos) {
                    (false, 0) => ROW,
                    (true, 0) => DELETION,
                    (false, _) => EXACT_ROW,
                    (true, _) => EXACT_DELETION,
                };
                out.extend([VERSION, kind, u8::from(parcel.side == 1)]);
                if !parcel.tags.is_empty() {
                    out[1] |= TAGGED;
                    codec::put_bytes(parcel.tags.as_flattened(), out);
                }
                codec::put_int(parcel.time, out);
                if parcel.nanos > 0 {
                    codec::put_count(parcel.nanos.into(), out);
                }
                codec::put_bytes(parcel.key, out);
                out.extend_from_slice(parcel.payload);
            }
        }
    }

    pub(super) fn decode(bytes: &'a [u8], sides: usize) -> Option<Message<'a>> {
        let mut reader = Reader(bytes);
        let [version, kind, side] = reader.array()?;
        let side = usize::from(side);
        let is_tagged = kind & TAGGED != 0;
        let kind = kind & !TAGGED;
        let tags = if is_tagged {
            reader.bytes()?.as_chunks().0
        } else {
            &[]
        };
        match kind {
            _ if version != VERSION || side >= sides => None,
            MARK if is_tagged => Some(Message::Tags(side, tags)),
            MARK => Some(Message::Mark(side, Mark::take(&mut reader)?)),
            ROW..=EXACT_DELETION => {
                let ExactTime {
                    micros: time,
                    nanos,
                } = if kind < EXACT_ROW {
                    ExactTime::of_micros(reader.time()?)
                } else {
                    reader.exact_time()?
                };
                Some(Message::Parcel(Parcel {
                    side,
                    time,
                    nanos,
                    key: reader.bytes()?,
                    tags,
                    payload: reader.0,
                    is_deletion: matches!(kind, DELETION | EXACT_DELETION),
                }))
            }
            _ => None,
        }
    }
}

/// FNV-1a with a final mix. State stays in its partition, so this function never changes.
pub(super) fn partition_of(key: &[u8], window: i64, partitions: u32) -> u32 {
    let bytes = key.iter().copied().chain(window.to_le_bytes());
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let mixed = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    u32::try_from((mixed * u64::from(partitions)) >> 32).unwrap_or(0)
}
