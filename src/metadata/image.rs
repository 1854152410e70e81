//! The image: the metadata at one index. Each core has its own image and absorbs the same deltas in
//! the same order, so no memory is shared. An image contains nothing about the node that holds it.
//! See [`crate::NodeView`] for that.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::tenant;
use streambus_settings::layers::ConfigMap;

use super::delta::{Change, Delta, MetadataIndex};
use super::majority::PlacedSlack;
use super::node::{Member, NodeId, Registration};
use super::reassignments::Reassignment;
use super::record::RecordError;
use super::tables::{AnyEdit, GroupConfigs, Tables};
use super::topic_views::ViewIndex;
use super::versions::FIRST_VERSION;
use super::{racks, snapshot, topic_name};

/// The nodes that a broker setting applies to.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigScope {
    /// All nodes that do not have a value of their own.
    Cluster,
    /// One node.
    Node(NodeId),
}

/// A replica of a partition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node that holds the replica.
    pub node: NodeId,
    /// The lane on this node. Only a [`crate::tables::CoreMove`] changes the lane.
    pub lane: u16,
}

/// Where the replicas of a partition are, and which one leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionPlace {
    /// All replicas, at most one for each node. The first is the preferred leader. Never empty.
    pub replicas: Vec<Replica>,
    /// The node of the leading replica.
    pub leader: NodeId,
    /// Increases when the leader changes or restarts, and when a replica is removed.
    pub leader_epoch: LeaderEpoch,
    /// Increases with each change of this struct.
    pub partition_epoch: i32,
    /// The ISR: the nodes whose replicas have all committed records. Empty if the last such replica
    /// has lost records. In an automatic election, the controller prefers the front of the list.
    pub in_sync: Vec<NodeId>,
    /// Nodes outside of the ISR whose replicas still have all committed records (KIP-966).
    pub eligible_leaders: Vec<NodeId>,
    /// Set while the leader commits on a majority. Then some replicas in `in_sync` and
    /// `eligible_leaders` may lack committed records.
    pub slack: Option<PlacedSlack>,
}

impl PartitionPlace {
    /// The place of a new partition. The first replica leads, and all replicas are in sync.
    ///
    /// # Panics
    /// If `replicas` is empty.
    pub fn new(replicas: Vec<Replica>) -> PartitionPlace {
        PartitionPlace {
            leader: replicas.first().expect("a partition has a replica").node,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            in_sync: replicas.iter().map(|replica| replica.node).collect(),
            eligible_leaders: Vec::new(),
            slack: None,
            replicas,
        }
    }

    /// Whether the replica on `node` is in the ISR or eligible to lead. Such a replica has all
    /// committed records. With slack it may lack some, but it still counts in elections.
    pub fn is_complete_on(&self, node: NodeId) -> bool {
        self.in_sync.contains(&node) || self.eligible_leaders.contains(&node)
    }

    /// The lane of the leading replica.
    pub fn leader_lane(&self) -> u16 {
        self.lane_on(self.leader).expect("the leader has a replica")
    }

    /// Whether this place can replace `before`: epochs never go back. Lanes are not compared. In
    /// the deltas that a snapshot skips, a replica may have left its node and come back.
    fn can_follow(&self, before: &PartitionPlace) -> bool {
        self.leader_epoch >= before.leader_epoch && self.partition_epoch > before.partition_epoch
    }

    /// Whether each node has at most one replica, and the leader has one.
    fn is_well_formed(&self) -> bool {
        let repeats_a_node = |position: usize| {
            let node = self.replicas[position].node;
            let earlier = &self.replicas[..position];
            earlier.iter().any(|other| other.node == node)
        };
        !(0..self.replicas.len()).any(repeats_a_node) && self.lane_on(self.leader).is_some()
    }

    /// The lane of the replica on `node`, or `None` if the node has no replica.
    pub fn lane_on(&self, node: NodeId) -> Option<u16> {
        let mut replicas = self.replicas.iter();
        let found = replicas.find(|replica| replica.node == node);
        found.map(|replica| replica.lane)
    }
}

