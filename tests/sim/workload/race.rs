//! Three writers race for a partition with `append.conditions=required`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::conditions::{APPEND_CONDITIONS, Condition};
use streambus_proto::ids::Offset;
use streambus_proto::records::Codec;
use streambus_shards::{Task, sleep, timeout};

use super::{CREATE_TRIES, Scene, tiers};
use crate::checkers::Breach;
use crate::checkers::chain::{check, link};
use crate::client::{ChainWriter, Client};
use crate::history::Recorder;
use crate::swarm::{has_race, has_takeovers};

const RACERS: [&str; 3] = ["a", "b", "c"];
const TOPIC: &str = "raced";
/// How long a claim may take once all is well.
const CLAIM_LIMIT: Duration = Duration::from_mins(3);

/// The offset of each record that was acknowledged.
pub(super) type Wins = RefCell<BTreeMap<String, Offset>>;

pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let creating = async move {
        let configs = tiers::configs(&shared, &[(APPEND_CONDITIONS, "required".to_owned())]);
        let id = client
            .create_topic(TOPIC, 1, &configs, CREATE_TRIES, &Recorder::new())
            .await;
        let created = id.map(|id| (TOPIC.to_owned(), id));
        shared.topics.borrow_mut().extend(created);
        id.is_some()
    };
    scene.world.spawn_on(host, creating).await
}

struct Racer {
    scene: Rc<Scene>,
    client: Rc<Client>,
    writer: ChainWriter,
    name: &'static str,
    sent: u32,
    /// What it has read.
    log: Vec<String>,
}

impl Racer {
    fn new(scene: Rc<Scene>, client: Rc<Client>, name: &'static str) -> Racer {
        let config = ProducerConfig {
            // A compressed batch waits in a line.
            codec: *scene.work.one_of(&[Codec::None, Codec::None, Codec::Lz4]),
            batch_bytes_max: *scene.work.one_of(&[1, 1, 250]),
            retry_pause_ms: 10,
            delivery_timeout_ms: *scene.work.one_of(&[300, 10_000]),
            ..ProducerConfig::default()
        };
        let to = TopicPartition::new(TOPIC, 0);
        Racer {
            writer: ChainWriter::new(Rc::clone(&client), to, config),
            scene,
            client,
            name,
            sent: 0,
            log: Vec::new(),
        }
    }

    fn end(&self) -> i64 {
        self.log.len().try_into().expect("a few")
    }

    /// Reads on. Returns whether it has reached the end.
    async fn read(&mut self) -> bool {
        let read = self.client.plain_records_from((TOPIC, 0), self.end()).await;
        let Ok((records, high_watermark)) = read else {
            return false;
        };
        for (_, record) in records.range(self.end()..) {
            let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
            self.log.push(text.into_owned());
        }
        self.end() >= high_watermark
    }

    /// Claims the end that it has read, and writes bursts until one fails. True if none has.
    async fn lead(&mut self, bursts: usize) -> bool {
        self.write(self.end(), false, bursts).await
    }

    /// Forces a takeover, reads up to it, and writes bursts until one fails.
    async fn take_over(&mut self, bursts: usize) {
        self.writer.push(Condition::takeover(), String::new());
        let Some((text, Ok(Some(taken)))) = self.writer.flush().await.pop() else {
            return;
        };
        self.scene.wins.borrow_mut().insert(text, taken);
        if self.read().await && self.end() > taken.0 {
            self.write(taken.0 + 1, true, bursts).await;
        }
    }

    /// Writes bursts from the offset `first` on. Without a takeover, the first record is a claim.
    async fn write(&mut self, first: i64, has_taken_over: bool, bursts: usize) -> bool {
        let scene = Rc::clone(&self.scene);
        let is_claim = |offset| offset == first && !has_taken_over;
        let mut offset = first;
        let known = &self.log[..usize::try_from(first).expect("it is read")];
        let mut last = known.iter().rfind(|text| !text.is_empty()).cloned();
        for _ in 0..bursts {
            // Behind a refused claim, a later record may fit after the writer's own earlier ones.
            let most = if is_claim(offset) { 1 } else { usize::MAX };
            for _ in 0..most.min(*scene.work.one_of(&[1, 1, 3, 7])) {
                self.sent += 1;
                let text = link(&format!("{}{}", self.name, self.sent), last.as_deref());
                let condition = [Condition::next, Condition::at][usize::from(is_claim(offset))];
                self.writer.push(condition(Offset(offset)), text.clone());
                (offset, last) = (offset + 1, Some(text));
            }
            let ends = self.writer.flush().await;
            let stored = ends
                .iter()
                .filter_map(|(text, end)| Some((text.clone(), (*end).ok()??)));
            scene.wins.borrow_mut().extend(stored);
            if ends.iter().any(|(_, end)| end.is_err()) {
                return false;
            }
            scene.pause(Duration::from_millis(40)).await;
        }
        true
    }
}

/// Starts the writers, if the seed has any.
pub(super) fn begin(scene: &Rc<Scene>) -> impl Iterator<Item = Task<()>> {
    let names = RACERS.into_iter().filter(|_| has_race(scene.world.seed()));
    names.map(|name| {
        let (host, client) = scene.client();
        scene
            .world
            .spawn_on(host, run(Rc::clone(scene), client, name))
    })
}

/// Works until the seed's work is over.
async fn run(scene: Rc<Scene>, client: Rc<Client>, name: &'static str) {
    let mut racer = Racer::new(Rc::clone(&scene), client, name);
    while !scene.over.get() {
        // Rivals that wake at the same tick claim within one commit.
        let tick_ms = 100 - u64::try_from(scene.recorder.now().as_millis() % 100).expect("small");
        sleep(Duration::from_millis(tick_ms)).await;
        if has_takeovers(scene.world.seed()) && scene.work.percent(15) {
            racer.take_over(scene.work.count(1, 8)).await;
        } else if scene.work.percent(60) && racer.read().await {
            racer.lead(scene.work.count(1, 8)).await;
        }
    }
}

/// Lets a last writer claim the partition, and checks the log.
pub(super) async fn finish(scene: &Rc<Scene>) -> Vec<Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let claiming = async move {
        let mut racer = Racer::new(Rc::clone(&shared), client, "z");
        while !(racer.read().await && racer.lead(2).await && racer.read().await) {
            sleep(Duration::from_millis(100)).await;
        }
        check(&racer.log, &shared.wins.borrow())
    };
    let checked = timeout(CLAIM_LIMIT, scene.world.spawn_on(host, claiming)).await;
    checked.unwrap_or_else(|_| vec![Breach::liveness("nobody can claim a partition".to_owned())])
}
