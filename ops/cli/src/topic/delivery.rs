//! Sends records to the broker, counts them, and gives up if the broker does not answer.

use std::time::{Duration, Instant};

use streambus_client::blocking::BlockingProducer;
use streambus_client::error::{ClientError, Refusal};
use streambus_client::partition::TopicPartition;
use streambus_client::producer;
use streambus_client::producer::DeliveryError;
use streambus_proto::conditions::{APPEND_CONDITIONS, Condition};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::NewRecord;
use streambus_terminal::output::count;
use streambus_terminal::progress::Progress;

/// The longest single wait for an answer. A signal is noticed after it.
const TURN: Duration = Duration::from_millis(50);
/// After this time without stored records, a message says that the broker does not answer.
const REPORT_AFTER: Duration = Duration::from_secs(2);

/// The results of all records so far.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) stored: u64,
    pub(super) not_stored: u64,
    /// Records that were sent but not answered.
    pub(super) unknown: u64,
    /// Why the first failed record failed.
    pub(super) reason: Option<String>,
}

impl Tally {
    fn take(&mut self, delivery: &producer::Delivery, invalid: Option<&str>) -> u64 {
        let records = u64::try_from(delivery.record_count).unwrap_or(0);
        let Err(error) = delivery.result else {
            self.stored += records;
            return records;
        };
        match error {
            DeliveryError::Unknown => self.unknown += records,
            DeliveryError::Refused(_) | DeliveryError::Expired => self.not_stored += records,
        }
        // Batches are built within the topic's limit, so another one has refused this batch.
        let remedy = match error {
            DeliveryError::Refused(ErrorCode::MessageTooLarge) => {
                "; a batch must fit storage.wal_file_bytes of the node, and max.message.bytes \
                 after the topic's compression"
            }
            DeliveryError::Refused(ErrorCode::InvalidRecord) => {
                "; a compacted topic needs keys, one that validates schemas needs --encode, and \
                 one that requires conditions needs --at"
            }
            _ => "",
        };
        let explained = [
            ErrorCode::InvalidRecord,
            ErrorCode::InvalidRequiredAcks,
            ErrorCode::OffsetOutOfRange,
            ErrorCode::PolicyViolation,
        ];
        let invalid = invalid.filter(|_| explained.map(DeliveryError::Refused).contains(&error));
        let said = invalid.map(|why| format!(" ({})", why.replace(char::is_control, " ")));
        let partition = &delivery.partition;
        let said = said.unwrap_or_default();
        self.reason
            .get_or_insert_with(|| format!("{partition}: {error}{said}{remedy}"));
        records
    }

    /// Adds the failed records to the parts of a message, with their reason if it has no other.
    pub(super) fn add_loss(&self, parts: &mut Vec<String>) {
        if let Some(loss) = self.loss() {
            let reason = self.reason.as_deref().filter(|_| parts.is_empty());
            let reason = reason.map(|reason| format!(" ({reason})"));
            parts.push(format!("{loss}{}", reason.unwrap_or_default()));
        }
    }

    /// Describes failed records. `None` if all were stored.
    fn loss(&self) -> Option<String> {
        let mut parts = Vec::new();
        if self.not_stored > 0 {
            let were = if self.not_stored == 1 { "was" } else { "were" };
            parts.push(format!(
                "{} {were} not written",
                count(self.not_stored, "record")
            ));
        }
        if self.unknown > 0 {
            parts.push(format!(
                "{} may be written or not, for no answer came",
                count(self.unknown, "record")
            ));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

/// Decides when to report a silent broker, and when to give up.
#[derive(Debug)]
struct Stall {
    /// Since when records are waiting and none was stored.
    since: Option<Instant>,
    reported: bool,
    limit: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Fine,
    Report,
    GiveUp,
}

impl Stall {
    fn look(&mut self, waits: bool, moved: bool, now: Instant) -> Verdict {
        if !waits || moved {
            self.since = waits.then_some(now);
            self.reported = false;
            return Verdict::Fine;
        }
        let stalled = now.saturating_duration_since(*self.since.get_or_insert(now));
        if stalled >= self.limit {
            return Verdict::GiveUp;
        }
        if stalled >= REPORT_AFTER && !self.reported {
            self.reported = true;
            return Verdict::Report;
        }
        Verdict::Fine
    }
}

/// Why no more records are accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeliveryStop {
    /// No record was stored for this time. Includes the reason, if known.
    #[error(
        "gave up: the broker has stored nothing for {} s{}",
        .0.as_secs(),
        .1.as_ref().map_or_default(|why| format!(" ({why})"))
    )]
    Silent(Duration, Option<String>),
    /// A record of a [`Chain`] is not at its offset, so no later one can be.
    #[error("{0}")]
    Broken(String),
    /// The producer has failed.
    #[error(transparent)]
    Failed(#[from] ClientError),
}

/// Records of one partition that must get the offsets from `first` on.
pub(super) struct Chain {
    first: Offset,
    taken: i64,
    /// Why it has ended.
    broken: Option<String>,
}

impl Chain {
    pub(super) fn new(first: Offset) -> Chain {
        Chain {
            first,
            taken: 0,
            broken: None,
        }
    }

