//! All sections of the settings file.

use std::collections::{BTreeMap, BTreeSet};

use crate::clients::ClientsConfig;
use crate::cluster::ClusterConfig;
use crate::groups::{GroupSettings, GroupsConfig};
use crate::layers::{ConfigMap, Layers};
use crate::limits::LimitsConfig;
use crate::node::{
    AdminConfig, DataConfig, ListenerConfig, LogConfig, MetricsConfig, NodeConfig, ShutdownConfig,
};
use crate::queries::QueriesConfig;
use crate::registry::RegistryConfig;
use crate::security::{AuditConfig, SecurityConfig};
use crate::storage::StorageConfig;
use crate::tiering::{SYSTEM_ENABLE, TieringConfig};
use crate::topics::{DEFAULT_REPLICATION_FACTOR, IN_SYNC_MIN, TopicSettings, TopicsConfig};
use crate::tracing::{ProfilingConfig, TracingConfig};
use crate::transactions::TransactionsConfig;
use crate::{Section, Setting};

/// The listener that exists if no source names one.
pub const DEFAULT_LISTENER: &str = "main";
/// The section that contains one section per listener.
pub const LISTENERS: &str = "listeners";
/// Settings whose defaults grow with the cluster. So their value 1 differs from no value.
const GROWING_DEFAULTS: [&str; 2] = [DEFAULT_REPLICATION_FACTOR, IN_SYNC_MIN];

/// All settings of one node, checked against their bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The node's number and its cores.
    pub node: NodeConfig,
    /// The cluster that the node belongs to.
    pub cluster: ClusterConfig,
    /// The data directory.
    pub data: DataConfig,
    /// The addresses that clients connect to, by name; at least one.
    pub listeners: BTreeMap<String, ListenerConfig>,
    /// How lanes keep batches on disk.
    pub storage: StorageConfig,
    /// Tiered storage.
    pub tiering: TieringConfig,
    /// Limits for clients.
    pub limits: LimitsConfig,
    /// How topics are created and deleted.
    pub topics: TopicsConfig,
    /// Defaults of topic settings.
    pub topic_defaults: TopicSettings,
    /// Settings for all groups together.
    pub groups: GroupsConfig,
    /// Defaults of group settings.
    pub group_defaults: GroupSettings,
    /// Settings of transactions and producers.
    pub transactions: TransactionsConfig,
    /// Who may connect, and what they may do.
    pub security: SecurityConfig,
    /// The audit log.
    pub audit: AuditConfig,
    /// The admin HTTP address.
    pub admin: AdminConfig,
    /// The schema registry.
    pub registry: RegistryConfig,
    /// The worker of SQL queries.
    pub queries: QueriesConfig,
    /// Settings of `/metrics`.
    pub metrics: MetricsConfig,
    /// The metrics that clients push.
    pub clients: ClientsConfig,
    /// What is logged.
    pub log: LogConfig,
    /// What is traced, and where spans go.
    pub tracing: TracingConfig,
    /// Whether profiles can be taken.
    pub profiling: ProfilingConfig,
    /// How the node stops.
    pub shutdown: ShutdownConfig,
    /// The settings with growing defaults that a source has set to 1, by Kafka's names.
    pub pinned_defaults: BTreeSet<&'static str>,
}

/// The settings of a node for all topics, groups and producers. They can change while it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSettings {
    /// How partitions are copied. Only settings with a name in Kafka have their values here.
    pub cluster: ClusterConfig,
    /// How topics are created and deleted.
    pub topics: TopicsConfig,
    /// Settings for all groups together.
    pub groups: GroupsConfig,
    /// Settings of transactions and producers.
    pub transactions: TransactionsConfig,
    /// Tiered storage. Only settings with a name in Kafka have their values here.
    pub tiering: TieringConfig,
}

impl NodeSettings {
    /// The current values for a node.
    pub fn resolve(layers: &Layers<'_>) -> NodeSettings {
        NodeSettings {
            cluster: layers.resolve(),
            topics: layers.resolve(),
            groups: layers.resolve(),
            transactions: layers.resolve(),
            tiering: layers.resolve(),
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node: NodeConfig::default(),
            cluster: ClusterConfig::default(),
            data: DataConfig::default(),
            listeners: BTreeMap::from([(DEFAULT_LISTENER.to_owned(), ListenerConfig::default())]),
            storage: StorageConfig::default(),
            tiering: TieringConfig::default(),
            limits: LimitsConfig::default(),
            topics: TopicsConfig::default(),
            topic_defaults: TopicSettings::default(),
            groups: GroupsConfig::default(),
            group_defaults: GroupSettings::default(),
            transactions: TransactionsConfig::default(),
            security: SecurityConfig::default(),
            audit: AuditConfig::default(),
            admin: AdminConfig::default(),
            registry: RegistryConfig::default(),
            queries: QueriesConfig::default(),
            metrics: MetricsConfig::default(),
            clients: ClientsConfig::default(),
            log: LogConfig::default(),
            tracing: TracingConfig::default(),
            profiling: ProfilingConfig::default(),
            shutdown: ShutdownConfig::default(),
            pinned_defaults: BTreeSet::new(),
        }
    }
}

