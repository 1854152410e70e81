//! The bytes of commands and refusals, as nodes send them to the controller and back. These
//! layouts never change. A new command derives its encoding: see [`super::commands`].

use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;

use super::alteration::{Alteration, ConfigEdit, ConfigOp};
use super::apply::Limits;
use super::cluster::{DataDirectory, InSyncChange};
use super::codec::{Bytes, put_bytes, put_few, put_many, put_map, put_option, put_text};
use super::command::{Command, Layout, ManualPartition, Refusal};
use super::commands::DerivedCommand;
use super::derived::Numbered;
use super::members::JoinRequest;
use super::node::NodeId;
use super::reassignments::{Destination, Election};
use super::record::{put_registration, put_scope};
use super::view::NodeFile;

/// Declares the numbers of the commands.
macro_rules! numbers {
    ($($name:ident = $number:literal;)*) => { $(const $name: u8 = $number;)* };
}

numbers! {
    CREATE_TOPIC = 1;
    DELETE_TOPIC = 2;
    CREATE_PARTITIONS = 3;
    ALTER_TOPIC_CONFIG = 4;
    ALTER_BROKER_CONFIG = 5;
    ALTER_GROUP_CONFIG = 6;
    FORGET_TOPICS = 7;
    ALLOCATE_PRODUCER_IDS = 8;
    REGISTER_NODE = 9;
    SET_FENCED = 10;
    CHANGE_IN_SYNC = 11;
    BALANCE_LEADERS = 12;
    JOIN = 13;
    PROMOTE = 14;
    REMOVE_NODE = 15;
    REASSIGN_PARTITION = 16;
    SPREAD_INTERNAL_TOPICS = 17;
    ELECT_LEADER = 18;
    SET_VOTE = 19;
    FINALIZE_VERSION = 20;
    BARRIER = 21;
    DERIVED = 22;
}

