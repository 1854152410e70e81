//! Commands: requested changes of the metadata, and refusals.

use std::fmt::{self, Display};
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;

use super::alteration::Alteration;
use super::cluster::{DataDirectory, InSyncChange};
use super::commands::DerivedCommand;
use super::delta::{Change, Delta};
use super::derived::Numbered;
use super::image::{ConfigScope, Image};
use super::members::JoinRequest;
use super::node::{NodeId, Registration};
use super::reassignments::{Destination, Election};
use super::versions::FIRST_VERSION;
use super::view::NodeFile;

/// A requested change of the metadata. The sender draws any random value, such as the id of a new
/// topic, and includes it in the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Create a topic.
    CreateTopic {
        /// The topic's name.
        name: String,
        /// A random id for the topic.
        id: TopicId,
        /// The number of partitions and their places.
        layout: Layout,
        /// The settings of the topic. A value can be null in Kafka's protocol, but is refused here.
        configs: Vec<(String, Option<String>)>,
    },
    /// Delete a topic.
    DeleteTopic {
        /// The topic's id.
        id: TopicId,
    },
    /// Add partitions to a topic.
    CreatePartitions {
        /// The topic's name.
        topic: String,
        /// The new number of partitions.
        count: i32,
        /// The places of the new partitions, if the client chose them.
        manual: Option<Vec<ManualPartition>>,
    },
    /// Change a topic's settings.
    AlterTopicConfig {
        /// The topic's name.
        topic: String,
        /// The changes.
        alteration: Alteration,
    },
    /// Change broker settings.
    AlterBrokerConfig {
        /// The nodes that the settings apply to.
        scope: ConfigScope,
        /// The changes.
        alteration: Alteration,
    },
    /// Change a consumer group's settings.
    AlterGroupConfig {
        /// The group's id.
        group: String,
        /// The changes.
        alteration: Alteration,
    },
    /// Forget deleted topics whose data all lanes have removed.
    ForgetTopics {
        /// The ids of the topics. Unknown ids are ignored.
        ids: Vec<TopicId>,
    },
    /// Allocate a block of producer ids.
    AllocateProducerIds {
        /// The number of ids.
        count: u32,
    },
    /// Register a node that has started.
    RegisterNode {
        /// The node.
        node: NodeId,
        /// The state of the node's data directory.
        directory: DataDirectory,
        /// What the node announces. The controller fills in the broker epoch.
        registration: Registration,
    },
    /// Fence or unfence a node.
    SetFenced {
        /// The node.
        node: NodeId,
        /// The node's broker epoch, as the sender knows it.
        broker_epoch: u64,
        /// `true` fences the node, and `false` unfences it.
        is_fenced: bool,
    },
    /// Change the ISRs of partitions, like Kafka's `AlterPartition`.
    ChangeInSync {
        /// The node that leads the partitions.
        leader: NodeId,
        /// The partitions, with their new ISRs.
        changes: Vec<InSyncChange>,
    },
    /// Change nothing. A node that has the answer also has every change that was made before.
    Barrier,
    /// Let the preferred replicas lead again.
    BalanceLeaders,
    /// Move a partition to other nodes or cores.
    ReassignPartition {
        /// The topic's id.
        id: TopicId,
        /// The partition's index.
        index: i32,
        /// The target of the reassignment. `None` cancels the running one.
        destinations: Option<Vec<Destination>>,
    },
    /// Add the replicas that topics lack, if the cluster has grown: the broker's own topics, and
    /// those with a [`crate::tables::WantedReplicas`].
    SpreadInternalTopics,
    /// Elect another leader for a partition.
    ElectLeader {
        /// The topic's id.
        id: TopicId,
        /// The partition's index.
        index: i32,
        /// Which replica may lead.
        election: Election,
    },
    /// Add a node to the cluster, as an observer.
    Join(JoinRequest),
    /// Give an observer a vote.
    Promote {
        /// The observer's id in Raft.
        raft_id: u64,
    },
    /// Make a node a voter or an observer, at an operator's request.
    SetVote {
        /// The node.
        node: NodeId,
        /// Whether the node votes from now on.
        votes: bool,
    },
    /// Raise the version of the cluster.
    FinalizeVersion {
        /// The new version.
        version: u8,
    },
    /// Remove a node that has stopped, and holds neither a replica nor a possible last copy.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// One of [`crate::commands`]. Every new command goes there.
    Derived(DerivedCommand),
}

impl Command {
    /// Whether the command changes the voters or observers. The controller decides such a command
    /// only after the previous one is applied.
    pub fn changes_members(&self) -> bool {
        if let Command::Derived(command) = self {
            return command.changes_members();
        }
        matches!(
            self,
            Command::Join(_)
                | Command::Promote { .. }
                | Command::SetVote { .. }
                | Command::RemoveNode { .. }
        )
    }

