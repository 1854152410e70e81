//! Consuming assigned partitions through a [`Consumer`].

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::records::{BatchView, Record};

use super::fencing::SILENCE_MS;
use super::fetch::{FetchedBatches, batches, take_records};
use super::{AsyncClient, Pending, RETRY_PAUSE};
use crate::consumer::{
    Bookmark, ConsumeError, Consumer, ConsumerConfig, Isolation, Start, Truncation,
};
use crate::engine::fetcher::{FetchNews, FetchedPart, Fetcher, ReadPositions, RecordSink};
use crate::engine::group::GroupSession;
use crate::engine::{Line, Network, Turn};
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// While a poll waits for a late leader or for a retry, it looks at the others this often.
const LOOK_MS: u64 = 100;

impl Isolation {
    pub(super) fn to_wire(self) -> i8 {
        match self {
            Isolation::ReadUncommitted => 0,
            Isolation::ReadCommitted => 1,
        }
    }
}

/// How much a fetch may bring and how long it may wait for something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchBounds {
    /// How long a broker may wait for records.
    pub wait_ms_max: i32,
    /// How many bytes it should wait for.
    pub bytes_min: i32,
    /// How many bytes an answer may bring.
    pub bytes_max: i32,
    /// The most bytes of one partition. A batch that is larger is returned whole.
    pub partition_bytes_max: i32,
}

impl Default for FetchBounds {
    fn default() -> Self {
        FetchBounds {
            wait_ms_max: 500,
            bytes_min: 1,
            bytes_max: 50 << 20,
            partition_bytes_max: 1 << 20,
        }
    }
}

impl FetchBounds {
    pub(crate) fn wait_ms(self) -> u64 {
        u64::try_from(self.wait_ms_max).unwrap_or(0)
    }
}

/// The progress of one poll.
#[derive(Debug, Default)]
pub(super) struct PollRound {
    began_ms: u64,
    steps: u32,
    /// The leaders that this poll has asked. The first fetch of each is in `first` until it ends.
    asked: BTreeSet<BrokerId>,
    first: BTreeSet<BrokerId>,
    /// The leaders that had nothing for their first fetch.
    quiet: BTreeSet<BrokerId>,
    /// A poll waits for one look at the cluster, and for one pause.
    has_looked: bool,
    has_paused: bool,
    pub(super) count: u64,
    pub(super) failure: Option<ClientError>,
}

/// Reads assigned partitions.
#[derive(Debug)]
pub struct AsyncConsumer<'c> {
    pub(super) client: &'c mut AsyncClient,
    pub(super) network: Network,
    pub(super) positions: ReadPositions,
    fetcher: Fetcher,
    bounds: FetchBounds,
}

impl AsyncClient {
    /// A consumer of nothing yet; see [`AsyncConsumer::assign`].
    pub fn consumer(&mut self, config: ConsumerConfig) -> AsyncConsumer<'_> {
        let network = self.network();
        AsyncConsumer {
            client: self,
            positions: ReadPositions::new(Consumer::new(config)),
            fetcher: Fetcher::new(&network),
            network,
            bounds: FetchBounds::default(),
        }
    }
}

