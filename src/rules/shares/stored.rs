//! What a coordinator keeps of a share group in one partition. The first byte is the format.
//!
//! | Format | Cluster version | Then |
//! |---|---|---|
//! | 0 | 3 | the rest of a [`ShareProgress`] |
//! | 1 | 4 | the earliest end of a delay, the number of delays, each delay, and a whole progress |
//! | 2 | 4 | the leader epoch of a deferred start |
//!
//! A delay is its distance from the last one, its length, and its end after the earliest. Each
//! number is two unsigned varints, the upper half first. Backups and mirrors get only format 0.

use std::ops::Range;

use streambus_proto::ids::LeaderEpoch;
use streambus_proto::share::{ShareProgress, UNFINISHED_MAX};
use streambus_proto::wire::{Reader, Writer};

const WITH_DELAYS: u8 = 1;
const DEFERRED: u8 = 2;

/// Offsets, and when they may be delivered again, in milliseconds since 1970.
pub type StoredDelay = (Range<i64>, i64);

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredProgress {
    /// The group has no start here.
    Unbegun,
    /// No leader could say where the group begins. All records from this epoch on are new to it.
    Deferred(LeaderEpoch),
    /// With the delays that still run, ascending. If they are unknown, each begins again.
    Begun(ShareProgress, Option<Vec<StoredDelay>>),
}

impl StoredProgress {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        match self {
            StoredProgress::Unbegun => {}
            StoredProgress::Deferred(epoch) => {
                writer.raw(&[DEFERRED]);
                put(&mut writer, epoch.0.into());
            }
            StoredProgress::Begun(progress, None) => return progress.encode(),
            StoredProgress::Begun(progress, Some(delays)) => {
                let earliest = delays.iter().map(|(_, end)| *end).min().unwrap_or(0);
                writer.raw(&[WITH_DELAYS]);
                put(&mut writer, earliest);
                put(&mut writer, (delays.len() as u64).cast_signed());
                let mut last = 0;
                for (offsets, end) in delays {
                    put(&mut writer, offsets.start - last);
                    put(&mut writer, offsets.end - offsets.start);
                    put(&mut writer, end - earliest);
                    last = offsets.end;
                }
                writer.raw(&progress.encode());
            }
        }
        writer.into_parts().0
    }

    /// `None` if the bytes are damaged, or have a later format.
    pub fn decode(bytes: &[u8]) -> Option<StoredProgress> {
        let Some((format, rest)) = bytes.split_first() else {
            return Some(StoredProgress::Unbegun);
        };
        let reader = &mut Reader::new(rest);
        match *format {
            DEFERRED => {
                let epoch = LeaderEpoch(take(reader)?.try_into().ok()?);
                reader.finish().ok()?;
                Some(StoredProgress::Deferred(epoch))
            }
            WITH_DELAYS => {
                let earliest = take(reader)?;
                let mut delays = Vec::new();
                let mut last = 0_i64;
                for _ in 0..take(reader).filter(|count| *count <= UNFINISHED_MAX)? {
                    let start = last.checked_add(take(reader)?)?;
                    last = start.checked_add(take(reader)?)?;
                    delays.push((start..last, earliest.checked_add(take(reader)?)?));
                }
                let progress = ShareProgress::decode(reader.rest())?;
                Some(StoredProgress::Begun(progress, Some(delays)))
            }
            _ => Some(StoredProgress::Begun(ShareProgress::decode(bytes)?, None)),
        }
    }

    /// Whether these bytes have a progress. This does not decode them.
    pub fn is_begun(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|format| *format != DEFERRED)
    }

    /// The progress in these bytes, if they have one.
    pub fn progress_in(bytes: &[u8]) -> Option<ShareProgress> {
        match StoredProgress::decode(bytes)? {
            StoredProgress::Begun(progress, _) => Some(progress),
            StoredProgress::Unbegun | StoredProgress::Deferred(_) => None,
        }
    }
}

/// A time before 1970 becomes 0.
fn put(writer: &mut Writer, number: i64) {
    let number = number.max(0);
    for half in [number >> 32, number & i64::from(u32::MAX)] {
        writer.uvarint(half.try_into().expect("32 bits"));
    }
}

fn take(reader: &mut Reader<'_>) -> Option<i64> {
    let upper = reader.uvarint().ok()?;
    let lower = reader.uvarint().ok()?;
    i64::try_from(u64::from(upper) << 32 | u64::from(lower)).ok()
}

#[cfg(test)]
mod tests {
    use super::StoredProgress::{Begun, Deferred, Unbegun};
    use super::*;

    fn golden() -> [(StoredProgress, &'static [u8]); 4] {
        let delays = vec![(2..3, (1 << 32) + 9), (5..8, (1 << 32) + 4)];
        [
            (Unbegun, b""),
            (Deferred(LeaderEpoch(7)), b"\x02\0\x07"),
            (Begun(ShareProgress::at(9), None), b"\0\x09\0\0\0"),
            (
                Begun(ShareProgress::at(9), Some(delays)),
                b"\x01\x01\x04\0\x02\0\x02\0\x01\0\x05\0\x02\0\x03\0\0\0\x09\0\0\0",
            ),
        ]
    }

    #[test]
    fn each_format_has_golden_bytes() {
        for (stored, bytes) in golden() {
            assert_eq!(stored.encode(), bytes);
            assert_eq!(StoredProgress::is_begun(bytes), matches!(stored, Begun(..)));
            assert_eq!(StoredProgress::decode(bytes), Some(stored));
        }
    }

    #[test]
    fn any_bytes_are_refused_or_can_be_stored_again() {
        let samples = golden().map(|(_, bytes)| bytes.to_vec());
        streambus_shards::sim::mutated(&samples[1..], |bytes| {
            if let Some(stored) = StoredProgress::decode(bytes) {
                assert_eq!(StoredProgress::decode(&stored.encode()), Some(stored));
            }
        });
    }
}
