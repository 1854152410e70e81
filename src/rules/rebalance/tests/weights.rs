//! Plans that know bytes and traffic.

use super::*;

/// Each node has disks with this room, which all its cores use. Each partition has its bytes.
fn sized(
    racks: &str,
    cores: usize,
    rooms: &[&[u64]],
    partitions: &[(&[usize], u64)],
) -> ClusterLayout {
    let nodes: Vec<&[usize]> = partitions.iter().map(|(nodes, _)| *nodes).collect();
    let mut layout = layout(racks, cores, &nodes);
    for (node, rooms) in layout.nodes.iter_mut().zip(rooms) {
        let disk = |&room_bytes| LayoutDisk {
            room_bytes,
            cores: (0..cores).collect(),
            is_open: true,
        };
        node.disks = rooms.iter().map(disk).collect();
    }
    for (partition, (_, bytes)) in layout.partitions.iter_mut().zip(partitions) {
        partition.bytes = *bytes;
    }
    layout
}

fn used(layout: &ClusterLayout) -> Vec<Vec<u64>> {
    let mut used: Vec<_> = layout
        .nodes
        .iter()
        .map(|it| vec![0; it.disks.len()])
        .collect();
    for partition in &layout.partitions {
        for site in &partition.replicas {
            used[site.node][site.disk] += partition.bytes;
        }
    }
    used
}

#[test]
fn a_rebalance_evens_out_the_fill_of_disks_after_the_racks() {
    // Each row: racks, rooms, partitions, and the bytes on each disk afterwards.
    type Row<'a> = (
        &'a str,
        &'a [&'a [u64]],
        &'a [(&'a [usize], u64)],
        &'a [&'a [u64]],
    );
    let table: [Row<'_>; 6] = [
        (
            "--",
            &[&[1_000], &[100]],
            &[(&[0][..], 20); 20],
            &[&[360], &[40]],
        ),
        ("-", &[&[100, 100]], &[(&[0][..], 10); 8], &[&[40, 40]]),
        (
            "---",
            &[&[100][..]; 3],
            &[(&[0][..], 40); 2],
            &[&[40], &[40], &[0]],
        ),
        ("--", &[&[100], &[10]], &[(&[0][..], 40); 2], &[&[80], &[0]]),
        // Racks fill the small disk beyond its share, but do not overfill it.
        (
            "aab",
            &[&[999], &[999], &[100]],
            &[(&[0, 1][..], 30); 4],
            &[&[90], &[60], &[90]],
        ),
        // A small difference moves nothing.
        (
            "--",
            &[&[100][..]; 2],
            &[(&[0], 50), (&[0], 8), (&[1], 40), (&[1], 1)],
            &[&[58], &[41]],
        ),
    ];
    for (row, (racks, rooms, partitions, expected)) in table.into_iter().enumerate() {
        let before = sized(racks, 1, rooms, partitions);
        assert_eq!(
            used(&before.after(&before.rebalanced(usize::MAX))),
            expected,
            "row {row}"
        );
    }
}

#[test]
fn busy_partitions_get_cores_of_their_own() {
    let mut before = layout("-", 2, &[&[0][..]; 4]);
    for (at, partition) in before.partitions.iter_mut().enumerate() {
        partition.replicas[0].core = at / 2;
        partition.bytes_per_second = if at < 2 { 50 << 20 } else { 0 };
    }
    let after = before.after(&before.rebalanced(usize::MAX));
    let cores: Vec<usize> = after
        .partitions
        .iter()
        .map(|it| it.replicas[0].core)
        .collect();
    assert!(cores[0] != cores[1] && cores[2] != cores[3], "{cores:?}");
}

#[test]
fn no_other_plan_overfills_a_disk() {
    let mut layout = sized("---", 1, &[&[100, 50], &[100], &[30]], &[(&[0][..], 40); 2]);
    let short = |partition| {
        Err(TooFewNodes {
            partition,
            lacks_room: true,
        })
    };
    assert_eq!(layout.resized(0, 3), short(0));
    layout.nodes[0].disks[0].is_open = false;
    let drained = layout.drained(0, 0).unwrap();
    assert_eq!(
        used(&layout.after(&drained)),
        [vec![0, 40], vec![40], vec![0]]
    );
    assert_eq!(layout.bytes_to_copy(&drained[0]), 40);
    let healed = layout.healed(&[(0, 0), (1, 0)]);
    assert_eq!(
        used(&layout.after(&healed)),
        [vec![0, 0], vec![80], vec![0]]
    );
    layout.nodes[1].is_open = false;
    assert_eq!(layout.drained(0, 0), short(1));
    assert_eq!(layout.healed(&[(0, 0), (1, 0)]).len(), 1);
}

#[test]
fn random_clusters_settle_without_an_overfull_disk() {
    for seed in 0..300_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let mut below = |limit: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            usize::try_from(state >> 33).unwrap() % limit
        };
        let nodes = 2 + below(4);
        let cores = 1 + below(3);
        let rooms: Vec<Vec<u64>> = (0..nodes)
            .map(|_| (0..=below(3)).map(|_| 300 + below(3_000) as u64).collect())
            .collect();
        let rooms: Vec<&[u64]> = rooms.iter().map(Vec::as_slice).collect();
        let mut before = sized(&"ab-a-"[..nodes], cores, &rooms, &[]);
        for _ in 0..below(60) {
            let first = below(nodes - 1);
            let mut partition = on(below(3), &[first, first + 1][..=below(2)]);
            for site in &mut partition.replicas {
                (site.core, site.disk) = (below(cores), below(rooms[site.node].len()));
            }
            partition.bytes = (below(15) * below(15)) as u64;
            partition.bytes_per_second = (below(8) as u64).pow(9);
            before.partitions.push(partition);
        }
        let mut layout = before;
        // What one plan frees, the next may use.
        for round in 0.. {
            let moves = layout.rebalanced(100_000);
            let earlier = used(&layout).concat();
            let later = used(&layout.after(&moves)).concat();
            for ((earlier, later), room) in earlier.iter().zip(later).zip(rooms.concat()) {
                assert!(later <= *earlier || later * 10 <= room * 9, "seed {seed}");
            }
            if moves.is_empty() {
                break;
            }
            assert!(round < 4, "seed {seed} does not settle");
            layout = layout.after(&moves);
        }
    }
}