impl AsyncConsumer<'_> {
    /// Other bounds for its fetches.
    #[must_use]
    pub fn with_bounds(mut self, bounds: FetchBounds) -> Self {
        self.bounds = bounds;
        self
    }

    /// Changes the bounds of its next fetches.
    pub fn set_bounds(&mut self, bounds: FetchBounds) {
        self.bounds = bounds;
    }

    /// Adds a partition, or moves to another place in one it has.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the guide shows this signature"
    )]
    pub fn assign(&mut self, partition: TopicPartition, start: Start) {
        self.place(&partition, Err(start));
    }

    /// As [`AsyncConsumer::assign`], for a position with its leader epoch.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the guide shows this signature"
    )]
    pub fn assign_at(&mut self, partition: TopicPartition, bookmark: Bookmark) {
        self.place(&partition, Ok(bookmark));
    }

    pub(super) fn place(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        self.positions.place(partition, at);
        self.fetch_anew(partition);
    }

    fn fetch_anew(&mut self, partition: &TopicPartition) {
        if let Some(leader) = self.client.router.leader(partition) {
            self.fetcher.abandon(leader, &mut self.positions);
        }
    }

    /// Removes a partition.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.positions.change(partition).unassign(partition);
    }

    /// Reads no more of a partition until it is resumed. Its position stays.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.positions.change(partition).pause(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        if self.positions.core.is_paused(partition) {
            self.positions.core.resume(partition);
            self.fetch_anew(partition);
        }
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.positions.core.position(partition)
    }

    /// The position with its leader epoch, for a caller that stores it.
    pub fn bookmark(&self, partition: &TopicPartition) -> Option<Bookmark> {
        self.positions.core.bookmark(partition)
    }

    /// Takes the news of records that it has handed on, and that their log has lost since. It goes
    /// on with the records that have replaced them. With `Reset::Fail`, a poll fails instead.
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        self.positions.core.take_truncations()
    }

    /// Whether every partition was read to the end its last fetch knew of. A new leader may know
    /// of less than was acknowledged: to read everything, go by [`AsyncClient::end_offsets`].
    pub fn at_end(&self) -> bool {
        self.positions.core.at_end()
    }

    /// Fetches from each leader, and hands on the records of the first that has some. Returns how
    /// many. With 0, the leaders have waited for as long as they may, or something had to be found
    /// out first: poll again. If the bounds allow no wait, it awaits each leader that it asks.
    ///
    /// # Errors
    /// [`ClientError::Consume`] if a partition cannot be read on. Brokers that are away or moved
    /// are no errors: they are looked for again with the next poll.
    pub async fn poll(
        &mut self,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        let round = self.poll_beside(None, hand_on).await;
        round.failure.map_or(Ok(round.count), Err)
    }

    /// As [`AsyncConsumer::poll`], for a caller that reads the batches itself. It neither verifies
    /// nor decodes them. Call [`AsyncConsumer::fetch_ahead`] before you work on them.
    ///
    /// # Errors
    /// As [`AsyncConsumer::poll`]. `found` still gets the batches of the other partitions.
    pub async fn poll_batches(
        &mut self,
        found: &mut Vec<FetchedBatches>,
    ) -> Result<(), ClientError> {
        let mut round = self.begin_round();
        let before = found.len();
        loop {
            self.take_answers(
                &mut round,
                &mut |core,
                      FetchedPart {
                          partition,
                          reply,
                          data,
                          ..
                      }| {
                    let (Some(data), Some(offset)) = (data, core.position(partition)) else {
                        return Ok(());
                    };
                    let some = batches(reply, data, (partition, offset), core.config().isolation);
                    let some = some.map_err(|refusal| ConsumeError::Refused(refusal.code))?;
                    let has_any = some.end()? > offset;
                    core.pass(partition, some.batches(), some.end_at_least());
                    found.extend(has_any.then_some(some));
                    Ok(())
                },
            );
            round.count = (found.len() - before) as u64;
            // The caller may move a position before the next fetch.
            round.steps += u32::from(round.count > 0);
            if !self.advance(&mut round, None).await {
                return round.failure.map_or(Ok(()), Err);
            }
        }
    }

    /// Sends the fetches of the next poll now, so that the leaders work while the caller does.
    pub async fn fetch_ahead(&mut self) {
        let mut turn = self.network.turn();
        let bounds = self.bounds;
        self.fetcher.forget_moved(&mut self.positions);
        self.fetcher.fetch(
            (&mut self.positions.core, &self.client.router),
            |_| Some(bounds),
            &mut turn,
        );
        turn.again();
        self.network
            .exchange(self.fetcher.lines().collect(), turn)
            .await;
    }

    /// Why records may be missing now, such as a broker that is away. `None`: the partitions are
    /// only quiet.
    pub fn trouble(&self) -> Option<String> {
        self.fetcher.trouble(
            &self.positions.core,
            &self.client.router,
            &mut self.network.turn(),
        )
    }

    /// A poll that keeps a member in its group. Without records, it ends with the member's news.
    pub(super) async fn poll_beside(
        &mut self,
        mut group: Option<&mut GroupSession>,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> PollRound {
        let mut round = self.begin_round();
        loop {
            let count = &mut 0;
            self.take_answers(
                &mut round,
                &mut |core,
                      FetchedPart {
                          partition, data, ..
                      }| {
                    let Some(data) = data else { return Ok(()) };
                    let hand_on = |batch: &BatchView<'_>, record: &Record<'_>| {
                        hand_on(partition, batch, record);
                        *count += 1;
                        true
                    };
                    take_records(core, (partition, data), hand_on).map(drop)
                },
            );
            round.count += *count;
            if !self.advance(&mut round, group.as_deref_mut()).await {
                return round;
            }
        }
    }

    fn begin_round(&self) -> PollRound {
        PollRound {
            began_ms: self.network.now_ms(),
            ..PollRound::default()
        }
    }

    fn take_answers(&mut self, round: &mut PollRound, sink: &mut RecordSink<'_>) {
        self.fetcher.lines().for_each(Line::collect);
        let state = (&mut self.positions, &mut self.client.router);
        let mut moved = Vec::new();
        let ended = self.fetcher.take_answers(state, &mut |core, part| {
            let broker = part.broker;
            let partition = part.partition;
            let before = core.position(part.partition);
            let taken = sink(core, part);
            if core.position(partition) != before && moved.last() != Some(&broker) {
                moved.push(broker);
            }
            taken
        });
        // The answer to a fetch of an earlier poll is old, so it does not say that a leader has
        // nothing. And records may follow a marker.
        for broker in ended {
            if round.first.remove(&broker) && !moved.contains(&broker) {
                round.quiet.insert(broker);
            }
        }
    }

    /// Sends what is due, and waits for an answer. Returns whether the poll goes on.
    fn advance<'a>(
        &'a mut self,
        round: &'a mut PollRound,
        mut group: Option<&'a mut GroupSession>,
    ) -> Pending<'a, bool> {
        Box::pin(async move {
            let mut turn = self.network.turn();
            self.ask(round, &mut turn);
            let mut goes_on = round.failure.is_none() && self.goes_on(round, &mut turn);
            if let Some(group) = group.as_deref_mut().filter(|_| goes_on) {
                group.lines().for_each(Line::collect);
                group.step(&mut self.client.router, &mut turn);
                group.place(&mut self.client.router, &mut turn);
                goes_on = !group.has_news();
            }
            if !goes_on {
                turn.again();
            }
            let lines = self
                .fetcher
                .lines()
                .chain(group.into_iter().flat_map(GroupSession::lines));
            self.network.exchange(lines.collect(), turn).await;
            goes_on
        })
    }

    fn ask(&mut self, round: &mut PollRound, turn: &mut Turn) {
        let wait_ms = self.bounds.wait_ms();
        let router = &mut self.client.router;
        self.fetcher
            .locate((&mut self.positions, router), &[], turn);
        for news in self.fetcher.news.drain(..) {
            match news {
                FetchNews::Failure(error, _) => _ = round.failure.get_or_insert(error),
                FetchNews::Topics(_) => round.has_looked = true,
                FetchNews::Moved(..) => {}
            }
        }
        round.has_looked |= round.steps > 0 && !self.fetcher.is_looking();
        round.steps += 1;
        // While the poll waits for a late leader, the others may have got records.
        let is_late = turn.is_due(round.began_ms + wait_ms + LOOK_MS);
        let bounds = |broker| {
            let mut bounds = self.bounds;
            if !round.asked.contains(&broker) {
                return (round.count == 0 || round.steps == 1 || wait_ms == 0).then_some(bounds);
            }
            // A leader without records must not be asked in a loop.
            bounds.wait_ms_max = bounds.wait_ms_max.max(i32::try_from(LOOK_MS).unwrap_or(0));
            (round.count == 0 && (is_late || !round.quiet.contains(&broker))).then_some(bounds)
        };
        if round.failure.is_none() {
            for broker in self
                .fetcher
                .fetch((&mut self.positions.core, router), bounds, turn)
            {
                if round.asked.insert(broker) {
                    round.first.insert(broker);
                }
            }
        }
    }

    /// Whether the poll waits for more. It tells the turn for how long.
    fn goes_on(&self, round: &mut PollRound, turn: &mut Turn) -> bool {
        let wait_ms = self.bounds.wait_ms();
        let fetcher = &self.fetcher;
        let is_preparing = fetcher.is_preparing() || fetcher.is_looking() && !round.has_looked;
        let awaits_first = is_preparing || !round.first.is_empty();
        let mut is_within = |ms: u64| !turn.is_due(round.began_ms.saturating_add(ms));
        if round.count > 0 {
            return wait_ms == 0 && awaits_first && is_within(SILENCE_MS);
        }
        if !is_preparing && fetcher.fetches().next().is_none() {
            // Nobody to ask: a pause after an error, or no leader.
            let pauses = round.quiet.is_empty() && !std::mem::replace(&mut round.has_paused, true);
            if pauses {
                turn.wait_at_most(RETRY_PAUSE);
            }
            return pauses;
        }
        // A leader that has not answered may have records.
        let now_ms = self.network.now_ms();
        let is_late = awaits_first
            || fetcher
                .fetches()
                .any(|(_, due_ms)| due_ms + LOOK_MS <= now_ms);
        let timeout_ms = self.network.config.connection.request_timeout_ms;
        let goes_on =
            is_within(wait_ms) || is_late && is_within(wait_ms.saturating_add(timeout_ms));
        if is_late {
            turn.wait_at_most(Duration::from_millis(LOOK_MS));
        }
        goes_on
    }
}
