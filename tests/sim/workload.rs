//! One seed's work from start to end: it starts nodes and clients, runs work and faults, lets them
//! settle, reads everything once more, and deletes everything.

mod accounts;
mod bounds;
mod commits;
mod crowd;
mod decay;
mod delete_records;
mod expiring;
mod faults;
mod fetch;
mod finale;
mod latest;
mod members;
mod operator;
mod produce;
mod race;
mod removal;
mod replicas;
mod restore;
mod rewind;
mod share_group;
mod sharers;
mod stranding;
mod tasks;
mod tiers;
mod topics;
mod transactions;
mod upgrade;
mod views;

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::TopicId;
use streambus_shards::sim::{HostId, World};
use streambus_shards::{Task, sleep, spawn, timeout};

use crate::checkers::accounts::Balances;
use crate::checkers::custody::Ledger;
use crate::checkers::shares::Loans;
use crate::checkers::{Breach, Rule, check, check_transactions};
use crate::client::{Client, ClientConfig};
use crate::cluster::{CORE_PORT, NODE_PORT, Node, small_config};
use crate::dice::Dice;
use crate::history::{FIRST_DRIFTING_PRODUCER, Recorder};
use crate::store::SimStore;
use crate::swarm::{
    FaultKind, Mix, compaction_interval_ms, has_accounts, has_latest, has_majority, has_race,
    has_share_group, has_streams_group, has_tiers, has_views, is_mixed, rewinds, strands,
    upgrades_from,
};

pub(crate) use faults::PANIC;

/// How long a node may take to serve when nothing is wrong: recovery reads a few megabytes.
const START_LIMIT: Duration = Duration::from_secs(30);
/// How often a topic is asked for before the seed begins.
const CREATE_TRIES: u32 = 200;

/// What the tasks of one seed share.
pub(crate) struct Scene {
    pub(crate) world: World,
    pub(crate) mix: Mix,
    pub(crate) nodes: Vec<Node>,
    store: SimStore,
    ledger: Arc<Mutex<Ledger>>,
    /// What the faults share with the operator and the finale.
    luck: faults::Luck,
    pub(crate) recorder: Recorder,
    /// What transactions did. Their logs have markers and aborted records, and rules of their own.
    pub(crate) copies: Recorder,
    /// What the accounts may have, once their writer has ended.
    balances: RefCell<Balances>,
    is_stopping_a_leader: Cell<bool>,
    /// What the share group did.
    loans: RefCell<Loans>,
    /// What the writers with conditions have got acknowledged.
    wins: race::Wins,
    /// What the threads of the streams group have.
    tasks: RefCell<tasks::TaskLedger>,
    /// The broken promises that clients have noticed by themselves.
    breaches: RefCell<Vec<Breach>>,
    /// What clients do.
    pub(crate) work: Dice,
    /// What goes wrong.
    pub(crate) trouble: Dice,
    /// Partitions that producers and readers choose from.
    pub(crate) partitions: RefCell<Vec<TopicPartition>>,
    /// Topics that are there, with their ids.
    pub(crate) topics: RefCell<Vec<(String, TopicId)>>,
    /// No more work is begun.
    pub(crate) over: Cell<bool>,
    /// No more faults are begun.
    pub(crate) healed: Cell<bool>,
    /// No fault has anything left to do: whatever ends the node's process from now on is a breach.
    pub(crate) settled: Cell<bool>,
    hosts: Cell<u8>,
    /// Members of groups so far.
    members: Cell<u32>,
}

impl Scene {
    /// A host for one client, and the client.
    pub(crate) fn client(&self) -> (HostId, Rc<Client>) {
        let number = self.hosts.get() + 1;
        self.hosts.set(number);
        let host = self.world.add_host(IpAddr::from([10, 0, 1, number]));
        self.world.boot(host);
        (host, self.connections())
    }

    /// A client with connections of its own. It works on the host that calls it.
    pub(crate) fn connections(&self) -> Rc<Client> {
        let port = if self.mix.node.shows_cores {
            CORE_PORT
        } else {
            NODE_PORT
        };
        self.connections_to(port)
    }

