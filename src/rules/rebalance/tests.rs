//! Plans for given clusters, and what holds for those of random ones.

use std::collections::BTreeSet;

use super::*;

mod weights;

/// Open nodes with these racks, `-` for none, and partitions of one topic on core 0 of these nodes.
fn layout(racks: &str, cores: usize, partitions: &[&[usize]]) -> ClusterLayout {
    let node = |rack: char| LayoutNode {
        rack: (rack != '-').then(|| rack.to_string()),
        cores,
        is_open: true,
        disks: Vec::new(),
    };
    ClusterLayout {
        nodes: racks.chars().map(node).collect(),
        partitions: partitions.iter().map(|nodes| on(0, nodes)).collect(),
        may_change_cores: true,
    }
}

fn on(topic: usize, nodes: &[usize]) -> LayoutPartition {
    let site = |node: &usize| Site::on(*node, 0);
    LayoutPartition {
        topic,
        replicas: nodes.iter().map(site).collect(),
        ..LayoutPartition::default()
    }
}

fn of_nodes(layout: &ClusterLayout, count: fn(Load) -> usize) -> Vec<usize> {
    let loads = layout.loads().into_iter();
    loads.map(|cores| count(Load::of_node(&cores))).collect()
}

fn spread(counts: impl Iterator<Item = usize> + Clone) -> usize {
    counts.clone().max().unwrap_or(0) - counts.min().unwrap_or(0)
}

/// How many replicas the moves copy.
fn copies(layout: &ClusterLayout, moves: &[PlannedMove]) -> usize {
    let copied = |one: &PlannedMove| {
        let before = &layout.partitions[one.partition].replicas;
        one.to.iter().filter(|site| !before.contains(site)).count()
    };
    moves.iter().map(copied).sum()
}

fn nodes_after(layout: &ClusterLayout, moves: &[PlannedMove]) -> Vec<Vec<usize>> {
    let partitions = layout.after(moves).partitions.into_iter();
    let nodes = partitions.map(|it| it.replicas.iter().map(|site| site.node).collect());
    nodes.collect()
}

#[test]
fn a_rebalance_evens_out_replicas_and_leaders() {
    // Each row: the racks, the partitions, then the replicas and the leaders of each node, and the
    // number of replicas that are copied.
    type Row<'a> = (&'a str, &'a [&'a [usize]], &'a [usize], &'a [usize], usize);
    let (alone, two, three): (&[usize], &[usize], &[usize]) = (&[0], &[0, 1], &[0, 1, 2]);
    let table: [Row<'_>; 7] = [
        ("--", &[], &[0, 0], &[0, 0], 0),
        ("---", &[alone; 6], &[2, 2, 2], &[2, 2, 2], 4),
        ("----", &[three; 4], &[3, 3, 3, 3], &[1, 1, 1, 1], 3),
        ("---", &[three; 3], &[3, 3, 3], &[1, 1, 1], 0),
        // The leadership goes from node 0 to node 2 through node 1.
        ("---", &[two, two, &[1, 2]], &[2, 2, 2], &[1, 1, 1], 1),
        // The only node of a rack has every partition.
        ("abb", &[two; 6], &[6, 3, 3], &[2, 2, 2], 3),
        ("aab", &[two; 6], &[3, 3, 6], &[2, 2, 2], 6),
    ];
    for (racks, partitions, replicas, leaders, copied) in table {
        let before = layout(racks, 1, partitions);
        let moves = before.rebalanced(usize::MAX);
        let after = before.after(&moves);
        let found = (
            &*of_nodes(&after, |load| load.replicas),
            &*of_nodes(&after, |load| load.leaders),
            copies(&before, &moves),
        );
        assert_eq!(found, (replicas, leaders, copied), "{racks} {partitions:?}");
    }
}

#[test]
fn cores_are_evened_out_if_replicas_may_change_them() {
    let mut before = layout("-", 4, &[&[0_usize][..]; 8]);
    let moves = before.rebalanced(usize::MAX);
    let replicas = 2;
    let leaders = 2;
    assert_eq!(
        before.after(&moves).loads(),
        [[Load { replicas, leaders }; 4]]
    );
    assert_eq!(moves.len(), 6);
    before.may_change_cores = false;
    assert_eq!(before.rebalanced(usize::MAX), []);
}

