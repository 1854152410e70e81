//! Writes a dead letter for each record that was rejected or has used up its deliveries (KIP-1191).
//!
//! A **letter** is a record in the group's dead-letter topic. A dead record stays unfinished until
//! its letter is committed. So no letter is lost, but a change of the leader may write one twice.

use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::{Command, DeadLetterTarget, Layout, Topic};
use streambus_planted as planted;
use streambus_proto::conditions::is_condition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::records::{
    BatchBuilder, BatchView, Codec, DecompressLimits, Header, NewRecord, Progress, Record,
};
use streambus_proto::share::Fate;
use streambus_proto::tenant::{Quota, split_marked};
use streambus_rules::partition::Isolation;
use streambus_rules::quota::Count;
use streambus_settings::shares::TAKES_DEAD_LETTERS;
use streambus_shards::{rng_u64, sleep, wall_ms, yield_if_needed};
use streambus_storage::PartitionKey;

use super::LedGroup;
use super::partition::LedShare;
use super::window::{BatchWindow, WindowStep};
use crate::quotas::messages::QuotaOwner;
use crate::remote_asks;
use crate::tiers::SHARE_GROUPS;

/// A batch of letters is full at this many letters or bytes.
const LETTERS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 512 << 10;
const READ_BYTES: usize = 128 << 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);
const HEADER_PREFIX: &[u8] = b"__dlq.errors.";

/// A record that needs a letter.
#[derive(Clone, Copy)]
struct DeadRecord {
    offset: i64,
    deliveries: i16,
    /// Why the record is dead.
    fate: Fate,
}

/// Why a letter has no copy of its record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingCopyReason {
    NotAsked,
    Deleted,
    Compacted,
    Undecodable,
    TooLarge,
}

impl MissingCopyReason {
    /// The end of the letter's message. It distinguishes a missing copy from the copy of a record
    /// without a value.
    fn note(self) -> &'static str {
        match self {
            MissingCopyReason::NotAsked => "",
            MissingCopyReason::Deleted | MissingCopyReason::Compacted => {
                "; not copied: its topic no longer has it"
            }
            MissingCopyReason::Undecodable => "; not copied: its batch can't be decoded",
            MissingCopyReason::TooLarge => {
                "; not copied: it exceeds max.message.bytes of this topic"
            }
        }
    }
}

/// Builds one batch of letters, for as many dead records as fit.
struct LetterBatch<'a> {
    batch: BatchBuilder,
    /// The records that have no letter yet. Empty once the batch is full.
    left: &'a [DeadRecord],
    /// The number of records that have their letter, or need none.
    done: usize,
    /// Whether letters get the key, the value and the headers of their records.
    copies: bool,
    group: &'a str,
    topic: &'a str,
    partition: String,
    /// `max.message.bytes` of the dead-letter topic.
    bytes_max: usize,
}

