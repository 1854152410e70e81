//! Random calls of a member with manual commits. The model knows each offset that may come next.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::app::{
    ConsumedRecord, ConsumerEvent, ConsumerItem, ConsumerOptions, ExactlyOnceProducer,
    OutgoingRecord, StreamConsumer,
};
use streambus_client::consumer::{Bookmark, Start};
use streambus_client::driver::Outcome;
use streambus_client::error::ClientError;
use streambus_client::member::{Assignor, GroupProtocol, MemberConfig, Subscription};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::transactional::TransactionError;
use streambus_proto::ids::Offset;
use streambus_shards::timeout;

use super::*;

const TOPIC: &str = "read";
const GROUP: &str = "readers";
/// The records of each partition.
const LENGTH: i64 = 60;
/// Stands for "no commit".
const NONE: i64 = -1;

type Offsets = BTreeSet<i64>;

/// What one partition may do. A call with an unknown outcome leaves several offsets.
#[derive(Debug, Default)]
struct Expected {
    next: Offsets,
    /// Where a rewind goes.
    home: Offsets,
    /// It may lack a commit, and has returned no record. So the next one is where reading begins.
    is_unread: bool,
    committed: Offsets,
    /// Commits with an unknown outcome. They may arrive at any later time.
    stray: Offsets,
    /// What the group had before a transaction. It shows that until the marker has arrived.
    unmarked: Offsets,
    /// Its topic is new, and the consumer may still be in the old one.
    is_replaced: bool,
    is_paused: bool,
    last: Option<ConsumedRecord>,
}

impl Expected {
    fn of_a_new_topic(is_paused: bool) -> Expected {
        Expected {
            next: [0].into(),
            home: [0].into(),
            committed: [NONE].into(),
            is_replaced: true,
            is_paused,
            ..Expected::default()
        }
    }

    fn assign(&mut self) {
        let stored = &self.committed | &self.stray;
        self.next = stored.iter().map(|offset| 0.max(*offset)).collect();
        self.is_unread = stored.contains(&NONE);
        (self.home, self.last) = (&stored - &[NONE].into(), None);
    }

    fn rewind(&mut self) {
        self.next.retain(|_| self.is_unread);
        self.next.extend(&self.home);
    }

    /// `is_stored` is `None` if the outcome is unknown.
    fn commit(&mut self, offset: i64, is_stored: Option<bool>) {
        match is_stored {
            Some(false) => {}
            // An offset of the old topic must not count.
            _ if self.is_replaced => drop(self.committed.insert(0)),
            Some(true) => {
                (self.committed, self.home, self.is_unread) =
                    ([offset].into(), [offset].into(), false);
            }
            None => {
                self.stray.insert(offset);
                self.home.insert(offset);
            }
        }
    }
}

struct Member {
    stage: Rc<Stage>,
    options: ConsumerOptions,
    consumer: StreamConsumer,
    producer: Option<ExactlyOnceProducer>,
    /// It takes no record, and only causes rebalances.
    rival: Option<StreamConsumer>,
    partitions: BTreeMap<TopicPartition, Expected>,
    /// How often the topic was made. Each record has that number.
    life: u8,
}

impl Member {
    fn take_events(&mut self) {
        for event in self.consumer.take_events() {
            self.note(event);
        }
    }

    fn note(&mut self, event: ConsumerEvent) {
        if let ConsumerEvent::Assigned(partitions) = event {
            for partition in &partitions {
                self.partitions.get_mut(partition).unwrap().assign();
            }
        }
    }

    async fn receive(&mut self, wait: Duration) {
        let record = if self.stage.draws.below(4) == 0 {
            match timeout(wait, self.consumer.next_item())
                .await
                .map(Result::unwrap)
            {
                Ok(ConsumerItem::Record(record)) => Some(record),
                Ok(ConsumerItem::Event(event)) => return self.note(event),
                Err(_) => None,
            }
        } else {
            timeout(wait, self.consumer.recv())
                .await
                .ok()
                .map(Result::unwrap)
        };
        self.take_events();
        let Some(record) = record else { return };
        self.stage.counts[1].update(|count| count + usize::from(self.stage.is_stormy()));
        let own = self.partitions.get_mut(record.partition()).unwrap();
        let offset = record.offset().0;
        assert!(!own.is_paused, "{record:?} is paused");
        if record.value().unwrap()[0] != self.life {
            return assert!(own.is_replaced, "{record:?} is of the old topic");
        }
        assert!(
            own.next.contains(&offset),
            "{record:?} is not next: {own:?}"
        );
        if std::mem::take(&mut own.is_unread) {
            own.home.insert(offset);
        }
        (own.next, own.is_replaced, own.last) = ([offset + 1].into(), false, Some(record));
    }