#[test]
fn a_new_node_gets_its_share_of_each_topic() {
    let mut before = layout("----", 1, &[]);
    for (topic, count) in [48, 12, 4].into_iter().enumerate() {
        let nodes = |first: usize| [0, 1, 2].map(|step| (first + step) % 3);
        let partitions = (0..count).map(|index| on(topic, &nodes(index)));
        before.partitions.extend(partitions);
    }
    let after = before.after(&before.rebalanced(usize::MAX));
    for (topic, share) in [36, 9, 3].into_iter().enumerate() {
        let mut own = after.clone();
        own.partitions.retain(|partition| partition.topic == topic);
        let on_new = Load::of_node(&own.loads()[3]);
        assert!(on_new.replicas.abs_diff(share) <= 2, "{topic}: {on_new:?}");
        assert!(
            on_new.leaders.abs_diff(share / 3) <= 2,
            "{topic}: {on_new:?}"
        );
    }
}

#[test]
fn a_factor_changes_with_racks_and_load_in_mind() {
    let before = layout("aabb", 1, &[&[0], &[1], &[2]]);
    let grown = before.resized(0, 2).unwrap();
    assert_eq!(nodes_after(&before, &grown), [[0, 3], [1, 2], [2, 0]]);
    assert_eq!(before.resized(0, 1), Ok(Vec::new()));
    assert_eq!(before.resized(1, 2), Ok(Vec::new()), "another topic");
    assert_eq!(
        before.resized(0, 5),
        Err(TooFewNodes {
            partition: 0,
            lacks_room: false
        })
    );
    // A replica that is behind leaves first, then one that shares its rack. The leader stays.
    let mut before = layout("aabb", 1, &[&[0, 1, 2], &[0, 1, 2], &[2, 3, 0]]);
    before.partitions[1].behind = vec![0];
    let shrunk = before.resized(0, 2).unwrap();
    assert_eq!(nodes_after(&before, &shrunk), [[0, 2], [1, 2], [2, 0]]);
}

#[test]
fn a_leaving_node_is_replaced_by_open_ones() {
    // Node 1 leaves. Its replicas keep their ranks, and go to racks without one.
    let leaves = |_, node| node == 1;
    let mut before = layout("abab", 1, &[&[1, 0], &[0, 2], &[3, 1], &[1]]);
    before.nodes[1].is_open = false;
    let moves = before.replaced(leaves).unwrap();
    let expected: [&[usize]; 4] = [&[3, 0], &[0, 2], &[3, 2], &[0]];
    assert_eq!(nodes_after(&before, &moves), expected);
    before.nodes[2].is_open = false;
    before.nodes[3].is_open = false;
    assert_eq!(
        before.replaced(leaves),
        Err(TooFewNodes {
            partition: 0,
            lacks_room: false
        })
    );
}

/// Numbers that a seed determines.
struct Dice(u64);

impl Dice {
    fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = self.0.wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % count
    }

    /// A cluster whose topics were created while it had fewer nodes.
    fn layout(&mut self, racks: &str, cores_max: usize, factors: usize) -> ClusterLayout {
        let rack = |_| char::from(racks.as_bytes()[self.below(racks.len())]);
        let racks: String = (0..8).map(rack).collect();
        let mut layout = layout(&racks[..=self.below(8)], 1, &[]);
        for node in &mut layout.nodes {
            node.cores = 1 + self.below(cores_max);
        }
        let nodes = layout.nodes.len();
        let factors: Vec<usize> = (0..factors).map(|_| 1 + self.below(nodes.min(4))).collect();
        for topic in 0..self.below(6) {
            let factor = factors[self.below(factors.len())];
            let old_nodes = factor + self.below(nodes - factor + 1);
            for _ in 0..self.below(30) {
                let mut free: Vec<usize> = (0..old_nodes).collect();
                let chosen = (0..factor).map(|_| free.remove(self.below(free.len())));
                let mut partition = on(topic, &chosen.collect::<Vec<_>>());
                for site in &mut partition.replicas {
                    site.core = self.below(layout.nodes[site.node].cores);
                }
                layout.partitions.push(partition);
            }
        }
        layout
    }
}

fn racks_of(layout: &ClusterLayout, sites: impl Iterator<Item = usize>) -> usize {
    let rack = |node: usize| layout.nodes[node].rack.clone().ok_or(node);
    sites.map(rack).collect::<BTreeSet<_>>().len()
}

