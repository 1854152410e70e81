//! Notices partitions that can't be read. To a consumer, they look like idle ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Offsets};
use streambus_client::consumer::{ConsumeError, Isolation, Start, Truncation};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gap;
use streambus_client::member::GroupError;
use streambus_client::partition::TopicPartition;
use streambus_operations::range::held_back;
use streambus_operations::tiers::{blocked_by_store, unreadable};
use streambus_operations::{topics, views};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_terminal::progress::Progress;

use crate::CliError;
use crate::connect::{BRIEF_PATIENCE, connect};

const LOOK_EVERY: Duration = Duration::from_secs(3);
/// A single look may fall into an election.
const LOOKS_TO_SAY: u32 = 2;
/// About as long as other commands wait.
const LOOKS_TO_GIVE_UP: u32 = 4;

/// Asks the leaders now and then.
pub(super) struct Outages {
    /// The consumer holds the command's own client.
    client: Client,
    looked: Instant,
    /// The looks in a row that have failed.
    failures: BTreeMap<TopicPartition, u32>,
    /// What the last look lacked.
    pub(super) gaps: Vec<Gap>,
    /// The consumer's positions, and since when they have not moved.
    positions: (Vec<(TopicPartition, Start)>, Instant),
    /// When the store was last asked about, and whether it kept records back.
    store: (Instant, bool),
    isolation: Isolation,
    /// Where open transactions hold partitions back, and for how many looks in a row.
    held: BTreeMap<TopicPartition, (Offset, u32)>,
}

impl Outages {
    pub(super) fn new(bootstrap: &str, isolation: Isolation) -> Result<Outages, CliError> {
        Ok(Outages {
            client: connect(bootstrap)?,
            looked: Instant::now(),
            failures: BTreeMap::new(),
            gaps: Vec::new(),
            positions: (Vec::new(), Instant::now()),
            store: (Instant::now(), false),
            isolation,
            held: BTreeMap::new(),
        })
    }

    /// Whether [`Outages::look_if_due`] or [`Outages::note_store_if_due`] would ask the cluster.
    pub(super) fn is_due(&self) -> bool {
        self.looked.min(self.store.0).elapsed() >= LOOK_EVERY
    }

    /// Says which of the partitions have gone, have returned, or wait for a transaction.
    pub(super) fn look_if_due<'p>(
        &mut self,
        partitions: impl Iterator<Item = &'p TopicPartition>,
        progress: &Progress,
    ) {
        if self.looked.elapsed() < LOOK_EVERY {
            return;
        }
        let partitions: Vec<_> = partitions.cloned().collect();
        let ask = |client: &mut Client| client.end_offsets(&partitions, Isolation::ReadUncommitted);
        let (led, gaps) = self
            .client
            .with_timeout(BRIEF_PATIENCE, |client| client.impatiently(ask))
            .partial();
        let before = std::mem::take(&mut self.failures);
        for one in partitions {
            let failures = before.get(&one).copied().unwrap_or(0);
            if !led.contains_key(&one) {
                if failures + 1 == LOOKS_TO_SAY {
                    progress.say(&format!("waiting: no leader of {one} answers"));
                }
                self.failures.insert(one, failures + 1);
            } else if failures >= LOOKS_TO_SAY {
                progress.say(&format!("{one} is back"));
            }
        }
        if self.isolation == Isolation::ReadCommitted {
            self.note_long_transactions(&led, progress);
        }
        (self.gaps, self.looked) = (gaps, Instant::now());
    }

    /// Names each transaction once. One that ends between two looks only delays the output.
    fn note_long_transactions(&mut self, ends: &Offsets, progress: &Progress) {
        let led: Vec<_> = ends.keys().cloned().collect();
        let ask = |client: &mut Client| client.end_offsets(&led, Isolation::ReadCommitted);
        let (stable, _) = self
            .client
            .with_timeout(BRIEF_PATIENCE, |client| client.impatiently(ask))
            .partial();
        let before = std::mem::take(&mut self.held);
        for (one, stable) in stable.into_iter().filter(|(one, at)| *at < ends[one]) {
            let same = before.get(&one).filter(|(at, _)| *at == stable);
            let looks = same.map_or(1, |(_, looks)| looks.saturating_add(1));
            if looks == LOOKS_TO_SAY {
                progress.say(&format!("waiting: {}", held_back(&one, stable, ends[&one])));
            }
            self.held.insert(one, (stable, looks));
        }
    }

    /// For a command without an end: says that it waits for tiered storage, once for each outage.
    pub(super) fn note_store_if_due(
        &mut self,
        positions: &[(TopicPartition, Start)],
        progress: &Progress,
    ) {
        if self.store.0.elapsed() < LOOK_EVERY {
            return;
        }
        let gaps = self
            .client
            .with_patience(Duration::ZERO, |it| blocked_by_store(it, positions));
        if let Some(gap) = gaps.first().filter(|_| !self.store.1) {
            progress.say(&format!("waiting: {gap}"));
        }
        self.store = (Instant::now(), !gaps.is_empty());
    }

    /// As [`unreadable`], once these positions have stood still for a while.
    pub(super) fn stuck_at(&mut self, positions: Vec<(TopicPartition, Start)>) -> Vec<Gap> {
        let has_moved = positions != self.positions.0;
        if !has_moved && self.positions.1.elapsed() < LOOK_EVERY {
            return Vec::new();
        }
        let gaps = if has_moved {
            Vec::new()
        } else {
            unreadable(&mut self.client, &positions)
        };
        self.positions = (positions, Instant::now());
        gaps
    }

    /// Whether a command with an end has waited long enough for a partition.
    pub(super) fn is_lost(&self, partition: &TopicPartition) -> bool {
        self.failures.get(partition) >= Some(&LOOKS_TO_GIVE_UP)
    }
}

/// Replaces a denial with its cause, if one of the topics is a view that has stopped serving.
pub(super) fn explain_denial<'n>(
    bootstrap: &str,
    mut names: impl Iterator<Item = &'n String>,
    error: CliError,
) -> CliError {
    let CliError::Client { error: cause } = &error else {
        return error;
    };
    let code = match cause {
        ClientError::Consume(ConsumeError::Refused(code)) => Some(*code),
        ClientError::Group(GroupError::Refused(refusal)) => Some(refusal.code),
        other => other.code(),
    };
    if code != Some(ErrorCode::TopicAuthorizationFailed) {
        return error;
    }
    let note = connect(bootstrap).ok().and_then(|mut client| {
        names.find_map(|name| {
            let topic = topics::find(&mut client, name).ok()?;
            views::closed_note(&mut client, &topic)
        })
    });
    note.map_or(error, CliError::Refused)
}

pub(super) fn note_truncations(truncations: Vec<Truncation>, progress: &Progress) {
    for truncation in truncations {
        progress.say(&format!(
            "{truncation}; the records that replace them follow"
        ));
    }
}

/// For a command that will wait behind them.
pub(super) fn note_open_transactions(client: &mut Client, partitions: &[TopicPartition]) {
    let [ends, stable] = [Isolation::ReadUncommitted, Isolation::ReadCommitted].map(|isolation| {
        client
            .impatiently(|it| it.end_offsets(partitions, isolation))
            .partial()
            .0
    });
    for (one, end) in ends {
        if let Some(stable) = stable.get(&one).filter(|stable| **stable < end) {
            eprintln!("{}", held_back(&one, *stable, end));
        }
    }
}
