//! Conditional appends: whether each record of a batch would get the offset that it asks for.
//!
//! The leader asks [`Partition::check_conditions`] in the step that appends the batch. It asks
//! last: a retry gets its original offset, and a refusal that passes must not look like a lost
//! race. Followers, mirrors and restores never ask.
//!
//! An offset alone does not fence a pipeline. A writer sends 1, 2 and 3, and a rival takes 1. The
//! client then sends 2 and 3 again, and they fit. So `next` also asks who wrote the record before.
//!
//! A takeover asks for no offset, so it wins against a writer that never pauses. Its sender has not
//! read the log to its end yet, so the takeover may carry no value: that could repeat a record.

use streambus_planted as planted;
use streambus_proto::conditions::{
    AT_HEADER, ConditionMode, NEXT_HEADER, TAKEOVER_HEADER, asked_offset, is_condition,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::Header;

use super::{BatchFacts, Partition};

/// What the records of one batch ask for.
#[derive(Debug, Clone, Default)]
pub struct BatchConditions {
    records: i32,
    /// The first condition, and the first that contradicts it, with the places of their records.
    asked: [Option<(i32, Offset)>; 2],
    /// The places of the first record with `next`, and of the first without a condition.
    first_next: Option<i32>,
    first_bare: Option<i32>,
    has_takeover: bool,
    malformed: Option<ConditionRefusal>,
}

/// Why no record of a batch is appended. Records are named by their place in the batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConditionRefusal {
    /// A record asks for the first offset, and would get the second.
    #[error(
        "a record asks for offset {0}, and would get {1}; read to the end, and claim the partition with {AT_HEADER}"
    )]
    Elsewhere(Offset, Offset),
    /// The offset fits, but another writer has the record before it.
    #[error(
        "the record before offset {0} is not known as this producer's; read to the end, and claim the partition with {AT_HEADER}"
    )]
    NotNext(Offset),
    /// A condition names no offset.
    #[error(
        "{AT_HEADER} or {NEXT_HEADER} of record {0} of the batch is no offset; give decimal digits as text"
    )]
    Malformed(i32),
    /// A record has two conditions.
    #[error(
        "record {0} of the batch has more than one {AT_HEADER}, {NEXT_HEADER} or {TAKEOVER_HEADER}; give one"
    )]
    Repeated(i32),
    /// The topic requires a condition.
    #[error(
        "the topic has append.conditions=required, and record {0} of the batch names no offset; give it the header {AT_HEADER} or {NEXT_HEADER}"
    )]
    Missing(i32),
    /// Without a producer id, nobody can say whose the record before is.
    #[error("{NEXT_HEADER} needs a producer id; set enable.idempotence=true, or use {AT_HEADER}")]
    NoProducer,
    /// Without a producer id, a late retry of a takeover would fence whoever has taken over since.
    #[error("{TAKEOVER_HEADER} needs a producer id; set enable.idempotence=true")]
    TakeoverWithoutProducer,
    /// A takeover has a value.
    #[error(
        "record {0} of the batch has {TAKEOVER_HEADER} and a value; send it with a null value, and read up to its offset before you write"
    )]
    TakeoverWithValue(i32),
    /// A marker would take an offset.
    #[error("a topic with append.conditions takes no transactions; write to it outside of one")]
    Transactional,
    /// Another leader could give the offset to a second record.
    #[error(
        "a record with {AT_HEADER}, {NEXT_HEADER} or {TAKEOVER_HEADER} needs acks=all; set that"
    )]
    WeakAcks,
}

impl ConditionRefusal {
    /// Kafka's code. Some clients show nothing else, so a lost race has its own.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Elsewhere(..) | Self::NotNext(_) => ErrorCode::OffsetOutOfRange,
            Self::WeakAcks => ErrorCode::InvalidRequiredAcks,
            Self::Malformed(_)
            | Self::Repeated(_)
            | Self::Missing(_)
            | Self::NoProducer
            | Self::TakeoverWithoutProducer
            | Self::TakeoverWithValue(_)
            | Self::Transactional => ErrorCode::InvalidRecord,
        }
    }
}

