//! Goes on with a replay that was interrupted.
//!
//! The same records always leave in the same order. So the targets themselves say how far a replay
//! has come, also after a crash: each partition must hold the beginning of what it is to get.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;

use argh::FromArgValue;
use streambus_client::blocking::{Client, LogRanges, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_operations::recording::Recording;
use streambus_proto::ids::Offset;
use streambus_proto::records::Record;

use crate::CliError;

/// Where each partition of the targets ended before a replay, by topic and partition.
#[derive(Debug, Clone)]
pub(super) struct FormerEnds(Vec<Offset>);

impl FormerEnds {
    /// `None` if the targets have never had a record.
    pub(super) fn of(logs: &LogRanges) -> Option<FormerEnds> {
        let ends: Vec<_> = logs.values().map(|log| log.end).collect();
        ends.iter().any(|end| end.0 > 0).then_some(FormerEnds(ends))
    }

    pub(super) fn text(&self) -> String {
        let ends: Vec<_> = self.0.iter().map(Offset::to_string).collect();
        ends.join(",")
    }
}

impl FromArgValue for FormerEnds {
    fn from_arg_value(text: &str) -> Result<Self, String> {
        let ends = text.split(',').map(|end| end.parse().ok().map(Offset));
        let ends = ends.collect::<Option<_>>().map(FormerEnds);
        ends.ok_or_else(|| "expected offsets with commas, as the first run printed".to_owned())
    }
}

/// Stands for a sequence of records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct SequenceDigest {
    records: u64,
    hash: u64,
}

impl SequenceDigest {
    fn add(&mut self, hasher: &RandomState, record_hash: u64) {
        self.records += 1;
        self.hash = hasher.hash_one((self.hash, record_hash));
    }
}

type Digests = BTreeMap<TopicPartition, SequenceDigest>;

/// What an earlier run has written to the targets.
pub(super) struct WrittenPart {
    hasher: RandomState,
    /// Only partitions with records.
    digests: Digests,
}

impl WrittenPart {
    /// Reads the targets, from their former ends on.
    pub(super) fn read(
        client: &mut Client,
        logs: &LogRanges,
        former: Option<&FormerEnds>,
    ) -> Result<WrittenPart, CliError> {
        let starts = former.map_or_else(|| vec![Offset(0); logs.len()], |it| it.0.clone());
        if starts.len() != logs.len() {
            return Err(CliError::Refused(format!(
                "--former-ends has {} offsets, and the replay writes to {} partitions; repeat the \
                 topics and flags of the first run",
                starts.len(),
                logs.len()
            )));
        }
        let hasher = RandomState::new();
        let mut digests = Digests::new();
        for ((one, log), start) in logs.iter().zip(starts) {
            if !(log.start..=log.end).contains(&start) {
                return Err(differs(one));
            }
            let cursor = RangeCursor::new(one.clone(), start..log.end, Isolation::ReadUncommitted);
            let mut digest = SequenceDigest::default();
            client.read_range(cursor, |_, record| {
                digest.add(&hasher, hash_of(&hasher, record));
            })?;
            digests.extend((digest.records > 0).then(|| (one.clone(), digest)));
        }
        Ok(WrittenPart { hasher, digests })
    }

    pub(super) fn records(&self) -> u64 {
        self.digests.values().map(|digest| digest.records).sum()
    }

    /// Takes its records out of the recording. Fails unless they are the first of each target.
    /// `targets` has the target of each partition of the recording.
    pub(super) fn leave_out(
        &self,
        recording: &mut Recording,
        client: &mut Client,
        targets: &[TopicPartition],
    ) -> Result<(), CliError> {
        let mut expected = Digests::new();
        let mut left = self.records();
        let mut starts: Vec<_> = recording.ranges.iter().map(|(_, it)| it.start).collect();
        recording.read(
            client,
            &AtomicBool::new(left == 0),
            &mut |_, record| hash_of(&self.hasher, record),
            &mut |record| {
                let target = &targets[record.source];
                let digest = expected.entry(target.clone()).or_default();
                if digest.records < self.digests.get(target).map_or(0, |it| it.records) {
                    digest.add(&self.hasher, record.kept);
                    starts[record.source] = Offset(record.offset.0 + 1);
                    left -= 1;
                }
                match left {
                    0 => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                }
            },
        )?;
        let mut written = self.digests.iter();
        if let Some((one, _)) = written.find(|(one, digest)| expected.get(one) != Some(digest)) {
            return Err(differs(one));
        }
        for ((_, range), start) in recording.ranges.iter_mut().zip(starts) {
            range.start = start;
        }
        Ok(())
    }
}

/// Timestamps are shifted anew in each run, and a broker may add a header.
fn hash_of(hasher: &RandomState, record: &Record<'_>) -> u64 {
    hasher.hash_one((record.key, record.value))
}

fn differs(target: &TopicPartition) -> CliError {
    CliError::Refused(format!(
        "--resume is refused: {target} does not hold exactly the beginning of this replay; repeat \
         the topics and flags of the first run, with those that it printed, or choose a new target"
    ))
}
