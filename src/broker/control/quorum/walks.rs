//! The commands that look at all partitions, when those are many. The controller decides them a
//! range at a time, so that Raft and the heartbeats go on meanwhile.

use std::collections::VecDeque;
use std::ops::Range;

use streambus_metadata::{Command, Image, MetadataIndex, NodeId};

/// See the module.
#[derive(Default)]
pub(super) struct PartitionWalks {
    /// Each command with its next partition. At most two are the same.
    waiting: VecDeque<(Command, usize)>,
    /// The node in service that the first command fences.
    fencing: Option<NodeId>,
    /// The image when the leaders were last balanced.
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

    /// Adds a fence or a balance, unless that is needless. A fence that must wait for another is
    /// left to the controller's next look.
    pub(super) fn add(&mut self, command: Command, image: &Image) {
        let node = fenced_node(&command);
        let walk = (command, 0);
        if let Some(node) = node.filter(|node| image.serves(*node)) {
            if self.fencing.is_none() {
                self.fencing = Some(node);
                self.waiting.push_front(walk);
            }
            return;
        }
        let index = Some(image.index());
        let is_done = node.is_none() && std::mem::replace(&mut self.balanced, index) == index;
        if !is_done && !self.waiting.contains(&walk) {
            self.waiting.push_back(walk);
        }
    }

    /// The next command, and the `count` partitions for it.
    pub(super) fn next(&mut self, image: &Image, count: usize) -> Option<(Command, Range<usize>)> {
        if self.fencing.is_none() {
            // It was out of service when its walk was added.
            let is_back = |node| image.serves(node);
            self.waiting
                .retain(|(command, _)| !fenced_node(command).is_some_and(is_back));
        }
        let (command, first) = self.waiting.front()?;
        Some((command.clone(), *first..first + count))
    }

    /// That command is decided up to the partition `end`.
    pub(super) fn decided(&mut self, image: &Image, end: usize) {
        if end >= image.partition_count() {
            self.waiting.pop_front();
            self.fencing = None;
        } else if let Some((_, next)) = self.waiting.front_mut() {
            *next = end;
        }
    }
}
