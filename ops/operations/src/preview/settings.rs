//! The preview of a change of settings: the new values in words, and the records that go.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigSet};
use streambus_client::error::ClientError;
use streambus_client::router::Topic;
use streambus_proto::acl::ResourceType;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeConfigsRequest;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_settings::layers::{ConfigMap, ConfigSource};
use streambus_settings::topics::UNCLEAN_ELECTION;
use streambus_settings::units::{Unit, count, plain};
use streambus_settings::value::{Kind, list_items};
use streambus_settings::{Setting, table};

use super::cuts::{self, Cut};
use super::{Preview, words};
use crate::nodes::Node;
use crate::settings::{SettingsOwner, broker_name, of_topics};
use crate::{Result, acls, partitions, topics};

/// How long the offsets of a group without members stay.
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
/// The protocol's number for a broker as the owner of settings.
const BROKER_RESOURCE: i8 = 4;

/// The values of the changed settings, by the names that a topic has for them.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Transition {
    before: ConfigMap,
    after: ConfigMap,
}

impl Preview {
    /// For changes that the broker has found valid.
    pub fn of_settings(
        client: &mut Client,
        owner: SettingsOwner<'_>,
        changes: &[ConfigChange],
    ) -> Preview {
        let mut preview = Preview::default();
        for change in changes {
            if let ConfigOperation::Set(value) = &change.operation {
                preview.add_value(&change.name, value);
            }
        }
        let risky: Vec<&ConfigChange> = changes.iter().filter(|it| may_destroy(&it.name)).collect();
        let checked = match owner {
            _ if risky.is_empty() => Ok(()),
            SettingsOwner::Group(_) => Ok(()),
            SettingsOwner::Topic(name) => preview.add_topic_change(client, name, &risky),
            SettingsOwner::Cluster => preview.add_default_change(client, None, &risky),
            SettingsOwner::Node(node) => preview.add_default_change(client, Some(node), &risky),
        };
        if preview.known("the change", checked).is_none() {
            preview.records = None;
            preview
                .losses
                .push("the change may delete records".to_owned());
        }
        preview
    }

    fn add_value(&mut self, name: &str, value: &str) {
        if let Some(words) = words::value(name, &plain(name, Kind::Long, value)) {
            self.notes.push(format!("{name} will be {words}"));
        }
    }

    fn add_topic_change(
        &mut self,
        client: &mut Client,
        name: &str,
        changes: &[&ConfigChange],
    ) -> Result<()> {
        let topic = topics::find(client, name)?;
        let entries = SettingsOwner::Topic(name).list(client, false)?.into_iter();
        let before: ConfigMap = entries
            .filter_map(|it| Some((it.name, it.value?)))
            .collect();
        let mut after = before.clone();
        let inherited = client.inherited_configs(name)?;
        for ConfigChange { name, operation } in changes {
            let value = changed(name, operation, before.get(name));
            if let (None, Some(default)) = (&value, inherited.get(name)) {
                self.add_value(name, default);
            }
            match value.or_else(|| inherited.get(name).cloned()) {
                Some(value) => after.insert(name.clone(), value),
                None => after.remove(name),
            };
        }
        self.add_transitions(client, vec![(topic, vec![Transition { before, after }])]);
        Ok(())
    }

    /// A topic follows the settings of the node that leads it, and any node may come to lead it.
    /// So each topic gets the transitions of all nodes, except where it has a value of its own.
    fn add_default_change(
        &mut self,
        client: &mut Client,
        only_node: Option<i32>,
        changes: &[&ConfigChange],
    ) -> Result<()> {
        let layer = only_node.map_or(ConfigSource::Cluster, |_| ConfigSource::Broker);
        let mut of_nodes = BTreeSet::new();
        for node in Node::all(client)? {
            if node.runs() && only_node.is_none_or(|number| number == node.number) {
                of_nodes.insert(Transition::of_broker(
                    client,
                    node.ids.start,
                    layer,
                    changes,
                )?);
            }
        }
        self.add_offset_expiry(client, &of_nodes)?;
        let sees_all = self.sees_all_topics(client);
        let is_hidden_loss = !sees_all && of_nodes.iter().any(Transition::may_delete_records);
        let all = topics::list_stored(client)?;
        let keys = [&cuts::SETTINGS[..], &[UNCLEAN_ELECTION]].concat();
        let sets = of_topics(client, &all, &keys)?;
        let of_topics = all.into_iter().filter_map(|topic| {
            let set = sets.get(&*topic.name)?;
            Some((topic, of_nodes.iter().map(|it| it.below(set)).collect()))
        });
        self.add_transitions(client, of_topics.collect());
        if is_hidden_loss {
            self.records = None;
            self.losses
                .push("topics that the user may not describe may lose records".to_owned());
        }
        Ok(())
    }

    fn add_transitions(&mut self, client: &mut Client, all: Vec<(Topic, Vec<Transition>)>) {
        let mut cut = Vec::new();
        let mut leaderless = Vec::new();
        for (topic, transitions) in all {
            if transitions.iter().any(Transition::allows_unclean_elections) {
                let mut own = partitions::all(&topic);
                own.retain(|one| topic.partitions[&one.index].leader.is_none());
                leaderless.extend(own);
            }
            let cuts = transitions.iter();
            let cuts: BTreeSet<Cut> = cuts
                .flat_map(|it| Cut::between(&it.before, &it.after))
                .collect();
            if !cuts.is_empty() {
                cut.push((topic, cuts));
            }
        }
        self.add_cuts(client, &cut);
        self.add_unclean_election(&leaderless);
    }

