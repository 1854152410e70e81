//! Lets the source that is behind in event time read first.
//!
//! What a source sends ahead of the slowest one only waits in the state of a later stage. So that
//! lead is bounded in bytes. The slowest source has none, and never waits. Sources on this worker
//! post their time on the board. That of the others is in the last record of their changelog.
//!
//! An idle source holds nobody back. But once it has a record again, the next stage keeps all rows
//! that are queued before that record. So while a source is idle, that queue is bounded too.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use streambus_client::consumer::Isolation::{ReadCommitted, ReadUncommitted};
use streambus_client::driver::{AsyncClient, OffsetSpec, RangeCursor};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

use super::TaskSpec;
use crate::changelog::{Checkpoint, checkpoint_key};
use crate::connector::{existing_topic, find_topic, offsets_of, partitions_of};
use crate::error::Result;
use crate::reports::TaskPhase;

/// How long the time of a source on another worker is used.
const FRESH: Duration = Duration::from_millis(100);
/// The end of a changelog that is searched. A source's transaction has three offsets.
const TAIL_OFFSETS: i64 = 32;
/// The time of a source that holds nothing back.
const UNBOUND: i64 = i64::MAX;
/// A lead of more commits is tracked coarsely.
const COMMITS_MAX: usize = 256;
/// A queue this short counts as read, because watermarks and markers keep coming.
const QUEUED_RECORDS_MIN: usize = 64;
/// The pause after a look at a queue that is too long. Each look takes three requests.
const QUEUE_WAIT: Duration = Duration::from_millis(30);

/// The output of a source that the other sources may not have reached in event time.
pub(super) struct Lead {
    /// The watermark, the bytes and the records of each commit.
    commits: VecDeque<(i64, usize, usize)>,
    bytes: usize,
    pub(super) bytes_max: usize,
}

impl Lead {
    /// A row takes about twice its output as state, so a side fills a quarter of the limit. Beyond
    /// eight partitions, their rows are expected to spread over several tasks.
    pub(super) fn new(state_bytes_max: u64, partitions: u32) -> Lead {
        let share = state_bytes_max / 8 / u64::from(partitions.clamp(1, 8));
        Lead {
            commits: VecDeque::new(),
            bytes: 0,
            bytes_max: usize::try_from(share).unwrap_or(usize::MAX).max(128 << 10),
        }
    }

    pub(super) fn add(&mut self, watermark_ms: Option<i64>, bytes: usize, records: usize) {
        let merged = (self.commits.len() == COMMITS_MAX)
            .then(|| self.commits.pop_back())
            .flatten();
        self.commits.push_back((
            watermark_ms.unwrap_or(i64::MIN),
            bytes + merged.map_or(0, |it| it.1),
            records + merged.map_or(0, |it| it.2),
        ));
        self.bytes += bytes;
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes > self.bytes_max
    }

    /// Asks how far the other tasks have come.
    pub(super) async fn update(&mut self, client: &mut AsyncClient, spec: &TaskSpec) -> Result<()> {
        let times = peer_times(client, spec).await?;
        if spec.plan.is_typed()
            && times.contains(&UNBOUND)
            && Box::pin(queued_records(client, spec)).await? > self.queued_records_max()
        {
            tokio::time::sleep(QUEUE_WAIT).await;
        } else {
            self.shrink(times.into_iter().min().unwrap_or(UNBOUND));
        }
        Ok(())
    }

    /// These and the next lead fit beside the half of the limit that a table's old versions take.
    fn queued_records_max(&self) -> usize {
        let records: usize = self.commits.iter().map(|it| it.2).sum();
        QUEUED_RECORDS_MIN.max(records / 4)
    }

    /// Forgets the commits that the slowest other source has reached.
    fn shrink(&mut self, slowest_ms: i64) {
        let reached = self.commits.iter().rposition(|it| it.0 <= slowest_ms);
        self.bytes -= self
            .commits
            .drain(..reached.map_or(0, |last| last + 1))
            .map(|it| it.1)
            .sum::<usize>();
    }
}

