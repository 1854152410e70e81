//! How far a share group (KIP-932) has come in one partition, as coordinators, backups and mirrors
//! keep it.
//!
//! The bytes are a format number, and then unsigned variable-length integers: the end, the highest
//! leader epoch plus one, the number of epochs, each epoch with its first offset, the number of
//! unfinished ranges, and for each its distance from the last one, its length, and four times its
//! delivery count plus its [`Fate`].

use std::ops::Range;

use crate::ids::{LeaderEpoch, Offset};

/// The type and the protocol type of a share group in a listing.
pub const GROUP_TYPE: &str = "share";
/// The most unfinished records of a group in one partition. If no two of them are alike, their
/// ranges take about 50 KB.
pub const UNFINISHED_MAX: i64 = 16_384;
/// The most leader epochs that identify a log. A cut seldom removes more than one.
const EPOCHS_MAX: usize = 8;
const FORMAT: u8 = 0;

/// All records before `end` are finished, except those in `unfinished`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareProgress {
    /// No record from this offset on has been delivered.
    pub end: i64,
    /// Ascending, without overlaps, and before `end`.
    pub unfinished: Vec<UnfinishedRange>,
    /// Records of later leader epochs were written after this progress. `None` if it is unknown.
    pub leader_epoch_max: Option<LeaderEpoch>,
    /// The last leader epochs of the records before `end`, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// Adjacent records that are in the same state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfinishedRange {
    /// Their offsets. Never empty.
    pub offsets: Range<i64>,
    /// The deliveries that have ended.
    pub deliveries: i16,
    /// What happens to them next.
    pub fate: Fate,
}

/// What an unfinished record waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Its next delivery.
    Deliver = 0,
    /// Its dead letter, because a member has rejected it.
    Rejected = 1,
    /// Its dead letter, because it has reached the delivery limit.
    Exhausted = 2,
}

impl ShareProgress {
    /// Everything before this offset is finished, and nothing else.
    pub fn at(offset: i64) -> ShareProgress {
        ShareProgress {
            end: offset,
            unfinished: Vec::new(),
            leader_epoch_max: None,
            epochs: Vec::new(),
        }
    }

    /// The first offset that is not finished.
    pub fn start(&self) -> i64 {
        self.unfinished
            .first()
            .map_or(self.end, |first| first.offsets.start)
    }

    /// The offsets of a log with these ends that are not finished.
    pub fn lag(&self, log_start: i64, log_end: i64) -> i64 {
        let within =
            |offsets: &Range<i64>| (offsets.end.min(log_end) - offsets.start.max(log_start)).max(0);
        let begun: i64 = self.unfinished.iter().map(|one| within(&one.offsets)).sum();
        begun + within(&(self.end..log_end))
    }

    /// Forgets all about the offsets from `end` on.
    pub fn truncate(&mut self, end: i64) {
        self.end = self.end.min(end);
        self.epochs.retain(|(_, start)| start.0 < end);
        self.unfinished.retain_mut(|one| {
            one.offsets.end = one.offsets.end.min(end);
            !one.offsets.is_empty()
        });
    }

    /// Records which log this is about. `history` has its epochs with their first offsets.
    pub fn identify(&mut self, history: &[(LeaderEpoch, Offset)], current: LeaderEpoch) {
        let covered = history.partition_point(|(_, start)| start.0 < self.end);
        self.epochs = history[covered.saturating_sub(EPOCHS_MAX)..covered].to_vec();
        self.leader_epoch_max = Some(current);
    }

    /// The offset up to which a log has the records that this is about. A log that was cut gives
    /// the later offsets to other records, in other leader epochs.
    pub fn shared_end(&self, history: &[(LeaderEpoch, Offset)], log_end: Offset) -> i64 {
        let end_of = |epoch: LeaderEpoch| {
            let later = history.iter().find(|(other, _)| *other > epoch);
            later.map_or(log_end, |(_, start)| *start).0
        };
        let mut end = self
            .end
            .min(self.leader_epoch_max.map_or(log_end.0, end_of));
        for (epoch, start) in self.epochs.iter().rev() {
            end = end.min(end_of(*epoch));
            if history.iter().any(|(other, _)| other == epoch) {
                break;
            }
            // If retention or compaction has removed the epoch, nothing is delivered again.
            end = end.min(start.0);
        }
        end
    }