    /// As [`Scene::connections`], to the listener with this port.
    fn connections_to(&self, port: u16) -> Rc<Client> {
        let mut config = ClientConfig {
            is_librdkafka: self.hosts.get().is_multiple_of(3),
            ..ClientConfig::default()
        };
        if let Some(cluster) = self.mix.cluster {
            config.replication_factor = cluster.replicas;
            config.in_sync_min = cluster.in_sync_min;
            // Clients should find the next leader while the faults last.
            config.request_timeout /= 2;
            config.connect_timeout /= 4;
        }
        let mut addresses: Vec<_> = self.nodes.iter().map(|node| node.bootstrap(port)).collect();
        addresses.rotate_left(usize::from(self.hosts.get()) % self.nodes.len());
        Client::new(addresses, config)
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("nobody panics with it")
    }

    /// The node that the next fault strikes.
    pub(crate) fn any_node(&self) -> &Node {
        match self.nodes.as_slice() {
            [only] => only,
            nodes => self.trouble.one_of(nodes),
        }
    }

    /// Hosts of clients so far.
    pub(crate) fn client_hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        // Hosts are numbered as they are made: the body's, the nodes', then the clients'.
        let first = self.nodes.last().expect("at least one").host().0 + 1;
        (first..first + u16::from(self.hosts.get())).map(HostId)
    }

    /// Waits until all nodes serve.
    pub(crate) async fn serves(&self) -> Result<(), Breach> {
        for (number, node) in self.nodes.iter().enumerate() {
            let what = match timeout(START_LIMIT, node.ready()).await {
                Ok(Ok(())) => continue,
                Ok(Err(why)) => format!("node {number} does not start: {why}"),
                Err(_) => format!("node {number} runs and does not serve"),
            };
            return Err(Breach::liveness(what));
        }
        Ok(())
    }

    /// One of the partitions.
    pub(crate) fn any_partition(&self) -> Option<TopicPartition> {
        let partitions = self.partitions.borrow();
        (!partitions.is_empty()).then(|| self.work.one_of(&partitions).clone())
    }

    /// Whether the power may fail now: in seeds that drew it, until all faults end.
    pub(crate) fn may_lose_power(&self) -> bool {
        self.mix.faults.kinds.contains(&FaultKind::KillPower) && !self.healed.get()
    }

    /// A pause of up to so long.
    pub(crate) async fn pause(&self, longest: Duration) {
        let longest_us = u64::try_from(longest.as_micros()).unwrap_or(u64::MAX);
        sleep(Duration::from_micros(
            self.work.between(1, longest_us.max(1)),
        ))
        .await;
    }
}

/// Runs one seed's work in its world. Returns every promise that was broken.
pub(crate) async fn run(world: World) -> Vec<Breach> {
    let work = Dice::of_workload(&world);
    let trouble = Dice::of_faults(&world);
    let mix = Mix::draw(world.seed(), &work, &trouble);
    world.note(format!("{mix:?}"));
    let in_sync_min = mix.cluster.map_or(1, |cluster| cluster.in_sync_min);
    let ledger = Arc::new(Mutex::new(Ledger::new(in_sync_min)));
    let nodes = make_nodes(&world, &mix, &ledger);
    let scene = Rc::new(Scene {
        world,
        mix,
        nodes,
        store: SimStore::default(),
        ledger,
        luck: faults::Luck::default(),
        recorder: Recorder::new(),
        copies: Recorder::new(),
        balances: RefCell::default(),
        is_stopping_a_leader: Cell::new(false),
        loans: RefCell::default(),
        wins: RefCell::default(),
        tasks: RefCell::default(),
        breaches: RefCell::default(),
        work,
        trouble,
        partitions: RefCell::default(),
        topics: RefCell::default(),
        over: Cell::new(false),
        healed: Cell::new(false),
        settled: Cell::new(false),
        hosts: Cell::new(0),
        members: Cell::new(0),
    });
    for recorder in [&scene.recorder, &scene.copies] {
        recorder.with(|history| history.is_of_cluster = scene.mix.cluster.is_some());
    }
    let mut breaches = match act(&scene).await {
        Ok(()) => finish_own_work(&scene).await,
        Err(breach) => vec![breach],
    };
    breaches.extend(scene.breaches.take());
    let images = scene.nodes.iter().flat_map(Node::images).collect();
    scene.recorder.with(|history| history.images = images);
    breaches.extend(scene.recorder.with(|history| check(history)));
    breaches.extend(scene.copies.with(|history| check_transactions(history)));
    breaches.extend(scene.recorder.with(|history| scene.ledger().check(history)));
    if breaches.is_empty() && rewinds(scene.world.seed()) {
        breaches.extend(rewind::run(&scene).await.err());
    } else if breaches.is_empty() {
        breaches.extend(finale::delete_everything(&scene).await);
        breaches.extend(tiers::at_rest(&scene).await);
    }
    let hosts = scene.nodes.iter().map(Node::host);
    for panic in hosts.flat_map(|host| scene.world.panics(host)) {
        if panic != faults::PANIC {
            breaches.push(Breach::liveness(format!("the broker panicked: {panic}")));
        }
    }
    breaches
}

