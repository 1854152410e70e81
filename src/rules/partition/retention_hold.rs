//! Decides how far open transactions hold back retention by age.
//!
//! A coordinator ends each transaction within `transaction.max.timeout.ms`. One that stays open for
//! longer hangs, and must not keep the log forever. Its age is the time for which this replica has
//! watched it, on the monotonic clock. So neither a record's timestamp, a jump of the wall clock,
//! nor a downtime makes a transaction look old before its marker can arrive.

use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;

use super::Partition;

/// What a partition knows about the age of its open transactions.
#[derive(Debug, Default)]
pub(super) struct RetentionHold {
    /// Transactions that began before this offset have exceeded the longest timeout.
    overdue_end: Offset,
    /// Since when the oldest other transaction is watched, and the log end at that time.
    watched: Option<(Duration, Offset)>,
}

impl Partition {
    /// Retention by age may delete the records before this offset. It is the start of the first
    /// unstable transaction that is not overdue, or else the high watermark.
    pub fn expirable_end(&self) -> Offset {
        if planted::on("retention-ignores-transactions") {
            return self.high_watermark;
        }
        let first = self.first_holding_transaction();
        first.map_or(self.high_watermark, |start| start.min(self.high_watermark))
    }

    /// Notes which transactions are open, and releases those that were open for more than
    /// `timeout_max`. Call this regularly, with the monotonic time.
    pub fn watch_transactions(&mut self, timeout_max: Duration, now: Duration) {
        if let Some((since, log_end)) = self.retention_hold.watched
            && now.saturating_sub(since) > timeout_max
        {
            self.retention_hold.overdue_end = log_end;
        }
        let watched = self.retention_hold.watched;
        self.retention_hold.watched = self.first_holding_transaction().map(|start| {
            let same = watched.filter(|(_, log_end)| start < *log_end);
            same.unwrap_or((now, self.log_end))
        });
    }

    fn first_holding_transaction(&self) -> Option<Offset> {
        self.producers
            .first_unstable_from(self.retention_hold.overdue_end)
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
    use streambus_proto::records::{ControlKind, EndTransactionMarker};

    use super::*;
    use crate::partition::BatchFacts;
    use crate::partition::producers::{ProducerBatch, Producers, TransactionEnd};

    const TIMEOUT_MAX: Duration = Duration::from_secs(100);

    enum Event {
        /// The producer appends ten records in a transaction.
        Write(i64),
        /// Its marker is appended.
        End(i64),
        /// All records become committed.
        Replicate,
        /// Retention runs at this second, and may delete up to this offset.
        Expire(u64, i64),
    }

    fn run(case: &str, events: &[Event]) {
        let producers = Producers::default();
        let mut partition = Partition::new(LeaderEpoch(0), Offset(0), Offset(0), producers);
        for event in events {
            let log_end = partition.log_end();
            match *event {
                Event::Write(id) => {
                    let producer = ProducerBatch {
                        producer_id: ProducerId(id),
                        producer_epoch: ProducerEpoch(0),
                        base_sequence: None,
                        record_count: 10,
                        max_timestamp_ms: 0,
                        transactional: true,
                    };
                    let batch = BatchFacts {
                        size_bytes: 100,
                        record_count: 10,
                        producer: Some(producer),
                    };
                    partition.appended(&batch, log_end, 0);
                }
                Event::End(id) => {
                    let end = TransactionEnd {
                        producer_id: ProducerId(id),
                        producer_epoch: ProducerEpoch(0),
                        marker: EndTransactionMarker {
                            kind: ControlKind::Commit,
                            coordinator_epoch: 0,
                            decision: None,
                        },
                        timestamp_ms: 0,
                    };
                    partition.marker_appended(&end, log_end, 0);
                }
                Event::Replicate => {
                    partition.durable(log_end);
                    partition.advance_high_watermark(log_end);
                }
                Event::Expire(second, end) => {
                    partition.watch_transactions(TIMEOUT_MAX, Duration::from_secs(second));
                    assert_eq!(partition.expirable_end(), Offset(end), "{case}, {second} s");
                }
            }
        }
    }

    #[test]
    #[rustfmt::skip]
    fn an_open_transaction_holds_retention_back_until_the_longest_timeout() {
        use Event::{End, Expire, Replicate, Write};
        run("records that are not committed", &[Write(1), End(1), Expire(0, 0), Replicate, Expire(1, 11)]);
        run("a marker that is not committed", &[
            Write(1), Replicate, Expire(0, 0), End(1), Expire(1, 0), Replicate, Expire(2, 11),
        ]);
        run("a hanging transaction that still grows", &[
            Write(1), Replicate, Expire(500, 0), Write(1), Replicate, Expire(600, 0), Expire(601, 20),
        ]);
        run("a young transaction behind a hanging one", &[
            Write(1), Replicate, Expire(0, 0), Write(2), Replicate, Expire(101, 10), Expire(201, 10),
            Expire(202, 20),
        ]);
        run("two that hang together", &[Write(1), Write(2), Replicate, Expire(0, 0), Expire(101, 20)]);
        run("the next transaction of the producer", &[
            Write(1), Replicate, Expire(0, 0), End(1), Write(1), Replicate, Expire(99, 11),
            Expire(199, 11), Expire(200, 21),
        ]);
    }
}