#[test]
fn without_racks_all_loads_end_within_one() {
    for seed in 0..400 {
        let factors = 1 + usize::from(seed % 2 == 1);
        let before = Dice(seed).layout("-", 4, factors);
        let after = before.after(&before.rebalanced(usize::MAX));
        let replicas = of_nodes(&after, |load| load.replicas).into_iter();
        let leaders = of_nodes(&after, |load| load.leaders).into_iter();
        assert!(spread(replicas) <= 1, "seed {seed}");
        assert!(spread(leaders) <= factors, "seed {seed}");
        for cores in after.loads() {
            assert!(
                spread(cores.iter().map(|it| it.replicas)) <= 1,
                "seed {seed}"
            );
            assert!(
                spread(cores.iter().map(|it| it.leaders)) <= 1,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn no_more_is_copied_than_even_nodes_need() {
    for seed in 0..400 {
        let before = Dice(seed).layout("-", 1, 1);
        let mut held = of_nodes(&before, |load| load.replicas);
        held.sort_unstable_by_key(|count| std::cmp::Reverse(*count));
        // The fullest nodes keep the remainder.
        let all = held.iter().sum::<usize>();
        let nodes = held.len();
        let share = |at: usize| all / nodes + usize::from(at < all % nodes);
        let fewest = (0..nodes).map(|at| held[at].saturating_sub(share(at)));
        let moves = before.rebalanced(usize::MAX);
        assert_eq!(copies(&before, &moves), fewest.sum(), "seed {seed}");
    }
}

#[test]
fn each_partition_ends_in_as_many_racks_as_it_can() {
    // Also proves that the nodes of a rack are even, to one replica for each replication factor.
    for seed in 0..400 {
        let before = Dice(seed).layout("aabbc-", 3, 2);
        let after = before.after(&before.rebalanced(usize::MAX));
        let all = racks_of(&after, 0..after.nodes.len());
        for LayoutPartition { replicas, .. } in &after.partitions {
            let own = racks_of(&after, replicas.iter().map(|site| site.node));
            assert_eq!(own, all.min(replicas.len()), "seed {seed}");
        }
        let held = of_nodes(&after, |load| load.replicas);
        for rack in ["a", "b", "c"] {
            let nodes = after.nodes.iter().zip(&held);
            let own = nodes.filter(|(node, _)| node.rack.as_deref() == Some(rack));
            assert!(spread(own.map(|(_, held)| *held)) <= 1, "seed {seed}");
        }
    }
}

#[test]
fn a_second_rebalance_moves_nothing() {
    // Also proves what no plan does, with closed nodes, pinned partitions, and plans in pieces.
    for seed in 0..600 {
        let mut dice = Dice(seed);
        let mut layout = dice.layout("aab--", 4, 3);
        layout.may_change_cores = dice.below(2) == 0;
        for node in &mut layout.nodes {
            node.is_open = dice.below(8) > 0;
        }
        for partition in &mut layout.partitions {
            partition.is_pinned = dice.below(10) == 0;
        }
        let (steps_max, plans_max) = [(usize::MAX, 1), (20, 100)][dice.below(2)];
        for plans in 0.. {
            let moves = layout.rebalanced(steps_max);
            if moves.is_empty() {
                break;
            }
            assert!(plans < plans_max, "seed {seed}: {moves:?}");
            for planned in &moves {
                assert!(is_allowed(&layout, planned), "seed {seed}: {planned:?}");
            }
            layout = layout.after(&moves);
        }
        assert_eq!(layout.rebalanced(usize::MAX), [], "seed {seed}");
    }
}

fn is_allowed(layout: &ClusterLayout, PlannedMove { partition, to }: &PlannedMove) -> bool {
    let before = &layout.partitions[*partition];
    let nodes = |sites: &[Site]| sites.iter().map(|it| it.node).collect::<BTreeSet<_>>();
    let old = nodes(&before.replicas);
    let new = nodes(to);
    let is_open = |site: &Site| layout.nodes[site.node].is_open;
    let mut added = to.iter().filter(|site| !before.replicas.contains(site));
    let mut removed = before.replicas.iter().filter(|site| !to.contains(site));
    !before.is_pinned
        && (to.len(), new.len()) == (old.len(), old.len())
        && added.all(|site| is_open(site) && (layout.may_change_cores || !old.contains(&site.node)))
        && removed.all(is_open)
        && (to[0] == before.replicas[0] || is_open(&to[0]))
        && racks_of(layout, new.into_iter()) >= racks_of(layout, old.into_iter())
}
