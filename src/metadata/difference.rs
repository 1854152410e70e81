//! The changes that lead from one image to another. A node that has missed too many deltas gets a
//! snapshot, and its cores absorb the difference.

use super::delta::{Change, Delta};
use super::image::Image;
use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_settings::layers::ConfigMap;

impl Image {
    /// The delta that turns this image into `newer`, which must be a later image of the same
    /// cluster. The delta skips the indexes between the two images.
    pub fn difference(&self, newer: &Image) -> Delta {
        let mut changes = Vec::new();
        if self.version() != newer.version() {
            let version = newer.version();
            changes.push(Change::VersionFinalized { version });
        }
        if self.voters() != newer.voters() {
            let voters = newer.voters().to_vec();
            changes.push(Change::VotersSet { voters });
        }
        if self.observers() != newer.observers() {
            let observers = newer.observers().to_vec();
            changes.push(Change::ObserversSet { observers });
        }
        self.changed_nodes(newer, &mut changes);
        self.changed_configs(newer, &mut changes);
        changes.extend(newer.tables().since(Some(self.tables())));
        // Deletions come first: a new topic may have the name of a deleted one.
        let deleted = self
            .topics()
            .filter(|topic| newer.topic_by_id(topic.id).is_none());
        changes.extend(deleted.map(|topic| Change::TopicDeleted { id: topic.id }));
        self.changed_topics(newer, &mut changes);
        self.changed_reassignments(newer, &mut changes);
        // Only a node without partitions can be removed.
        let removed = self.nodes().map(|(node, _)| node);
        let removed = removed.filter(|node| newer.registration(*node).is_none());
        changes.extend(removed.map(|node| Change::NodeRemoved { node }));
        let mut remembered = self.deleted_topics().clone();
        remembered.extend(changes.iter().filter_map(|change| match change {
            Change::TopicDeleted { id } => Some(*id),
            _ => None,
        }));
        if remembered != *newer.deleted_topics() {
            let ids = newer.deleted_topics().iter().copied().collect();
            changes.push(Change::DeletedTopicsSet { ids });
        }
        if self.next_producer_id() != newer.next_producer_id() {
            changes.push(Change::ProducerIdsAllocated {
                first: newer.next_producer_id(),
                count: 0,
            });
        }
        if planted::on("keep-a-deleted-topic") {
            changes.retain(|change| !matches!(change, Change::TopicDeleted { .. }));
        }
        if planted::on("snapshot-misses-a-record") {
            changes.retain(|change| !matches!(change, Change::Record(_)));
        }
        if planted::on("snapshot-misses-a-delta") {
            changes.retain(|change| !matches!(change, Change::PartitionChanged { .. }));
        }
        Delta {
            after: self.index(),
            index: newer.index(),
            changes,
        }
    }

    fn changed_nodes(&self, newer: &Image, changes: &mut Vec<Change>) {
        for (node, registration) in newer.nodes() {
            if self.registration(node) != Some(registration) {
                changes.push(Change::NodeRegistered {
                    node,
                    registration: registration.clone(),
                });
            }
            // `NodeRegistered` leaves a new node unfenced.
            let served = self.registration(node).is_none() || self.serves(node);
            if served != newer.serves(node) {
                changes.push(Change::NodeFenced {
                    node,
                    is_fenced: served,
                });
            }
        }
    }

    fn changed_reassignments(&self, newer: &Image, changes: &mut Vec<Change>) {
        let is_over = |(id, index, _): &(TopicId, i32, _)| {
            newer.topic_by_id(*id).is_some() && newer.reassignment(*id, *index).is_none()
        };
        changes.extend(self.reassignments().filter(is_over).map(|(id, index, _)| {
            let reassignment = None;
            Change::ReassignmentSet {
                id,
                index,
                reassignment,
            }
        }));
        for (id, index, reassignment) in newer.reassignments() {
            if self.reassignment(id, index) != Some(reassignment) {
                let reassignment = Some(reassignment.clone());
                changes.push(Change::ReassignmentSet {
                    id,
                    index,
                    reassignment,
                });
            }
        }
    }

    fn changed_configs(&self, newer: &Image, changes: &mut Vec<Change>) {
        let scopes = self.broker_config_scopes().map(|(scope, _)| scope);
        let gone = scopes.filter(|scope| newer.broker_configs(*scope).is_none());
        changes.extend(gone.map(|scope| Change::BrokerConfigsSet {
            scope,
            configs: ConfigMap::new(),
        }));
        for (scope, configs) in newer.broker_config_scopes() {
            if self.broker_configs(scope) != Some(configs) {
                let configs = configs.clone();
                changes.push(Change::BrokerConfigsSet { scope, configs });
            }
        }
    }

    fn changed_topics(&self, newer: &Image, changes: &mut Vec<Change>) {
        for topic in newer.topics() {
            let id = topic.id;
            let Some(before) = self.topic_by_id(id) else {
                changes.push(Change::TopicCreated {
                    name: topic.name.to_string(),
                    id,
                    partitions: topic.partitions.clone(),
                    configs: topic.configs.clone(),
                });
                continue;
            };
            if before.configs != topic.configs || self.safe_defaults(id) != newer.safe_defaults(id)
            {
                let configs = topic.configs.clone();
                changes.push(Change::TopicConfigsSet { id, configs });
            }
            let pairs = (0_i32..).zip(before.partitions.iter().zip(&topic.partitions));
            let moved = pairs.filter(|(_, (before, now))| before != now);
            changes.extend(moved.map(|(index, (_, place))| Change::PartitionChanged {
                id,
                index,
                place: place.clone(),
            }));
            if let Some(added) = topic.partitions.get(before.partitions.len()..)
                && !added.is_empty()
            {
                changes.push(Change::PartitionsAdded {
                    id,
                    first: before.partition_count(),
                    partitions: added.to_vec(),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::samples;

    #[test]
    fn the_difference_leads_from_each_image_to_each_later_one() {
        // Proves that the difference of any two images of one history misses no change, whatever
        // happened between them.
        let mut images = vec![Image::of_version(5)];
        let is_older = |it: &Change| matches!(it, Change::VersionFinalized { version: ..5 });
        for change in samples().into_iter().filter(|it| !is_older(it)) {
            let mut image = images[images.len() - 1].clone();
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes: vec![change],
            });
            images.push(image);
        }
        for (at, earlier) in images.iter().enumerate() {
            for later in &images[at + 1..] {
                let mut image = earlier.clone();
                image.absorb(&earlier.difference(later));
                assert_eq!(image.index(), later.index());
                assert_eq!(
                    image.hash(),
                    later.hash(),
                    "from {at} to {:?}",
                    later.index()
                );
            }
        }
    }
}
