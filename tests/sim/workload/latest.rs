//! Asks for the latest records of keys in the topic of `views.rs`, and in three views of it, while
//! its writers go on. Each answer is compared with reads of the whole log.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};
use streambus_shards::{Task, sleep, timeout, wall_ms};

use super::Scene;
use super::views::{BASE, KEYS, PARTITIONS, any_partition};
use crate::checkers::Breach;
use crate::checkers::latest::{LatestReads, check};
use crate::checkers::views::{ShownPartition, ShownRecord};
use crate::client::{Client, FetchTerms};
use crate::swarm::{has_compacted_view, has_latest};

/// The value of the records that have [`HEADER`]. The checker sees no headers.
const MARKED: &[u8] = b"marked";
const HEADER: Header<'static> = Header {
    key: b"side",
    value: Some(b"buy"),
};
/// Bounds the memory and the time of a seed.
const WRITES_MAX: usize = 100;
/// How long the last calls may take.
const PASS_LIMIT: Duration = Duration::from_mins(3);

/// The base or a view, and which records it shows.
struct LatestSource {
    name: &'static str,
    filter: &'static [(&'static str, &'static str)],
    shows: fn(&ShownRecord) -> bool,
}

const SOURCES: [LatestSource; 4] = [
    LatestSource {
        name: BASE,
        filter: &[],
        shows: |_| true,
    },
    LatestSource {
        name: "latest-of-keys",
        filter: &[("view.keys", "k3,k5,k40,k99")],
        shows: |record| matches!(&*record.key, b"k3" | b"k5" | b"k40"),
    },
    LatestSource {
        name: "latest-of-prefix",
        filter: &[("view.key.prefixes", "k2")],
        shows: |record| record.key.starts_with(b"k2"),
    },
    LatestSource {
        name: "latest-of-header",
        filter: &[("view.header", "side"), ("view.header.values", "buy")],
        shows: |record| record.value.as_deref() == Some(MARKED),
    },
];

/// Starts the caller and one more writer, if the seed has them.
pub(super) fn begin(scene: &Rc<Scene>) -> Vec<Task<()>> {
    if !has_latest(scene.world.seed()) {
        return Vec::new();
    }
    let (host, client) = scene.client();
    let caller = LatestCaller {
        scene: Rc::clone(scene),
        client,
    };
    vec![
        scene.world.spawn_on(host, caller.keep_calling()),
        scene.world.spawn_on(host, write_marked(Rc::clone(scene))),
    ]
}

/// A key that the writers use, or seldom one that they do not.
fn any_key(scene: &Scene) -> Vec<u8> {
    format!("k{}", scene.work.between(1, KEYS + 2)).into_bytes()
}

async fn write_marked(scene: Rc<Scene>) {
    let client = scene.connections();
    for _ in (0..WRITES_MAX).take_while(|_| !scene.over.get()) {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord {
            timestamp: wall_ms(),
            key: Some(format!("k{}", scene.work.between(1, KEYS)).as_bytes()),
            value: Some(MARKED),
            headers: &[HEADER],
        });
        // The checker reads what was stored.
        let _ = client
            .produce_batch(&any_partition(&scene), &batch.build())
            .await;
        scene.pause(Duration::from_millis(150)).await;
    }
}

struct LatestCaller {
    scene: Rc<Scene>,
    client: Rc<Client>,
}

impl LatestCaller {
    /// Creates the views, and turns the key index on. Returns whether all that has worked.
    async fn prepare(&self) -> bool {
        let client = &self.client;
        for LatestSource { name, filter, .. } in &SOURCES[1..] {
            if client.create_view(name, BASE, filter).await.is_err() {
                return false;
            }
        }
        if has_compacted_view(self.scene.world.seed()) {
            return true;
        }
        let setting = ("key.index", "true");
        client.configure_topic(BASE, setting).await.is_ok()
    }

