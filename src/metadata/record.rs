//! The bytes of changes. Numbers are little-endian. Each change begins with its type and length, so
//! an unknown type is detected before its bytes are decoded.
//!
//! The layout of a type never changes after a release. A new fact derives its encoding: see
//! [`super::tables`].

use streambus_proto::ids::{LeaderEpoch, TopicId};

use super::codec::{
    Bytes, put_few, put_length, put_many, put_map, put_members, put_option, put_text,
};
use super::delta::Change;
use super::derived::Numbered;
use super::image::{ConfigScope, PartitionPlace, Replica};
use super::majority::PlacedSlack;
use super::node::{Endpoint, NodeId, Registration};
use super::reassignments::Reassignment;
use super::tables::AnyEdit;
use super::versions::Versions;

/// Types 1 and 3 were written by builds without clusters. Their place has only a leader, its lane,
/// its epoch, and the nodes of the replicas.
const TOPIC_CREATED_ON_ONE_NODE: u16 = 1;
const TOPIC_DELETED: u16 = 2;
const PARTITIONS_ADDED_ON_ONE_NODE: u16 = 3;
const TOPIC_CONFIGS_SET: u16 = 4;
const BROKER_CONFIGS_SET: u16 = 5;
const PRODUCER_IDS_ALLOCATED: u16 = 6;
const DELETED_TOPICS_SET: u16 = 7;
/// Written by builds without clusters, and read as a registration.
const LANES_ADDED: u16 = 8;
const GROUP_CONFIGS_SET: u16 = 9;
const TOPIC_CREATED: u16 = 10;
const PARTITIONS_ADDED: u16 = 11;
const PARTITION_CHANGED: u16 = 12;
/// From releases that know only the first version.
const NODE_REGISTERED_WITHOUT_VERSIONS: u16 = 13;
const NODE_FENCED: u16 = 14;
const VOTERS_SET: u16 = 15;
const OBSERVERS_SET: u16 = 16;
const NODE_REMOVED: u16 = 17;
const REASSIGNMENT_SET: u16 = 18;
const NODE_REGISTERED: u16 = 19;
const VERSION_FINALIZED: u16 = 20;
/// As types 10 to 12, with the slack after each place. Slack exists since cluster version 4.
const TOPIC_CREATED_WITH_SLACK: u16 = 21;
const PARTITIONS_ADDED_WITH_SLACK: u16 = 22;
const PARTITION_CHANGED_WITH_SLACK: u16 = 23;
/// The types from here on are the kinds of records.
pub(super) const FIRST_TABLE_TYPE: u16 = 100;

const SCOPE_CLUSTER: u8 = 0;
const SCOPE_NODE: u8 = 1;

/// The type and the length of a change.
const CHANGE_HEADER_BYTES: usize = 6;

/// Why bytes cannot be decoded as a change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A later version wrote the change.
    #[error("record type {0} is unknown to this version; start the version that wrote it")]
    UnknownType(u16),
    /// The bytes are damaged.
    #[error("a record of type {kind} is malformed: {what}")]
    Malformed {
        /// The type in the bytes.
        kind: u16,
        /// What is wrong.
        what: &'static str,
    },
    /// The change cannot follow the ones before it.
    #[error("{0}")]
    Misfit(&'static str),
}