fn make_nodes(world: &World, mix: &Mix, ledger: &Arc<Mutex<Ledger>>) -> Vec<Node> {
    let nodes = match mix.cluster {
        Some(cluster) => Node::cluster(world, small_config, cluster.nodes),
        None => vec![Node::new(world, small_config, 0)],
    };
    for (number, node) in nodes.iter().enumerate() {
        world.panic_is_death(node.host());
        node.configure(|config| mix.node.configure(config));
        if let Some(cluster) = mix.cluster {
            node.configure(|config| cluster.configure(number, config));
            if let Some(interval_ms) = compaction_interval_ms(world.seed(), number) {
                node.configure(|config| config.topics.retention_check_interval_ms = interval_ms);
            }
            // With `write.caching`, the last copy may be in memory.
            if !mix.caches {
                node.account_to(Arc::clone(ledger));
            }
        }
    }
    nodes
}

/// Ends the kinds of work that keep a history of their own, and checks that.
async fn finish_own_work(scene: &Rc<Scene>) -> Vec<Breach> {
    let seed = scene.world.seed();
    let mut breaches = Vec::new();
    if has_share_group(seed) {
        breaches.extend(share_group::finish(scene).await);
    }
    if has_race(seed) {
        breaches.extend(race::finish(scene).await);
    }
    if has_streams_group(seed) {
        breaches.extend(tasks::finish(scene).await);
    }
    if has_views(seed) {
        breaches.extend(views::finish(scene).await);
    }
    if has_latest(seed) {
        breaches.extend(latest::finish(scene).await);
    }
    breaches
}

/// Creates the topics and the share group that the work of this seed needs.
async fn create_topics(scene: &Rc<Scene>) -> Result<(), Breach> {
    let seed = scene.world.seed();
    let need = |is_made: bool, what: &str| {
        let failure = || Breach::liveness(format!("{what} could not be made"));
        is_made.then_some(()).ok_or_else(failure)
    };
    need(topics::create_lasting(scene).await, "topics")?;
    if scene.mix.has_transactions {
        need(transactions::create(scene).await, "a topic")?;
    }
    if has_share_group(seed) {
        need(share_group::create(scene).await, "the share group")?;
    }
    if has_race(seed) {
        need(race::create(scene).await, "a topic")?;
    }
    if strands(seed) {
        need(stranding::create(scene).await, "a topic")?;
    }
    if has_accounts(seed) {
        need(accounts::create(scene).await, "a topic")?;
    }
    if has_views(seed) {
        need(views::create(scene).await, "views")?;
    }
    Ok(())
}

