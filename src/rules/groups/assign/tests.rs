use std::collections::BTreeSet;

use super::*;
use crate::groups::dice::Dice;

/// Random groups that each property is tried with.
const GROUPS: u64 = 5_000;

fn run(assignor: Assignor, spec: &GroupSpec, work: u32) -> Vec<u32> {
    let mut computation = Computation::new(assignor, spec.clone());
    while computation.step(&mut Work::new(work)) == Progress::Unfinished {}
    computation.into_owners()
}

/// A group of up to 12 members, whose partitions may be shared out badly until now.
fn any_group(dice: &mut Dice, subscriptions_max: u32) -> GroupSpec {
    let topic_count = 1 + dice.below(6);
    let counts: Vec<u32> = (0..topic_count).map(|_| dice.below(14)).collect();
    let mut spec = GroupSpec::new(counts.iter().copied());
    let subscription_count = 1 + dice.below(subscriptions_max);
    for _ in 0..subscription_count {
        let all = subscriptions_max == 1;
        let topics = (0..topic_count).filter(|_| all || dice.below(3) > 0);
        let topics = topics.collect();
        spec.add_subscription(topics);
    }
    let by_rack = dice.one_in(3);
    for _ in 0..=dice.below(11) {
        let subscription = dice.below(index(spec.subscriptions.len()));
        let rack = (by_rack && !dice.one_in(5)).then(|| dice.below(3) as usize);
        spec.add_member(subscription, rack);
    }
    let known = dice.below(4);
    for topic in 0..topic_count {
        if by_rack {
            let racks: Vec<u64> = counts.iter().map(|_| dice.draw() & 0b111).collect();
            spec.set_racks(topic, racks.into_iter().cycle());
        }
        // Some members have more than others.
        let subscribers = subscribers(&spec, topic);
        for partition in 0..counts[topic as usize] {
            if known > 0 && !subscribers.is_empty() && dice.below(4) < known {
                let favoured = 1 + dice.below(index(subscribers.len()));
                let owner = subscribers[dice.below(favoured) as usize];
                let partition = i32::try_from(partition).unwrap();
                spec.set_owner(topic as usize, [partition].into_iter(), owner as usize);
            }
        }
    }
    spec
}

fn subscribers(spec: &GroupSpec, topic: u32) -> Vec<u32> {
    let subscribes =
        |member: &MemberSpec| spec.subscriptions[member.subscription as usize].contains(&topic);
    let members = (0..).zip(&spec.members);
    members
        .filter(|(_, member)| subscribes(member))
        .map(|(number, _)| number)
        .collect()
}

fn loads(spec: &GroupSpec, owners: &[u32]) -> Vec<usize> {
    let members = 0..index(spec.members.len());
    members
        .map(|member| owners.iter().filter(|owner| **owner == member).count())
        .collect()
}

#[test]
fn every_partition_goes_to_one_of_its_subscribers() {
    // Proves that an assignment is complete and valid, and that it does not depend on where steps
    // end.
    for seed in 0..GROUPS {
        let spec = any_group(&mut Dice::new(seed), 4);
        for assignor in Assignor::ALL {
            let owners = run(assignor, &spec, u32::MAX);
            assert_eq!(owners, run(assignor, &spec, 1), "{assignor:?}, seed {seed}");
            for topic in 0..spec.topic_count() {
                let subscribers = subscribers(&spec, topic);
                for owner in &owners[spec.partitions(topic)] {
                    let is_lawful = match *owner {
                        NOBODY => subscribers.is_empty(),
                        owner => subscribers.contains(&owner),
                    };
                    assert!(is_lawful, "{assignor:?}, seed {seed}: {owner} has {topic}");
                }
            }
        }
    }
}

#[test]
fn members_of_one_subscription_get_the_same_number_and_keep_what_they_can() {
    // Proves balance within one partition, and that no assignment of that balance moves less.
    for seed in 0..GROUPS {
        let spec = any_group(&mut Dice::new(seed), 1);
        let owners = run(Assignor::Uniform, &spec, u32::MAX);
        let loads = loads(&spec, &owners);
        let fewest = loads.iter().min().unwrap();
        let most = loads.iter().max().unwrap();
        assert!(most - fewest <= 1, "seed {seed}: {loads:?}");

        let kept = spec.owners.iter().zip(&owners);
        let kept = kept
            .filter(|(was, is)| was == is && **was != NOBODY)
            .count();
        let before = self::loads(&spec, &spec.owners);
        let each = owners.len() / loads.len();
        let extra = owners.len() % loads.len();
        let above = before.iter().filter(|load| **load > each).count();
        let possible: usize = before.iter().map(|load| each.min(*load)).sum();
        assert_eq!(
            kept,
            possible + above.min(extra),
            "seed {seed}: {before:?} to {loads:?}"
        );
    }
}