impl Change {
    /// Appends the bytes of the change to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode(self, out);
    }

    /// Decodes the first change in `bytes` and removes it there.
    ///
    /// # Errors
    /// If the change is damaged, or a later version wrote it.
    pub fn take(bytes: &mut &[u8]) -> Result<Change, RecordError> {
        let mut rest = Bytes(bytes);
        let change = decode(&mut rest)?;
        *bytes = rest.0;
        Ok(change)
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each change")]
fn encode(change: &Change, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; CHANGE_HEADER_BYTES]);
    let kind = match change {
        Change::TopicCreated {
            name,
            id,
            partitions,
            configs,
        } => {
            put_text(out, name);
            out.extend_from_slice(&id.0);
            let kind = if put_places(out, partitions) {
                TOPIC_CREATED_WITH_SLACK
            } else {
                TOPIC_CREATED
            };
            put_map(out, configs);
            kind
        }
        Change::TopicDeleted { id } => {
            out.extend_from_slice(&id.0);
            TOPIC_DELETED
        }
        Change::PartitionsAdded {
            id,
            first,
            partitions,
        } => {
            out.extend_from_slice(&id.0);
            out.extend_from_slice(&first.to_le_bytes());
            if put_places(out, partitions) {
                PARTITIONS_ADDED_WITH_SLACK
            } else {
                PARTITIONS_ADDED
            }
        }
        Change::PartitionChanged { id, index, place } => {
            out.extend_from_slice(&id.0);
            out.extend_from_slice(&index.to_le_bytes());
            if place.slack.is_some() {
                put_place_with_slack(out, place);
                PARTITION_CHANGED_WITH_SLACK
            } else {
                put_place(out, place);
                PARTITION_CHANGED
            }
        }
        Change::TopicConfigsSet { id, configs } => {
            out.extend_from_slice(&id.0);
            put_map(out, configs);
            TOPIC_CONFIGS_SET
        }
        Change::BrokerConfigsSet { scope, configs } => {
            put_scope(out, *scope);
            put_map(out, configs);
            BROKER_CONFIGS_SET
        }
        Change::GroupConfigsSet { group, configs } => {
            put_text(out, group);
            put_map(out, configs);
            GROUP_CONFIGS_SET
        }
        Change::ProducerIdsAllocated { first, count } => {
            out.extend_from_slice(&first.to_le_bytes());
            out.extend_from_slice(&count.to_le_bytes());
            PRODUCER_IDS_ALLOCATED
        }
        Change::DeletedTopicsSet { ids } => {
            put_ids(out, ids);
            DELETED_TOPICS_SET
        }
        Change::NodeRegistered { node, registration } => {
            out.extend_from_slice(&node.0.to_le_bytes());
            put_registration(out, registration);
            if registration.versions == Versions::default() {
                NODE_REGISTERED_WITHOUT_VERSIONS
            } else {
                registration.versions.encode(out);
                NODE_REGISTERED
            }
        }
        Change::NodeFenced { node, is_fenced } => {
            out.extend_from_slice(&node.0.to_le_bytes());
            out.push(u8::from(*is_fenced));
            NODE_FENCED
        }
        Change::VotersSet { voters } => {
            put_members(out, voters);
            VOTERS_SET
        }
        Change::ObserversSet { observers } => {
            put_members(out, observers);
            OBSERVERS_SET
        }
        Change::ReassignmentSet {
            id,
            index,
            reassignment,
        } => {
            out.extend_from_slice(&id.0);
            out.extend_from_slice(&index.to_le_bytes());
            put_option(out, reassignment.as_ref(), |out, reassignment| {
                put_nodes(out, &reassignment.target);
                put_nodes(out, &reassignment.before);
            });
            REASSIGNMENT_SET
        }
        Change::VersionFinalized { version } => {
            out.push(*version);
            VERSION_FINALIZED
        }
        Change::NodeRemoved { node } => {
            out.extend_from_slice(&node.0.to_le_bytes());
            NODE_REMOVED
        }
        Change::Record(edit) => {
            out.extend_from_slice(&edit.body());
            edit.number()
        }
    };
    let bytes = u32::try_from(out.len() - start - CHANGE_HEADER_BYTES);
    let bytes = bytes.expect("a request that is larger never got here");
    out[start..start + 2].copy_from_slice(&kind.to_le_bytes());
    out[start + 2..start + CHANGE_HEADER_BYTES].copy_from_slice(&bytes.to_le_bytes());
}

fn put_ids(out: &mut Vec<u8>, ids: &[TopicId]) {
    put_length(out, ids.len());
    for id in ids {
        out.extend_from_slice(&id.0);
    }
}

