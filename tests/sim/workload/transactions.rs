//! Transactions that copy numbered items to the partitions of one topic, and commit their position.
//!
//! This is consume-transform-produce with an endless input: item N of a transactional id is the
//! number N. Each new instance of an id continues at the committed offset of the id's group. So
//! each item must be copied exactly once, whatever happens.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::{Isolation, Start};
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_client::transactional::TransactionError;
use streambus_client::versions::TransactionVersion;
use streambus_proto::ids::Offset;
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep};

use super::{CREATE_TRIES, Scene, sharers};
use crate::checkers::Breach;
use crate::client::{Client, Reader, ToWrite, Transactional, group_name};
use crate::history::{ProgressRead, Recorder, Transaction, TransactionEnd, Value};

pub(super) const TOPIC: &str = "copies";
pub(super) const PARTITIONS: i32 = 5;
/// The transactional id of each producer. The first two have the same one and fence each other.
pub(super) const IDS: [u32; 3] = [1, 1, 2];
/// The most items of a transaction.
const ITEMS_MAX: usize = 12;
/// The most transactions of a producer. Bounds the memory and time of a seed.
const TRANSACTIONS_MAX: usize = 300;
/// The longest pause before the next instance begins.
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(600);
/// The longest pause between two transactions.
const PAUSE: Duration = Duration::from_millis(60);
/// The longest time for which a producer leaves a transaction open.
const ABSENCE: Duration = Duration::from_secs(3);
/// How often the power fails directly after the response to a commit, in seeds with power loss.
const POWER_LOSS_PERCENT: u64 = 3;
/// How long a transaction may take without faults.
const COPY_LIMIT: Duration = Duration::from_mins(1);

/// How long the committed offset is asked for.
const PROGRESS_LIMIT: Duration = Duration::from_secs(15);
/// The group of the first id. Other groups have lower numbers.
const FIRST_GROUP: u32 = 100;

/// An endless sequence of items. The next one is the offset that a group has committed for a
/// partition.
#[derive(Debug, Clone)]
pub(super) struct Source {
    /// The number of the sequence in the history.
    pub(super) id: u32,
    pub(super) group: u32,
    pub(super) partition: TopicPartition,
}

impl Source {
    /// The items of a transactional id. Its group has the same name.
    fn of(id: u32) -> Source {
        Source {
            id,
            group: FIRST_GROUP + id,
            partition: partition(0),
        }
    }

    /// The first item that is not copied yet. `None` if it could not be read.
    async fn next(&self, client: &Client, stable: bool) -> Option<u32> {
        // Offsets that transactions commit have a checker of their own.
        let unwatched = Recorder::new();
        let of = std::slice::from_ref(&self.partition);
        let committed = client.committed(self.group, of, stable, &unwatched);
        let offset = committed.await.ok()?.get(&self.partition).copied();
        Some(offset.map_or(0, |offset| u32::try_from(offset.0).expect("an item")))
    }
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new(TOPIC, index)
}

fn all_partitions() -> Vec<TopicPartition> {
    (0..PARTITIONS).map(partition).collect()
}

/// Creates the topic.
pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let creating = async move {
        let configs = super::tiers::configs(&shared, &[]);
        let created =
            client.create_topic(TOPIC, PARTITIONS, &configs, CREATE_TRIES, &shared.copies);
        let Some(id) = created.await else {
            return false;
        };
        shared.topics.borrow_mut().push((TOPIC.to_owned(), id));
        true
    };
    scene.world.spawn_on(host, creating).await
}

/// Copies items until the seed's work is over, with one instance of the id after another.
pub(super) async fn copy(scene: Rc<Scene>, client: Rc<Client>, id: u32) {
    let mut left = TRANSACTIONS_MAX;
    while !scene.over.get() && left > 0 {
        take_over(&scene, &client, id, &mut left).await;
        scene.pause(TAKE_OVER_PAUSE).await;
    }
}

/// Works as one instance of an id until an error that it does not continue after.
async fn take_over(scene: &Scene, client: &Rc<Client>, id: u32, left: &mut usize) {
    let version = *scene
        .work
        .one_of(&[TransactionVersion::V1, TransactionVersion::V2]);
    let timeout_ms = *scene.work.one_of(&[1_000, 3_000, 20_000]);
    let source = Source::of(id);
    let name = group_name(source.group);
    let Ok(mut copier) = Copier::start(client, &name, version, timeout_ms).await else {
        return;
    };
    if copier.turn_to(source, None).await.is_err() {
        return;
    }
    while !scene.over.get() && *left > 0 {
        *left -= 1;
        let outcome = copier.copy_some(scene).await;
        if outcome.is_err() && (scene.work.percent(50) || copier.recover().await.is_err()) {
            return;
        }
        scene.pause(PAUSE).await;
    }
}

