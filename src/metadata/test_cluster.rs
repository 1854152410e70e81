//! A cluster for tests of the rules that place replicas. It decides and absorbs commands at once.

use std::sync::Arc;

use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_settings::layers::ConfigMap;

use crate::tables::log_polls::{AnswerPolls, ClosePolls, LogPoll, PollAnswer, PolledLog};
use crate::{
    Alteration, Change, Command, ConfigScope, Delta, Destination, Endpoint, Identity, Image,
    InSyncChange, Layout, Limits, ManualPartition, NodeFile, NodeId, NodeView, PartitionPlace,
    Refusal, Registration,
};

/// The id of the topic "t".
pub(crate) const ID: TopicId = TopicId([1; 16]);
/// Its first partition.
pub(crate) const KEY: PartitionKey = PartitionKey {
    topic: ID,
    index: 0,
};

/// The view of node 0. Each node has two cores with one lane each, and shows them as brokers.
pub(crate) struct TestCluster(pub(crate) NodeView);

pub(crate) fn map(pairs: &[(&str, &str)]) -> ConfigMap {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

pub(crate) fn given(pairs: &[(&str, &str)]) -> Vec<(String, Option<String>)> {
    let pairs = map(pairs).into_iter();
    pairs.map(|(name, value)| (name, Some(value))).collect()
}

/// One partition, which the broker places.
pub(crate) fn auto(replication_factor: i16) -> Layout {
    Layout::Auto {
        partitions: 1,
        replication_factor,
    }
}

/// One partition on these brokers. The id of a broker is its node times 1,000, plus its core.
pub(crate) fn assigned(brokers: &[u16]) -> Layout {
    Layout::Manual(vec![on(brokers)])
}

fn on(brokers: &[u16]) -> ManualPartition {
    ManualPartition {
        replicas: brokers.iter().map(|id| NodeId(id / 1_000)).collect(),
        lanes: brokers.iter().map(|id| id % 1_000).collect(),
    }
}

/// Lets `node` alone answer the poll of a partition, and closes that. Does nothing without a poll.
pub(crate) fn close_poll(image: &mut Image, key: PartitionKey, node: NodeId) {
    let Some((poll, _)) = LogPoll::of(image, key) else {
        return;
    };
    let answers = vec![PollAnswer {
        key,
        leader_epoch: poll.leader_epoch,
        log: PolledLog {
            node,
            broker_epoch: image.registration(node).unwrap().broker_epoch,
            last_epoch: Some(0),
            end: 1,
            has_hole: false,
        },
    }];
    let file = NodeFile {
        node,
        settings: Arc::default(),
        limits: Limits::default(),
    };
    let keys = vec![key];
    for command in [AnswerPolls { answers }.into(), ClosePolls { keys }.into()] {
        let delta = crate::apply(image, &command, &file).unwrap();
        image.absorb(&delta);
    }
}

impl TestCluster {
    /// A cluster of this version whose node 0 has these settings in its file.
    pub(crate) fn new(version: u8, nodes: u16, settings: &[(&str, &str)]) -> TestCluster {
        let cluster_id = "test".to_owned();
        let node = NodeId(0);
        let file = NodeFile {
            node,
            settings: Arc::new(map(settings)),
            limits: Limits {
                topics_max: 9,
                partitions_max: 99,
                partitions_per_topic_max: 99,
                message_bytes_max: 64 << 20,
            },
        };
        let view = NodeView::new(Image::default(), Identity { cluster_id, node }, file);
        let mut cluster = TestCluster(view);
        cluster.absorb(Change::VersionFinalized { version });
        (0..nodes).for_each(|node| cluster.add(node));
        cluster
    }

    pub(crate) fn absorb(&mut self, change: Change) {
        self.0.absorb(&Delta {
            after: self.0.index(),
            index: self.0.index().next(),
            changes: vec![change],
        });
    }

    pub(crate) fn add(&mut self, node: u16) {
        let endpoint = Endpoint {
            name: "main".to_owned(),
            host: format!("host-{node}"),
            port: 1,
            core_ports: vec![2, 3],
        };
        let registration = Registration {
            cores: 2,
            lanes: 2,
            listeners: vec![endpoint],
            ..Registration::default()
        };
        let node = NodeId(node);
        self.absorb(Change::NodeRegistered { node, registration });
    }

    pub(crate) fn decide(&mut self, command: &Command) -> Result<(), Refusal> {
        let delta = self.0.dry_run(command)?;
        self.0.absorb(&delta);
        Ok(())
    }

    pub(crate) fn fence(&mut self, node: u16, is_fenced: bool) {
        let command = Command::SetFenced {
            node: NodeId(node),
            broker_epoch: 0,
            is_fenced,
        };
        self.decide(&command).unwrap();
    }

    /// Replaces broker settings.
    pub(crate) fn set(&mut self, scope: ConfigScope, pairs: &[(&str, &str)]) {
        let alteration = Alteration::Replace(given(pairs));
        let command = Command::AlterBrokerConfig { scope, alteration };
        self.decide(&command).unwrap();
    }

    /// Creates the topic "t".
    pub(crate) fn create(&mut self, layout: Layout, own: &[(&str, &str)]) -> Result<(), Refusal> {
        self.decide(&Command::CreateTopic {
            name: "t".to_owned(),
            id: ID,
            layout,
            configs: given(own),
        })
    }

    /// Moves the first partition of "t" to these brokers.
    pub(crate) fn reassign(&mut self, brokers: &[u16]) -> Result<(), Refusal> {
        let destinations: Vec<Destination> = on(brokers).destinations();
        self.decide(&Command::ReassignPartition {
            id: ID,
            index: 0,
            destinations: Some(destinations),
        })
    }

    /// The leaders of "t" report that all replicas are in sync.
    pub(crate) fn catch_up(&mut self) {
        let places = self.0.topic("t").unwrap().partitions.clone();
        for (index, place) in (0..).zip(places) {
            let change = InSyncChange {
                topic: ID,
                index,
                leader_epoch: place.leader_epoch,
                partition_epoch: place.partition_epoch,
                in_sync: place.replicas.iter().map(|one| (one.node, 0)).collect(),
                hands_over: false,
            };
            let leader = place.leader;
            let changes = vec![change];
            self.decide(&Command::ChangeInSync { leader, changes })
                .unwrap();
        }
    }

    /// The brokers of the first partition of "t".
    pub(crate) fn brokers(&self) -> Vec<u16> {
        let replicas = self.place().replicas.iter();
        replicas.map(|one| one.node.0 * 1_000 + one.lane).collect()
    }

    /// The first partition of "t".
    pub(crate) fn place(&self) -> &PartitionPlace {
        &self.0.topic("t").unwrap().partitions[0]
    }

    /// The `min.insync.replicas` that node 0 uses for "t".
    pub(crate) fn in_sync_min(&self) -> usize {
        let settings = self.0.topic_settings(self.0.topic("t").unwrap());
        settings.min_insync_replicas
    }
}