#[test]
fn no_hand_over_would_bring_members_closer() {
    // Proves the balance among different subscriptions, and that a balanced group is left alone.
    for seed in 0..GROUPS {
        let mut spec = any_group(&mut Dice::new(seed), 4);
        let owners = run(Assignor::Uniform, &spec, u32::MAX);
        let loads = loads(&spec, &owners);
        for topic in 0..spec.topic_count() {
            let fewest = subscribers(&spec, topic)
                .iter()
                .map(|member| loads[*member as usize])
                .min();
            for owner in &owners[spec.partitions(topic)] {
                let has = loads.get(*owner as usize);
                let is_even = has.is_none_or(|has| fewest.unwrap() + 1 >= *has);
                assert!(is_even, "seed {seed}: {owner} has {topic}: {loads:?}");
            }
        }
        spec.owners.clone_from(&owners);
        assert_eq!(run(Assignor::Uniform, &spec, 7), owners, "seed {seed}");
    }
}

#[test]
fn ranges_follow_the_order_of_the_members() {
    // Proves `range` against its definition: the first members get the longer ranges. Racks
    // change which partitions a member gets, but not how many.
    for seed in 0..GROUPS {
        let mut spec = any_group(&mut Dice::new(seed), 4);
        let mut by_rack = run(Assignor::Range, &spec, 3);
        spec.racks.clear();
        let owners = run(Assignor::Range, &spec, 3);
        for topic in 0..spec.topic_count() {
            let subscribers = subscribers(&spec, topic);
            let partitions = spec.partitions(topic);
            let mut expected = Vec::new();
            for (place, member) in subscribers.iter().enumerate() {
                let each = partitions.len() / subscribers.len();
                let extra = partitions.len() % subscribers.len();
                let length = each + usize::from(place < extra);
                expected.extend(std::iter::repeat_n(*member, length));
            }
            expected.resize(partitions.len(), NOBODY);
            by_rack[partitions.clone()].sort_unstable();
            assert_eq!(by_rack[partitions.clone()], expected, "seed {seed}");
            assert_eq!(owners[partitions], expected, "seed {seed}, topic {topic}");
        }
    }
}

#[test]
fn topics_are_spread_over_the_members() {
    // Proves that a new member gets from several topics, and each topic is read by all.
    let mut spec = GroupSpec::new([12; 5].into_iter());
    let subscription = spec.add_subscription((0..5).collect());
    for _ in 0..12 {
        spec.add_member(subscription, None);
    }
    let owners = run(Assignor::Uniform, &spec, u32::MAX);
    for topic in 0..5 {
        let readers: BTreeSet<u32> = owners[spec.partitions(topic)].iter().copied().collect();
        assert_eq!(readers.len(), 12, "topic {topic}");
    }
    spec.owners = owners;
    let new = spec.add_member(subscription, None);
    let owners = run(Assignor::Uniform, &spec, u32::MAX);
    let topics = (0..5).filter(|topic| owners[spec.partitions(*topic)].contains(&new));
    assert_eq!(
        topics.count(),
        4,
        "60 partitions for 13 members: {owners:?}"
    );
}

#[test]
fn members_read_from_their_own_rack_where_balance_allows() {
    // Proves rack awareness: replicas of two of three racks, three members in each, all balanced.
    let mut spec = GroupSpec::new([30; 3].into_iter());
    let subscription = spec.add_subscription((0..3).collect());
    for rack in 0..9 {
        spec.add_member(subscription, Some(rack % 3));
    }
    for topic in 0..3 {
        spec.set_racks(topic, [0b011, 0b110, 0b101].into_iter().cycle());
    }
    let owners = run(Assignor::Uniform, &spec, u32::MAX);
    assert_eq!(loads(&spec, &owners), [10; 9]);
    let remote = spec
        .racks
        .iter()
        .zip(&owners)
        .filter(|(racks, owner)| **racks & spec.members[**owner as usize].rack == 0);
    assert_eq!(remote.count(), 0, "{owners:?}");
}

fn is_local(spec: &GroupSpec, owners: &[u32], partition: usize) -> bool {
    let owner = spec.members.get(owners[partition] as usize);
    owner.is_some_and(|owner| spec.racks[partition] & owner.rack != 0)
}

