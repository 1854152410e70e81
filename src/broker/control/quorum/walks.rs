//! Splits the commands that visit all partitions: fencing a node, and balancing the leaders.
//!
//! In a large cluster such a command becomes a *walk*. The controller decides one range of
//! partitions at a time, so that Raft and the heartbeats continue between the ranges.

use std::collections::VecDeque;
use std::ops::Range;

use streambus_metadata::{Command, Image, MetadataIndex, NodeId};

/// A command that is decided range by range.
#[derive(PartialEq)]
struct PartitionWalk {
    command: Command,
    /// Where the next range starts, counted over all partitions of the cluster.
    next_partition: usize,
}

/// The queue of walks. Only the first walk advances.
#[derive(Default)]
pub(super) struct PartitionWalks {
    /// A command occurs at most twice: once started, and once not started.
    waiting: VecDeque<PartitionWalk>,
    /// The node that the first walk fences, if that node was in service when the walk began.
    fencing: Option<NodeId>,
    /// The index of the image when a balancing of the leaders was last requested.
    balanced: Option<MetadataIndex>,
}

fn fenced_node(command: &Command) -> Option<NodeId> {
    match command {
        Command::SetFenced { node, .. } => Some(*node),
        _ => None,
    }
}

impl PartitionWalks {
    /// The node that is losing its partitions. Until it is fenced, it must get no lease, and no
    /// other command may be decided, because that could give partitions back to it.
    pub(super) fn fencing(&self) -> Option<NodeId> {
        self.fencing
    }

    /// Queues a walk, unless it would change nothing.
    ///
    /// Fencing a node in service goes to the front. If another such fencing is running, the command
    /// is dropped, and the controller makes it again later.
    pub(super) fn add(&mut self, command: Command, image: &Image) {
        let node = fenced_node(&command);
        let walk = PartitionWalk {
            command,
            next_partition: 0,
        };
        if let Some(node) = node.filter(|node| image.serves(*node)) {
            if self.fencing.is_none() {
                self.fencing = Some(node);
                self.waiting.push_front(walk);
            }
            return;
        }
        if node.is_none() {
            // Balancing the leaders of an unchanged image would change nothing.
            if self.balanced == Some(image.index()) {
                return;
            }
            self.balanced = Some(image.index());
        }
        if !self.waiting.contains(&walk) {
            self.waiting.push_back(walk);
        }
    }

    /// The command of the first walk, with its next range of `count` partitions.
    pub(super) fn next_step(
        &mut self,
        image: &Image,
        count: usize,
    ) -> Option<(Command, Range<usize>)> {
        if self.fencing.is_none() {
            // These nodes were fenced when their walks were queued, and have come back since.
            let is_back = |node| image.serves(node);
            self.waiting
                .retain(|walk| !fenced_node(&walk.command).is_some_and(is_back));
        }
        let walk = self.waiting.front()?;
        let range = walk.next_partition..walk.next_partition + count;
        Some((walk.command.clone(), range))
    }

    /// Records that the first walk is decided for all partitions before `end`.
    pub(super) fn advance(&mut self, image: &Image, end: usize) {
        if end >= image.partition_count() {
            self.waiting.pop_front();
            self.fencing = None;
        } else if let Some(walk) = self.waiting.front_mut() {
            walk.next_partition = end;
        }
    }
}