/// A producer that copies items, and the next one to copy.
pub(super) struct Copier {
    client: Rc<Client>,
    producer: Transactional,
    source: Source,
    /// The member that commits offsets of the group.
    member: GroupMetadata,
    next: u32,
}

/// The transaction failed. The producer may abort it, or the next one takes over.
pub(super) struct TransactionFailed;

impl From<TransactionError> for TransactionFailed {
    fn from(_: TransactionError) -> TransactionFailed {
        TransactionFailed
    }
}

impl Copier {
    /// Starts an instance of a transactional id.
    pub(super) async fn start(
        client: &Rc<Client>,
        name: &str,
        version: TransactionVersion,
        timeout_ms: i32,
    ) -> Result<Copier, TransactionFailed> {
        client.find_leaders(&all_partitions()).await;
        let producer = Transactional::start(Rc::clone(client), name, version, timeout_ms).await?;
        let source = Source::of(0);
        Ok(Copier {
            client: Rc::clone(client),
            producer,
            member: GroupMetadata::without_member(group_name(source.group)),
            source,
            next: 0,
        })
    }

    /// Copies from this source next, for a member or for nobody.
    pub(super) async fn turn_to(
        &mut self,
        source: Source,
        member: Option<GroupMetadata>,
    ) -> Result<(), TransactionFailed> {
        let nobody = || GroupMetadata::without_member(group_name(source.group));
        self.member = member.unwrap_or_else(nobody);
        self.source = source;
        let end = now() + PROGRESS_LIMIT;
        loop {
            if let Some(next) = self.source.next(&self.client, true).await {
                self.next = next;
                return Ok(());
            }
            if now() >= end {
                return Err(TransactionFailed);
            }
            sleep(self.client.config().retry_pause).await;
        }
    }

    /// Aborts what failed, and continues at the committed offset.
    pub(super) async fn recover(&mut self) -> Result<(), TransactionFailed> {
        if self.producer.is_in_doubt() {
            // Only the next instance finds out whether it is committed.
            return Err(TransactionFailed);
        }
        self.producer.abort().await?;
        self.turn_to(self.source.clone(), Some(self.member.clone()))
            .await
    }

    /// Runs one transaction of random size, which may abort or stay open.
    pub(super) async fn copy_some(&mut self, scene: &Scene) -> Result<(), TransactionFailed> {
        self.producer.begin().await?;
        let items = scene.work.count(1, ITEMS_MAX);
        let (number, records) = self.plan(scene, items);
        let offset = Offset(i64::from(self.next) + i64::try_from(items).expect("a few items"));
        let offset_first = scene.work.percent(30);
        if offset_first {
            self.commit_offset(offset).await?;
        }
        // Several calls, so that partitions are added at several times.
        for records in records.chunks(scene.work.count(1, ITEMS_MAX)) {
            self.producer.write(records).await?;
        }
        if scene.work.percent(5) {
            // The next instance finds an open transaction, or one that has timed out.
            scene.pause(ABSENCE).await;
            return Err(TransactionFailed);
        }
        if !offset_first {
            self.commit_offset(offset).await?;
        }
        if scene.work.percent(15) {
            Ok(self.producer.abort().await?)
        } else {
            self.commit(scene, number).await
        }
    }

    async fn commit_offset(&mut self, offset: Offset) -> Result<(), TransactionFailed> {
        let offsets = BTreeMap::from([(self.source.partition.clone(), offset)]);
        let member = self.member.clone();
        Ok(self.producer.commit_offsets(member, offsets).await?)
    }

    async fn commit(&mut self, scene: &Scene, number: usize) -> Result<(), TransactionFailed> {
        let copies = &scene.copies;
        let asked = copies.now();
        copies.with(|history| history.transactions[number].commit_invoked = Some(asked));
        let ended = self.producer.commit().await;
        let end = match ended {
            Ok(()) => Some(TransactionEnd::Committed),
            Err(_) if self.producer.is_in_doubt() => None,
            Err(_) => Some(TransactionEnd::Aborted),
        };
        let at = copies.now();
        let next = copies.with(|history| {
            let transaction = &mut history.transactions[number];
            transaction.end = end.map(|end| (at, end));
            transaction.next()
        });
        if ended.is_ok() && scene.may_lose_power() && scene.trouble.percent(POWER_LOSS_PERCENT) {
            // A response that comes too early is only early for a moment: lose the power now.
            scene.any_node().kill(Kill::Power);
        }
        ended?;
        self.next = next;
        Ok(())
    }