    /// The first cluster version in which nodes may send the command.
    pub fn version(&self) -> u8 {
        match self {
            Command::Derived(command) => command.version(),
            _ => FIRST_VERSION,
        }
    }
}

/// The rule of a command in [`crate::commands`].
pub trait Decide {
    /// Whether it is harmless to carry out the command twice. If so, a node sends the command again
    /// when the answer is late.
    const MAY_REPEAT: bool;

    /// See [`Command::changes_members`].
    const CHANGES_MEMBERS: bool = false;

    /// The changes that carry out the command. `file` has the settings of the node that received
    /// the command.
    ///
    /// # Errors
    /// The refusal to send to the client.
    fn decide(&self, image: &Image, file: &NodeFile) -> Result<Vec<Change>, Refusal>;
}

/// Generates `DerivedCommand`, its conversions and its dispatch from the list in `commands.rs`.
macro_rules! commands {
    ($($(#[$when:meta])* $number:literal => $module:ident::$name:ident since $version:literal;)*) => {
        $(
            $(#[$when])*
            pub use $module::$name;

            $(#[$when])*
            impl From<$name> for $crate::Command {
                fn from(command: $name) -> $crate::Command {
                    $crate::Command::Derived(command.into())
                }
            }
        )*

        $crate::derived_enum! {
            /// Any command with a derived encoding.
            pub enum DerivedCommand {
                $($(#[$when])* $number => $name($name) since $version;)*
            }
        }

        #[allow(unused_variables, reason = "the list may be empty")]
        impl DerivedCommand {
            /// See [`crate::Decide::MAY_REPEAT`].
            pub fn may_repeat(&self) -> bool {
                match *self {
                    $($(#[$when])* Self::$name(_) => <$name as $crate::Decide>::MAY_REPEAT,)*
                }
            }

            pub(crate) fn changes_members(&self) -> bool {
                match *self {
                    $($(#[$when])* Self::$name(_) => <$name as $crate::Decide>::CHANGES_MEMBERS,)*
                }
            }

            pub(crate) fn decide(
                &self,
                image: &$crate::Image,
                file: &$crate::NodeFile,
            ) -> Result<Vec<$crate::Change>, $crate::Refusal> {
                match *self {
                    $($(#[$when])* Self::$name(ref command) => {
                        <$name as $crate::Decide>::decide(command, image, file)
                    })*
                }
            }
        }
    };
}

pub(super) use commands;

/// The result of a command.
pub type Decision = Result<Arc<Delta>, Refusal>;

/// The number of partitions of a new topic, and their places.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The broker chooses the places.
    Auto {
        /// The number of partitions. -1 means `num.partitions`.
        partitions: i32,
        /// The number of replicas. -1 means `default.replication.factor`.
        replication_factor: i16,
    },
    /// The client chose a place for each partition.
    Manual(Vec<ManualPartition>),
}

/// The place of one partition, chosen by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManualPartition {
    /// The nodes of the replicas. The first is the preferred leader. If a client has named two
    /// cores of one node, that node repeats, and the controller replaces the repetition by another.
    pub replicas: Vec<NodeId>,
    /// The lanes of the first `lanes.len()` replicas, 255 at most. The other replicas get the least
    /// loaded lanes.
    pub lanes: Vec<u16>,
}

impl ManualPartition {
    pub(super) fn destinations(&self) -> Vec<Destination> {
        let destination = |(rank, node): (usize, &NodeId)| Destination {
            node: *node,
            lanes: Vec::from_iter(self.lanes.get(rank).copied()),
        };
        self.replicas.iter().enumerate().map(destination).collect()
    }
}

/// The reason why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's error code.
    pub code: ErrorCode,
    /// What was refused and why, with the value, and what to do about it.
    pub message: String,
    /// Whether the refusal concerns only one tenant's limits or state. This flag is not sent
    /// between nodes.
    pub is_of_tenant: bool,
}

impl Refusal {
    /// Creates a refusal.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal {
            code,
            message: message.into(),
            is_of_tenant: false,
        }
    }

    /// A policy violation whose message the tenant may read. The message of any other policy
    /// violation may reveal counts over all tenants.
    pub(crate) fn of_tenant(message: String) -> Refusal {
        Refusal {
            is_of_tenant: true,
            ..Refusal::new(ErrorCode::PolicyViolation, message)
        }
    }

    /// The refusal of a replication factor above the number of brokers, in Kafka's words.
    pub fn too_few_brokers(factor: usize, brokers: usize) -> Refusal {
        let message = format!(
            "Unable to replicate the partition {factor} time(s): The target replication factor of \
             {factor} cannot be reached because only {brokers} broker(s) are registered; ask for \
             fewer replicas, or add nodes"
        );
        Refusal::new(ErrorCode::InvalidReplicationFactor, message)
    }
}

impl Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}: {}", self.code, self.message)
    }
}