    fn note_commit(
        &mut self,
        bookmarks: &BTreeMap<TopicPartition, Bookmark>,
        is_stored: Option<bool>,
    ) {
        for (partition, at) in bookmarks {
            self.partitions
                .get_mut(partition)
                .unwrap()
                .commit(at.offset().0, is_stored);
        }
    }

    async fn commit(&mut self, chosen: Option<BTreeMap<TopicPartition, Bookmark>>) {
        let bookmarks = chosen.clone().unwrap_or_else(|| self.consumer.bookmarks());
        let wait =
            [PATIENCE * 2, self.stage.draws.millis(3)][usize::from(self.stage.draws.below(6) == 0)];
        let commit = async {
            match chosen {
                Some(chosen) => self.consumer.commit_bookmarks(chosen).await,
                None => self.consumer.commit().await,
            }
        };
        let is_stored = match timeout(wait, within(PATIENCE, "a commit", commit)).await {
            Ok(Ok(())) => Some(true),
            Ok(Err(error)) if error.code() == Some(ErrorCode::CoordinatorNotAvailable) => {
                Some(false)
            }
            Ok(Err(_)) | Err(_) => None,
        };
        self.note_commit(&bookmarks, is_stored);
    }

    fn rewind(&mut self) {
        self.take_events();
        self.consumer.rewind();
        self.partitions.values_mut().for_each(Expected::rewind);
    }

    /// Commits the positions in a transaction, or aborts and rewinds.
    async fn transact(&mut self) -> Result<(), ClientError> {
        let stage = Rc::clone(&self.stage);
        let config = ProducerConfig {
            delivery_timeout_ms: 2_000,
            record_bytes_max: 200,
            ..ProducerConfig::default()
        };
        let mut producer = match self.producer.take() {
            Some(producer) => producer,
            None => {
                within(
                    PATIENCE,
                    "a start",
                    stage
                        .cluster
                        .exactly_once_producer("t", Duration::from_secs(20), config),
                )
                .await?
            }
        };
        within(PATIENCE, "a begin", producer.begin()).await?;
        let value = vec![0; [10, 500][usize::from(stage.draws.below(3) == 0)]];
        let record = OutgoingRecord::to(crate::rig::TOPIC)
            .partition(0)
            .timestamp(streambus_shards::wall_ms());
        drop(within(PATIENCE * 2, "a send", producer.send(record.value(&value))).await);
        self.take_events();
        let mut bookmarks = BTreeMap::new();
        let mut outcome = Ok(());
        if stage.draws.below(4) > 0 {
            bookmarks = self.consumer.bookmarks();
            outcome = within(
                PATIENCE,
                "its positions",
                producer.send_positions(&self.consumer),
            )
            .await;
        }
        if outcome.is_ok() && stage.draws.below(3) > 0 {
            outcome = within(PATIENCE * 2, "its commit", producer.commit()).await;
            let is_stored = (!producer.is_in_doubt()).then_some(outcome.is_ok());
            for own in self.partitions.values_mut() {
                own.unmarked.extend(&own.committed);
            }
            self.note_commit(&bookmarks, is_stored);
            match outcome {
                Ok(()) => {
                    self.producer = Some(producer);
                    return Ok(());
                }
                Err(ClientError::Transaction(TransactionError::Abortable(_))) => {}
                Err(error) => return Err(error),
            }
        }
        self.rewind();
        within(PATIENCE * 2, "an abort", producer.abort()).await?;
        self.producer = Some(producer);
        Ok(())
    }

    async fn check_commits(&mut self) {
        let mut client = self.stage.admin.client();
        let Ok(Ok(stored)) = timeout(PATIENCE, client.committed_offsets(GROUP)).await else {
            return;
        };
        for (partition, own) in &mut self.partitions {
            let offset = stored.get(partition).map_or(NONE, |it| it.0);
            if own.unmarked.contains(&offset) {
                continue;
            }
            own.unmarked.clear();
            assert!(
                (&own.committed | &own.stray).contains(&offset),
                "{partition} has {offset}: {own:?}"
            );
        }
    }

    async fn make_topic_anew(&mut self) {
        let mut client = self.stage.admin.client();
        let is_gone = |(_, result): &Outcome| {
            !result
                .as_ref()
                .is_err_and(|it| it.code != ErrorCode::UnknownTopicOrPartition)
        };
        while !client
            .delete_topics(&[TOPIC])
            .await
            .is_ok_and(|all| all.iter().all(is_gone))
        {
            sleep(Duration::from_millis(100)).await;
        }
        self.take_events();
        self.life += 1;
        for own in self.partitions.values_mut() {
            *own = Expected::of_a_new_topic(own.is_paused);
        }
        fill(&self.stage, self.life).await;
    }