    /// The condition of the next record. Only the first may follow a record of somebody else.
    fn condition(&mut self) -> Condition {
        self.taken += 1;
        match self.taken - 1 {
            0 => Condition::at(self.first),
            before => Condition::next(Offset(self.first.0.saturating_add(before))),
        }
    }

    /// Takes the end of a batch, which follows `stored` records. `refusal` is the producer's first.
    fn check(&mut self, end: &producer::Delivery, stored: u64, refusal: Option<&Refusal>) {
        let asked = self.first.0.saturating_add_unsigned(stored);
        let why = match (end.result, refusal) {
            (Ok(Some(offset)), _) if offset.0 != asked => format!(
                "the record for offset {asked} got offset {offset}, so the topic checks no conditions; set {APPEND_CONDITIONS}=required on it"
            ),
            (Ok(_), _) => return,
            (Err(DeliveryError::Refused(_)), Some(refusal)) => refusal.to_string(),
            (Err(_), _) => format!("the claim has ended at offset {asked}; read what is there"),
        };
        self.broken
            .get_or_insert_with(|| format!("{}: {why}", end.partition));
    }
}

/// A producer that counts its records and does not wait for them longer than a limit.
pub(super) struct Delivery<'c> {
    producer: BlockingProducer<'c>,
    progress: Progress,
    pub(super) tally: Tally,
    /// If set, it gets the end of each batch with its time. The owner empties it.
    pub(super) ended: Option<Vec<(producer::Delivery, Instant)>>,
    /// If set, each record gets its condition.
    pub(super) chain: Option<Chain>,
    stall: Stall,
}

impl<'c> Delivery<'c> {
    /// `limit` is the longest time without any stored record while some are waiting.
    pub(super) fn new(producer: BlockingProducer<'c>, progress: Progress, limit: Duration) -> Self {
        Self {
            producer,
            progress,
            tally: Tally::default(),
            ended: None,
            chain: None,
            stall: Stall {
                since: None,
                reported: false,
                limit,
            },
        }
    }

    /// Adds a record. Waits for room as long as the broker stores others.
    pub(super) fn append(
        &mut self,
        partition: &TopicPartition,
        record: &NewRecord<'_>,
    ) -> Result<(), DeliveryStop> {
        let condition = self.chain.as_mut().map(Chain::condition);
        let own = record.headers.iter().copied();
        let all: Option<Vec<_>> = condition
            .as_ref()
            .map(|it| own.chain([it.header()]).collect());
        let record = &NewRecord {
            headers: all.as_deref().unwrap_or(record.headers),
            ..*record
        };
        while !self.producer.offer(partition, record)? {
            self.turn(true, TURN)?;
        }
        // Only the answer to the claim shows whether the topic checks conditions.
        if self.chain.as_ref().is_some_and(|chain| chain.taken == 1) {
            self.flush(|| false)?;
        }
        Ok(())
    }

    /// Writes a line above the progress bar.
    pub(super) fn say(&self, line: &str) {
        self.progress.say(line);
    }

    /// Whether no records are being sent.
    pub(super) fn is_idle(&self) -> bool {
        self.producer.is_idle()
    }

    /// Sends what is due and counts the answers, without waiting.
    pub(super) fn look(&mut self) -> Result<(), DeliveryStop> {
        self.turn(false, Duration::ZERO)
    }

    /// Sends everything, and waits at most `wait` for an answer.
    pub(super) fn send(&mut self, wait: Duration) -> Result<(), DeliveryStop> {
        self.turn(true, wait.min(TURN))
    }