    async fn keep_calling(self) {
        let scene = &self.scene;
        // The first tables then have no filters.
        scene.pause(Duration::from_secs(1)).await;
        while !scene.over.get() && !self.prepare().await {
            sleep(self.client.config().retry_pause).await;
        }
        while !scene.over.get() {
            let source = scene.work.one_of(&SOURCES);
            self.compare(source, &any_partition(scene)).await;
            scene.pause(Duration::from_millis(200)).await;
        }
    }

    /// Returns whether the call and both reads have worked.
    async fn compare(&self, source: &LatestSource, base: &TopicPartition) -> bool {
        let is_compared = self.try_to_compare(source, base).await.is_some();
        if !is_compared {
            // The leader may have moved.
            let _ = self.client.refresh(&[BASE]).await;
        }
        is_compared
    }

    async fn try_to_compare(&self, source: &LatestSource, base: &TopicPartition) -> Option<()> {
        let scene = &self.scene;
        let place = self.client.replicas_of(base)?;
        let terms = FetchTerms {
            leader_epoch: Some(place.leader_epoch),
            isolation: Isolation::ReadCommitted,
            ..FetchTerms::at_once(place.leader?)
        };
        let count = *scene.work.one_of(&[0, 1, 5, 30]);
        let keys: Option<Vec<_>> =
            (count > 0).then(|| (0..count).map(|_| any_key(scene)).collect());
        let partition = TopicPartition::new(source.name, base.index);
        let before = self.read_whole(base, terms).await?;
        let calling = self
            .client
            .fetch_latest(terms.broker, &partition, keys.as_deref());
        let latest = calling.await.ok()?;
        let after = self.read_whole(base, terms).await?;
        let reads = LatestReads {
            before,
            latest,
            after,
        };
        let is_sought = |record: &ShownRecord| {
            (source.shows)(record) && keys.as_ref().is_none_or(|it| it.contains(&record.key))
        };
        if let Some(mut breach) = check(&reads, is_sought) {
            breach.what = format!("{partition}, {count} keys: {}", breach.what);
            scene.breaches.borrow_mut().push(breach);
        }
        Some(())
    }

    /// Reads from the log start to the end. `None` if a fetch fails.
    async fn read_whole(&self, base: &TopicPartition, terms: FetchTerms) -> Option<ShownPartition> {
        let mut whole = ShownPartition::default();
        let mut terms = terms;
        loop {
            let place = [(base.clone(), whole.next)];
            let read = self.client.fetch_at(&place, terms).await.ok()?.pop()?;
            if read.error == ErrorCode::OffsetOutOfRange && read.log_start > whole.next {
                whole.next = read.log_start;
                continue;
            }
            let is_stuck = read.next <= whole.next && read.next < read.end;
            if read.error != ErrorCode::None || (is_stuck && terms.wait_ms > 0) {
                return None;
            }
            // The records may be in tiered storage.
            terms.wait_ms = if is_stuck { 2_000 } else { 0 };
            whole.records.extend(read.records);
            whole.log_start = read.log_start;
            whole.next = read.next;
            whole.end = read.end;
            if whole.next >= whole.end {
                return Some(whole);
            }
        }
    }
}

/// Asks each source about each partition, once all is well.
pub(super) async fn finish(scene: &Rc<Scene>) -> Option<Breach> {
    let (host, client) = scene.client();
    let caller = LatestCaller {
        scene: Rc::clone(scene),
        client,
    };
    let calling = async move {
        let pause = caller.client.config().retry_pause;
        while !caller.prepare().await {
            sleep(pause).await;
        }
        for source in &SOURCES {
            for index in 0..PARTITIONS {
                let base = TopicPartition::new(BASE, index);
                while !caller.compare(source, &base).await {
                    sleep(pause).await;
                }
            }
        }
    };
    let ended = timeout(PASS_LIMIT, scene.world.spawn_on(host, calling)).await;
    let stuck = || Breach::liveness("the latest records of keys are not returned".to_owned());
    ended.is_err().then(stuck)
}
