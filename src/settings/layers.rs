//! Finds the value of a setting. The sources are, in this order: the topic or group, the node, the
//! cluster, the file, the default.

use std::collections::BTreeMap;

use crate::table;
use crate::{Scope, Section, Setting};

/// Settings by Kafka's names, sorted.
pub type ConfigMap = BTreeMap<String, String>;

/// The sources of broker settings, by Kafka's names. The first source with a value wins.
#[derive(Copy, Clone, Debug)]
pub struct Layers<'a> {
    /// Values set for the node while it was running.
    pub node: Option<&'a ConfigMap>,
    /// Values set for the cluster while it was running.
    pub cluster: Option<&'a ConfigMap>,
    /// Values from the node's file, environment variables and flags, without defaults.
    pub file: &'a ConfigMap,
}

/// The source of a value. The numbers are those of `DescribeConfigs`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// The topic.
    Topic = 1,
    /// One node, while it was running.
    Broker = 2,
    /// The cluster, while it was running.
    Cluster = 3,
    /// The node's file, environment variables and flags.
    Static = 4,
    /// The default.
    Default = 5,
    /// A logger's level.
    Logger = 6,
    /// A subscription to the metrics of clients.
    Subscription = 7,
    /// The group.
    Group = 8,
}

impl ConfigSource {
    /// The number in `DescribeConfigs`.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// A value of a setting in one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The name under which it was found.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The source.
    pub source: ConfigSource,
}

impl<'a> Layers<'a> {
    /// The sources of a node without values that were set while running.
    pub fn of_file(file: &'a ConfigMap) -> Layers<'a> {
        Layers {
            node: None,
            cluster: None,
            file,
        }
    }

    /// A section with the current values for the node.
    pub fn resolve<S: Section + Default>(&self) -> S {
        let mut section = S::default();
        self.apply(&mut section, None);
        section
    }

    /// Sets the fields of a section from all sources. `own` holds the values of the topic or group.
    pub(crate) fn apply(&self, section: &mut impl Section, own: Option<&ConfigMap>) {
        let layers = [Some(self.file), self.cluster, self.node];
        for layer in layers.into_iter().flatten() {
            give(section, layer, Setting::broker_name);
        }
        if let Some(own) = own {
            give(section, own, Setting::own_name);
        }
    }

    /// All values of a setting for a broker. The first one wins.
    pub fn of_broker(&self, setting: &Setting) -> Vec<Candidate> {
        let names = setting.broker_names();
        let layers = [
            (self.node, ConfigSource::Broker),
            (self.cluster, ConfigSource::Cluster),
            (Some(self.file), ConfigSource::Static),
        ];
        let mut found = Vec::new();
        for (layer, source) in layers {
            for name in names {
                if let Some(value) = layer.and_then(|layer| layer.get(*name)) {
                    found.push(Candidate {
                        name,
                        value: value.clone(),
                        source,
                    });
                }
            }
        }
        for name in names {
            let default = table::broker(name).and_then(Setting::broker_default);
            found.extend(default.map(|value| Candidate {
                name,
                value: value.into_owned(),
                source: ConfigSource::Default,
            }));
        }
        found
    }

    /// All values of a setting for a topic or a group, which Kafka calls synonyms. The first one
    /// wins. `own` holds the values of the topic or group.
    pub fn candidates(&self, setting: &Setting, own: Option<&ConfigMap>) -> Vec<Candidate> {
        let (name, source) = match setting.scope {
            Scope::Topic(name, _) => (name, ConfigSource::Topic),
            Scope::Group(name, _) => (name, ConfigSource::Group),
            Scope::File | Scope::Node(_) | Scope::Cluster(_) => return self.of_broker(setting),
        };
        let own = own.and_then(|own| own.get(name)).map(|value| Candidate {
            name,
            value: setting.bound.spelling(value),
            source,
        });
        own.into_iter().chain(self.of_broker(setting)).collect()
    }

    /// The current value of a setting for a topic or a group, and its source.
    pub fn effective(&self, setting: &Setting, own: Option<&ConfigMap>) -> (String, ConfigSource) {
        match self.candidates(setting, own).into_iter().next() {
            // The first default may have another name and another unit.
            Some(first) if first.source != ConfigSource::Default => (first.value, first.source),
            _ => {
                let default = setting.default_text().unwrap_or_default();
                (default.into_owned(), ConfigSource::Default)
            }
        }
    }
}

/// Sets the fields of a section from `given`, by the names that `name_of` returns.
fn give(
    section: &mut impl Section,
    given: &ConfigMap,
    name_of: fn(&Setting) -> Option<&'static str>,
) {
    for (name, value) in given {
        let mut settings = section.settings().iter();
        let setting = settings.find(|setting| name_of(setting) == Some(name));
        if let Some(file) = setting.and_then(|setting| setting.file) {
            section.set(file.key, value);
        }
    }
}

#[cfg(test)]
pub(crate) fn map(pairs: &[(&str, &str)]) -> ConfigMap {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}