    fn add_offset_expiry(&mut self, client: &mut Client, all: &BTreeSet<Transition>) -> Result<()> {
        let minutes = |values: &ConfigMap| values.get(OFFSETS_RETENTION)?.parse::<u64>().ok();
        let lowered = all.iter().filter_map(|transition| {
            let after = minutes(&transition.after)?;
            (after < minutes(&transition.before)?).then_some(after)
        });
        let Some(minutes) = lowered.min() else {
            return Ok(());
        };
        let mut groups = self.found("the list of groups", client.gather_groups()?);
        if !acls::sees_all(client, ResourceType::Group)? {
            self.losses
                .push("groups that the user may not describe may lose offsets".to_owned());
        }
        groups.retain(|group| group.state.eq_ignore_ascii_case("empty"));
        if !groups.is_empty() {
            self.losses.push(format!(
                "the offsets of up to {} without members will be deleted after {}: {}",
                count(groups.len() as u64, "group"),
                words::time(minutes.saturating_mul(60_000)),
                words::listed(groups.iter().map(|group| &group.id))
            ));
        }
        Ok(())
    }
}

impl Transition {
    /// What changes for one broker if the values of one layer change.
    fn of_broker(
        client: &mut Client,
        broker: BrokerId,
        layer: ConfigSource,
        changes: &[&ConfigChange],
    ) -> Result<Transition> {
        let mut transition = Transition::default();
        for change in changes {
            let name = broker_name(&change.name)?;
            let mut layers = layers_of(client, broker, name)?;
            let before = layers.values().next().cloned();
            match changed(name, &change.operation, before.as_ref()) {
                Some(value) => layers.insert(layer.code(), value),
                None => layers.remove(&layer.code()),
            };
            let named = |value| (topic_name(name).to_owned(), value);
            transition.before.extend(before.map(named));
            transition
                .after
                .extend(layers.into_values().next().map(named));
        }
        Ok(transition)
    }

    /// The transition of a topic with these settings, if its defaults make this one.
    fn below(&self, topic: &ConfigSet) -> Transition {
        let values = |defaults: &ConfigMap| {
            let entries = topic.entries().iter().filter_map(|entry| {
                let is_own = entry.source == ConfigSource::Topic.code();
                let default = defaults.get(&entry.name).filter(|_| !is_own);
                Some((
                    entry.name.clone(),
                    default.or(entry.value.as_ref())?.clone(),
                ))
            });
            entries.collect()
        };
        Transition {
            before: values(&self.before),
            after: values(&self.after),
        }
    }

    /// Whether these defaults delete records of some topic, whatever its own policy is.
    fn may_delete_records(&self) -> bool {
        let with_any_policy = |values: &ConfigMap| {
            let mut values = values.clone();
            let policy = values.entry("cleanup.policy".to_owned());
            policy.or_insert_with(|| "compact,delete".to_owned());
            values
        };
        let before = with_any_policy(&self.before);
        let after = with_any_policy(&self.after);
        self.allows_unclean_elections() || !Cut::between(&before, &after).is_empty()
    }

    fn allows_unclean_elections(&self) -> bool {
        let allows = |values| cuts::resolve(values).unclean_leader_election_enable;
        allows(&self.after) && !allows(&self.before)
    }
}

/// The name that a topic has for a setting. Any other setting keeps its name.
fn topic_name(name: &str) -> &str {
    let setting = broker_name(name).ok().and_then(table::broker);
    setting.and_then(Setting::own_name).unwrap_or(name)
}

fn may_destroy(name: &str) -> bool {
    let name = topic_name(broker_name(name).unwrap_or(name));
    cuts::SETTINGS.contains(&name) || [UNCLEAN_ELECTION, OFFSETS_RETENTION].contains(&name)
}

/// The value after a change, as the broker stores it. `None` if the change removes it.
fn changed(name: &str, operation: &ConfigOperation, before: Option<&String>) -> Option<String> {
    let mut items = before.map_or_else(Vec::new, |list| list_items(list));
    match operation {
        ConfigOperation::Set(value) => return Some(plain(name, Kind::Long, value.trim())),
        ConfigOperation::Delete => return None,
        ConfigOperation::Append(more) => items.extend(list_items(more)),
        ConfigOperation::Subtract(less) => items.retain(|it| !list_items(less).contains(it)),
    }
    Some(items.join(","))
}

/// The values that a broker has for a setting, by the number of their source. The first one wins.
fn layers_of(client: &mut Client, broker: BrokerId, name: &str) -> Result<BTreeMap<i8, String>> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: broker.to_string().into(),
        configuration_keys: Some(vec![name.into()].into()),
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource].into(),
        include_synonyms: true,
        ..DescribeConfigsRequest::default()
    };
    let reply = client.call_repeatable(Some(broker), &request)?;
    let mut layers = BTreeMap::new();
    for result in &reply.read().map_err(ClientError::from)?.results {
        ClientError::check(name, result.error_code, result.error_message.as_deref())?;
        for entry in &result.configs {
            for synonym in &entry.synonyms {
                if let Some(value) = &synonym.value {
                    let value = in_unit_of(name, &synonym.name, value);
                    layers.entry(synonym.source).or_insert(value);
                }
            }
        }
    }
    Ok(layers)
}

/// Converts the value of a synonym, such as `log.retention.hours` for `log.retention.ms`.
fn in_unit_of(name: &str, synonym: &str, value: &str) -> String {
    match (Unit::of(name), Unit::of(synonym), value.parse::<u128>()) {
        (Some(Unit::Time(wanted_us)), Some(Unit::Time(given_us)), Ok(number)) => {
            (number.saturating_mul(given_us) / wanted_us).to_string()
        }
        _ => value.to_owned(),
    }
}