pub(super) fn put_scope(out: &mut Vec<u8>, scope: ConfigScope) {
    let (kind, node) = match scope {
        ConfigScope::Cluster => (SCOPE_CLUSTER, NodeId(0)),
        ConfigScope::Node(node) => (SCOPE_NODE, node),
    };
    out.push(kind);
    out.extend_from_slice(&node.0.to_le_bytes());
}

/// Appends a registration without its versions.
pub(super) fn put_registration(out: &mut Vec<u8>, registration: &Registration) {
    out.extend_from_slice(&registration.cores.to_le_bytes());
    out.extend_from_slice(&registration.lanes.to_le_bytes());
    out.extend_from_slice(&registration.broker_epoch.to_le_bytes());
    out.extend_from_slice(&registration.incarnation.to_le_bytes());
    put_few(out, registration.rack.as_slice(), |out, rack| {
        put_text(out, rack);
    });
    put_few(out, &registration.listeners, |out, endpoint| {
        put_text(out, &endpoint.name);
        put_text(out, &endpoint.host);
        out.extend_from_slice(&endpoint.port.to_le_bytes());
        put_many(out, endpoint.core_ports.iter(), |out, port| {
            out.extend_from_slice(&port.to_le_bytes());
        });
    });
}

/// Appends places. If any place has slack, all are written with the field for it. Returns whether
/// they were, because the change then needs another type.
fn put_places(out: &mut Vec<u8>, places: &[PartitionPlace]) -> bool {
    let has_slack = places.iter().any(|place| place.slack.is_some());
    if has_slack {
        put_many(out, places.iter(), put_place_with_slack);
    } else {
        put_many(out, places.iter(), put_place);
    }
    has_slack
}

fn put_place_with_slack(out: &mut Vec<u8>, place: &PartitionPlace) {
    put_place(out, place);
    put_option(out, place.slack.as_ref(), |out, slack| {
        out.push(slack.replicas);
        out.extend_from_slice(&slack.leader_epoch.0.to_le_bytes());
    });
}

fn put_place(out: &mut Vec<u8>, place: &PartitionPlace) {
    put_few(out, &place.replicas, |out, replica| {
        out.extend_from_slice(&replica.node.0.to_le_bytes());
        out.extend_from_slice(&replica.lane.to_le_bytes());
    });
    out.extend_from_slice(&place.leader.0.to_le_bytes());
    out.extend_from_slice(&place.leader_epoch.0.to_le_bytes());
    out.extend_from_slice(&place.partition_epoch.to_le_bytes());
    put_nodes(out, &place.in_sync);
    put_nodes(out, &place.eligible_leaders);
}

fn put_nodes(out: &mut Vec<u8>, nodes: &[NodeId]) {
    put_few(out, nodes, |out, node| {
        out.extend_from_slice(&node.0.to_le_bytes());
    });
}

