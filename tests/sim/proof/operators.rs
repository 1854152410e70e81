//! What operators do to the nodes of a cluster: they wipe them, move them, and change settings.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus::control::log::MetadataLog;
use streambus::control::recovery::{recover, survey};
use streambus::node::METADATA_DIR;
use streambus_client::consumer::Start;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use streambus_shards::sim::Kill;
use streambus_shards::{now, sleep};
use streambus_tests::client::{Client, ClientConfig, Reader};
use streambus_tests::cluster::{CORE_PORT, Node};
use streambus_tests::history::Recorder;

use crate::rig::{Rig, TOPIC, clustered, growing, with_observers};

impl Rig {
    /// Grows a single node to three, with a replica of each partition on each. Then the first node
    /// loses its disk.
    async fn grow_and_wipe(&self) {
        assert!(self.node.stop().await);
        self.node.invite();
        self.all_serve().await;
        self.move_to(&[1, 2, 0]).await;
        assert_eq!(self.produce(60, 30_000).await, 60);
        sleep(Duration::from_secs(10)).await;
        self.node.kill(Kill::Power);
        self.node
            .configure(|config| "/other".clone_into(&mut config.data.dir));
    }

    /// Checks that the cluster works without any one node, and has lost nothing.
    async fn needs_no_single_node(&self) {
        for node in self.nodes() {
            self.all_serve().await;
            sleep(Duration::from_secs(10)).await;
            node.kill(Kill::Power);
            assert_eq!(self.produce(30, 30_000).await, 30);
        }
        self.all_serve().await;
        self.verify().await;
    }
}

async fn wiped_first_node(rig: Rc<Rig>, pause: Duration) {
    rig.grow_and_wipe().await;
    sleep(pause).await;
    rig.needs_no_single_node().await;
    rig.same_metadata();
}

#[test]
fn a_wiped_first_node_joins_the_members_that_call_it() {
    for (seed, pause_ms) in (0..).zip([0, 300, 1_100, 2_500, 60_000]) {
        growing(seed, move |rig| {
            wiped_first_node(rig, Duration::from_millis(pause_ms))
        });
    }
}

async fn late_members(rig: Rc<Rig>) {
    rig.grow_and_wipe().await;
    for other in &rig.others {
        other.kill(Kill::Power);
    }
    assert_eq!(rig.restart().await, Ok(()));
    let calls = || rig.node.health().unwrap().other_cluster();
    assert_eq!(calls(), None);
    // Alone, a member must wait for the others, although its seed has another cluster now.
    for other in &rig.others {
        other.start();
        sleep(Duration::from_secs(15)).await;
        assert!(other.is_alive());
    }
    let said = rig.halted().await.expect("the node has ended");
    assert!(
        said.contains("an empty directory and cluster.seeds="),
        "{said}"
    );
    let other = calls().expect("it has reported the call");
    rig.node.configure(|config| {
        "/third".clone_into(&mut config.data.dir);
        config.cluster.seeds.0 = vec![other.address];
    });
    rig.needs_no_single_node().await;
    assert_eq!(calls(), None);
}

#[test]
fn a_wiped_first_node_ends_if_the_members_call_later() {
    growing(0, late_members);
}

/// Gives a node another port for other nodes. `seed` is the number of the node that it knows.
fn change_port(node: &Node, number: usize, port: u16, seed: usize) {
    let address = |number: usize| format!("10.0.0.{}:{port}", number + 1);
    node.configure(|config| {
        config.cluster.address = Some(address(number));
        config.cluster.seeds.0 = vec![address(seed)];
    });
}