async fn act(scene: &Rc<Scene>) -> Result<(), Breach> {
    let old_version = upgrades_from(scene.world.seed());
    if let Some(version) = old_version {
        upgrade::prepare(scene, version);
    }
    if has_tiers(scene.world.seed()) {
        tiers::prepare(scene);
        spawn(tiers::keep_failing(Rc::clone(scene))).detach();
    }
    scene.nodes.iter().for_each(Node::start);
    scene.serves().await?;
    create_topics(scene).await?;
    let shares = has_share_group(scene.world.seed());
    let strands = strands(scene.world.seed());
    let expiring = expiring::begin(scene).await?;
    let mut tasks = begin(scene);
    tasks.extend(expiring);
    tasks.extend(accounts::begin(scene));
    tasks.extend(views::begin(scene));
    tasks.extend(latest::begin(scene));
    accounts::await_late_refill(scene).await;
    tasks.extend(strands.then(|| stranding::begin(scene)));
    tasks.extend(race::begin(scene).chain(tasks::begin(scene)));
    for id in share_group::MEMBERS.into_iter().filter(|_| shares) {
        let (host, client) = scene.client();
        tasks.push(
            scene
                .world
                .spawn_on(host, share_group::run(Rc::clone(scene), client, id)),
        );
    }
    if let Some(pause) = scene
        .mix
        .cluster
        .and_then(|mix| mix.reassignments_pause_max)
    {
        let moving = replicas::keep_reassigning(Rc::clone(scene), pause);
        tasks.push(scene.world.spawn_on(scene.client().0, moving));
    }
    if scene.mix.node.has_two_disks {
        let moving = replicas::keep_changing_disks(Rc::clone(scene));
        tasks.push(scene.world.spawn_on(scene.client().0, moving));
    }
    if has_majority(scene.world.seed()) {
        let changing = replicas::keep_changing_quorums(Rc::clone(scene));
        tasks.push(scene.world.spawn_on(scene.client().0, changing));
    }
    if is_mixed(scene.world.seed()) {
        let operating = operator::run(Rc::clone(scene));
        tasks.push(scene.world.spawn_on(scene.client().0, operating));
    }
    let upgrading = old_version.map(|_| upgrade::begin(scene));
    let backup = faults::run(scene).await;
    drop(upgrading);
    accounts::await_stops(scene).await;
    finale::read_everything(scene, tasks, backup).await
}

/// Begins all the work.
fn begin(scene: &Rc<Scene>) -> Vec<Task<()>> {
    let mut tasks = Vec::new();
    let mut spawn = |host, task: std::pin::Pin<Box<dyn Future<Output = ()>>>| {
        tasks.push(scene.world.spawn_on(host, task));
    };
    let first = if is_mixed(scene.world.seed()) {
        FIRST_DRIFTING_PRODUCER
    } else {
        1
    };
    for (number, mix) in (first..).zip(scene.mix.producers.clone()) {
        let (host, client) = scene.client();
        spawn(
            host,
            Box::pin(produce::run(Rc::clone(scene), client, number, mix)),
        );
    }
    for number in (1_u32..).take(scene.mix.readers) {
        let (host, client) = scene.client();
        spawn(host, Box::pin(fetch::run(Rc::clone(scene), client, number)));
    }
    if let Some(pause) = scene.mix.offsets_pause_max {
        let (host, client) = scene.client();
        spawn(host, Box::pin(bounds::run(Rc::clone(scene), client, pause)));
    }
    if let Some(pause) = scene.mix.delete_records_pause_max {
        let (host, client) = scene.client();
        spawn(
            host,
            Box::pin(delete_records::run(Rc::clone(scene), client, pause)),
        );
    }
    if let Some(pause) = scene.mix.topics_pause_max {
        let (host, client) = scene.client();
        spawn(host, Box::pin(topics::run(Rc::clone(scene), client, pause)));
    }
    if scene.mix.has_crowd {
        let (host, client) = scene.client();
        spawn(host, Box::pin(crowd::run(Rc::clone(scene), client)));
    }
    if scene.mix.has_commits {
        let (host, client) = scene.client();
        spawn(host, Box::pin(commits::run(Rc::clone(scene), client)));
    }
    if scene.mix.has_members {
        for group in members::PLACES {
            let (host, client) = scene.client();
            let living = members::run(Rc::clone(scene), client, group);
            spawn(host, Box::pin(living));
        }
    }
    if scene.mix.has_transactions {
        for id in transactions::IDS {
            let (host, client) = scene.client();
            let copying = transactions::copy(Rc::clone(scene), client, id);
            spawn(host, Box::pin(copying));
        }
        for place in sharers::PLACES
            .into_iter()
            .filter(|_| scene.mix.has_sharers)
        {
            let (host, client) = scene.client();
            let sharing = sharers::run(Rc::clone(scene), client, place);
            spawn(host, Box::pin(sharing));
        }
        let (host, client) = scene.client();
        let reading = transactions::read(Rc::clone(scene), client, 1);
        spawn(host, Box::pin(reading));
    }
    tasks
}

impl Breach {
    fn liveness(what: String) -> Breach {
        Breach {
            rule: Rule::Liveness,
            what,
        }
    }
}