    /// Draws a partition for each of the next items. Returns the transaction's number and its
    /// records.
    fn plan(&self, scene: &Scene, items: usize) -> (usize, Vec<ToWrite>) {
        let bytes = *scene.work.one_of(&[8, 100, 1_000]);
        let topic = scene
            .copies
            .with(|history| history.topics.keys().next().copied());
        let topic = topic.expect("it was made before");
        let number = scene.copies.with(|history| history.transactions.len());
        let mut logs = Vec::new();
        let mut records = Vec::new();
        for sequence in (self.next..).take(items) {
            let index = i32::try_from(scene.work.between(0, 4)).expect("a partition");
            records.push(ToWrite {
                to: partition(index),
                value: Value {
                    producer: u32::try_from(number).expect("a few transactions"),
                    sequence,
                },
                bytes,
            });
            logs.push(crate::history::Log {
                topic,
                partition: index,
            });
        }
        scene.copies.with(|history| {
            history.transactions.push(Transaction {
                id: self.source.id,
                first: self.next,
                items: logs,
                commit_invoked: None,
                end: None,
            });
        });
        (number, records)
    }
}

/// Reads committed records and committed offsets until the seed's work is over.
pub(super) async fn read(scene: Rc<Scene>, client: Rc<Client>, number: u32) {
    let wait_ms = i32::try_from(scene.work.between(0, 300)).expect("a small number");
    let recorder = scene.copies.clone();
    let mut reader = Reader::isolated(
        Rc::clone(&client),
        number,
        wait_ms,
        recorder,
        Isolation::ReadCommitted,
    );
    while !scene.over.get() {
        if scene.work.percent(5) || reader.partitions().count() == 0 {
            let start = *scene.work.one_of(&[Start::Earliest, Start::Latest]);
            for partition in all_partitions() {
                reader.assign(partition, start);
            }
        }
        if scene.work.percent(20) {
            let source = Source::of(*scene.work.one_of(&IDS));
            // A failed request says nothing about the offset.
            read_progress(&scene, &client, &source, scene.work.percent(50)).await;
        }
        if reader.poll().await == 0 {
            scene.pause(Duration::from_millis(20)).await;
        }
    }
}

/// Returns whether the offset could be read.
async fn read_progress(scene: &Scene, client: &Client, source: &Source, stable: bool) -> bool {
    let invoked = scene.copies.now();
    let Some(next) = source.next(client, stable).await else {
        return false;
    };
    let read = ProgressRead {
        id: source.id,
        next,
        stable,
        invoked,
        completed: scene.copies.now(),
    };
    scene.copies.with(|history| history.progress.push(read));
    true
}

/// After the faults, copies one more item with some ids. The transactions that the other ids left
/// open must time out.
///
/// # Errors
/// If an id cannot commit.
pub(super) async fn take_over_once_more(
    scene: &Rc<Scene>,
    client: &Rc<Client>,
) -> Result<(), Breach> {
    for id in [1, 2] {
        if scene.work.percent(50) {
            continue;
        }
        let source = Source::of(id);
        let end = now() + COPY_LIMIT;
        while copy_one(scene, client, &source).await.is_err() {
            if now() >= end {
                let what = format!("{} cannot commit", group_name(source.group));
                return Err(Breach::liveness(what));
            }
            sleep(client.config().retry_pause).await;
        }
    }
    Ok(())
}

async fn copy_one(
    scene: &Scene,
    client: &Rc<Client>,
    source: &Source,
) -> Result<(), TransactionFailed> {
    let name = group_name(source.group);
    let mut copier = Copier::start(client, &name, TransactionVersion::V2, 20_000).await?;
    copier.turn_to(source.clone(), None).await?;
    copier.producer.begin().await?;
    let (number, records) = copier.plan(scene, 1);
    copier.producer.write(&records).await?;
    let offset = Offset(i64::from(copier.next) + 1);
    copier.commit_offset(offset).await?;
    copier.commit(scene, number).await
}

/// Reads the last committed offset of each source.
pub(super) async fn read_all_progress(scene: &Scene, client: &Client) -> Result<(), Breach> {
    let own = [1, 2].map(Source::of);
    for source in own.into_iter().chain(sharers::sources()) {
        let end = now() + PROGRESS_LIMIT;
        while !read_progress(scene, client, &source, true).await {
            if now() >= end {
                let what = format!("the offset of {source:?} could not be read");
                return Err(Breach::liveness(what));
            }
            sleep(client.config().retry_pause).await;
        }
    }
    Ok(())
}