/// The most records that a task of the next stage has yet to read.
async fn queued_records(client: &mut AsyncClient, spec: &TaskSpec) -> Result<usize> {
    let Some(stage) = spec.plan.stages()[spec.stage].target() else {
        return Ok(0);
    };
    let topic = existing_topic(client, &spec.run.query.shuffle_topic(stage)).await?;
    let ends = offsets_of(client, &topic, OffsetSpec::Latest, ReadUncommitted).await?;
    let read = Box::pin(client.committed_offsets(&spec.run.query.group(stage))).await?;
    let lags = partitions_of(&topic)
        .zip(ends)
        .map(|(partition, end)| end - read.get(&partition).map_or(0, |next| next.0));
    Ok(lags.max().unwrap_or(0).try_into().unwrap_or(0))
}

/// The watermarks of the query's other sources. That of an idle one is [`UNBOUND`].
async fn peer_times(client: &mut AsyncClient, spec: &TaskSpec) -> Result<Vec<i64>> {
    let board = &spec.run.board;
    let mut times = Vec::new();
    for stage in (0..spec.plan.stages().len()).filter(|stage| spec.plan.is_paced(*stage)) {
        let Some(source) = spec.source(stage) else {
            continue;
        };
        let all = (0..source.partitions.cast_signed()).map(|index| (stage, index));
        for peer in all.filter(|peer| *peer != (spec.stage, spec.input.index)) {
            if let Some(time) = posted(spec, peer) {
                times.push(time);
            } else if spec.plan.is_typed() {
                let changelog = TopicPartition::new(spec.run.query.changelog_topic(stage), peer.1);
                let time = Box::pin(logged(client, changelog, &source.topic)).await?;
                board.lock().remote.insert(peer, (time, Instant::now()));
                times.push(time);
            }
        }
    }
    Ok(times)
}

fn posted(spec: &TaskSpec, peer: (usize, i32)) -> Option<i64> {
    let postings = spec.run.board.lock();
    match postings
        .tasks
        .values()
        .rfind(|it| (it.stage, it.partition) == peer)
    {
        Some(task) if task.status.is_idle && task.phase == TaskPhase::Running => Some(UNBOUND),
        Some(task) => Some(task.status.watermark_ms.unwrap_or(i64::MIN)),
        None => postings
            .remote
            .get(&peer)
            .filter(|it| it.1.elapsed() < FRESH)
            .map(|it| it.0),
    }
}

async fn logged(client: &mut AsyncClient, changelog: TopicPartition, topic: &str) -> Result<i64> {
    let input = TopicPartition::new(topic, changelog.index);
    for partition in [&changelog, &input] {
        if client.router().leader(partition).is_none() {
            find_topic(client, &partition.topic).await?;
        }
    }
    let all = Box::pin(client.log_range(&changelog, ReadUncommitted)).await?;
    let tail = Offset(all.end.0 - TAIL_OFFSETS).max(all.start)..all.end;
    let mut last = None::<Checkpoint>;
    let is_all = tail == all;
    let cursor = RangeCursor::new(changelog, tail, ReadUncommitted);
    Box::pin(client.read_range(cursor, |_, record| {
        if record.key == Some(&checkpoint_key(input.index)[..]) {
            last = serde_json::from_slice(record.value.unwrap_or_default()).ok();
        }
    }))
    .await?;
    // Either it has not begun, or a partition that was added later shares its changelog.
    let Some(Checkpoint {
        offset,
        time: Some(time),
        ..
    }) = last
    else {
        return Ok(if is_all { i64::MIN } else { UNBOUND });
    };
    if time.is_idle && Box::pin(client.end_offset(&input, ReadCommitted)).await?.0 <= offset {
        return Ok(UNBOUND);
    }
    Ok(time.watermark_ms.unwrap_or(i64::MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_waits_only_while_it_leads_by_its_share() {
        for (watermarks, slowest_ms, waits) in [
            ([Some(1), Some(2), Some(3)], i64::MIN, true),
            ([Some(1), Some(2), Some(3)], 1, true),
            ([Some(1), Some(2), Some(3)], 2, false),
            ([Some(9), Some(9), Some(3)], 3, false),
            ([None; 3], i64::MIN, false),
        ] {
            let mut lead = Lead::new(64 << 20, 1);
            for watermark_ms in watermarks {
                lead.add(watermark_ms, 5 << 20, 40_000);
            }
            assert_eq!(lead.queued_records_max(), 30_000);
            lead.shrink(slowest_ms);
            assert_eq!(lead.is_spent(), waits, "{watermarks:?} {slowest_ms}");
        }
    }
}