/// A topic.
#[derive(Clone, Debug)]
pub struct Topic {
    /// The topic's stored name. See [`streambus_proto::tenant`].
    pub name: Rc<str>,
    /// The length of the tenant's prefix in `name`. 0 for the default tenant.
    prefix_bytes: usize,
    /// The topic's id. A topic that is deleted and created again gets a new id.
    pub id: TopicId,
    /// The partitions by index. Never empty.
    pub partitions: Vec<PartitionPlace>,
    /// The settings of this topic.
    pub configs: ConfigMap,
    /// A hash of the racks of each partition's replicas, or 0 if none of their nodes has a rack.
    /// The hash is not stored: each image computes it.
    pub racks_hash: u64,
}

impl Topic {
    /// The id of the topic's tenant. `None` for the default tenant.
    #[inline]
    pub fn tenant(&self) -> Option<&str> {
        Some(&self.name[..self.prefix_bytes.checked_sub(1)?])
    }

    /// The name without the tenant's prefix, as the tenant's clients see it.
    pub fn own_name(&self) -> &str {
        &self.name[self.prefix_bytes..]
    }

    /// Whether the topic is one of the broker's own.
    pub fn is_internal(&self) -> bool {
        topic_name::is_internal(&self.name)
    }

    /// The place of a partition.
    pub fn partition(&self, index: i32) -> Option<&PartitionPlace> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    fn partition_mut(&mut self, index: i32) -> Option<&mut PartitionPlace> {
        self.partitions.get_mut(usize::try_from(index).ok()?)
    }

    /// The number of partitions.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len())
            .expect("partitions_per_topic_max is far below i32::MAX")
    }
}

/// The metadata at one index. Images with the same index are equal on every node.
#[derive(Clone, Debug, Default)]
pub struct Image {
    index: MetadataIndex,
    nodes: BTreeMap<NodeId, Node>,
    /// The image holds no other `Rc` to a topic, so a change usually needs no copy of the topic.
    topics: BTreeMap<TopicId, Rc<Topic>>,
    names: BTreeMap<Rc<str>, TopicId>,
    /// The names that contain `.` or `_`, by the form in which they would collide in metrics. See
    /// [`topic_name::unified`].
    unified: BTreeMap<String, Rc<str>>,
    /// Deleted topics whose data may still be in a lane.
    deleted_topics: BTreeSet<TopicId>,
    broker_configs: BTreeMap<ConfigScope, ConfigMap>,
    tables: Tables,
    views: ViewIndex,
    next_producer_id: i64,
    partition_count: usize,
    /// The partitions that move to other nodes.
    reassignments: BTreeMap<(TopicId, i32), Reassignment>,
    voters: Vec<Member>,
    observers: Vec<Member>,
    /// The finalized cluster version, if any.
    finalized: Option<u8>,
    /// See [`Image::racks_have_changed`].
    racks_have_changed: bool,
}

#[derive(Clone, Debug, Default)]
struct Node {
    registration: Registration,
    /// The number of partitions on each lane.
    lane_partitions: Vec<usize>,
    /// For each lane, the number of partitions whose first replica (the preferred leader) is there.
    lane_first_replicas: Vec<usize>,
    is_fenced: bool,
}

impl Image {
    /// The index of the last absorbed delta.
    pub fn index(&self) -> MetadataIndex {
        self.index
    }

    /// The version whose formats the nodes write.
    pub fn version(&self) -> u8 {
        self.finalized.unwrap_or(FIRST_VERSION)
    }

    /// Whether a partition is online: it has a leader that can serve it.
    pub fn is_led(&self, place: &PartitionPlace) -> bool {
        self.replica_serves(place, place.leader)
            && !place.in_sync.is_empty()
            && !self.lacks_members(place)
    }

    /// The place of a partition.
    pub fn place(&self, key: PartitionKey) -> Option<&PartitionPlace> {
        self.topic_by_id(key.topic)?.partition(key.index)
    }

    /// A topic by name.
    pub fn topic(&self, name: &str) -> Option<&Rc<Topic>> {
        self.topics.get(self.names.get(name)?)
    }

    /// A topic by id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Rc<Topic>> {
        self.topics.get(&id)
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Rc<Topic>> {
        self.names.values().map(|id| self.existing_topic(*id))
    }

    fn existing_topic(&self, id: TopicId) -> &Rc<Topic> {
        self.topics.get(&id).expect("the topic exists")
    }