impl LetterBatch<'_> {
    fn next_offset(&self) -> Option<i64> {
        self.left.first().map(|dead| dead.offset)
    }

    /// Adds the letters for the records before `end`, without copies.
    fn add_until(&mut self, end: i64, why: MissingCopyReason) {
        while let Some(dead) = self.left.first().filter(|dead| dead.offset < end) {
            // An offset that compaction has removed can reach the delivery limit, if the members
            // that get its batch crash before they report the gap. It needs no letter.
            if why == MissingCopyReason::Compacted && dead.fate == Fate::Exhausted {
                self.advance();
            } else {
                self.add(Err(why));
            }
        }
    }

    fn advance(&mut self) {
        self.left = &self.left[1..];
        self.done += 1;
    }

    /// Adds the letter for the next dead record, or marks the batch as full. The copy is left out
    /// if it would exceed `max.message.bytes` even in a batch of its own.
    fn add(&mut self, found: Result<&Record<'_>, MissingCopyReason>) {
        let found = if self.copies {
            found
        } else {
            Err(MissingCopyReason::NotAsked)
        };
        let copied = found.ok();
        let DeadRecord {
            offset,
            deliveries,
            fate,
        } = self.left[0];
        let offset = offset.to_string();
        let deliveries = deliveries.to_string();
        let message = match fate {
            Fate::Rejected => "a member rejected the record",
            _ => "the record reached the delivery limit",
        };
        let message = [message, found.err().map_or("", MissingCopyReason::note)].concat();
        let own = [
            ("__dlq.errors.topic", self.topic),
            ("__dlq.errors.partition", &self.partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", self.group),
            ("__dlq.errors.delivery.count", &deliveries),
            ("__dlq.errors.message", &message),
        ];
        let own = own.map(|(key, value)| Header {
            key: key.as_bytes(),
            value: Some(value.as_bytes()),
        });
        // A header takes at least two bytes, so a letter with more than `bytes_max / 2` headers is
        // too large anyway.
        let kept = copied
            .into_iter()
            .flat_map(|record| record.headers.iter())
            .filter(|header| !header.key.starts_with(HEADER_PREFIX) && !is_condition(header.key));
        let headers: Vec<Header<'_>> = kept.take(self.bytes_max / 2).chain(own).collect();
        let letter = NewRecord {
            timestamp: wall_ms(),
            key: copied.and_then(|record| record.key),
            value: copied.and_then(|record| record.value),
            headers: &headers,
        };
        let bytes = self.batch.len_with(&letter);
        if !self.batch.is_empty() && bytes > self.bytes_max.min(BATCH_BYTES_MAX) {
            self.left = &[];
        } else if copied.is_some() && bytes > self.bytes_max {
            self.add(Err(MissingCopyReason::TooLarge));
        } else {
            self.batch.push(&letter);
            self.advance();
        }
    }

    /// Adds the letters for the dead records in a stored batch. `None` if no dead record is left,
    /// or if the batch can't be decoded, which may be why its records are dead.
    async fn copy_from(&mut self, bytes: &[u8]) -> Option<()> {
        let batch = BatchView::whole(bytes).ok()?;
        let mut plain = Vec::new();
        let mut payload = batch.body();
        if batch.codec().ok()? != Codec::None {
            let mut decompression = batch.decompression(DecompressLimits::default()).ok()?;
            while decompression.step(&mut plain).ok()? == Progress::More {
                yield_if_needed().await;
            }
            payload = &plain;
        }
        for record in batch.records_in(payload).ok()? {
            let record = record.ok()?;
            self.add_until(record.offset.0, MissingCopyReason::Compacted);
            if self.next_offset()? == record.offset.0 {
                self.add(Ok(&record));
            }
            yield_if_needed().await;
        }
        Some(())
    }
}

