//! Two views of one topic, whose keys change. Each fetch of a view is compared with reads of the
//! base. The base has all codecs and aborted transactions, and is compacted, expired or tiered.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::transactional::TransactionError;
use streambus_client::versions::TransactionVersion;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_shards::{Task, sleep, timeout, wall_ms};

use super::{CREATE_TRIES, Scene, tiers};
use crate::checkers::Breach;
use crate::checkers::views::{ShownPartition, ViewReads, check};
use crate::client::{Client, FetchTerms, Transactional};
use crate::history::Recorder;
use crate::swarm::{has_compacted_view, has_views};

pub(super) const BASE: &str = "viewed";
/// Each view, and the prefixes that it has besides its keys.
const VIEWS: [(&str, Option<&str>); 2] = [("some-keys", None), ("some-prefixes", Some("k1,k35"))];
pub(super) const PARTITIONS: i32 = 2;
pub(super) const KEYS: u64 = 40;
/// Bounds the memory and the time of a seed.
const WRITES_MAX: usize = 300;
/// How long the last reading of the views may take.
const PASS_LIMIT: Duration = Duration::from_mins(3);

pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let creating = async move {
        let own: &[(&str, &str)] = if has_compacted_view(shared.world.seed()) {
            &[
                ("cleanup.policy", "compact"),
                ("delete.retention.ms", "300"),
                ("max.compaction.lag.ms", "100"),
                ("min.cleanable.dirty.ratio", "0.01"),
            ]
        } else if shared.work.percent(30) {
            &[("retention.bytes", "30000")]
        } else {
            &[]
        };
        let own: Vec<_> = own.iter().map(|it| (it.0, it.1.to_owned())).collect();
        let configs = tiers::configs(&shared, &own);
        let unwatched = Recorder::new();
        let created = client.create_topic(BASE, PARTITIONS, &configs, CREATE_TRIES, &unwatched);
        let Some(id) = created.await else {
            return false;
        };
        shared.topics.borrow_mut().push((BASE.to_owned(), id));
        for (view, prefixes) in VIEWS {
            let mut filter = vec![("view.keys", "k2,k7")];
            filter.extend(prefixes.map(|prefixes| ("view.key.prefixes", prefixes)));
            let mut tries = 0..CREATE_TRIES;
            while client.create_view(view, BASE, &filter).await.is_err() {
                if tries.next().is_none() {
                    return false;
                }
                sleep(client.config().retry_pause).await;
            }
        }
        true
    };
    scene.world.spawn_on(host, creating).await
}

/// Starts the writers, the readers and the changes of the filters, if the seed has views.
pub(super) fn begin(scene: &Rc<Scene>) -> Vec<Task<()>> {
    if !has_views(scene.world.seed()) {
        return Vec::new();
    }
    let world = &scene.world;
    let (host, client) = scene.client();
    let mut tasks = vec![
        world.spawn_on(host, write_batches(Rc::clone(scene), client)),
        world.spawn_on(host, change_keys(Rc::clone(scene))),
    ];
    if scene.mix.has_transactions {
        tasks.push(world.spawn_on(host, write_transactions(Rc::clone(scene))));
    }
    for (view, _) in VIEWS {
        let (host, client) = scene.client();
        let reader = ViewReader {
            scene: Rc::clone(scene),
            client,
            view,
        };
        tasks.push(world.spawn_on(host, reader.keep_reading()));
    }
    tasks
}

pub(super) fn any_partition(scene: &Scene) -> TopicPartition {
    TopicPartition::new(BASE, scene.work.percent(25).into())
}

/// Keys and values. Some records are tombstones.
fn any_records(scene: &Scene) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let work = &scene.work;
    let record = |_| {
        let key = format!("k{}", work.between(1, KEYS));
        let value = work.between(0, 1 << 60).to_be_bytes();
        let value = value.repeat(work.count(1, 40));
        (key.into_bytes(), work.percent(90).then_some(value))
    };
    (0..*work.one_of(&[1, 1, 4, 20])).map(record).collect()
}

async fn write_batches(scene: Rc<Scene>, client: Rc<Client>) {
    for _ in (0..WRITES_MAX).take_while(|_| !scene.over.get()) {
        let mut batch = BatchBuilder::new(*scene.work.one_of(&Codec::ALL));
        for (key, value) in any_records(&scene) {
            batch.push(&NewRecord {
                timestamp: wall_ms(),
                key: Some(&key),
                value: value.as_deref(),
                headers: &[],
            });
        }
        // The checker reads what was stored from the base.
        let _ = client
            .produce_batch(&any_partition(&scene), &batch.build())
            .await;
        scene.pause(Duration::from_millis(60)).await;
    }
}

async fn write_transactions(scene: Rc<Scene>) {
    let client = scene.connections();
    let mut writes = (0..WRITES_MAX).take_while(|_| !scene.over.get());
    while writes.next().is_some() {
        let writing = async {
            let client = Rc::clone(&client);
            let version = TransactionVersion::V2;
            let mut producer = Transactional::start(client, BASE, version, 3_000).await?;
            while writes.next().is_some() {
                producer.begin().await?;
                let to = any_partition(&scene);
                let records = any_records(&scene).into_iter();
                producer.write_keyed(&to, records).await?;
                scene.pause(Duration::from_millis(80)).await;
                if scene.work.percent(40) {
                    producer.abort().await?;
                } else {
                    producer.commit().await?;
                }
            }
            Ok::<(), TransactionError>(())
        };
        // After an error, the next instance of the producer aborts the transaction.
        if writing.await.is_err() {
            sleep(client.config().retry_pause).await;
        }
    }
}

