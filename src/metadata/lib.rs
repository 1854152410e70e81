//! The metadata of the cluster: its topics, nodes and settings, and where partitions are placed.
//!
//! A [`Command`] requests a change. [`apply`] checks the command against an [`Image`] and returns a
//! [`Delta`] or a [`Refusal`]. The controller writes the delta to the metadata log. Then every core
//! absorbs (applies) the delta into its own image. A starting node replays the log in the same way.
//! Nothing here uses a clock or random numbers: even the id of a new topic comes with its command.
//!
//! | Here | In Kafka |
//! |---|---|
//! | [`Image`] | `MetadataImage` |
//! | [`Change`], [`Delta`] | a metadata record; the records of one atomic batch |
//! | [`PartitionPlace`], or just "place" | `PartitionRegistration`: replicas, leader, ISR, epochs |
//! | a node that serves, or is in service | a registered broker that is not fenced |
//! | a complete replica | a replica in the ISR or among the eligible leader replicas (KIP-966) |
//! | a lane | a part of a log directory, with a write-ahead log that one core drives |

#![forbid(unsafe_code)]

mod admission;
mod alteration;
mod apply;
mod availability;
mod cluster;
pub mod codec;
mod command;
pub mod commands;
mod conditions;
mod dead_letters;
mod delta;
pub mod derived;
mod difference;
mod eligible;
mod image;
mod key_index;
mod majority;
mod members;
mod node;
mod pieces;
mod placement;
mod places;
mod plans;
mod racks;
mod reassignments;
mod record;
mod replication;
mod restore_holds;
pub mod snapshot;
mod successors;
mod table;
pub mod tables;
mod takeover;
mod tenant_limits;
#[cfg(test)]
mod test_cluster;
mod throttles;
pub mod topic_name;
mod topic_views;
mod versions;
mod view;
mod wire;

pub use alteration::{Alteration, ConfigEdit, ConfigOp};
pub use apply::{Limits, apply, apply_within};
pub use availability::NodeAvailability;
pub use cluster::{DataDirectory, InSyncChange};
pub use command::{Command, Decide, Decision, Layout, ManualPartition, Refusal};
pub use dead_letters::{DeadLetterRefusal, DeadLetterTarget};
pub use delta::{Change, Delta, MetadataIndex};
pub use image::{ConfigScope, Image, PartitionPlace, Replica, Topic};
pub use majority::{PlacedSlack, SlackChange};
pub use members::{JoinRequest, next_voter, replace_voter, spread_votes};
pub use node::{CLUSTER_ENDPOINT, Endpoint, Member, NodeId, Registration};
pub use reassignments::{Destination, Election, Reassignment};
pub use record::RecordError;
pub use table::{Edit, Listed, Record, Table};
pub use tables::core_moves::{MoveStage, MoveStep};
pub use tables::node_disks::DiskState;
pub use takeover::take_over;
pub use topic_views::{TopicOrView, TopicView};
pub use versions::{FIFTH_VERSION, FIRST_VERSION, SIXTH_VERSION, Versions};
pub use view::{Identity, NodeFile, NodeView, ShownSettings};