impl Command {
    /// Appends the bytes of the command to `out`.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Command::CreateTopic {
                name,
                id,
                layout,
                configs,
            } => {
                out.push(CREATE_TOPIC);
                put_text(out, name);
                out.extend_from_slice(&id.0);
                put_layout(out, layout);
                put_many(out, configs.iter(), put_config);
            }
            Command::DeleteTopic { id } => {
                out.push(DELETE_TOPIC);
                out.extend_from_slice(&id.0);
            }
            Command::CreatePartitions {
                topic,
                count,
                manual,
            } => {
                out.push(CREATE_PARTITIONS);
                put_text(out, topic);
                out.extend_from_slice(&count.to_le_bytes());
                put_option(out, manual.as_ref(), |out, manual| {
                    put_many(out, manual.iter(), put_manual);
                });
            }
            Command::AlterTopicConfig { topic, alteration } => {
                out.push(ALTER_TOPIC_CONFIG);
                put_text(out, topic);
                put_alteration(out, alteration);
            }
            Command::AlterBrokerConfig { scope, alteration } => {
                out.push(ALTER_BROKER_CONFIG);
                put_scope(out, *scope);
                put_alteration(out, alteration);
            }
            Command::AlterGroupConfig { group, alteration } => {
                out.push(ALTER_GROUP_CONFIG);
                put_text(out, group);
                put_alteration(out, alteration);
            }
            Command::ForgetTopics { ids } => {
                out.push(FORGET_TOPICS);
                put_many(out, ids.iter(), |out, id| out.extend_from_slice(&id.0));
            }
            Command::AllocateProducerIds { count } => {
                out.push(ALLOCATE_PRODUCER_IDS);
                out.extend_from_slice(&count.to_le_bytes());
            }
            Command::RegisterNode {
                node,
                directory,
                registration,
            } => {
                out.push(REGISTER_NODE);
                out.extend_from_slice(&node.0.to_le_bytes());
                out.extend_from_slice(&directory.raft_id.to_le_bytes());
                out.push(u8::from(directory.is_whole));
                out.push(u8::from(directory.has_torn_tail));
                put_registration(out, registration);
                registration.versions.encode(out);
            }
            Command::SetFenced {
                node,
                broker_epoch,
                is_fenced,
            } => {
                out.push(SET_FENCED);
                out.extend_from_slice(&node.0.to_le_bytes());
                out.extend_from_slice(&broker_epoch.to_le_bytes());
                out.push(u8::from(*is_fenced));
            }
            Command::ChangeInSync { leader, changes } => {
                out.push(CHANGE_IN_SYNC);
                out.extend_from_slice(&leader.0.to_le_bytes());
                put_many(out, changes.iter(), put_in_sync);
            }
            Command::Barrier => out.push(BARRIER),
            Command::BalanceLeaders => out.push(BALANCE_LEADERS),
            Command::ReassignPartition {
                id,
                index,
                destinations,
            } => {
                out.push(REASSIGN_PARTITION);
                out.extend_from_slice(&id.0);
                out.extend_from_slice(&index.to_le_bytes());
                put_option(out, destinations.as_ref(), |out, destinations| {
                    put_many(out, destinations.iter(), put_destination);
                });
            }
            Command::SpreadInternalTopics => out.push(SPREAD_INTERNAL_TOPICS),
            Command::ElectLeader {
                id,
                index,
                election,
            } => {
                out.push(ELECT_LEADER);
                out.extend_from_slice(&id.0);
                out.extend_from_slice(&index.to_le_bytes());
                out.push(u8::from(*election == Election::Unclean));
            }
            Command::Join(joining) => {
                out.push(JOIN);
                joining.encode(out);
            }
            Command::Promote { raft_id } => {
                out.push(PROMOTE);
                out.extend_from_slice(&raft_id.to_le_bytes());
            }
            Command::SetVote { node, votes } => {
                out.push(SET_VOTE);
                put_node(out, *node);
                out.push(u8::from(*votes));
            }
            Command::FinalizeVersion { version } => out.extend([FINALIZE_VERSION, *version]),
            Command::RemoveNode { node } => {
                out.push(REMOVE_NODE);
                put_node(out, *node);
            }
            Command::Derived(command) => {
                out.push(DERIVED);
                command.encode(out);
            }
        }
    }

    /// Decodes a command. `None` if the bytes are invalid.
    pub fn take(bytes: &mut Bytes<'_>) -> Option<Command> {
        Some(match bytes.u8()? {
            CREATE_TOPIC => Command::CreateTopic {
                name: bytes.text()?,
                id: bytes.topic_id()?,
                layout: bytes.layout()?,
                configs: bytes.many(Bytes::config)?,
            },
            DELETE_TOPIC => Command::DeleteTopic {
                id: bytes.topic_id()?,
            },
            CREATE_PARTITIONS => Command::CreatePartitions {
                topic: bytes.text()?,
                count: bytes.i32()?,
                manual: bytes.option(|bytes| bytes.many(Bytes::manual))?,
            },
            ALTER_TOPIC_CONFIG => Command::AlterTopicConfig {
                topic: bytes.text()?,
                alteration: bytes.alteration()?,
            },
            ALTER_BROKER_CONFIG => Command::AlterBrokerConfig {
                scope: bytes.scope()?,
                alteration: bytes.alteration()?,
            },
            ALTER_GROUP_CONFIG => Command::AlterGroupConfig {
                group: bytes.text()?,
                alteration: bytes.alteration()?,
            },
            FORGET_TOPICS => Command::ForgetTopics {
                ids: bytes.many(Bytes::topic_id)?,
            },
            ALLOCATE_PRODUCER_IDS => Command::AllocateProducerIds {
                count: bytes.u32()?,
            },
            REGISTER_NODE => Command::RegisterNode {
                node: bytes.node()?,
                directory: DataDirectory {
                    raft_id: bytes.u64()?,
                    is_whole: bytes.bool()?,
                    has_torn_tail: bytes.bool()?,
                },
                registration: bytes.registration()?,
            },
            SET_FENCED => Command::SetFenced {
                node: bytes.node()?,
                broker_epoch: bytes.u64()?,
                is_fenced: bytes.bool()?,
            },
            CHANGE_IN_SYNC => Command::ChangeInSync {
                leader: bytes.node()?,
                changes: bytes.many(Bytes::in_sync)?,
            },
            BARRIER => Command::Barrier,
            BALANCE_LEADERS => Command::BalanceLeaders,
            REASSIGN_PARTITION => Command::ReassignPartition {
                id: bytes.topic_id()?,
                index: bytes.i32()?,
                destinations: bytes.option(|bytes| bytes.many(Bytes::destination))?,
            },
            SPREAD_INTERNAL_TOPICS => Command::SpreadInternalTopics,
            ELECT_LEADER => Command::ElectLeader {
                id: bytes.topic_id()?,
                index: bytes.i32()?,
                election: if bytes.bool()? {
                    Election::Unclean
                } else {
                    Election::Preferred
                },
            },
            JOIN => Command::Join(JoinRequest::take(bytes)?),
            PROMOTE => Command::Promote {
                raft_id: bytes.u64()?,
            },
            SET_VOTE => Command::SetVote {
                node: bytes.node()?,
                votes: bytes.bool()?,
            },
            FINALIZE_VERSION => Command::FinalizeVersion {
                version: bytes.u8()?,
            },
            REMOVE_NODE => Command::RemoveNode {
                node: bytes.node()?,
            },
            DERIVED => return DerivedCommand::take(bytes).map(Command::Derived),
            _ => return None,
        })
    }
}

