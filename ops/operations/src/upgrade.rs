//! How far a rolling upgrade is, and its end.

use streambus_client::blocking::{Client, ConfigEntry, ConfigOwner, Feature};
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_client::versions::VERSION_FEATURE;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_settings::Setting;
use streambus_settings::table::{self, counts_from_fifth_version};

use crate::nodes::Node;
use crate::settings::{SettingsOwner, set_by};
use crate::{ErrorKind, OperationError, Result};

/// The versions of all nodes.
#[derive(Debug)]
pub struct ClusterVersions {
    /// Each node's number, with its versions if it answers.
    pub nodes: Vec<(i32, Option<Feature>)>,
}

impl ClusterVersions {
    /// Asks each node. One that counts as running and does not answer is a gap.
    pub fn gather(client: &mut Client, nodes: &[Node]) -> Gathered<ClusterVersions> {
        let mut gaps = Vec::new();
        let mut ask = |node: &Node| {
            let broker = node.brokers.first()?.id;
            client
                .feature(broker, VERSION_FEATURE)
                .unwrap_or_else(|cause| {
                    gaps.push(Gap::of(Part::Broker(broker), cause));
                    None
                })
        };
        let nodes = nodes.iter().map(|node| (node.number, ask(node))).collect();
        Gathered::new(ClusterVersions { nodes }, gaps)
    }

    /// The version that the cluster uses.
    pub fn finalized(&self) -> Option<i16> {
        self.known().map(|it| it.finalized).max()
    }

    /// Whether all nodes answer, and know a newer version.
    pub fn can_finalize(&self) -> bool {
        self.nodes
            .iter()
            .all(|(_, known)| known.map(|it| it.newest) > self.finalized())
    }

    /// A sentence for each node that does not answer while the cluster may be finalized.
    pub fn absences(&self) -> Vec<String> {
        let is_open = self.known().any(|it| it.newest > it.finalized);
        let silent = self.nodes.iter().filter(|(_, it)| is_open && it.is_none());
        let sentence = |(node, _): &(i32, _)| {
            format!("node {node} does not answer; `finalize` counts the release of its last start")
        };
        silent.map(sentence).collect()
    }

    fn known(&self) -> impl Iterator<Item = Feature> {
        self.nodes.iter().filter_map(|(_, known)| *known)
    }
}

impl ClusterVersions {
    /// A sentence for each stored value that only counts after the cluster is finalized. The client
    /// must ask for all tenants. What cannot be read gets a sentence too.
    pub fn dormant_settings(&self, client: &mut Client, nodes: &[Node]) -> Vec<String> {
        let mut found = Vec::new();
        if self.finalized().is_some_and(|version| version < 5)
            && let Err(error) = find_dormant(client, nodes, &mut found)
        {
            found.push(format!("further settings may begin to count: {error}"));
        }
        found
    }
}

fn find_dormant(client: &mut Client, nodes: &[Node], found: &mut Vec<String>) -> Result<()> {
    let shared = SettingsOwner::Cluster.list(client, false)?;
    let shared = shared.iter().filter(|it| set_by(it) == "cluster");
    found.extend(sentences(shared, "the cluster"));
    for node in nodes.iter().filter(|it| it.runs()) {
        let owner = SettingsOwner::Node(node.number);
        // A node that has just frozen must not hide the values of topics and groups.
        let own = owner.list(client, false).unwrap_or_else(|error| {
            found.push(format!("settings of {owner} may begin to count: {error}"));
            Vec::new()
        });
        let own = own
            .iter()
            .filter(|it| ["node", "file"].contains(&set_by(it)));
        found.extend(sentences(own, &owner.to_string()));
    }
    let topics = client.list_topics()?;
    let names = table::topics().filter_map(Setting::own_name);
    let names: Vec<&str> = names.filter(|it| counts_from_fifth_version(it)).collect();
    for (name, set) in crate::settings::of_topics(client, &topics, &names)? {
        found.extend(sentences(
            set.own(),
            &SettingsOwner::Topic(&name).to_string(),
        ));
    }
    found.extend(dormant_in_groups(client, "")?);
    let tenants = match client.describe_tenants(None) {
        // Cluster version 1 has no tenants.
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Vec::new(),
        tenants => tenants?,
    };
    for id in tenants.iter().map(|it| &it.id) {
        let visitor = format!("{ALL_TENANTS_CLIENT}@{id}");
        let mut visitor = client.sibling(|config| config.client_id = visitor)?;
        found.extend(dormant_in_groups(
            &mut visitor,
            &format!(" of tenant {id}"),
        )?);
    }
    Ok(())
}

fn dormant_in_groups(client: &mut Client, suffix: &str) -> Result<Vec<String>> {
    let groups = client.configured(ConfigOwner::Group)?;
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    let sets = client
        .gather_configs(ConfigOwner::Group, &groups, None)?
        .whole()?;
    let owner = |id: &str| format!("{}{suffix}", SettingsOwner::Group(id));
    let all = sets
        .iter()
        .flat_map(|(id, set)| sentences(set.own(), &owner(id)));
    Ok(all.collect())
}

fn sentences<'a>(entries: impl Iterator<Item = &'a ConfigEntry>, owner: &str) -> Vec<String> {
    let dormant = entries.filter(|it| counts_from_fifth_version(&it.name));
    let sentences = dormant.filter_map(|it| {
        let name = &it.name;
        let value = it.value.as_ref()?;
        Some(format!(
            "{name}={value} of {owner} begins to count with cluster version 5"
        ))
    });
    sentences.collect()
}

/// Lets the cluster use the newest version, and returns that. Afterwards no node can go back.
pub fn finalize(client: &mut Client, dry_run: bool) -> Result<i16> {
    let nodes = Node::all(client)?;
    // The controller refuses a version that a silent node does not know.
    let (versions, _) = client
        .impatiently(|client| ClusterVersions::gather(client, &nodes))
        .partial();
    let Some(newest) = versions.known().map(|it| it.newest).max() else {
        let message = format!("no running node has the feature {VERSION_FEATURE}; start the nodes");
        return Err(ErrorKind::Unavailable.because(message));
    };
    if versions.finalized() != Some(newest) {
        client
            .update_feature(VERSION_FEATURE, newest, dry_run)
            .map_err(OperationError::of_state)?;
    }
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_named_only_while_finalize_could_end_its_way_back() {
        for (finalized, named) in [(4, 1), (5, 0)] {
            let known = Feature {
                finalized,
                oldest: 1,
                newest: 5,
            };
            let nodes = vec![(0, Some(known)), (1, None)];
            let said = ClusterVersions { nodes }.absences();
            assert_eq!(said.len(), named);
            assert!(said.iter().all(|it| it.starts_with("node 1 ")));
        }
    }
}