impl BatchConditions {
    /// Whether the batch rests on a claim: its first record has `next`.
    pub fn continues_a_claim(&self) -> bool {
        self.first_next == Some(0)
    }

    /// Takes the headers and the value of the next record.
    #[inline]
    pub fn see<'a>(&mut self, headers: impl Iterator<Item = Header<'a>>, value: Option<&[u8]>) {
        let place = self.records;
        self.records += 1;
        if planted::on("check-only-the-first-condition") && place > 0 {
            return;
        }
        let mut conditions = headers.filter(|header| is_condition(header.key));
        let Some(header) = conditions.next() else {
            self.first_bare.get_or_insert(place);
            return;
        };
        if conditions.next().is_some() {
            self.malformed
                .get_or_insert(ConditionRefusal::Repeated(place));
        }
        if header.key == TAKEOVER_HEADER.as_bytes() {
            self.has_takeover = true;
            if value.is_some() {
                self.malformed
                    .get_or_insert(ConditionRefusal::TakeoverWithValue(place));
            }
            return;
        }
        let Some(offset) = header.value.and_then(asked_offset) else {
            self.malformed
                .get_or_insert(ConditionRefusal::Malformed(place));
            return;
        };
        if header.key == NEXT_HEADER.as_bytes() {
            self.first_next.get_or_insert(place);
        }
        let (first_place, first) = *self.asked[0].get_or_insert((place, offset));
        if offset.0 - first.0 != i64::from(place - first_place) {
            self.asked[1].get_or_insert((place, offset));
        }
    }
}

