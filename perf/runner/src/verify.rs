//! Finds records that are lost, doubled or reordered.
//!
//! A writer is one producer. It numbers its records in each partition from 0. A reader must find
//! these numbers without a gap, up to the last one that the broker acknowledged. Compaction may
//! leave gaps, but not among the newest record of each key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use streambus_proto::inserted::Inserted;

use crate::error::PerfError;

/// What one writer sent to one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Written {
    pub(crate) writer: u16,
    pub(crate) partition: u32,
    pub(crate) acknowledged: u64,
    /// Above `acknowledged` if the broker refused records. It may have stored them or not.
    pub(crate) sent: u64,
}

/// The records of one writer that were read last: all from `first` to before `next`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Streak {
    first: u64,
    next: u64,
}

/// What one reader has found in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReadBack {
    reader: u32,
    pub(crate) partition: u32,
    allows_gaps: bool,
    /// Whether it begins after the first records, which retention may have deleted.
    #[serde(default)]
    pub(crate) begins_late: bool,
    /// By writer.
    streaks: Vec<Streak>,
}

impl ReadBack {
    pub(crate) fn new(reader: u32, partition: u32, allows_gaps: bool) -> Self {
        ReadBack {
            reader,
            partition,
            allows_gaps,
            begins_late: false,
            streaks: Vec::new(),
        }
    }

    /// Starts at the first record again, and returns what was found so far.
    pub(crate) fn restart(&mut self) -> Self {
        let empty = ReadBack::new(self.reader, self.partition, self.allows_gaps);
        std::mem::replace(self, empty)
    }

    /// Takes the next record. The error says what is wrong with it.
    #[inline]
    pub(crate) fn accept(&mut self, writer: u16, sequence: u64) -> Result<(), String> {
        let place = usize::from(writer);
        if self.streaks.len() <= place {
            self.streaks.resize(place + 1, Streak::default());
        }
        let streak = &mut self.streaks[place];
        if sequence != streak.next {
            let is_ahead = sequence > streak.next;
            if !(is_ahead && (self.allows_gaps || self.begins_late && streak.next == 0)) {
                let what = if is_ahead { "lost" } else { "doubled" };
                return Err(format!(
                    "a record is {what} or reordered: found number {sequence} of producer \
                     {writer}, expected {}",
                    streak.next
                ));
            }
            streak.first = sequence;
        }
        streak.next = sequence + 1;
        Ok(())
    }
}

/// Checks that each of the `readers` has found all that was written, and nothing else. A writer
/// uses `keys_each` keys in turn. Returns the number of acknowledged records.
pub(crate) fn settle(
    written: &[Written],
    read: &[ReadBack],
    readers: u32,
    keys_each: u64,
) -> Result<u64, PerfError> {
    let mut found = BTreeMap::new();
    for one in read {
        for (writer, streak) in (0..=u16::MAX).zip(&one.streaks) {
            found.insert((one.reader, one.partition, writer), *streak);
        }
    }
    let void = |partition: u32, writer: u16, what: String| {
        let place = format!("partition {partition}, producer {writer}");
        Err(PerfError::Void(format!("{place}: {what}")))
    };
    for (one, reader) in written
        .iter()
        .flat_map(|one| (0..readers).map(move |r| (one, r)))
    {
        let streak = found.get(&(reader, one.partition, one.writer));
        let Streak { first, next } = streak.copied().unwrap_or_default();
        let acknowledged = one.acknowledged;
        let sent = one.sent;
        let what = if next < acknowledged {
            format!("records are lost: {acknowledged} were acknowledged, and the log has {next}")
        } else if next > sent {
            format!("{sent} records were sent, and the log has {next}")
        } else if next - first < keys_each.min(next) {
            format!(
                "compaction lost record {}, the newest of its key",
                first - 1
            )
        } else {
            continue;
        };
        return void(one.partition, one.writer, what);
    }
    let known: BTreeSet<_> = written.iter().map(|w| (w.partition, w.writer)).inserted();
    for ((_, partition, writer), streak) in found {
        if streak.next > 0 && !known.contains(&(partition, writer)) {
            return void(partition, writer, "nobody sent these records".to_owned());
        }
    }
    Ok(written.iter().map(|one| one.acknowledged).sum())
}