#[test]
fn partitions_follow_replicas_that_have_moved() {
    // Proves that loads stay, that only distant partitions move, at most two for each that gets
    // local, and that no further exchange would help.
    let mut gained_in_all = 0;
    for seed in 0..GROUPS {
        let mut spec = any_group(&mut Dice::new(seed), 2);
        let before = run(Assignor::Uniform, &spec, u32::MAX);
        spec.replicas_have_moved();
        let after = run(Assignor::Uniform, &spec, u32::MAX);
        assert_eq!(after, run(Assignor::Uniform, &spec, 1), "seed {seed}");
        assert_eq!(loads(&spec, &before), loads(&spec, &after), "seed {seed}");
        let assigned = || (0..spec.racks.len()).filter(|at| after[*at] != NOBODY);
        let owner = |at: usize| spec.members[after[at] as usize];
        let moved: Vec<usize> = assigned().filter(|at| before[*at] != after[*at]).collect();
        for at in &moved {
            assert!(!is_local(&spec, &before, *at), "seed {seed}");
            let former = spec.members[before[*at] as usize];
            assert_eq!(former.subscription, owner(*at).subscription, "seed {seed}");
        }
        let gained = moved
            .iter()
            .filter(|at| is_local(&spec, &after, **at))
            .count();
        assert!(moved.len() <= 2 * gained, "seed {seed}");
        gained_in_all += gained;
        let distant = || assigned().filter(|at| !is_local(&spec, &after, *at));
        for (one, other) in distant().flat_map(|one| distant().map(move |other| (one, other))) {
            let helps = spec.racks[one] & owner(other).rack != 0;
            assert!(
                !helps || owner(one).subscription != owner(other).subscription,
                "seed {seed}"
            );
        }
    }
    assert!(gained_in_all > 1_000, "{gained_in_all}");
}

#[test]
fn ranges_prefer_racks_and_keep_equal_indexes_together() {
    // Three members in racks 0, 1 and 2. The first two topics are co-partitioned, and no rack has
    // both of their last partitions.
    let mut spec = GroupSpec::new([4, 4, 3].into_iter());
    let subscription = spec.add_subscription((0..3).collect());
    for rack in 0..3 {
        spec.add_member(subscription, Some(rack));
    }
    spec.set_racks(0, [0b110, 0b011, 0b001, 0b010].into_iter());
    spec.set_racks(1, [0b100, 0b010, 0b111, 0b100].into_iter());
    spec.set_racks(2, [0b010, 0b100, 0b011].into_iter());
    let expected = [2, 1, 0, 0, 2, 1, 0, 0, 1, 2, 0];
    assert_eq!(run(Assignor::Range, &spec, 1), expected);
}

#[test]
fn the_ranges_of_one_large_topic_are_rearranged_in_steps() {
    let mut spec = GroupSpec::new([10_000].into_iter());
    let subscription = spec.add_subscription(vec![0]);
    spec.add_member(subscription, Some(0));
    spec.set_racks(0, std::iter::repeat(1));
    let mut computation = Computation::new(Assignor::Range, spec);
    let mut steps = 0;
    while computation.step(&mut Work::new(100)) == Progress::Unfinished {
        steps += 1;
    }
    assert!(steps >= 100, "{steps} steps");
}

#[test]
fn assignments_are_kafkas_or_better() {
    // Proves that `range` gives the same result as Kafka's. `uniform` is never less balanced than
    // Kafka's and moves no more partitions: per group where all members have the same subscription,
    // and in total over the other groups.
    let lines = include_str!("kafka/cases.txt").lines();
    let mut seen = 0;
    let mut moved_in_all = (0, 0);
    for case in lines.filter(|line| !line.starts_with('#')) {
        let parts: Vec<&str> = case.split(" | ").collect();
        let [counts, topics, before, range, uniform] = parts[..] else {
            panic!("five parts: {case}")
        };
        let counts = counts.split(' ').map(|count| count.parse().unwrap());
        let mut spec = GroupSpec::new(counts);
        for topics in topics.split(' ') {
            let digits = topics[1..].bytes();
            let topics: Vec<u32> = digits.map(|digit| (digit - b'0').into()).collect();
            let mut known = spec.subscriptions.iter();
            let known = known.position(|known| *known == topics).map(index);
            let subscription = known.unwrap_or_else(|| spec.add_subscription(topics));
            spec.add_member(subscription, None);
        }
        spec.owners = owners(before);

        assert_eq!(run(Assignor::Range, &spec, 5), owners(range), "{case}");
        let judge = |after: &[u32]| {
            let loads = loads(&spec, after);
            let moved = spec.owners.iter().zip(after);
            let moved = moved.filter(|(was, is)| **was != NOBODY && was != is);
            let imbalance: usize = loads.iter().map(|load| load * load).sum();
            (imbalance, moved.count())
        };
        let ours = run(Assignor::Uniform, &spec, 5);
        let (imbalance, moved) = judge(&ours);
        let (kafkas_imbalance, kafkas_moved) = judge(&owners(uniform));
        assert!(imbalance <= kafkas_imbalance, "{ours:?} for {case}");
        let is_same = spec.subscriptions.len() == 1;
        assert!(!is_same || moved <= kafkas_moved, "{ours:?} for {case}");
        moved_in_all = (moved_in_all.0 + moved, moved_in_all.1 + kafkas_moved);
        seen += 1;
    }
    assert_eq!(seen, 400);
    assert!(moved_in_all.0 <= moved_in_all.1, "{moved_in_all:?}");
}

/// The numbers of members that stand as letters.
fn owners(letters: &str) -> Vec<u32> {
    let number = |letter| match letter {
        b'.' => NOBODY,
        letter => u32::from(letter - b'a'),
    };
    letters.bytes().map(number).collect()
}