impl Partition {
    /// Checks a batch that would be appended now, to a topic whose conditions are on. `is_for_all`
    /// says whether it has `acks=all`. Changes nothing.
    ///
    /// # Errors
    /// Why the whole batch is refused.
    pub fn check_conditions(
        &self,
        (batch, conditions): (&BatchFacts, &BatchConditions),
        mode: ConditionMode,
        is_for_all: bool,
    ) -> Result<(), ConditionRefusal> {
        let is_required = mode == ConditionMode::Required;
        let missing = conditions.first_bare.filter(|_| is_required);
        if let Some(fault) = conditions
            .malformed
            .or(missing.map(ConditionRefusal::Missing))
        {
            return Err(fault);
        }
        let producer = batch.producer.map(|it| it.producer_id);
        if conditions.first_next.is_some() && producer.is_none() {
            if planted::on("next-without-a-producer") {
                return Ok(());
            }
            return Err(ConditionRefusal::NoProducer);
        }
        if conditions.has_takeover && producer.is_none() {
            if planted::on("takeover-without-a-producer") {
                return Ok(());
            }
            return Err(ConditionRefusal::TakeoverWithoutProducer);
        }
        let has_condition = conditions.asked[0].is_some() || conditions.has_takeover;
        if has_condition && !is_for_all {
            return Err(ConditionRefusal::WeakAcks);
        }
        for (place, asked) in conditions.asked.into_iter().flatten() {
            let given = Offset(self.log_end.0 + i64::from(place));
            if planted::on("claim-the-watermark") && asked == self.high_watermark {
                continue;
            }
            if asked != given {
                return Err(ConditionRefusal::Elsewhere(asked, given));
            }
        }
        // Within a batch, the record before is always the producer's own.
        let own_end = producer.and_then(|id| self.producers.end_of(id));
        if planted::on("next-after-anybody") {
            return Ok(());
        }
        if conditions.continues_a_claim() && own_end != Some(self.log_end) {
            return Err(ConditionRefusal::NotNext(self.log_end));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::ConditionRefusal::{
        Elsewhere, Malformed, Missing, NoProducer, NotNext, Repeated, TakeoverWithValue,
        TakeoverWithoutProducer, WeakAcks,
    };
    use super::*;
    use crate::partition::tests::{empty, idempotent, plain};

    /// Producer 1 has offset 0, and producer 2 has offset 1. Spaces part records, and commas their
    /// headers. A record with the header `valued` has a value, which is empty.
    fn check(
        records: &str,
        producer: Option<i64>,
        (mode, is_for_all): (ConditionMode, bool),
    ) -> Result<(), ConditionRefusal> {
        let mut partition = empty();
        let mut conditions = BatchConditions::default();
        for offset in 0..2 {
            partition.appended(&idempotent(offset + 1, 0, 0), Offset(offset), 0);
        }
        for record in records.split(' ') {
            let headers = record.split(',').map(|header| {
                let (name, value) = header.split_once('=').unzip();
                let name = match name.unwrap_or(header) {
                    "at" => AT_HEADER,
                    "next" => NEXT_HEADER,
                    "takeover" => TAKEOVER_HEADER,
                    other => other,
                };
                Header {
                    key: name.as_bytes(),
                    value: value.map(str::as_bytes),
                }
            });
            let value = record.contains("valued").then_some(&b""[..]);
            conditions.see(headers, value);
        }
        // The epoch has risen, as it does after a refusal.
        let batch = producer.map_or(plain(1), |id| idempotent(id, 1, 0));
        partition.check_conditions((&batch, &conditions), mode, is_for_all)
    }

    #[test]
    fn each_record_must_get_its_offset_and_next_must_follow_its_producer() {
        let elsewhere = |asked, given| Err(Elsewhere(Offset(asked), Offset(given)));
        for (records, producer, expected) in [
            ("at=2", None, Ok(())),
            ("at=1", None, elsewhere(1, 2)),
            ("at=3", Some(2), elsewhere(3, 2)),
            ("next=2 x=1,next=3", Some(2), Ok(())),
            ("next=2", Some(1), Err(NotNext(Offset(2)))),
            ("next=2", Some(3), Err(NotNext(Offset(2)))),
            ("next=2", None, Err(NoProducer)),
            ("at=2 next=3", None, Err(NoProducer)),
            ("at=2 next=3", Some(3), Ok(())),
            ("at=2 at=3 at=3", None, elsewhere(3, 4)),
            ("at=0 at=3", None, elsewhere(0, 2)),
            ("at=2 at=9223372036854775807", None, elsewhere(i64::MAX, 3)),
            ("x", None, Ok(())),
            ("x at=3 x", None, Ok(())),
            ("x at=2", None, elsewhere(2, 3)),
            ("at=2 at=x", None, Err(Malformed(1))),
            ("at", None, Err(Malformed(0))),
            ("at=2,at=2", None, Err(Repeated(0))),
            ("x next=3,x,at=3", Some(2), Err(Repeated(1))),
        ] {
            let found = check(records, producer, (ConditionMode::Optional, true));
            assert_eq!(found, expected, "{records} of {producer:?}");
        }
    }

    #[test]
    fn a_takeover_needs_no_offset_but_a_producer_and_no_value() {
        for (records, producer, is_for_all, expected) in [
            ("takeover", Some(3), true, Ok(())),
            ("takeover=standby", Some(1), true, Ok(())),
            ("takeover", None, true, Err(TakeoverWithoutProducer)),
            ("takeover", Some(3), false, Err(WeakAcks)),
            ("takeover,valued", Some(3), true, Err(TakeoverWithValue(0))),
            ("takeover,at=2", Some(3), true, Err(Repeated(0))),
            ("takeover x", Some(3), true, Err(Missing(1))),
            ("next=2 takeover", Some(1), true, Err(NotNext(Offset(2)))),
        ] {
            let found = check(records, producer, (ConditionMode::Required, is_for_all));
            assert_eq!(found, expected, "{records} of {producer:?}");
        }
    }

    #[test]
    fn a_condition_may_be_required_and_needs_all_replicas() {
        for (records, rules, expected) in [
            ("at=2 at=3", (ConditionMode::Required, true), Ok(())),
            ("at=2 x", (ConditionMode::Required, true), Err(Missing(1))),
            ("at=2", (ConditionMode::Optional, false), Err(WeakAcks)),
            ("x", (ConditionMode::Optional, false), Ok(())),
        ] {
            assert_eq!(check(records, None, rules), expected, "{records}");
        }
    }
}