/// The same for a topic of which one reader has read these offsets of each partition, up to its
/// end. Earlier records are checked by their offsets alone. Returns how many records were read.
pub(crate) fn settle_ends(
    written: &[Written],
    read: &[ReadBack],
    offsets: &[Range<i64>],
) -> Result<u64, PerfError> {
    let mut writers: BTreeMap<u32, BTreeMap<usize, &Written>> = BTreeMap::new();
    for one in written {
        writers
            .entry(one.partition)
            .or_default()
            .insert(one.writer.into(), one);
    }
    let found: BTreeMap<u32, &[Streak]> = read
        .iter()
        .map(|one| (one.partition, &one.streaks[..]))
        .inserted();
    for (partition, Range { start, end }) in (0..).zip(offsets) {
        let own = writers.remove(&partition).unwrap_or_default();
        let streaks = found.get(&partition).copied().unwrap_or_default();
        let acknowledged: u64 = own.values().map(|one| one.acknowledged).sum();
        let sent: u64 = own.values().map(|one| one.sent).sum();
        let count: u64 = streaks.iter().map(|one| one.next - one.first).sum();
        let ends_wrongly = |(writer, streak): &(usize, &Streak)| {
            let fits = |one: &&Written| (one.acknowledged..=one.sent).contains(&streak.next);
            streak.next > 0 && !own.get(writer).is_some_and(fits)
        };
        let what = if (*end as u64) < acknowledged {
            format!("records are lost: {acknowledged} were acknowledged, and the log has {end}")
        } else if *end as u64 > sent {
            format!("{sent} records were sent, and the log has {end}")
        } else if count != (end - start) as u64 {
            format!("records are lost: offsets {start} to {end} have {count}")
        } else if let Some((writer, _)) = streaks.iter().enumerate().find(ends_wrongly) {
            format!("the last record of producer {writer} is not the last that it sent")
        } else {
            continue;
        };
        return Err(PerfError::Void(format!("partition {partition}: {what}")));
    }
    Ok(offsets.iter().map(|one| (one.end - one.start) as u64).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five records were acknowledged, and a sixth was refused.
    fn judge(sequences: &[u64], keys: u64, readers: u32) -> Result<u64, String> {
        let mut read = ReadBack::new(0, 3, keys > 0);
        for sequence in sequences {
            read.accept(1, *sequence)?;
        }
        let written = Written {
            writer: 1,
            partition: 3,
            acknowledged: 5,
            sent: 6,
        };
        settle(&[written], &[read], readers, keys).map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_whole_log_in_order_passes() {
        let table: [(&[u64], u64, Option<&str>); 12] = [
            (&[0, 1, 2, 3, 4], 0, None),
            (&[0, 1, 2, 3, 4, 5], 0, None),
            (&[0, 1, 2, 3, 4, 5, 6], 0, Some("6 records were sent")),
            (&[0, 1, 2, 3], 0, Some("lost")),
            (&[], 0, Some("lost")),
            (&[1, 2, 3, 4], 0, Some("lost")),
            (&[0, 1, 1, 2, 3, 4], 0, Some("doubled")),
            (&[0, 2, 1, 3, 4], 0, Some("reordered")),
            (&[0, 3, 4], 2, None),
            (&[0, 2, 4], 2, Some("compaction lost record 3")),
            (&[0, 2, 3], 2, Some("lost")),
            (&[3, 2, 3, 4], 2, Some("reordered")),
        ];
        for (sequences, keys, expected) in table {
            match (judge(sequences, keys, 1), expected) {
                (Ok(5), None) => {}
                (Err(why), Some(words)) if why.contains(words) => {}
                (other, _) => panic!("{sequences:?}: {other:?}"),
            }
        }
    }

    #[test]
    fn the_end_of_a_log_must_be_whole_and_its_offsets_must_count_the_rest() {
        let judge = |sequences: &[u64], offsets: Range<i64>| {
            let mut read = ReadBack::new(0, 0, false);
            read.begins_late = true;
            sequences.iter().try_for_each(|one| read.accept(1, *one))?;
            let written = Written {
                writer: 1,
                partition: 0,
                acknowledged: 5,
                sent: 5,
            };
            settle_ends(&[written], &[read], &[offsets]).map_err(|error| error.to_string())
        };
        assert_eq!(judge(&[2, 3, 4], 2..5), Ok(3));
        let table: [(&[u64], _, _); 5] = [
            (&[2, 4], 2..5, "lost or reordered"),
            (&[3, 4], 2..5, "offsets 2 to 5 have 2"),
            (&[3, 4], 2..4, "5 were acknowledged"),
            (&[2, 3, 4], 3..6, "5 records were sent"),
            (&[1, 2, 3], 2..5, "not the last"),
        ];
        for (sequences, offsets, words) in table {
            assert!(
                judge(sequences, offsets).unwrap_err().contains(words),
                "{words}"
            );
        }
    }

    #[test]
    fn each_reader_must_find_all_records_and_no_others() {
        assert!(judge(&[0, 1, 2, 3, 4], 0, 2).unwrap_err().contains("lost"));
        let mut read = ReadBack::new(0, 0, false);
        read.accept(7, 0).unwrap();
        let error = settle(&[], &[read], 1, 0).unwrap_err();
        assert!(error.to_string().contains("nobody sent"), "{error}");
    }
}