impl JoinRequest {
    /// Appends the bytes of the request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_option(out, self.node, put_node);
        out.extend_from_slice(&self.raft_id.to_le_bytes());
        put_text(out, &self.address);
        put_many(out, self.advertised.iter(), |out, (host, port)| {
            put_text(out, host);
            out.extend_from_slice(&port.to_le_bytes());
        });
    }

    /// Decodes a request. `None` if the bytes are invalid.
    pub fn take(bytes: &mut Bytes<'_>) -> Option<JoinRequest> {
        Some(JoinRequest {
            node: bytes.option(Bytes::node)?,
            raft_id: bytes.u64()?,
            address: bytes.text()?,
            advertised: bytes.many(|bytes| Some((bytes.text()?, bytes.u16()?)))?,
        })
    }
}

fn put_config(out: &mut Vec<u8>, config: &(String, Option<String>)) {
    let (name, value) = config;
    put_text(out, name);
    put_option(out, value.as_deref(), put_text);
}

fn put_layout(out: &mut Vec<u8>, layout: &Layout) {
    match layout {
        Layout::Auto {
            partitions,
            replication_factor,
        } => {
            out.push(0);
            out.extend_from_slice(&partitions.to_le_bytes());
            out.extend_from_slice(&replication_factor.to_le_bytes());
        }
        Layout::Manual(manual) => {
            out.push(1);
            put_many(out, manual.iter(), put_manual);
        }
    }
}

fn put_manual(out: &mut Vec<u8>, manual: &ManualPartition) {
    put_many(out, manual.replicas.iter(), |out, node| {
        put_node(out, *node);
    });
    put_few(out, &manual.lanes, |out, lane| {
        out.extend_from_slice(&lane.to_le_bytes());
    });
}

fn put_destination(out: &mut Vec<u8>, destination: &Destination) {
    put_node(out, destination.node);
    put_many(out, destination.lanes.iter(), |out, lane| {
        out.extend_from_slice(&lane.to_le_bytes());
    });
}

fn put_node(out: &mut Vec<u8>, node: NodeId) {
    out.extend_from_slice(&node.0.to_le_bytes());
}

fn put_alteration(out: &mut Vec<u8>, alteration: &Alteration) {
    match alteration {
        Alteration::Replace(configs) => {
            out.push(0);
            put_many(out, configs.iter(), put_config);
        }
        Alteration::Edit(edits) => {
            out.push(1);
            put_many(out, edits.iter(), |out, edit| {
                put_text(out, &edit.name);
                out.push(edit.op as u8);
                put_option(out, edit.value.as_deref(), put_text);
            });
        }
    }
}

fn put_in_sync(out: &mut Vec<u8>, change: &InSyncChange) {
    out.extend_from_slice(&change.topic.0);
    out.extend_from_slice(&change.index.to_le_bytes());
    out.extend_from_slice(&change.leader_epoch.0.to_le_bytes());
    out.extend_from_slice(&change.partition_epoch.to_le_bytes());
    put_few(out, &change.in_sync, |out, (node, broker_epoch)| {
        put_node(out, *node);
        out.extend_from_slice(&broker_epoch.to_le_bytes());
    });
    out.push(u8::from(change.hands_over));
}