async fn change_keys(scene: Rc<Scene>) {
    let client = scene.connections();
    for serial in (0_u32..).take_while(|_| !scene.over.get()) {
        scene.pause(Duration::from_secs(2)).await;
        let (view, _) = *scene.work.one_of(&VIEWS);
        let key = |_| format!("k{}", scene.work.between(1, KEYS));
        let mut keys: Vec<String> = (0..scene.work.count(0, 12)).map(key).collect();
        // No filter comes back. So equal settings before and after a fetch were its settings.
        keys.push(format!("change-{serial}"));
        let keys = keys.join(",");
        let _ = client.configure_topic(view, ("view.keys", &keys)).await;
    }
}

/// Whether a view with these settings shows a key.
fn shows(settings: &BTreeMap<String, String>, key: &[u8]) -> bool {
    let list = |name: &str| settings.get(name).into_iter().flat_map(|it| it.split(','));
    list("view.keys").any(|listed| key == listed.as_bytes())
        || list("view.key.prefixes").any(|prefix| key.starts_with(prefix.as_bytes()))
}

struct ViewReader {
    scene: Rc<Scene>,
    client: Rc<Client>,
    view: &'static str,
}

impl ViewReader {
    /// Follows the partitions, and sometimes goes back.
    async fn keep_reading(self) {
        let work = &self.scene.work;
        let mut positions: BTreeMap<i32, Offset> = BTreeMap::new();
        while !self.scene.over.get() {
            let base = any_partition(&self.scene);
            let position = positions.entry(base.index).or_default();
            if work.percent(20) {
                *position = Offset(work.between(0, position.0.unsigned_abs()).cast_signed());
            }
            if let Some(shown) = self.compare(&base, *position, true).await {
                *position = shown.next;
            }
            self.scene.pause(Duration::from_millis(60)).await;
        }
    }

    /// Reads a partition of the view up to its end.
    async fn read_to_the_end(&self, base: &TopicPartition) {
        let mut position = Offset(0);
        loop {
            match self.compare(base, position, false).await {
                Some(shown) if shown.next >= shown.end => return,
                Some(shown) if shown.next > position => position = shown.next,
                _ => sleep(self.client.config().retry_pause).await,
            }
        }
    }

    /// Fetches from the view between two reads of the base, and has the three checked. Returns what
    /// the view has shown. `is_varied` draws the replica and the limits.
    async fn compare(
        &self,
        base: &TopicPartition,
        from: Offset,
        is_varied: bool,
    ) -> Option<ShownPartition> {
        let shown = self.try_to_compare(base, from, is_varied).await;
        if shown.is_none() {
            // The leader may have moved.
            let _ = self.client.refresh(&[BASE, self.view]).await;
        }
        shown
    }

    async fn try_to_compare(
        &self,
        base: &TopicPartition,
        from: Offset,
        is_varied: bool,
    ) -> Option<ShownPartition> {
        let work = &self.scene.work;
        let client = &self.client;
        let place = client.replicas_of(base)?;
        let mut plain = FetchTerms {
            leader_epoch: Some(place.leader_epoch),
            isolation: *work.one_of(&[Isolation::ReadUncommitted, Isolation::ReadCommitted]),
            ..FetchTerms::at_once(place.leader?)
        };
        if is_varied && work.percent(25) {
            plain.broker = *work.one_of(&place.replicas);
            plain.names_rack = true;
        }
        let mut terms = plain;
        let of_base = [(base.clone(), from)];
        let mut of_view = vec![(TopicPartition::new(self.view, base.index), from)];
        if is_varied {
            terms.wait_ms = *work.one_of(&[0, 50, 400]);
            terms.bytes_min = *work.one_of(&[1, 1, 600]);
            terms.bytes_max = *work.one_of(&[1, 2_000, 1 << 20, 1 << 20]);
            if work.percent(15) {
                of_view.insert(0, of_base[0].clone());
            }
        }
        let settings = client.view_settings(plain.broker, self.view).await.ok()?;
        let before = client.fetch_at(&of_base, plain).await.ok()?.pop()?;
        if before.error == ErrorCode::OffsetOutOfRange {
            let next = before.log_start.max(Offset(0));
            return Some(ShownPartition { next, ..before });
        }
        let is_sound = |shown: &ShownPartition| shown.error == ErrorCode::None;
        let before = Some(before).filter(is_sound)?;
        let view = client.fetch_at(&of_view, terms).await.ok()?.pop();
        let after = client.fetch_at(&of_base, plain).await.ok()?.pop();
        let reads = ViewReads {
            from,
            before,
            view: view.filter(is_sound)?,
            after: after.filter(is_sound)?,
            is_of_leader: Some(plain.broker) == place.leader,
            is_compacted: has_compacted_view(self.scene.world.seed()),
        };
        if client.view_settings(plain.broker, self.view).await.ok()? == settings
            && let Some(mut breach) = check(&reads, |key| shows(&settings, key))
        {
            breach.what = format!("{} of {base}: {terms:?}, {settings:?}", breach.what);
            self.scene.breaches.borrow_mut().push(breach);
        }
        Some(reads.view)
    }
}

/// Reads each view from its start to its end, once all is well.
pub(super) async fn finish(scene: &Rc<Scene>) -> Option<Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let reading = async move {
        for (view, _) in VIEWS {
            let reader = ViewReader {
                scene: Rc::clone(&shared),
                client: Rc::clone(&client),
                view,
            };
            for index in 0..PARTITIONS {
                let base = TopicPartition::new(BASE, index);
                reader.read_to_the_end(&base).await;
            }
        }
    };
    let read = timeout(PASS_LIMIT, scene.world.spawn_on(host, reading)).await;
    let stuck = || Breach::liveness("a view cannot be read to its end".to_owned());
    read.is_err().then(stuck)
}