    /// Sends everything and waits until it is stored or given up. Once `hurry` returns true, stops
    /// waiting for a broker that is already reported as silent.
    pub(super) fn flush(&mut self, hurry: impl Fn() -> bool) -> Result<(), DeliveryStop> {
        while !self.producer.is_idle() {
            if self.stall.reported && hurry() {
                return Err(self.silent());
            }
            self.turn(true, TURN)?;
        }
        self.turn(false, Duration::ZERO)
    }

    /// Counts the remaining records as not stored, and removes the progress bar. Returns the total
    /// time.
    pub(super) fn end(&mut self) -> Duration {
        self.producer.give_up();
        self.take_delivered();
        self.progress.finish()
    }

    fn turn(&mut self, flush: bool, wait: Duration) -> Result<(), DeliveryStop> {
        self.producer.turn_within(flush, wait)?;
        let moved = self.take_delivered();
        let waits = !self.producer.is_idle();
        if let Some(why) = self.chain.as_mut().and_then(|it| it.broken.take()) {
            // The answers to the other records say that they are not stored.
            self.chain = None;
            self.flush(|| false)?;
            return Err(DeliveryStop::Broken(why));
        }
        match self.stall.look(waits, moved, Instant::now()) {
            Verdict::Fine => Ok(()),
            Verdict::Report => {
                let why = self.producer.trouble().map(|why| format!(": {why}"));
                let limit = self.stall.limit.as_secs();
                self.progress.say(&format!(
                    "the broker has not answered for {} s{}; giving up after {limit} s",
                    REPORT_AFTER.as_secs(),
                    why.unwrap_or_default(),
                ));
                Ok(())
            }
            Verdict::GiveUp => Err(self.silent()),
        }
    }

    fn silent(&self) -> DeliveryStop {
        let since = self
            .stall
            .since
            .map_or(Duration::ZERO, |since| since.elapsed());
        DeliveryStop::Silent(since, self.producer.trouble().map(str::to_owned))
    }

    fn take_delivered(&mut self) -> bool {
        let mut records = 0;
        let invalid = self.producer.first_invalid().map(str::to_owned);
        let refusal = self.producer.refusal().map(|(_, refusal)| refusal.clone());
        for delivery in self.producer.take_delivered() {
            if let Some(chain) = &mut self.chain {
                chain.check(&delivery, self.tally.stored, refusal.as_ref());
            }
            let is_its = |it: &&Refusal| delivery.result == Err(DeliveryError::Refused(it.code));
            let said = refusal
                .as_ref()
                .filter(is_its)
                .and_then(|it| it.message.as_deref());
            records += self.tally.take(&delivery, invalid.as_deref().or(said));
            if let Some(ended) = &mut self.ended {
                ended.push((delivery, Instant::now()));
            }
        }
        self.progress.advance(records);
        records > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_is_silent_is_reported_once_and_given_up() {
        // Proves the rule at each kind of step. A row is (seconds, something waits, something was
        // stored, verdict).
        let begin = Instant::now();
        let mut stall = Stall {
            since: None,
            reported: false,
            limit: Duration::from_secs(30),
        };
        let table = [
            (0, false, false, Verdict::Fine),
            // Nothing waits: however long that is.
            (100, false, false, Verdict::Fine),
            (100, true, false, Verdict::Fine),
            (101, true, false, Verdict::Fine),
            (102, true, false, Verdict::Report),
            (103, true, false, Verdict::Fine),
            // Something was stored, something else waits: the time begins anew.
            (120, true, true, Verdict::Fine),
            (121, true, false, Verdict::Fine),
            (122, true, false, Verdict::Report),
            (149, true, false, Verdict::Fine),
            (150, true, false, Verdict::GiveUp),
            (151, false, true, Verdict::Fine),
            (200, true, false, Verdict::Fine),
        ];
        for (seconds, waits, moved, expected) in table {
            let now = begin + Duration::from_secs(seconds);
            assert_eq!(stall.look(waits, moved, now), expected, "at {seconds} s");
        }
    }

    #[test]
    fn what_is_lost_is_distinguished_from_what_may_be() {
        // Proves: records that are certainly not stored get one sentence, and records with an
        // unknown outcome get another (golden).
        let lost = |not_stored, unknown| {
            let tally = Tally {
                not_stored,
                unknown,
                ..Tally::default()
            };
            tally.loss()
        };
        assert_eq!(lost(0, 0), None);
        assert_eq!(lost(1, 0).as_deref(), Some("1 record was not written"));
        let both =
            "3 records were not written; 2 records may be written or not, for no answer came";
        assert_eq!(lost(3, 2).as_deref(), Some(both));
    }
}
