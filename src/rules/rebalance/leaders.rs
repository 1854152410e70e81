//! Evens out leaders by the order of replicas.
//!
//! A node may share no partition with the one that leads fewest. Then it passes a leadership to a
//! third node, which passes on another one. A breadth-first search finds the shortest such chain.
//! The same search evens out the cores of a node, through the cores of other nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::Site;
use super::draft::{Draft, surplus, take_best};

/// Whose leaders are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    /// Those of all nodes. Core 0 stands for its node.
    Nodes,
    /// Those of the cores of each node.
    Cores,
}

impl Level {
    fn holder(self, site: Site) -> Site {
        match self {
            Level::Nodes => Site::on(site.node, 0),
            Level::Cores => Site::on(site.node, site.core),
        }
    }

    fn compares(self, one: Site, other: Site) -> bool {
        self == Level::Nodes || one.node == other.node
    }
}

/// The partitions that one holder leads and another follows. Outdated ones leave when they are met.
type Handovers = BTreeMap<Site, BTreeMap<Site, VecDeque<usize>>>;

impl Draft<'_> {
    pub(super) fn even_node_leaders(&mut self) {
        self.even_leaders(Level::Nodes);
    }

    /// Each node keeps its number of leaders.
    pub(super) fn even_core_leaders(&mut self) {
        self.even_leaders(Level::Cores);
    }

    fn even_leaders(&mut self, level: Level) {
        let mut handovers = Handovers::new();
        for partition in &self.movable {
            self.offer(level, *partition, &mut handovers);
        }
        let holders = self.open_nodes().flat_map(|node| {
            let cores = 0..self.layout.nodes[node].cores;
            cores.map(move |core| level.holder(Site::on(node, core)))
        });
        let mut holders: Vec<Site> = holders.collect();
        holders.dedup();
        let mut givers = holders.clone();
        while self.may_go_on()
            && let Some(at) = (0..givers.len()).max_by_key(|at| self.leads(level, givers[*at]))
        {
            let from = givers[at];
            let rivals = holders.iter().filter(|other| level.compares(from, **other));
            let fewest = rivals.map(|other| self.leads(level, *other)).min();
            let chain = self.chain(level, from, fewest.unwrap_or(0), &mut handovers);
            if chain.is_empty() {
                givers.remove(at);
            }
            for (from, to) in chain {
                self.hand_over(level, from, to, &mut handovers);
            }
        }
    }

    fn leads(&self, level: Level, holder: Site) -> usize {
        match level {
            Level::Nodes => self.node_load(holder.node).leaders,
            Level::Cores => self.core_load(holder).leaders,
        }
    }

    /// Lists a partition under its leader and each follower that may lead.
    fn offer(&self, level: Level, partition: usize, handovers: &mut Handovers) {
        let replicas = self.replicas(partition);
        let followers = handovers.entry(level.holder(replicas[0])).or_default();
        for site in replicas[1..].iter().filter(|site| self.is_open(site.node)) {
            let queue = followers.entry(level.holder(*site)).or_default();
            queue.push_back(partition);
        }
    }

    /// The handovers, last first, that take a leader from `start` to the rival with the fewest that
    /// it can reach. Empty if that does not help. No rival leads less than `fewest`.
    fn chain(
        &self,
        level: Level,
        start: Site,
        fewest: usize,
        handovers: &mut Handovers,
    ) -> Vec<(Site, Site)> {
        // The end must lead at least two less than the start.
        let mut best = (self.leads(level, start).saturating_sub(1), start);
        let mut reached_from = BTreeMap::from([(start, start)]);
        let mut next = VecDeque::from([start]);
        while best.0 > fewest
            && let Some(from) = next.pop_front()
        {
            for (to, queue) in handovers.entry(from).or_default() {
                let is_outdated = |it: &usize| level.holder(self.replicas(*it)[0]) != from;
                while queue.front().is_some_and(is_outdated) {
                    queue.pop_front();
                }
                if queue.is_empty() || reached_from.contains_key(to) {
                    continue;
                }
                reached_from.insert(*to, from);
                next.push_back(*to);
                if level.compares(start, *to) && self.leads(level, *to) < best.0 {
                    best = (self.leads(level, *to), *to);
                }
            }
        }
        let mut chain = Vec::new();
        let mut to = best.1;
        while to != start {
            chain.push((reached_from[&to], to));
            to = reached_from[&to];
        }
        chain
    }

    fn hand_over(&mut self, level: Level, from: Site, to: Site, handovers: &mut Handovers) {
        let queue = handovers.entry(from).or_default().entry(to).or_default();
        let best = take_best(queue, |partition| {
            let replicas = self.replicas(partition);
            let rank = self.rank_on(partition, to.node)?;
            let of_topic = |node| self.topic_load(partition, node).leaders;
            let of_core = |rank: usize| self.core_load(replicas[rank]).leaders;
            let stays = replicas[0] == self.layout.partitions[partition].replicas[0];
            (level.holder(replicas[0]) == from).then(|| {
                let of_topic = surplus(of_topic(from.node), of_topic(to.node));
                (of_topic, surplus(of_core(0), of_core(rank)), Reverse(stays))
            })
        });
        let partition = best.expect("the chain has only handovers that exist");
        let rank = self.rank_on(partition, to.node).expect("it had a score");
        self.change(partition, |replicas| replicas.swap(0, rank));
        self.offer(level, partition, handovers);
    }
}
