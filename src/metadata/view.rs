//! The metadata from the point of view of one node: the image, and the node's own settings.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::ids::TopicId;
use streambus_settings::NodeSettings;
use streambus_settings::groups::GroupSettings;
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::tiering;
use streambus_settings::topics::TopicSettings;

use super::apply::{Limits, apply};
use super::command::{Command, Refusal};
use super::delta::{Change, Delta};
use super::eligible::{self, IN_SYNC_MIN};
use super::image::{ConfigScope, Image, Topic};
use super::node::NodeId;
use super::tables::SafeDefaults;

/// The cluster and the node that a data directory belongs to. The identity never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id of the cluster, as clients see it.
    pub cluster_id: String,
    /// The node.
    pub node: NodeId,
}

/// The settings from a node's configuration file. They are sent with each command, because the
/// image does not have them.
#[derive(Clone, Debug)]
pub struct NodeFile {
    /// The node.
    pub node: NodeId,
    /// The settings that differ from their defaults, by Kafka's names. See
    /// [`streambus_settings::Config::by_kafkas_names`].
    pub settings: Arc<ConfigMap>,
    /// The limits on topics and partitions.
    pub limits: Limits,
}

impl NodeFile {
    /// All sources of the node's settings.
    pub fn layers<'a>(&'a self, image: &'a Image) -> Layers<'a> {
        Layers {
            node: image.broker_configs(ConfigScope::Node(self.node)),
            cluster: image.broker_configs(ConfigScope::Cluster),
            file: &self.settings,
        }
    }
}

/// The broker settings that were set at run time, as `DescribeConfigs` shows them.
#[derive(Clone, Debug)]
pub struct ShownSettings {
    /// The settings of one node.
    pub node: ConfigMap,
    /// The settings of the cluster.
    pub cluster: ConfigMap,
}

impl ShownSettings {
    /// All sources of the node's settings, given the settings in its configuration `file`.
    pub fn over<'a>(&'a self, file: &'a ConfigMap) -> Layers<'a> {
        Layers {
            node: Some(&self.node),
            cluster: Some(&self.cluster),
            file,
        }
    }
}

/// An image with everything that differs between nodes. Each core has its own view.
#[derive(Clone, Debug)]
pub struct NodeView {
    image: Image,
    identity: Identity,
    file: NodeFile,
    settings: Rc<NodeSettings>,
    /// The settings of topics without settings of their own.
    topic_defaults: Rc<TopicSettings>,
    /// A cache of the settings of other topics, filled on first use. So a change of the defaults
    /// only clears the cache, and does not resolve every topic again.
    topics: RefCell<BTreeMap<TopicId, Rc<TopicSettings>>>,
}

/// Gives read access to the image. Only [`NodeView::absorb`] changes it.
impl Deref for NodeView {
    type Target = Image;

    fn deref(&self) -> &Image {
        &self.image
    }
}

impl NodeView {
    /// The view of one node.
    pub fn new(image: Image, identity: Identity, file: NodeFile) -> NodeView {
        let mut view = NodeView {
            image,
            identity,
            file,
            settings: Rc::default(),
            topic_defaults: Rc::default(),
            topics: RefCell::default(),
        };
        view.resolve();
        view
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// The node.
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// The settings of the node's own configuration.
    pub fn file(&self) -> &NodeFile {
        &self.file
    }

    /// The settings that do not belong to a topic or a group.
    pub fn settings(&self) -> &Rc<NodeSettings> {
        &self.settings
    }

    /// The settings of a topic, with defaults. The node's own `min.insync.replicas` counts only if
    /// it is not below the cluster's or the safe default, because the controller relies on those.
    pub fn topic_settings(&self, topic: &Topic) -> Rc<TopicSettings> {
        let mut known = self.topics.borrow_mut();
        if let Some(settings) = known.get(&topic.id) {
            return Rc::clone(settings);
        }
        // `topic` may be older than the image.
        let configs = self.image.topic_by_id(topic.id).map(|topic| &topic.configs);
        let defaults = self.image.safe_defaults(topic.id);
        let is_plain = |own: &ConfigMap| own.is_empty() && defaults == SafeDefaults::default();
        let Some(configs) = configs.filter(|own| !is_plain(own)) else {
            return Rc::clone(&self.topic_defaults);
        };
        let settings = Rc::new(self.settings_with(defaults, configs));
        known.insert(topic.id, Rc::clone(&settings));
        settings
    }

    /// The settings of a consumer group, with defaults.
    pub fn group_settings(&self, group: &str) -> GroupSettings {
        let none = ConfigMap::new();
        GroupSettings::resolve(&self.layers(), self.group_configs(group).unwrap_or(&none))
    }

    /// All sources of the node's settings.
    pub fn layers(&self) -> Layers<'_> {
        self.file.layers(&self.image)
    }

    /// The settings of a node and of the cluster, for clients. With eligible leaders, Kafka always
    /// shows a `min.insync.replicas` for the cluster. If none is set, the file's value is shown.
    pub fn shown_settings(&self, node: NodeId) -> ShownSettings {
        let of = |scope| self.broker_configs(scope).cloned().unwrap_or_default();
        let mut node = of(ConfigScope::Node(node));
        let mut cluster = of(ConfigScope::Cluster);
        if eligible::configured_minimum(&node) < eligible::configured_minimum(&cluster) {
            node.remove(IN_SYNC_MIN);
        }
        let of_file = eligible::configured_minimum(&self.file.settings).unwrap_or(1);
        let shared = cluster.entry(IN_SYNC_MIN.to_owned());
        shared.or_insert_with(|| of_file.to_string());
        ShownSettings { node, cluster }
    }

    /// Decides a command like the controller, without changing anything.
    ///
    /// # Errors
    /// See [`apply`].
    pub fn dry_run(&self, command: &Command) -> Result<Delta, Refusal> {
        apply(&self.image, command, &self.file)
    }

    /// Applies a delta. See [`Image::absorb`].
    pub fn absorb(&mut self, delta: &Delta) {
        self.image.absorb(delta);
        for change in &delta.changes {
            match change {
                Change::TopicConfigsSet { id, .. } | Change::TopicDeleted { id } => {
                    self.topics.get_mut().remove(id);
                }
                // These are the defaults of all topics.
                Change::BrokerConfigsSet { .. } | Change::VersionFinalized { .. } => self.resolve(),
                _ => {}
            }
        }
    }

    fn resolve(&mut self) {
        self.settings = Rc::new(NodeSettings::resolve(&self.layers()));
        self.topic_defaults =
            Rc::new(self.settings_with(SafeDefaults::default(), &ConfigMap::new()));
        self.topics.get_mut().clear();
    }

    fn settings_with(&self, defaults: SafeDefaults, own: &ConfigMap) -> TopicSettings {
        let mut settings = defaults.resolve(&self.layers(), own);
        // A default that changes later must not turn on compaction for a tiered topic.
        settings.cleanup_policy.compact &= !tiering::is_on(own, tiering::ENABLE);
        settings
    }
}