async fn new_addresses(rig: Rc<Rig>) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    for (number, node) in rig.nodes().enumerate() {
        assert!(node.stop().await);
        change_port(node, number, 4_000, number);
        rig.all_serve().await;
        assert_eq!(rig.produce(30, 30_000).await, 30);
    }
    for (number, node) in rig.nodes().enumerate() {
        node.kill(Kill::Power);
        change_port(node, number, 5_000, 0);
    }
    rig.nodes().for_each(Node::start);
    rig.all_serve().await;
    let end = now() + Duration::from_mins(1);
    let addresses = || rig.nodes().flat_map(Node::member_addresses);
    while !addresses().all(|address| address.ends_with(":5000")) {
        assert!(now() < end, "{:?}", addresses().collect::<Vec<_>>());
        sleep(Duration::from_millis(100)).await;
    }
    // The metadata have the addresses, so no seed is needed any more.
    for (number, node) in rig.nodes().enumerate() {
        node.kill(Kill::Power);
        change_port(node, number, 5_000, number);
    }
    rig.nodes().for_each(Node::start);
    rig.needs_no_single_node().await;
    rig.same_metadata();
}

#[test]
fn nodes_keep_their_data_at_new_addresses() {
    // Proves it one by one, and for all at once.
    for seed in 0..4 {
        clustered(seed, 3, new_addresses);
    }
}

impl Rig {
    /// The number of changes of the metadata that the nodes have seen.
    fn metadata_index(&self) -> Option<u64> {
        self.nodes()
            .flat_map(Node::images)
            .map(|(index, _)| index)
            .max()
    }
}

async fn raised_timeouts(rig: Rc<Rig>) {
    for (heartbeat_ms, session_ms, election_ms) in [(3_000, 10_000, 3_000), (100, 1_000, 500)] {
        for node in rig.nodes() {
            assert!(node.stop().await);
            node.configure(|config| {
                config.cluster.heartbeat_ms = heartbeat_ms;
                config.cluster.session_timeout_ms = session_ms;
                config.cluster.election_timeout_ms = election_ms;
            });
            rig.all_serve().await;
            assert_eq!(rig.produce(30, 30_000).await, 30);
            sleep(Duration::from_secs(30)).await;
            let settled = rig.metadata_index();
            sleep(Duration::from_secs(20)).await;
            assert_eq!(rig.metadata_index(), settled, "no node is fenced");
        }
    }
    rig.verify().await;
}

#[test]
#[ignore = "slow"]
fn timeouts_change_node_by_node() {
    for seed in 0..3 {
        clustered(seed, 3, raised_timeouts);
    }
}

impl Rig {
    /// Stops a node, and does what `streambus storage recover-quorum --yes` does.
    pub(crate) async fn recover_quorum(&self, node: &Node) -> Result<(), String> {
        node.kill(Kill::Power);
        self.world.boot(node.host());
        let config = node.config();
        let recovering = async move {
            let directory = Path::new(&config.data.dir).join(METADATA_DIR);
            let (own, image) = MetadataLog::verify(directory.clone())
                .await
                .unwrap()
                .unwrap();
            survey(&own, &image, &config)
                .await
                .map_err(|error| error.to_string())?;
            Box::pin(recover(&directory, &own, &config))
                .await
                .map_err(|error| error.to_string())
        };
        let done = self.world.spawn_on(node.host(), recovering).await;
        node.kill(Kill::Power);
        node.start();
        done
    }
}

async fn lost_voters(rig: Rc<Rig>, survivor: usize) {
    rig.all_serve().await;
    rig.move_to(&[0, 3, 4]).await;
    assert_eq!(rig.produce(60, 30_000).await, 60);
    let nodes: Vec<&Node> = rig.nodes().collect();
    let refusal = rig.recover_quorum(nodes[survivor]).await.unwrap_err();
    assert!(refusal.contains("3 of the 3 voters"), "{refusal}");
    rig.all_serve().await;
    sleep(Duration::from_secs(10)).await;
    for lost in &nodes[1..3] {
        lost.kill(Kill::Power);
    }
    sleep(Duration::from_secs(10)).await;
    assert_eq!(rig.recover_quorum(nodes[survivor]).await, Ok(()));
    assert_eq!(rig.produce(60, 30_000).await, 60);
    // One comes back with its old disk after all, and the other one with an empty disk.
    nodes[2].configure(|config| "/other".clone_into(&mut config.data.dir));
    rig.needs_no_single_node().await;
    rig.same_metadata();
}

