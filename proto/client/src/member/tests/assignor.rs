//! Assignors: tables, and random groups that must settle.

use std::collections::BTreeMap;

use crate::member::Strategy;
use crate::member::assignor::{Assignment, Members, Sizes};
use crate::member::subscription::MemberSubscription;
use crate::partition::TopicPartition;

fn member(topics: &[&str], owned: &[(&str, i32)], generation: i32) -> MemberSubscription {
    let owned = owned.iter();
    MemberSubscription {
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        owned: owned
            .map(|(topic, index)| TopicPartition::new(*topic, *index))
            .collect(),
        generation,
    }
}

fn members<const N: usize>(members: [(&str, MemberSubscription); N]) -> Members {
    members.map(|(id, member)| (id.to_owned(), member)).into()
}

fn sizes(sizes: &[(&str, i32)]) -> Sizes {
    sizes
        .iter()
        .map(|(topic, size)| ((*topic).to_owned(), *size))
        .collect()
}

fn shown(assignment: &Assignment) -> String {
    let shown = assignment.iter().map(|(id, own)| {
        let own: Vec<String> = own.iter().map(ToString::to_string).collect();
        format!("{id}: {}", own.join(" "))
    });
    shown.collect::<Vec<_>>().join(", ")
}

#[test]
fn round_robin_deals_all_topics_in_one_circle() {
    // Proves Kafka's name and layout: the turn carries over to the next topic, and members that do
    // not read a topic are passed over.
    assert_eq!(Strategy::RoundRobin.name(), "roundrobin");
    let reads = |topics: &[&str]| member(topics, &[], -1);
    for (members, topics, expected) in [
        (
            members([("a", reads(&["t", "u"])), ("b", reads(&["t", "u"]))]),
            sizes(&[("t", 3), ("u", 3)]),
            "a: t-0 t-2 u-1, b: t-1 u-0 u-2",
        ),
        (
            members([
                ("a", reads(&["t"])),
                ("b", reads(&["t", "u"])),
                ("c", reads(&["t", "u", "v"])),
            ]),
            sizes(&[("t", 1), ("u", 2), ("v", 3)]),
            "a: t-0, b: u-0, c: u-1 v-0 v-1 v-2",
        ),
        (
            members([("a", reads(&["missing"])), ("b", reads(&["t"]))]),
            sizes(&[("t", 2), ("unread", 1)]),
            "a: , b: t-0 t-1",
        ),
    ] {
        assert_eq!(
            shown(&Strategy::RoundRobin.assign(&members, &topics)),
            expected
        );
    }
}

#[test]
fn range_divides_each_topic_by_itself() {
    // Proves Kafka's layout, also for topics that only some members read and that do not exist.
    let members = members([
        ("a", member(&["t", "u"], &[], -1)),
        ("b", member(&["t"], &[], -1)),
        ("c", member(&["t", "u", "missing"], &[], -1)),
    ]);
    let assignment = Strategy::Range.assign(&members, &sizes(&[("t", 4), ("u", 3), ("v", 1)]));
    assert_eq!(shown(&assignment), "a: t-0 t-1 u-0 u-1, b: t-2, c: t-3 u-2");
}

#[test]
fn sticky_moves_a_partition_only_once_it_is_free() {
    // Proves that members keep what they have, that a moved partition is first given up, and that
    // of two claims the later one counts.
    let table = [
        (
            "the first assignment",
            members([
                ("a", member(&["t"], &[], -1)),
                ("b", member(&["t"], &[], -1)),
            ]),
            "a: t-0 t-2, b: t-1 t-3",
        ),
        (
            "a newcomer waits",
            members([
                (
                    "a",
                    member(&["t"], &[("t", 0), ("t", 1), ("t", 2), ("t", 3)], 1),
                ),
                ("b", member(&["t"], &[], -1)),
            ]),
            "a: t-0 t-1, b: ",
        ),
        (
            "and gets what was given up",
            members([
                ("a", member(&["t"], &[("t", 0), ("t", 1)], 2)),
                ("b", member(&["t"], &[], 2)),
            ]),
            "a: t-0 t-1, b: t-2 t-3",
        ),
        (
            "a member that was away has to give up first",
            members([
                ("a", member(&["t"], &[("t", 0), ("t", 1)], 1)),
                ("b", member(&["t"], &[("t", 1), ("t", 2)], 2)),
            ]),
            "a: t-0 t-3, b: t-2",
        ),
        (
            "a topic that the member no longer reads",
            members([
                ("a", member(&["u"], &[("t", 0)], 1)),
                ("b", member(&["t"], &[], 1)),
            ]),
            "a: , b: t-1 t-2 t-3",
        ),
    ];
    for (case, members, expected) in table {
        let assignment = Strategy::CooperativeSticky.assign(&members, &sizes(&[("t", 4)]));
        assert_eq!(shown(&assignment), expected, "{case}");
    }
}

/// Rebalances after which nothing moves. Two are enough if all members read the same topics.
const SETTLED: i32 = 6;

#[test]
fn groups_settle_with_all_partitions_and_equal_shares() {
    // Proves for random subscriptions and departures: after a few rebalances nothing moves,
    // each partition has one reader, and nobody could take one from a member that has two more.
    let mut dice = fastrand::Rng::with_seed(1);
    let topics = ["t", "u", "v"];
    for round in 0..300 {
        let sizes: Sizes = { topics.iter() }
            .map(|topic| ((*topic).to_owned(), dice.i32(0..9)))
            .collect();
        let mut group = Members::new();
        for generation in 1..=10 * SETTLED {
            if generation % SETTLED == 1 {
                group.retain(|_, _| dice.u32(..4) > 0);
                for _ in 0..dice.u32(..4) {
                    let wanted: Vec<&str> =
                        topics.into_iter().filter(|_| dice.u32(..3) > 0).collect();
                    group.insert(dice.u32(..1_000).to_string(), member(&wanted, &[], -1));
                }
            }
            let assignment = Strategy::CooperativeSticky.assign(&group, &sizes);
            let mut readers: BTreeMap<&TopicPartition, &str> = BTreeMap::new();
            for (id, own) in &assignment {
                for partition in own {
                    let other = readers.insert(partition, id);
                    assert_eq!(other, None, "round {round}: {partition} has two readers");
                }
            }
            let is_settled = { assignment.iter() }.all(|(id, own)| group[id].owned == *own);
            if generation % SETTLED == 0 {
                assert!(is_settled, "round {round}: {group:?} {assignment:?}");
                check_shares(&group, &assignment, &sizes);
            }
            for (id, own) in assignment {
                let member = group.get_mut(&id).unwrap();
                (member.owned, member.generation) = (own, generation);
            }
        }
    }
}

fn check_shares(group: &Members, assignment: &Assignment, sizes: &Sizes) {
    let reads = |id: &str, topic: &str| group[id].topics.iter().any(|own| own == topic);
    for (topic, size) in sizes {
        if !group.keys().any(|id| reads(id, topic)) {
            continue;
        }
        let all = assignment.values().flatten();
        let assigned = all.filter(|partition| *partition.topic == **topic).count();
        assert_eq!(assigned, usize::try_from(*size).unwrap(), "{topic}");
    }
    for (id, own) in assignment {
        for partition in own {
            assert!(reads(id, &partition.topic));
            for (other, others) in assignment {
                let is_fair = !reads(other, &partition.topic) || others.len() + 2 > own.len();
                assert!(is_fair, "{other} could take {partition} from {id}");
            }
        }
    }
}