    async fn call(&mut self) {
        self.take_events();
        let stage = Rc::clone(&self.stage);
        let draws = &Rc::clone(&self.stage).draws;
        let partition = TopicPartition::new(TOPIC, i32::from(draws.below(2) == 0));
        let own = self.partitions.get_mut(&partition).unwrap();
        match draws.below(100) {
            0..55 => self.receive(draws.millis(300)).await,
            55..63 if !own.is_replaced => {
                let offset = draws.below(LENGTH.unsigned_abs()).cast_signed().max(5) - 5;
                let start = if offset == 0 {
                    Start::Earliest
                } else {
                    Start::Offset(Offset(offset))
                };
                if self.consumer.seek(&partition, start) {
                    own.next = [offset].into();
                }
            }
            63..69 => {
                own.is_paused = draws.below(3) == 0;
                if own.is_paused {
                    self.consumer.pause(&partition);
                } else {
                    self.consumer.resume(&partition);
                }
            }
            69..76 => self.commit(None).await,
            76..79 if let Some(last) = own.last.take() => {
                self.commit(Some([(partition, last.bookmark())].into()))
                    .await;
            }
            79..85 => self.rewind(),
            85..91 => {
                if let Err(error) = self.transact().await {
                    assert!(
                        !matches!(error, ClientError::Transaction(TransactionError::Fatal(_))),
                        "{error}"
                    );
                }
            }
            91..96 => self.check_commits().await,
            96 | 97 if self.rival.is_some() => self.rival = None,
            96 | 97 => self.rival = stage.cluster.consumer(self.options.clone()).ok(),
            98 => {
                let old = std::mem::replace(
                    &mut self.consumer,
                    stage.cluster.consumer(self.options.clone()).unwrap(),
                );
                self.partitions
                    .values_mut()
                    .for_each(|own| own.is_paused = false);
                if draws.below(2) == 0 {
                    drop(within(PATIENCE, "a close", old.close()).await);
                }
            }
            99 if draws.below(2) == 0 => self.make_topic_anew().await,
            _ => {}
        }
    }
}

/// Creates the topic, and writes at least [`LENGTH`] records to each partition.
async fn fill(stage: &Stage, life: u8) {
    stage.create(TOPIC).await;
    let producer = stage.admin.producer(ProducerConfig {
        batch_bytes_max: 200,
        ..ProducerConfig::default()
    });
    let value = [life];
    for index in (0..2 * LENGTH).map(|count| i32::from(count % 2 == 0)) {
        let record = OutgoingRecord::to(TOPIC)
            .partition(index)
            .timestamp(streambus_shards::wall_ms());
        while producer.send(record.value(&value)).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    }
    producer.close().await.unwrap();
}

pub(super) async fn run(stage: Rc<Stage>) {
    fill(&stage, 0).await;
    let protocols = [
        GroupProtocol::Consumer,
        GroupProtocol::Classic(Assignor::Range),
        GroupProtocol::Classic(Assignor::CooperativeSticky),
    ];
    let mut options = ConsumerOptions::as_member(MemberConfig {
        protocol: protocols[usize::try_from(stage.draws.below(3)).unwrap()],
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 5_000,
        ..MemberConfig::new(GROUP, Subscription::Topics(vec![TOPIC.to_owned()]))
    });
    (options.commit_every, options.fetch.partition_bytes_max) = (None, 300);
    let fresh = |index| {
        (
            TopicPartition::new(TOPIC, index),
            Expected {
                is_replaced: false,
                ..Expected::of_a_new_topic(false)
            },
        )
    };
    let mut member = Member {
        consumer: stage.cluster.consumer(options.clone()).unwrap(),
        stage: Rc::clone(&stage),
        options,
        producer: None,
        rival: None,
        partitions: [0, 1].map(fresh).into(),
        life: 0,
    };
    while stage.is_stormy() {
        member.call().await;
    }
    // In the calm, it gets to the end of both partitions.
    member.rival = None;
    for (partition, own) in &mut member.partitions {
        member.consumer.resume(partition);
        own.is_paused = false;
    }
    let is_at_end = |it: &Bookmark| it.offset().0 == LENGTH;
    while member
        .consumer
        .bookmarks()
        .values()
        .filter(|it| is_at_end(it))
        .count()
        < 2
        || member.partitions.values().any(|it| it.is_replaced)
    {
        member.receive(Duration::from_secs(1)).await;
    }
    member.commit(None).await;
    for own in member.partitions.values_mut() {
        own.unmarked.clear();
    }
    member.check_commits().await;
}