impl Config {
    /// All sections with their names, in the order in which they are shown. Two sections may have
    /// the same name: settings for all topics, and the defaults of single ones.
    pub fn sections(&self) -> Vec<(String, &dyn Section)> {
        let mut sections: Vec<(String, &dyn Section)> = vec![
            ("node".to_owned(), &self.node),
            ("cluster".to_owned(), &self.cluster),
            ("data".to_owned(), &self.data),
        ];
        for (name, listener) in &self.listeners {
            sections.push((format!("{LISTENERS}.{name}"), listener));
        }
        let rest: [(&str, &dyn Section); _] = [
            ("storage", &self.storage),
            ("tiering", &self.tiering),
            ("limits", &self.limits),
            ("topics", &self.topics),
            ("topics", &self.topic_defaults),
            ("groups", &self.groups),
            ("groups", &self.group_defaults),
            ("transactions", &self.transactions),
            ("security", &self.security),
            ("audit", &self.audit),
            ("admin", &self.admin),
            ("registry", &self.registry),
            ("queries", &self.queries),
            ("metrics", &self.metrics),
            ("clients", &self.clients),
            ("log", &self.log),
            ("tracing", &self.tracing),
            ("profiling", &self.profiling),
            ("shutdown", &self.shutdown),
        ];
        sections.extend(rest.map(|(name, section)| (name.to_owned(), section)));
        sections
    }

    /// Sets a value that the setting has accepted. Not for settings of listeners.
    ///
    /// # Panics
    /// If the setting is not in the file, or belongs to a listener.
    pub fn set(&mut self, setting: &Setting, text: &str) {
        let file = setting.file.expect("the file has this setting");
        let sections: [&mut dyn Section; _] = [
            &mut self.node,
            &mut self.cluster,
            &mut self.data,
            &mut self.storage,
            &mut self.tiering,
            &mut self.limits,
            &mut self.topics,
            &mut self.topic_defaults,
            &mut self.groups,
            &mut self.group_defaults,
            &mut self.transactions,
            &mut self.security,
            &mut self.audit,
            &mut self.admin,
            &mut self.registry,
            &mut self.queries,
            &mut self.metrics,
            &mut self.clients,
            &mut self.log,
            &mut self.tracing,
            &mut self.profiling,
            &mut self.shutdown,
        ];
        let section = sections.into_iter().find(|section| {
            let mut rows = section.settings().iter();
            rows.any(|row| row.file == setting.file)
        });
        let section = section.expect("each row stands in a section");
        section.set(file.key, text);
        if let Some(name) = growing_default(setting) {
            if has_default(section, setting) {
                self.pinned_defaults.insert(name);
            } else {
                self.pinned_defaults.remove(name);
            }
        }
    }

    /// Whether a setting has no value, so that it follows the size of the cluster.
    pub fn follows_the_cluster(&self, section: &dyn Section, setting: &Setting) -> bool {
        growing_default(setting).is_some_and(|name| {
            has_default(section, setting) && !self.pinned_defaults.contains(name)
        })
    }

    /// The values in the file, by the names of Kafka's broker settings, without defaults.
    pub fn by_kafkas_names(&self) -> ConfigMap {
        let mut given = ConfigMap::from([
            ("process.roles".to_owned(), "broker,controller".to_owned()),
            ("log.dirs".to_owned(), self.data.directories().join(",")),
            ("log.dir".to_owned(), self.data.dir.clone()),
        ]);
        if self.tiering.url.is_some() {
            given.insert(SYSTEM_ENABLE.to_owned(), "true".to_owned());
        }
        for (_, section) in self.sections() {
            for setting in section.settings() {
                let (Some(name), Some(file)) = (setting.broker_name(), setting.file) else {
                    continue;
                };
                if !has_default(section, setting) || self.pinned_defaults.contains(name) {
                    let value = section.get(file.key);
                    given.extend(value.map(|value| (name.to_owned(), value)));
                }
            }
        }
        given
    }
}

fn growing_default(setting: &Setting) -> Option<&'static str> {
    let name = setting.broker_name()?;
    GROWING_DEFAULTS.contains(&name).then_some(name)
}

fn has_default(section: &dyn Section, setting: &Setting) -> bool {
    let value = setting.file.and_then(|file| section.get(file.key));
    value.as_deref() == setting.default_text().as_deref()
}