impl Bytes<'_> {
    fn config(&mut self) -> Option<(String, Option<String>)> {
        Some((self.text()?, self.option(Bytes::text)?))
    }

    fn layout(&mut self) -> Option<Layout> {
        if self.bool()? {
            return self.many(Bytes::manual).map(Layout::Manual);
        }
        Some(Layout::Auto {
            partitions: self.i32()?,
            replication_factor: self.i16()?,
        })
    }

    fn manual(&mut self) -> Option<ManualPartition> {
        Some(ManualPartition {
            replicas: self.many(Bytes::node)?,
            lanes: self.few(Bytes::u16)?,
        })
    }

    fn destination(&mut self) -> Option<Destination> {
        Some(Destination {
            node: self.node()?,
            lanes: self.many(Bytes::u16)?,
        })
    }

    fn alteration(&mut self) -> Option<Alteration> {
        if self.bool()? {
            return self.many(Bytes::edit).map(Alteration::Edit);
        }
        self.many(Bytes::config).map(Alteration::Replace)
    }

    fn edit(&mut self) -> Option<ConfigEdit> {
        Some(ConfigEdit {
            name: self.text()?,
            op: ConfigOp::of(i8::try_from(self.u8()?).ok()?)?,
            value: self.option(Bytes::text)?,
        })
    }

    fn in_sync(&mut self) -> Option<InSyncChange> {
        Some(InSyncChange {
            topic: self.topic_id()?,
            index: self.i32()?,
            leader_epoch: LeaderEpoch(self.i32()?),
            partition_epoch: self.i32()?,
            in_sync: self.few(|bytes| Some((bytes.node()?, bytes.u64()?)))?,
            hands_over: self.bool()?,
        })
    }
}

impl NodeFile {
    /// Appends the bytes of the settings to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_node(out, self.node);
        put_map(out, &self.settings);
        let Limits {
            topics_max,
            partitions_max,
            partitions_per_topic_max,
            message_bytes_max,
        } = self.limits;
        for limit in [
            topics_max,
            partitions_max,
            partitions_per_topic_max,
            message_bytes_max,
        ] {
            out.extend_from_slice(&(limit as u64).to_le_bytes());
        }
    }

    /// Decodes the settings. `None` if the bytes are invalid.
    pub fn take(bytes: &mut Bytes<'_>) -> Option<NodeFile> {
        let limit = |bytes: &mut Bytes<'_>| usize::try_from(bytes.u64()?).ok();
        Some(NodeFile {
            node: bytes.node()?,
            settings: Arc::new(bytes.map()?),
            limits: Limits {
                topics_max: limit(bytes)?,
                partitions_max: limit(bytes)?,
                partitions_per_topic_max: limit(bytes)?,
                message_bytes_max: limit(bytes)?,
            },
        })
    }
}