impl LedGroup {
    /// Writes letters whenever some are due, for as long as the group runs.
    pub(super) async fn keep_writing_letters(&self) {
        loop {
            self.letters_are_due.notified().await;
            let mut failure = None;
            for share in self.all_shares() {
                if let Err(error) = Box::pin(self.write_letters(&share)).await {
                    failure = Some(error);
                }
                yield_if_needed().await;
            }
            if let Some(error) = failure {
                self.shard
                    .metrics()
                    .coordinators
                    .shares
                    .dead_letter_failures
                    .increment(1);
                tracing::warn!(
                    group = self.logged_id(),
                    error,
                    "dead letters can't be written, so their records wait; trying again"
                );
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Writes one batch of letters, if any are due.
    async fn write_letters(&self, share: &Rc<LedShare>) -> Result<(), String> {
        let mut dead: Vec<DeadRecord> = Vec::new();
        if let Some(state) = share
            .state
            .borrow()
            .as_ref()
            .filter(|state| state.has_dead_records())
        {
            let each = state.dead_records().flat_map(|range| {
                range.offsets.map(move |offset| DeadRecord {
                    offset,
                    deliveries: range.deliveries,
                    fate: range.fate,
                })
            });
            dead.extend(each.take(LETTERS_MAX));
        }
        let source = self
            .shard
            .image(|image| image.topic_by_id(share.key.topic).cloned());
        let Some(source) = source.filter(|_| !dead.is_empty()) else {
            return Ok(());
        };
        // Wait until the records are durably dead. Otherwise the next leader could deliver a record
        // that has a letter.
        let last_change = share.writes.last_change();
        if share.writes.wait_until_stored(last_change).await.is_err() {
            return Ok(());
        }
        let settings = self.settings();
        // If the source is the dead-letter topic, each letter could cause another one, forever.
        if let Some(name) = settings
            .options
            .dead_letter_topic
            .as_deref()
            .filter(|name| *name != source.own_name())
        {
            if planted::on("share-archives-before-the-letter") {
                self.archive(share, &dead);
            }
            let target = self.find_or_create_target(name).await?;
            let bytes_max = self
                .shard
                .image(|image| image.topic_settings(&target).message_max_bytes);
            let mut letters = LetterBatch {
                batch: BatchBuilder::new(Codec::None),
                left: &dead,
                done: 0,
                copies: settings.options.copies_records,
                group: split_marked(&self.id).map_or(&*self.id, |(_, own)| own),
                topic: source.own_name(),
                partition: share.key.index.to_string(),
                bytes_max,
            };
            // Even without copies, a compacted log is read, to find the offsets that are gone.
            if letters.copies
                || self
                    .led(share)
                    .is_ok_and(|led| led.settings().cleanup_policy.compact)
            {
                let copied = self.copy_records(share, &mut letters).await;
                copied.map_err(|code| format!("{} can't be read: {}", source.name, code.name()))?;
            }
            letters.add_until(i64::MAX, MissingCopyReason::NotAsked);
            let done = letters.done;
            self.send_letters(&target, share.key.index, letters.batch)
                .await?;
            dead.truncate(done);
        }
        self.archive(share, &dead);
        Ok(())
    }

    async fn send_letters(
        &self,
        target: &Topic,
        source_index: i32,
        mut batch: BatchBuilder,
    ) -> Result<(), String> {
        let count = batch.record_count().unsigned_abs();
        if count > 0 {
            let key = PartitionKey {
                topic: target.id,
                index: source_index % target.partition_count(),
            };
            let written =
                remote_asks::append_dead_letters(&self.shard.messenger, key, batch.build()).await;
            written.map_err(|why| format!("{} refuses them: {why}", target.name))?;
            self.shard
                .metrics()
                .coordinators
                .shares
                .dead_letters
                .increment(count.into());
        }
        Ok(())
    }

    /// Marks dead records as finished.
    fn archive(&self, share: &Rc<LedShare>, dead: &[DeadRecord]) {
        self.update_state(share, |state| {
            for record in dead {
                state.archive(record.offset..record.offset + 1);
            }
        });
    }

    /// Reads the dead records from the log, and adds their letters.
    async fn copy_records(
        &self,
        share: &LedShare,
        letters: &mut LetterBatch<'_>,
    ) -> Result<(), ErrorCode> {
        let (log_start, lane) = self
            .led(share)
            .map(|led| (led.log_start(), Rc::clone(led.lane())))?;
        letters.add_until(log_start.0, MissingCopyReason::Deleted);
        let mut last: Option<BatchWindow> = None;
        while let Some(next) = letters.next_offset() {
            let window = if let Some(window) = last.take().filter(|window| window.has(next)) {
                window
            } else {
                let reader = self.led(share)?.reader(share.key);
                Box::pin(reader.downloaded(Offset(next), SHARE_GROUPS)).await;
                self.read_window(share, next, READ_BYTES, Isolation::ReadUncommitted)
                    .await?
            };
            let window = last.insert(window);
            let WindowStep { batch, end } = window.advance_to(next)?;
            if let Some(batch) = batch {
                let turn = lane.decompressions().join();
                turn.first().await;
                if letters.copy_from(&batch).await.is_none() {
                    letters.add_until(end, MissingCopyReason::Undecodable);
                }
            }
            letters.add_until(end, MissingCopyReason::Compacted);
        }
        Ok(())
    }

    /// The dead-letter topic. It is created if the settings allow that. Fails if its tenant has
    /// used up the quota of stored bytes.
    async fn find_or_create_target(&self, name: &str) -> Result<Rc<Topic>, String> {
        let find = || {
            self.shard
                .image(|image| image.dead_letter_target(&self.id, name, &image.settings().groups))
                .map_err(|error| error.to_string())
        };
        let mut refusal = None;
        if let DeadLetterTarget::Missing(name) = find()? {
            let command = Command::CreateTopic {
                name,
                // With the highest bit set, the id is none of Kafka's reserved ids.
                id: TopicId(
                    (1 << 127 | u128::from(rng_u64()) << 64 | u128::from(rng_u64())).to_be_bytes(),
                ),
                layout: Layout::Auto {
                    partitions: -1,
                    replication_factor: -1,
                },
                configs: vec![(TAKES_DEAD_LETTERS.to_owned(), Some("true".to_owned()))],
            };
            refusal = self
                .shard
                .messenger
                .submit(command)
                .await
                .err()
                .map(|refusal| refusal.message);
        }
        // Another leader may have created it first.
        let DeadLetterTarget::Existing(topic) = find()? else {
            return Err(format!(
                "{name} can't be created: {}",
                refusal.unwrap_or_default()
            ));
        };
        if let Some(id) = topic.tenant()
            && let Some(limit) = self
                .shard
                .image(|image| image.tenant(id)?.quotas.limit(Quota::StoredBytes))
        {
            let account = self.shard.quotas.account(QuotaOwner::of_tenant(id));
            let used = account.used(Count::StoredBytes);
            if used >= limit {
                return Err(account.refuse(Quota::StoredBytes, limit, used));
            }
        }
        Ok(topic)
    }
}