fn decode(bytes: &mut Bytes<'_>) -> Result<Change, RecordError> {
    let header_cut = || RecordError::Malformed {
        kind: 0,
        what: "its header is cut short",
    };
    let kind = bytes.u16().ok_or_else(header_cut)?;
    let len = bytes.length().ok_or_else(header_cut)?;
    let malformed = |what| RecordError::Malformed { kind, what };
    let body = bytes.take(len).ok_or(malformed("it is cut short"))?;
    let mut body = Bytes(body);
    let change = match kind {
        TOPIC_CREATED => topic_created(&mut body, Bytes::place),
        TOPIC_CREATED_ON_ONE_NODE => topic_created(&mut body, Bytes::place_on_one_node),
        TOPIC_DELETED => body.topic_id().map(|id| Change::TopicDeleted { id }),
        PARTITIONS_ADDED => partitions_added(&mut body, Bytes::place),
        PARTITIONS_ADDED_ON_ONE_NODE => partitions_added(&mut body, Bytes::place_on_one_node),
        PARTITION_CHANGED => partition_changed(&mut body, Bytes::place),
        TOPIC_CREATED_WITH_SLACK => topic_created(&mut body, Bytes::place_with_slack),
        PARTITIONS_ADDED_WITH_SLACK => partitions_added(&mut body, Bytes::place_with_slack),
        PARTITION_CHANGED_WITH_SLACK => partition_changed(&mut body, Bytes::place_with_slack),
        TOPIC_CONFIGS_SET => topic_configs_set(&mut body),
        BROKER_CONFIGS_SET => broker_configs_set(&mut body),
        PRODUCER_IDS_ALLOCATED => producer_ids_allocated(&mut body),
        DELETED_TOPICS_SET => deleted_topics_set(&mut body),
        LANES_ADDED => lanes_added(&mut body),
        NODE_REGISTERED => node_registered(&mut body, Bytes::registration),
        NODE_REGISTERED_WITHOUT_VERSIONS => {
            node_registered(&mut body, Bytes::registration_without_versions)
        }
        VERSION_FINALIZED => body
            .u8()
            .map(|version| Change::VersionFinalized { version }),
        NODE_FENCED => node_fenced(&mut body),
        VOTERS_SET => body.members().map(|voters| Change::VotersSet { voters }),
        OBSERVERS_SET => body
            .members()
            .map(|observers| Change::ObserversSet { observers }),
        REASSIGNMENT_SET => reassignment_set(&mut body),
        NODE_REMOVED => body.node().map(|node| Change::NodeRemoved { node }),
        GROUP_CONFIGS_SET => group_configs_set(&mut body),
        _ if AnyEdit::NUMBERS.contains(&kind) => {
            AnyEdit::from_body(kind, std::mem::take(&mut body.0)).map(Change::Record)
        }
        unknown => return Err(RecordError::UnknownType(unknown)),
    };
    let change = change.ok_or(malformed("a field is cut short or not text"))?;
    if !body.0.is_empty() {
        return Err(malformed("bytes are left over"));
    }
    Ok(change)
}

type TakePlace<'a> = fn(&mut Bytes<'a>) -> Option<PartitionPlace>;

fn topic_created<'a>(body: &mut Bytes<'a>, place: TakePlace<'a>) -> Option<Change> {
    Some(Change::TopicCreated {
        name: body.text()?,
        id: body.topic_id()?,
        partitions: body.many(place)?,
        configs: body.map()?,
    })
}

fn partitions_added<'a>(body: &mut Bytes<'a>, place: TakePlace<'a>) -> Option<Change> {
    Some(Change::PartitionsAdded {
        id: body.topic_id()?,
        first: body.i32()?,
        partitions: body.many(place)?,
    })
}

fn partition_changed<'a>(body: &mut Bytes<'a>, place: TakePlace<'a>) -> Option<Change> {
    Some(Change::PartitionChanged {
        id: body.topic_id()?,
        index: body.i32()?,
        place: place(body)?,
    })
}

fn topic_configs_set(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::TopicConfigsSet {
        id: body.topic_id()?,
        configs: body.map()?,
    })
}

fn broker_configs_set(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::BrokerConfigsSet {
        scope: body.scope()?,
        configs: body.map()?,
    })
}

fn group_configs_set(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::GroupConfigsSet {
        group: body.text()?,
        configs: body.map()?,
    })
}

fn producer_ids_allocated(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::ProducerIdsAllocated {
        first: body.i64()?,
        count: body.u32()?,
    })
}

fn deleted_topics_set(body: &mut Bytes<'_>) -> Option<Change> {
    let ids = body.many(Bytes::topic_id)?;
    Some(Change::DeletedTopicsSet { ids })
}

fn lanes_added(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::NodeRegistered {
        node: body.node()?,
        registration: Registration {
            lanes: body.u16()?,
            ..Registration::default()
        },
    })
}

fn node_registered<'a>(
    body: &mut Bytes<'a>,
    registration: fn(&mut Bytes<'a>) -> Option<Registration>,
) -> Option<Change> {
    Some(Change::NodeRegistered {
        node: body.node()?,
        registration: registration(body)?,
    })
}