impl Refusal {
    /// Appends the bytes of the refusal to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.code.code().to_le_bytes());
        put_bytes(out, self.message.as_bytes());
    }

    /// Decodes a refusal. `None` if the bytes are invalid.
    pub fn take(bytes: &mut Bytes<'_>) -> Option<Refusal> {
        let code = ErrorCode::from_i16(bytes.i16()?);
        Some(Refusal::new(code, bytes.text()?))
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;
    use streambus_settings::layers::ConfigMap;

    use super::*;
    use crate::commands::WriteNote;
    use crate::derived::{Golden, assert_golden_lines, golden_line};
    use crate::{Change, ConfigScope, Delta, Image, PartitionPlace, Registration, Replica};

    /// At least one of each command.
    #[expect(clippy::too_many_lines, reason = "a table of cases")]
    fn samples() -> Vec<Command> {
        let id = TopicId([7; 16]);
        let manual = || {
            vec![ManualPartition {
                replicas: vec![NodeId(2), NodeId(0)],
                lanes: vec![3],
            }]
        };
        let edit = |op, value: Option<&str>| ConfigEdit {
            name: "retention.ms".to_owned(),
            op,
            value: value.map(str::to_owned),
        };
        let edits = vec![
            edit(ConfigOp::Append, Some("9")),
            edit(ConfigOp::Delete, None),
        ];
        let replaced = vec![
            ("a".to_owned(), None),
            ("b".to_owned(), Some("c".to_owned())),
        ];
        vec![
            Command::CreateTopic {
                name: "t".to_owned(),
                id,
                layout: Layout::Auto {
                    partitions: -1,
                    replication_factor: 3,
                },
                configs: replaced.clone(),
            },
            Command::CreateTopic {
                name: "m".to_owned(),
                id,
                layout: Layout::Manual(manual()),
                configs: Vec::new(),
            },
            Command::DeleteTopic { id },
            Command::CreatePartitions {
                topic: "t".to_owned(),
                count: 8,
                manual: Some(manual()),
            },
            Command::AlterTopicConfig {
                topic: "t".to_owned(),
                alteration: Alteration::Edit(edits),
            },
            Command::AlterBrokerConfig {
                scope: ConfigScope::Node(NodeId(4)),
                alteration: Alteration::Replace(replaced.clone()),
            },
            Command::AlterGroupConfig {
                group: "g".to_owned(),
                alteration: Alteration::Replace(replaced),
            },
            Command::ForgetTopics { ids: vec![id, id] },
            Command::AllocateProducerIds { count: 1_000 },
            Command::RegisterNode {
                node: NodeId(1),
                directory: DataDirectory {
                    raft_id: u64::MAX,
                    is_whole: true,
                    has_torn_tail: false,
                },
                registration: Registration {
                    lanes: 2,
                    rack: Some("a".to_owned()),
                    ..Registration::default()
                },
            },
            Command::SetFenced {
                node: NodeId(1),
                broker_epoch: 9,
                is_fenced: true,
            },
            Command::ChangeInSync {
                leader: NodeId(0),
                changes: vec![InSyncChange {
                    topic: id,
                    index: 1,
                    leader_epoch: LeaderEpoch(2),
                    partition_epoch: 3,
                    in_sync: vec![(NodeId(0), 5), (NodeId(1), 6)],
                    hands_over: true,
                }],
            },
            Command::SetVote {
                node: NodeId(3),
                votes: true,
            },
            Command::FinalizeVersion { version: 2 },
            Command::BalanceLeaders,
            Command::Barrier,
            Command::Join(JoinRequest {
                advertised: vec![("one".to_owned(), 9_092)],
                node: Some(NodeId(1)),
                raft_id: 2,
                address: "a:3".to_owned(),
            }),
            Command::Promote { raft_id: 4 },
            Command::ReassignPartition {
                id,
                index: 6,
                destinations: Some(vec![Destination {
                    node: NodeId(7),
                    lanes: vec![8],
                }]),
            },
            Command::ReassignPartition {
                id,
                index: 6,
                destinations: None,
            },
            Command::SpreadInternalTopics,
            Command::ElectLeader {
                id,
                index: 9,
                election: Election::Unclean,
            },
            Command::RemoveNode { node: NodeId(5) },
            WriteNote::sample().into(),
        ]
    }

    fn file() -> NodeFile {
        NodeFile {
            node: NodeId(3),
            settings: Arc::new(ConfigMap::from([("a".to_owned(), "b".to_owned())])),
            limits: Limits {
                topics_max: 1,
                partitions_max: 2,
                partitions_per_topic_max: 3,
                message_bytes_max: 4,
            },
        }
    }

    #[test]
    fn commands_arrive_as_they_were_sent() {
        // Proves the round trip of each command, of a refusal, and of a node's settings.
        let mut out = Vec::new();
        for command in samples() {
            command.encode(&mut out);
        }
        let refusal = Refusal::new(ErrorCode::TopicAlreadyExists, "it exists");
        refusal.encode(&mut out);
        file().encode(&mut out);
        let mut bytes = Bytes(&out);
        for command in samples() {
            assert_eq!(Command::take(&mut bytes), Some(command));
        }
        assert_eq!(Refusal::take(&mut bytes), Some(refusal));
        let found = NodeFile::take(&mut bytes).expect("it was encoded");
        assert_eq!(format!("{found:?}"), format!("{:?}", file()));
        assert_eq!(bytes.end(), Some(()));
    }

    /// Eight nodes that serve, and a topic with ten partitions.
    fn cluster() -> Image {
        let nodes = (0..8).map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                lanes: 2,
                broker_epoch: 5 + u64::from(node),
                ..Registration::default()
            },
        });
        let replicas = [0, 2].map(|node| Replica {
            node: NodeId(node),
            lane: 0,
        });
        let place = PartitionPlace {
            leader_epoch: LeaderEpoch(2),
            partition_epoch: 3,
            ..PartitionPlace::new(replicas.to_vec())
        };
        let topic = Change::TopicCreated {
            name: "t".to_owned(),
            id: TopicId([7; 16]),
            partitions: vec![place; 10],
            configs: ConfigMap::new(),
        };
        let mut image = Image::default();
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: nodes
                .chain([topic, Change::VersionFinalized { version: 2 }])
                .collect(),
        });
        image
    }

    #[test]
    fn no_bytes_of_a_command_make_the_controller_panic() {
        let mut commands = samples();
        for command in samples() {
            match command {
                Command::ChangeInSync { leader, changes } => {
                    let changes = [changes.clone(), changes].concat();
                    commands.push(Command::ChangeInSync { leader, changes });
                }
                Command::RegisterNode { directory, .. } => commands.push(Command::RegisterNode {
                    node: NodeId(9),
                    directory,
                    registration: Registration {
                        versions: crate::Versions::OWN,
                        ..Registration::default()
                    },
                }),
                _ => {}
            }
        }
        let encoded = commands.iter().map(|command| {
            let mut out = Vec::new();
            command.encode(&mut out);
            out
        });
        let image = cluster();
        let mut file = file();
        file.limits = Limits {
            topics_max: 9,
            partitions_max: 99,
            partitions_per_topic_max: 99,
            ..file.limits
        };
        streambus_shards::sim::mutated(&encoded.collect::<Vec<_>>(), |bytes| {
            let command = Command::take(&mut Bytes(bytes));
            if let Some(Ok(delta)) = command.map(|command| crate::apply(&image, &command, &file)) {
                image.clone().absorb(&delta);
            }
        });
    }

    #[test]
    fn an_assignment_with_at_most_one_lane_has_the_bytes_of_the_first_version() {
        // That version reads the number of lanes as the tag of an option.
        for (lanes, golden) in [
            (&[][..], &b"\x02\0\0\0\x05\0\x06\0\0"[..]),
            (&[3], b"\x02\0\0\0\x05\0\x06\0\x01\x03\0"),
            (&[3, 4], b"\x02\0\0\0\x05\0\x06\0\x02\x03\0\x04\0"),
        ] {
            let replicas = vec![NodeId(5), NodeId(6)];
            let lanes = lanes.to_vec();
            let manual = ManualPartition { replicas, lanes };
            let mut out = Vec::new();
            put_manual(&mut out, &manual);
            assert_eq!(out, golden);
            assert_eq!(Bytes(golden).manual(), Some(manual));
        }
    }

    #[test]
    fn golden_commands() {
        fn line<T: std::fmt::Debug>(value: &T, encode: fn(&T, &mut Vec<u8>)) -> String {
            let mut out = Vec::new();
            encode(value, &mut out);
            golden_line(value, &out)
        }
        let commands = samples().into_iter().map(|one| line(&one, Command::encode));
        let refusal = Refusal::new(ErrorCode::TopicAlreadyExists, "it exists");
        let others = [
            line(&refusal, Refusal::encode),
            line(&file(), NodeFile::encode),
        ];
        assert_golden_lines(commands.chain(others), include_str!("golden/commands.txt"));
    }

    #[test]
    fn no_bytes_are_too_much_for_the_decoder() {
        // Proves that damaged commands are refused and never cause a panic.
        let mut encoded = Vec::new();
        for command in samples() {
            let mut out = Vec::new();
            command.encode(&mut out);
            encoded.push(out);
        }
        streambus_shards::sim::mutated(&encoded, |bytes| {
            let _ = Command::take(&mut Bytes(bytes));
            let _ = NodeFile::take(&mut Bytes(bytes));
            let _ = Refusal::take(&mut Bytes(bytes));
        });
    }
}