#[test]
#[ignore = "slow"]
fn the_other_nodes_follow_one_that_has_recovered_the_quorum() {
    // Proves it for a voter and for an observer, and that running nodes keep their records.
    for (seed, survivor) in [(0, 0), (1, 0), (2, 3), (3, 4)] {
        with_observers(seed, move |rig| lost_voters(rig, survivor));
    }
}

impl Rig {
    /// Lets the first node lead 20 records in each partition. Returns a client that knows only it.
    async fn lead_on_the_first_node(&self, replicas: &[i32]) -> Rc<Client> {
        self.move_to(replicas).await;
        sleep(Duration::from_secs(6)).await;
        assert_eq!(self.produce(60, 30_000).await, 60);
        Client::new(
            vec![self.node.bootstrap(CORE_PORT)],
            ClientConfig::default(),
        )
    }
}

/// Asks for a topic that does not exist, for ten seconds. Returns how often the node answers.
async fn answers_of_100(client: &Client) -> usize {
    let topic = MetadataRequestTopic {
        name: Some("newer".into()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic].into()),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let mut answers = 0;
    for _ in 0..100 {
        if let Ok(reply) = client.call(None, &request).await {
            let code = reply
                .read()
                .unwrap()
                .topics
                .iter()
                .next()
                .unwrap()
                .error_code;
            assert_eq!(ErrorCode::from_i16(code), ErrorCode::LeaderNotAvailable);
            answers += 1;
        }
        sleep(Duration::from_millis(100)).await;
    }
    answers
}

async fn survivor(rig: Rc<Rig>, replicas: &'static [i32]) {
    let client = rig.lead_on_the_first_node(replicas).await;
    for other in &rig.others {
        other.kill(Kill::Process);
    }
    sleep(Duration::from_secs(4)).await;
    assert!(!rig.node.health().unwrap().is_ready());
    let reading = async move {
        let partition = TopicPartition::new(TOPIC, 0);
        let mut reader = Reader::new(Rc::clone(&client), 1, 0, Recorder::new());
        reader.assign(partition.clone(), Start::Earliest);
        let end = now() + Duration::from_secs(5);
        while reader.position(&partition) != Some(Offset(20)) {
            assert!(now() < end, "{:?}", reader.position(&partition));
            reader.poll().await;
        }
        let end = reader.look_up(BrokerId(0), &partition, -1).await;
        assert_eq!(
            end.is_ok(),
            replicas.len() == 1,
            "only the only replica knows its end"
        );
        // In between, clients must look for other nodes.
        let answers = answers_of_100(&client).await;
        assert!((50..70).contains(&answers), "{answers}");
    };
    rig.on_client(reading).await;
    rig.others.iter().for_each(Node::start);
    rig.all_serve().await;
    rig.verify().await;
}

#[test]
fn a_new_consumer_reads_from_the_survivor_of_a_lost_majority() {
    for seed in 0..3 {
        clustered(seed, 1, |rig| survivor(rig, &[0]));
        clustered(seed, 3, |rig| survivor(rig, &[0, 1, 2]));
    }
}

#[test]
fn an_isolated_node_gives_no_metadata() {
    clustered(0, 3, |rig| async move {
        let client = rig.lead_on_the_first_node(&[0, 1, 2]).await;
        for other in &rig.others {
            rig.world.network().partition(rig.node.host(), other.host());
        }
        sleep(Duration::from_secs(4)).await;
        assert_eq!(
            rig.on_client(async move { answers_of_100(&client).await })
                .await,
            0
        );
    });
}

#[test]
fn a_node_that_is_removed_while_it_is_cut_off_ends() {
    with_observers(0, |rig| async move {
        rig.start_and_await(3).await;
        let removed = rig.nth(3).host();
        let network = rig.world.network();
        for voter in 0..3 {
            network.partition(removed, rig.nth(voter).host());
        }
        sleep(Duration::from_secs(12)).await;
        let removal = rig.ask(async |client| client.unregister(3_000).await);
        removal.await.unwrap();
        network.heal_all();
        sleep(Duration::from_secs(30)).await;
        let last_words = rig.world.halted(removed).expect("it has ended");
        assert!(last_words.contains("was removed"), "{last_words}");
    });
}