    /// The topics whose names sort at or after `first`, in that order.
    pub fn topics_from<'a>(&'a self, first: &str) -> impl Iterator<Item = &'a Rc<Topic>> + use<'a> {
        use std::ops::Bound::{Included, Unbounded};
        self.names
            .range::<str, _>((Included(first), Unbounded))
            .map(|(_, id)| self.existing_topic(*id))
    }

    /// The topics whose names sort after `name`, in that order.
    pub fn topics_after<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Rc<Topic>> + use<'a> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.names
            .range::<str, _>((Excluded(name), Unbounded))
            .map(|(_, id)| self.existing_topic(*id))
    }

    /// Another topic whose name differs from `name` only in `.` and `_`. Both would have the same
    /// name in metrics.
    pub fn colliding_topic(&self, name: &str) -> Option<&str> {
        let other = self.unified.get(&topic_name::unified(name))?;
        (**other != *name).then_some(other)
    }

    /// Deleted topics whose data may still be in a lane.
    pub fn deleted_topics(&self) -> &BTreeSet<TopicId> {
        &self.deleted_topics
    }

    /// The number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// The number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// All registered nodes.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = (NodeId, &Registration)> {
        self.nodes
            .iter()
            .map(|(id, node)| (*id, &node.registration))
    }

    /// The latest registration of a node.
    pub fn registration(&self, node: NodeId) -> Option<&Registration> {
        self.nodes.get(&node).map(|node| &node.registration)
    }

    /// The rack of a node, if it has one.
    pub fn rack(&self, node: NodeId) -> Option<&str> {
        self.registration(node)?.rack.as_deref()
    }

    /// Whether the last absorbed delta may have changed the racks of a partition that existed
    /// before that delta.
    pub fn racks_have_changed(&self) -> bool {
        self.racks_have_changed
    }

    /// Whether a node is in service: registered and not fenced.
    pub fn serves(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| !node.is_fenced)
    }

    /// The running reassignments, each with its topic and partition index.
    pub fn reassignments(&self) -> impl ExactSizeIterator<Item = (TopicId, i32, &Reassignment)> {
        let reassignments = self.reassignments.iter();
        reassignments.map(|((id, index), reassignment)| (*id, *index, reassignment))
    }

    /// The running reassignment of a partition, if any.
    pub fn reassignment(&self, id: TopicId, index: i32) -> Option<&Reassignment> {
        self.reassignments.get(&(id, index))
    }

    /// The number of replicas of a partition, not counting those that a running reassignment adds.
    /// The effective `min.insync.replicas` is at most this number.
    pub fn settled_replicas(&self, id: TopicId, index: i32) -> usize {
        let place = self
            .topics
            .get(&id)
            .and_then(|topic| topic.partition(index));
        let replicas = place.map_or(0, |place| place.replicas.len());
        let reassignment = self.reassignment(id, index);
        reassignment.map_or(replicas, |reassignment| {
            reassignment.before.len().min(replicas)
        })
    }

    /// The nodes that vote on changes of the metadata. Empty if the node was never in a cluster.
    pub fn voters(&self) -> &[Member] {
        &self.voters
    }

    /// The nodes that receive the metadata without a vote.
    pub fn observers(&self) -> &[Member] {
        &self.observers
    }

    /// All nodes that store the metadata log.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.voters.iter().chain(&self.observers)
    }

    /// The number of partitions on each lane of a node. Empty if the node is not registered.
    pub fn lane_partitions(&self, node: NodeId) -> &[usize] {
        let node = self.nodes.get(&node);
        node.map_or(&[], |node| &node.lane_partitions)
    }

    /// For each lane of a node, the number of partitions whose preferred leader is there.
    pub(super) fn lane_first_replicas(&self, node: NodeId) -> &[usize] {
        let node = self.nodes.get(&node);
        node.map_or(&[], |node| &node.lane_first_replicas)
    }

    /// A checksum of the content. Images with the same index have the same checksum. Computing it
    /// takes as long as writing a snapshot.
    pub fn hash(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        snapshot::pieces(self).for_each(|piece| hasher.update(&piece));
        hasher.finalize()
    }

    /// The broker settings of a scope that were set at run time.
    pub fn broker_configs(&self, scope: ConfigScope) -> Option<&ConfigMap> {
        self.broker_configs.get(&scope)
    }

    /// All broker settings that were set at run time.
    pub fn broker_config_scopes(&self) -> impl Iterator<Item = (ConfigScope, &ConfigMap)> {
        self.broker_configs
            .iter()
            .map(|(scope, configs)| (*scope, configs))
    }

    /// The tables of all kinds of records.
    pub(super) fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The views, by name and by id.
    pub(super) fn view_index(&self) -> &ViewIndex {
        &self.views
    }

    /// The first unused producer id.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Applies a delta. Every delta must be absorbed, in order.
    ///
    /// # Panics
    /// If the delta cannot follow this image. Otherwise the images of the cores would differ.
    pub fn absorb(&mut self, delta: &Delta) {
        assert_eq!(
            delta.after, self.index,
            "a delta was skipped or absorbed twice"
        );
        assert!(
            delta.index > self.index,
            "the metadata index never goes back"
        );
        self.racks_have_changed = false;
        for change in &delta.changes {
            self.absorb_change(change);
        }
        self.index = delta.index;
    }

    /// Applies changes that were read from disk: the delta `index`, or a piece of a
    /// [`crate::snapshot`] at `index`.
    ///
    /// # Errors
    /// If the changes cannot be decoded or cannot follow. The image must not be used then.
    pub fn restore(&mut self, index: MetadataIndex, mut bytes: &[u8]) -> Result<(), RecordError> {
        assert!(index >= self.index, "the metadata index never goes back");
        while !bytes.is_empty() {
            let change = Change::take(&mut bytes)?;
            self.check_change(&change).map_err(RecordError::Misfit)?;
            self.absorb_change(&change);
        }
        self.index = index;
        Ok(())
    }

    /// Checks that `newer` can be a later image of the same history, so that the cores can absorb
    /// the [difference](Image::difference).
    ///
    /// # Errors
    /// [`RecordError::Misfit`].
    pub fn check_same_history(&self, newer: &Image) -> Result<(), RecordError> {
        // Identifies one start of a node. The first piece of a large registration carries the
        // inverted incarnation, so both forms must compare equal.
        let start_id = |registration: &Registration| {
            let incarnation = registration.incarnation;
            (registration.broker_epoch, incarnation.min(!incarnation))
        };
        for (node, theirs) in newer.nodes() {
            // A broker epoch is the index of the registration's delta. So this image must know
            // every start up to its own index.
            let must_be_known = theirs.broker_epoch <= self.index.0;
            // A later start that only this image knows proves nothing: a recovery of the quorum
            // may have lost that start.
            let is_known = self.registration(node).is_some_and(|own| {
                own.broker_epoch > theirs.broker_epoch || start_id(own) == start_id(theirs)
            });
            if must_be_known && !is_known {
                return Err(RecordError::Misfit("the nodes have had other starts"));
            }
        }
        let mut image = self.clone();
        for change in &self.difference(newer).changes {
            image.check_change(change).map_err(RecordError::Misfit)?;
            image.absorb_change(change);
        }
        Ok(())
    }

    /// Checks whether a change can follow this image.
    ///
    /// # Errors
    /// The reason why it cannot.
    fn check_change(&self, change: &Change) -> Result<(), &'static str> {
        let fits =
            |places: &[PartitionPlace]| places.iter().all(|place| self.is_valid_place(place));
        let known = |id: &TopicId| self.topics.get(id);
        match change {
            _ if change.version() > self.version() => {
                Err("a record is written before its cluster version is finalized")
            }
            Change::TopicCreated { name, id, .. }
                if self.names.contains_key(name.as_str()) || known(id).is_some() =>
            {
                Err("a topic is created that exists")
            }
            Change::TopicCreated { partitions, .. } if partitions.is_empty() => {
                Err("a topic without partitions is created")
            }
            Change::TopicCreated { partitions, .. }
            | Change::PartitionsAdded { partitions, .. }
                if !fits(partitions) =>
            {
                Err("a partition is on a lane that does not exist, or has no leader")
            }
            Change::PartitionChanged { place, .. } if !self.is_valid_place(place) => {
                Err("a partition moves to a lane that does not exist, or has no leader")
            }
            Change::PartitionChanged { id, index, place } => {
                match known(id).and_then(|topic| topic.partition(*index)) {
                    None => Err("a partition changes that does not exist"),
                    Some(before) if !place.can_follow(before) => {
                        Err("a partition's epoch goes back")
                    }
                    Some(_) => Ok(()),
                }
            }
            Change::TopicDeleted { id } | Change::TopicConfigsSet { id, .. }
                if known(id).is_none() =>
            {
                Err("a topic changes that does not exist")
            }
            Change::PartitionsAdded { id, first, .. }
                if known(id).is_none_or(|topic| topic.partition_count() != *first) =>
            {
                Err("partitions are added elsewhere than at the end of a topic")
            }
            Change::ProducerIdsAllocated { first, count }
                if *first < self.next_producer_id
                    || first.checked_add(i64::from(*count)).is_none() =>
            {
                Err("producer ids are given out twice")
            }
            Change::NodeRegistered { node, registration }
                if usize::from(registration.lanes) < self.lane_partitions(*node).len().max(1) =>
            {
                Err("a node has fewer lanes than before, or none")
            }
            Change::ReassignmentSet { id, index, .. }
                if known(id).is_none_or(|topic| topic.partition(*index).is_none()) =>
            {
                Err("a partition moves that does not exist")
            }
            Change::NodeFenced { node, .. } | Change::NodeRemoved { node }
                if self.registration(*node).is_none() =>
            {
                Err("a node changes that is not registered")
            }
            Change::NodeRemoved { node }
                if self.lane_partitions(*node).iter().any(|count| *count > 0) =>
            {
                Err("a node is removed that has partitions")
            }
            Change::Record(AnyEdit::ViewDefinition(edit)) => self.views.check(edit),
            _ => Ok(()),
        }
    }

    /// Whether the place is well-formed, and the lane of each replica exists.
    fn is_valid_place(&self, place: &PartitionPlace) -> bool {
        let has_lane = |replica: &Replica| {
            usize::from(replica.lane) < self.lane_partitions(replica.node).len()
        };
        place.is_well_formed() && place.replicas.iter().all(has_lane)
    }

    fn absorb_change(&mut self, change: &Change) {
        assert_eq!(self.check_change(change), Ok(()), "{change:?}");
        match change {
            Change::TopicCreated {
                name,
                id,
                partitions,
                configs,
            } => {
                self.create_topic(name, *id, partitions, configs);
            }
            Change::TopicDeleted { id } => self.delete_topic(*id),
            Change::PartitionsAdded { id, partitions, .. } => self.add_partitions(*id, partitions),
            Change::PartitionChanged { id, index, place } => {
                self.change_partition(*id, *index, place);
            }
            Change::TopicConfigsSet { id, configs } => {
                self.topic_mut(*id).configs.clone_from(configs);
            }
            Change::BrokerConfigsSet { scope, configs } => {
                if configs.is_empty() {
                    self.broker_configs.remove(scope);
                } else {
                    self.broker_configs.insert(*scope, configs.clone());
                }
            }
            Change::GroupConfigsSet { group, configs } => {
                let edit = GroupConfigs::set(group, configs.clone());
                self.tables.absorb(&edit.into());
            }
            Change::Record(edit) => {
                if let AnyEdit::ViewDefinition(edit) = edit {
                    self.views.absorb(edit);
                }
                self.tables.absorb(edit);
            }
            Change::DeletedTopicsSet { ids } => self.deleted_topics = ids.iter().copied().collect(),
            Change::ProducerIdsAllocated { first, count } => {
                assert!(
                    *first >= self.next_producer_id,
                    "producer ids are never given out twice"
                );
                self.next_producer_id = first + i64::from(*count);
            }
            Change::NodeRegistered { node, registration } => {
                self.register(*node, registration);
            }
            Change::NodeFenced { node, is_fenced } => {
                let node = self.nodes.get_mut(node);
                node.expect("only registered nodes are fenced").is_fenced = *is_fenced;
            }
            Change::VotersSet { voters } => self.voters.clone_from(voters),
            Change::ObserversSet { observers } => self.observers.clone_from(observers),
            Change::ReassignmentSet {
                id,
                index,
                reassignment,
            } => match reassignment {
                Some(reassignment) => {
                    self.reassignments
                        .insert((*id, *index), reassignment.clone());
                }
                None => {
                    self.reassignments.remove(&(*id, *index));
                }
            },
            Change::VersionFinalized { version } => self.finalized = Some(*version),
            Change::NodeRemoved { node } => {
                self.nodes.remove(node);
            }
        }
    }

    fn register(&mut self, node: NodeId, registration: &Registration) {
        let changes_rack = self
            .registration(node)
            .is_some_and(|old| old.rack != registration.rack);
        if changes_rack {
            self.toggle_racks_hashes(node);
        }
        let entry = self.nodes.entry(node).or_default();
        let lanes = usize::from(registration.lanes);
        entry.lane_partitions.resize(lanes, 0);
        entry.lane_first_replicas.resize(lanes, 0);
        entry.registration = registration.clone();
        if changes_rack {
            self.toggle_racks_hashes(node);
            self.racks_have_changed = true;
        }
    }

    /// Toggles (XOR) the partitions with a replica on `node` in the `racks_hash` of their topics.
    /// One call before the node changes its rack removes their old hashes, and one call afterwards
    /// adds the new ones.
    fn toggle_racks_hashes(&mut self, node: NodeId) {
        for id in self.topics.keys().copied().collect::<Vec<_>>() {
            let mut hash = 0;
            for (index, place) in (0..).zip(&self.existing_topic(id).partitions) {
                if place.lane_on(node).is_some() {
                    hash ^= racks::hash(self, index, [place]);
                }
            }
            if hash != 0 {
                self.topic_mut(id).racks_hash ^= hash;
            }
        }
    }

    fn change_partition(&mut self, id: TopicId, index: i32, place: &PartitionPlace) {
        let changed = self.topic_mut(id).partition_mut(index);
        let changed = changed.expect("only a partition that exists is changed");
        let before = std::mem::replace(changed, place.clone());
        if before.replicas != place.replicas {
            let old = racks::hash(self, index, [&before]);
            let new = racks::hash(self, index, [place]);
            self.topic_mut(id).racks_hash ^= old ^ new;
            self.racks_have_changed |= old != new;
        }
        self.update_lane_counts(&[before], |lane| lane - 1);
        self.update_lane_counts(std::slice::from_ref(place), |lane| lane + 1);
    }

    fn create_topic(
        &mut self,
        name: &str,
        id: TopicId,
        partitions: &[PartitionPlace],
        configs: &ConfigMap,
    ) {
        let topic = Topic {
            name: Rc::from(name),
            prefix_bytes: tenant::split(name).map_or(0, |(id, _)| id.len() + 1),
            id,
            partitions: partitions.to_vec(),
            configs: configs.clone(),
            racks_hash: racks::hash(self, 0, partitions),
        };
        self.update_lane_counts(&topic.partitions, |lane| lane + 1);
        self.partition_count += partitions.len();
        if name.contains(['.', '_']) {
            self.unified
                .insert(topic_name::unified(name), Rc::clone(&topic.name));
        }
        self.names.insert(Rc::clone(&topic.name), id);
        self.topics.insert(id, Rc::new(topic));
        debug_assert_eq!(self.topics.len(), self.names.len());
    }

    fn delete_topic(&mut self, id: TopicId) {
        let topic = self.topics.remove(&id);
        let topic = topic.expect("only a topic that exists is deleted");
        self.names.remove(&topic.name);
        self.unified.remove(&topic_name::unified(&topic.name));
        self.update_lane_counts(&topic.partitions, |lane| lane - 1);
        self.partition_count -= topic.partitions.len();
        self.reassignments.retain(|(topic, _), _| *topic != id);
        self.deleted_topics.insert(id);
    }

    fn add_partitions(&mut self, id: TopicId, added: &[PartitionPlace]) {
        let first = self.existing_topic(id).partition_count();
        self.topic_mut(id).racks_hash ^= racks::hash(self, first, added);
        self.topic_mut(id).partitions.extend_from_slice(added);
        self.update_lane_counts(added, |lane| lane + 1);
        self.partition_count += added.len();
    }

    /// A topic, for a change. The topic is copied only if a request or another image still refers
    /// to it.
    fn topic_mut(&mut self, id: TopicId) -> &mut Topic {
        let topic = self.topics.get_mut(&id);
        Rc::make_mut(topic.expect("only a topic that exists is changed"))
    }

    /// Applies `change` to the partition count of each lane with a replica of `partitions`.
    fn update_lane_counts(
        &mut self,
        partitions: &[PartitionPlace],
        change: impl Fn(usize) -> usize,
    ) {
        let replicas = partitions.iter();
        for (rank, replica) in replicas.flat_map(|place| place.replicas.iter().enumerate()) {
            let node = self.nodes.get_mut(&replica.node);
            let node = node.expect("partitions are placed on lanes that exist");
            let lane = usize::from(replica.lane);
            node.lane_partitions[lane] = change(node.lane_partitions[lane]);
            if rank == 0 {
                node.lane_first_replicas[lane] = change(node.lane_first_replicas[lane]);
            }
        }
    }
}
