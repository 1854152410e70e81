//! Notices partitions that can't be read. To a consumer, they look like idle ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::consumer::{Isolation, Truncation};
use streambus_client::gathered::Gap;
use streambus_client::partition::TopicPartition;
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
}

impl Outages {
    pub(super) fn new(bootstrap: &str) -> Result<Outages, CliError> {
        Ok(Outages {
            client: connect(bootstrap)?,
            looked: Instant::now(),
            failures: BTreeMap::new(),
            gaps: Vec::new(),
        })
    }

    /// Says which of the partitions have gone, or have returned.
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
        (self.gaps, self.looked) = (gaps, Instant::now());
    }

    /// Whether a command with an end has waited long enough for a partition.
    pub(super) fn is_lost(&self, partition: &TopicPartition) -> bool {
        self.failures.get(partition) >= Some(&LOOKS_TO_GIVE_UP)
    }
}

pub(super) fn note_truncations(truncations: Vec<Truncation>, progress: &Progress) {
    for truncation in truncations {
        progress.say(&format!(
            "{truncation}; the records that replace them follow"
        ));
    }
}

pub(super) fn note_held_back(partition: &TopicPartition, stable: Offset, end: Offset) {
    eprintln!("an open transaction holds back {partition} from offset {stable} to {end}");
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
            note_held_back(&one, *stable, end);
        }
    }
}