    /// Its bytes. [`ShareProgress::decode`] refuses those of negative offsets.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32 + 4 * self.unfinished.len());
        bytes.push(FORMAT);
        let mut put = |number: i64| {
            let mut rest = number.cast_unsigned();
            while rest >= 0x80 {
                bytes.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            bytes.push(rest.to_le_bytes()[0]);
        };
        put(self.end);
        put(self
            .leader_epoch_max
            .map_or(0, |epoch| i64::from(epoch.0) + 1));
        put((self.epochs.len() as u64).cast_signed());
        for (epoch, start) in &self.epochs {
            put(epoch.0.into());
            put(start.0);
        }
        put((self.unfinished.len() as u64).cast_signed());
        let mut last = 0;
        for one in &self.unfinished {
            put(one.offsets.start - last);
            put(one.offsets.end - one.offsets.start);
            put(i64::from(one.deliveries) * 4 + one.fate as i64);
            last = one.offsets.end;
        }
        bytes
    }

    /// `None` if the bytes are damaged, exceed a limit, or have a later format.
    pub fn decode(bytes: &[u8]) -> Option<ShareProgress> {
        let mut rest = bytes.strip_prefix(&[FORMAT])?;
        let mut take = || take_number(&mut rest);
        let mut progress = ShareProgress::at(take()?);
        let epoch_max = i32::try_from(take()? - 1).ok()?;
        progress.leader_epoch_max = (epoch_max >= 0).then_some(LeaderEpoch(epoch_max));
        for _ in 0..usize::try_from(take()?)
            .ok()
            .filter(|count| *count <= EPOCHS_MAX)?
        {
            let epoch = LeaderEpoch(take()?.try_into().ok()?);
            progress.epochs.push((epoch, Offset(take()?)));
        }
        let mut last = 0_i64;
        let mut room = UNFINISHED_MAX;
        for _ in 0..take()? {
            let start = last.checked_add(take()?)?;
            let length = take().filter(|length| (1..=room).contains(length))?;
            (last, room) = (start.checked_add(length)?, room - length);
            let state = take()?;
            let fates = [Fate::Deliver, Fate::Rejected, Fate::Exhausted];
            progress.unfinished.push(UnfinishedRange {
                offsets: start..last,
                deliveries: (state / 4).try_into().ok()?,
                fate: fates.into_iter().find(|fate| *fate as i64 == state % 4)?,
            });
        }
        (rest.is_empty() && last <= progress.end).then_some(progress)
    }
}

/// A number of at most 63 bits.
fn take_number(bytes: &mut &[u8]) -> Option<i64> {
    let mut number = 0;
    for shift in (0..63).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= i64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &[u8] =
        b"\x00\xac\x02\x07\x02\x02\x00\x05\xc8\x01\x02\x0a\x02\x04\xee\x01\x0a\x16";

    fn history(epochs: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
        epochs
            .iter()
            .map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start)))
            .collect()
    }

    fn sample() -> ShareProgress {
        let mut progress = ShareProgress::at(300);
        for (offsets, deliveries, fate) in
            [(10..12, 1, Fate::Deliver), (250..260, 5, Fate::Exhausted)]
        {
            progress.unfinished.push(UnfinishedRange {
                offsets,
                deliveries,
                fate,
            });
        }
        progress.identify(&history(&[(2, 0), (5, 200), (6, 300)]), LeaderEpoch(6));
        progress
    }

    #[test]
    fn progress_has_its_golden_bytes() {
        assert_eq!(sample().encode(), GOLDEN);
        assert_eq!(ShareProgress::decode(GOLDEN), Some(sample()));
        assert_eq!(ShareProgress::decode(&ShareProgress::at(-1).encode()), None);
    }

    #[test]
    fn lag_counts_unfinished_records_that_the_log_has() {
        assert_eq!(sample().start(), 10);
        for (start, end, lag) in [(0, 300, 12), (0, 400, 112), (11, 255, 6), (350, 400, 50)] {
            assert_eq!(sample().lag(start, end), lag, "{start}..{end}");
        }
    }

    #[test]
    fn progress_ends_where_a_log_has_other_records() {
        for (epochs, log_end, shared) in [
            (&[(2, 0), (5, 200), (7, 300)][..], 900, 300),
            (&[(2, 0), (5, 200)], 280, 280),
            (&[(2, 0), (5, 200), (7, 255)], 900, 255),
            // The new leader never had epoch 5, and has less or more of epoch 2.
            (&[(2, 0), (7, 150)], 900, 150),
            (&[(2, 0), (7, 240)], 900, 200),
            (&[(2, 0), (3, 100), (7, 400)], 900, 100),
            // Retention has removed the first epoch.
            (&[(5, 220)], 900, 300),
        ] {
            assert_eq!(
                sample().shared_end(&history(epochs), Offset(log_end)),
                shared,
                "{epochs:?}"
            );
        }
        let mut reset = ShareProgress::at(300);
        reset.leader_epoch_max = Some(LeaderEpoch(5));
        assert_eq!(
            reset.shared_end(&history(&[(2, 0), (6, 90)]), Offset(900)),
            90
        );
    }
}