fn reassignment_set(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::ReassignmentSet {
        id: body.topic_id()?,
        index: body.i32()?,
        reassignment: body.option(|body| {
            Some(Reassignment {
                target: body.few(Bytes::node)?,
                before: body.few(Bytes::node)?,
            })
        })?,
    })
}

fn node_fenced(body: &mut Bytes<'_>) -> Option<Change> {
    Some(Change::NodeFenced {
        node: body.node()?,
        is_fenced: body.bool()?,
    })
}

impl Bytes<'_> {
    pub(super) fn scope(&mut self) -> Option<ConfigScope> {
        let kind = self.u8()?;
        let node = self.node()?;
        match kind {
            SCOPE_CLUSTER => Some(ConfigScope::Cluster),
            SCOPE_NODE => Some(ConfigScope::Node(node)),
            _ => None,
        }
    }

    pub(super) fn registration(&mut self) -> Option<Registration> {
        let mut registration = self.registration_without_versions()?;
        registration.versions = Versions::take(self)?;
        Some(registration)
    }

    fn registration_without_versions(&mut self) -> Option<Registration> {
        Some(Registration {
            cores: self.u16()?,
            lanes: self.u16()?,
            broker_epoch: self.u64()?,
            incarnation: self.u64()?,
            rack: self.few(Bytes::text)?.pop(),
            listeners: self.few(Bytes::endpoint)?,
            versions: Versions::default(),
        })
    }

    fn endpoint(&mut self) -> Option<Endpoint> {
        Some(Endpoint {
            name: self.text()?,
            host: self.text()?,
            port: self.u16()?,
            core_ports: self.many(Bytes::u16)?,
        })
    }

    fn replica(&mut self) -> Option<Replica> {
        Some(Replica {
            node: self.node()?,
            lane: self.u16()?,
        })
    }

    fn place(&mut self) -> Option<PartitionPlace> {
        Some(PartitionPlace {
            replicas: self.few(Bytes::replica)?,
            leader: self.node()?,
            leader_epoch: LeaderEpoch(self.i32()?),
            partition_epoch: self.i32()?,
            in_sync: self.few(Bytes::node)?,
            eligible_leaders: self.few(Bytes::node)?,
            slack: None,
        })
    }

    fn place_with_slack(&mut self) -> Option<PartitionPlace> {
        let place = self.place()?;
        let slack = self.option(|bytes| {
            Some(PlacedSlack {
                replicas: bytes.u8().filter(|replicas| *replicas > 0)?,
                leader_epoch: LeaderEpoch(bytes.i32()?),
            })
        })?;
        Some(PartitionPlace { slack, ..place })
    }

    fn place_on_one_node(&mut self) -> Option<PartitionPlace> {
        let lane = self.u16()?;
        let node = self.node()?;
        let leader_epoch = LeaderEpoch(self.i32()?);
        self.few(Bytes::node)?;
        Some(PartitionPlace {
            leader_epoch,
            ..PartitionPlace::new(vec![Replica { node, lane }])
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use streambus_settings::layers::ConfigMap;

    use super::*;
    use crate::Member;
    use crate::derived::{assert_golden_lines, golden_line};
    use crate::tables::GroupConfigs;

    /// At least one change of each type.
    #[expect(clippy::too_many_lines, reason = "one table")]
    pub(in super::super) fn samples() -> Vec<Change> {
        let id = TopicId(*b"0123456789abcdef");
        let on = |node, lane| Replica {
            node: NodeId(node),
            lane,
        };
        let place = PartitionPlace {
            leader_epoch: LeaderEpoch(2),
            ..PartitionPlace::new(vec![on(0, 3)])
        };
        let moved = PartitionPlace {
            replicas: vec![on(1, 7), on(0, 3)],
            leader: NodeId(0),
            leader_epoch: LeaderEpoch(3),
            partition_epoch: 1,
            in_sync: vec![NodeId(0)],
            eligible_leaders: vec![NodeId(1)],
            slack: None,
        };
        let configs = ConfigMap::from([("retention.ms".to_owned(), "5".to_owned())]);
        let mut changes = vec![
            Change::NodeRegistered {
                node: NodeId(0),
                registration: Registration {
                    cores: 2,
                    lanes: 8,
                    listeners: vec![Endpoint {
                        name: "main".to_owned(),
                        host: "one".to_owned(),
                        port: 9_092,
                        core_ports: vec![10_092, 10_093],
                    }],
                    rack: Some("a".to_owned()),
                    broker_epoch: 10,
                    incarnation: 77,
                    versions: Versions::default(),
                },
            },
            Change::NodeRegistered {
                node: NodeId(1),
                registration: Registration {
                    versions: Versions {
                        oldest: 1,
                        newest: 2,
                    },
                    lanes: 8,
                    ..Registration::default()
                },
            },
            Change::TopicCreated {
                name: "orders".to_owned(),
                id,
                partitions: vec![place.clone()],
                configs: configs.clone(),
            },
            Change::PartitionsAdded {
                id,
                first: 1,
                partitions: vec![place.clone(), place],
            },
            Change::PartitionChanged {
                id,
                index: 1,
                place: moved,
            },
            Change::ReassignmentSet {
                id,
                index: 1,
                reassignment: Some(Reassignment {
                    target: vec![NodeId(1)],
                    before: vec![NodeId(0)],
                }),
            },
            Change::ReassignmentSet {
                id,
                index: 1,
                reassignment: None,
            },
            Change::TopicConfigsSet {
                id,
                configs: ConfigMap::new(),
            },
            Change::BrokerConfigsSet {
                scope: ConfigScope::Cluster,
                configs: configs.clone(),
            },
            Change::BrokerConfigsSet {
                scope: ConfigScope::Node(NodeId(0)),
                configs: configs.clone(),
            },
            Change::ProducerIdsAllocated {
                first: 1_000,
                count: 1_000,
            },
            Change::TopicDeleted { id },
            Change::DeletedTopicsSet { ids: vec![id] },
            Change::GroupConfigsSet {
                group: "readers".to_owned(),
                configs,
            },
            Change::NodeFenced {
                node: NodeId(1),
                is_fenced: true,
            },
            Change::VotersSet {
                voters: vec![Member {
                    raft_id: 258,
                    node: NodeId(1),
                    address: "b:9".to_owned(),
                }],
            },
            Change::ObserversSet {
                observers: vec![Member {
                    raft_id: 259,
                    node: NodeId(0),
                    address: "a:9".to_owned(),
                }],
            },
            Change::NodeRemoved { node: NodeId(1) },
            Change::VersionFinalized { version: 2 },
            Change::VersionFinalized { version: 3 },
            Change::VersionFinalized { version: 4 },
            Change::VersionFinalized { version: 5 },
            Change::VersionFinalized { version: 6 },
        ];
        changes.extend(AnyEdit::samples().into_iter().map(Change::Record));
        changes.push(Change::remove::<GroupConfigs>("readers".to_owned()));
        changes
    }

    #[test]
    fn changes_come_back_as_they_were() {
        // Proves the round trip of every type.
        let mut bytes = Vec::new();
        for change in samples() {
            encode(&change, &mut bytes);
        }
        let mut bytes = Bytes(&bytes);
        for change in samples() {
            assert_eq!(decode(&mut bytes), Ok(change));
        }
        assert!(bytes.0.is_empty());
    }

    #[test]
    fn layouts_stay_as_they_were_released() {
        // Proves that later versions can read what this version writes: these bytes never change.
        let golden: [(usize, &[u8]); 10] = [
            (
                2,
                b"\x0a\x00\x4a\x00\x00\x00\
                \x06\x00\x00\x00orders0123456789abcdef\
                \x01\x00\x00\x00\x01\x00\x00\x03\x00\x00\x00\x02\x00\x00\x00\0\0\0\0\x01\x00\x00\0\
                \x01\x00\x00\x00\x0c\x00\x00\x00retention.ms\x01\x00\x00\x005",
            ),
            (
                4,
                b"\x0c\x00\x2d\x00\x00\x000123456789abcdef\x01\0\0\0\
                \x02\x01\x00\x07\x00\x00\x00\x03\x00\x00\x00\x03\0\0\0\x01\0\0\0\x01\0\0\x01\x01\0",
            ),
            (
                5,
                b"\x12\x00\x1b\x00\x00\x000123456789abcdef\x01\0\0\0\x01\x01\x01\0\x01\0\0",
            ),
            (10, b"\x06\x00\x0c\x00\x00\x00\xe8\x03\0\0\0\0\0\0\xe8\x03\0\0"),
            (12, b"\x07\x00\x14\x00\x00\x00\x01\x00\x00\x000123456789abcdef"),
            (
                0,
                b"\x0d\x00\x36\x00\x00\x00\x00\x00\x02\x00\x08\x00\x0a\0\0\0\0\0\0\0\x4d\0\0\0\0\0\0\0\
                \x01\x01\0\0\0a\x01\x04\0\0\0main\x03\0\0\0one\x84\x23\x02\0\0\0\x6c\x27\x6d\x27",
            ),
            (14, b"\x0e\x00\x03\x00\x00\x00\x01\x00\x01"),
            (15, b"\x0f\x00\x12\x00\x00\x00\x01\x02\x01\0\0\0\0\0\0\x01\0\x03\0\0\0b:9"),
            (16, b"\x10\x00\x12\x00\x00\x00\x01\x03\x01\0\0\0\0\0\0\0\0\x03\0\0\0a:9"),
            (17, b"\x11\x00\x02\x00\x00\x00\x01\x00"),
        ];
        for (sample, golden) in golden {
            let mut bytes = Vec::new();
            encode(&samples()[sample], &mut bytes);
            assert_eq!(bytes, golden, "{bytes:x?}");
        }
    }

    #[test]
    fn golden_changes() {
        let line = |change: &Change| {
            let mut bytes = Vec::new();
            change.encode(&mut bytes);
            golden_line(change, &bytes)
        };
        assert_golden_lines(
            samples().iter().map(line),
            include_str!("golden/changes.txt"),
        );
    }

    #[test]
    fn what_a_lone_node_wrote_still_reads() {
        // Proves that topics and lanes of earlier versions are still read correctly.
        let bytes = b"\x01\x00\x42\x00\x00\x00\
            \x06\x00\x00\x00orders0123456789abcdef\
            \x01\x00\x00\x00\x03\x00\x00\x00\x02\x00\x00\x00\x01\x00\x00\
            \x01\x00\x00\x00\x0c\x00\x00\x00retention.ms\x01\x00\x00\x005";
        assert_eq!(
            Change::take(&mut bytes.as_slice()).as_ref(),
            Ok(&samples()[2])
        );
        let lanes = Change::take(&mut b"\x08\x00\x04\x00\x00\x00\x00\x00\x04\x00".as_slice());
        let registration = Registration {
            lanes: 4,
            ..Registration::default()
        };
        let node = NodeId(0);
        assert_eq!(lanes, Ok(Change::NodeRegistered { node, registration }));
    }

    #[test]
    fn damage_is_an_error_and_never_a_panic() {
        // Proves that incomplete changes and unknown types are refused, and that no damage causes a
        // panic.
        for change in samples() {
            let mut bytes = Vec::new();
            encode(&change, &mut bytes);
            for cut in 0..bytes.len() {
                decode(&mut Bytes(&bytes[..cut])).expect_err("cut short");
            }
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 0x80;
                // The result does not matter, only that there is one.
                let _ = decode(&mut Bytes(&flipped));
            }
        }
        let unknown = decode(&mut Bytes(b"\x63\x00\x01\x00\x00\x00x"));
        assert_eq!(unknown, Err(RecordError::UnknownType(99)));
        let longer = decode(&mut Bytes(
            &[&b"\x02\x00\x11\x00\x00\x00"[..], &[0; 17]].concat(),
        ));
        assert_eq!(
            longer,
            Err(RecordError::Malformed {
                kind: 2,
                what: "bytes are left over"
            })
        );
    }
}
