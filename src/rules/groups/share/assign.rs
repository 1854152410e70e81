//! Assigns the partitions of one topic to the members of a share group that subscribe to it.

use std::cmp::Reverse;

/// Changes the partitions of each member as little as it can. Each partition gets a member, each
/// member gets a partition, and the members differ by at most one.
pub(super) fn spread(partitions: u32, members: &mut [Vec<u32>]) {
    let count = partitions as usize;
    let size = members.len();
    assert!(
        count > 0 && size > 0,
        "{count} partitions for {size} members"
    );
    let sharing = size.div_ceil(count);
    let mut vacancies = vec![sharing; count];
    let quota = |rank: usize| count * sharing / size + usize::from(rank < count * sharing % size);
    let mut ranked: Vec<&mut Vec<u32>> = members.iter_mut().collect();
    ranked.sort_by_key(|own| Reverse(own.len()));
    for (rank, own) in ranked.iter_mut().enumerate() {
        own.retain(|partition| {
            vacancies
                .get(*partition as usize)
                .is_some_and(|left| *left > 0)
        });
        own.truncate(quota(rank));
        for partition in own.iter() {
            vacancies[*partition as usize] -= 1;
        }
    }
    let mut first = 0;
    for (rank, own) in ranked.into_iter().enumerate() {
        while vacancies.get(first as usize) == Some(&0) {
            first += 1;
        }
        for partition in first..partitions {
            if own.len() == quota(rank) {
                break;
            }
            let left = &mut vacancies[partition as usize];
            if *left > 0 && (sharing == 1 || !own.contains(&partition)) {
                *left -= 1;
                own.push(partition);
            }
        }
        own.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::dice::Dice;

    #[test]
    fn shared_partitions_are_covered_evenly_and_stay() {
        for seed in 0..200 {
            let mut dice = Dice::new(seed);
            let mut members = vec![Vec::new()];
            let mut partitions = 1;
            for _ in 0..40 {
                let before = members.clone();
                let change = dice.below(4);
                match change {
                    0 => partitions += dice.below(4),
                    1 if members.len() > 1 => {
                        drop(members.remove(dice.below(99) as usize % before.len()));
                    }
                    _ => members.push(Vec::new()),
                }
                spread(partitions, &mut members);
                let fewest = members.iter().map(Vec::len).min().unwrap();
                assert!(
                    fewest > 0 && members.iter().all(|own| own.len() <= fewest + 1),
                    "seed {seed}"
                );
                assert!(
                    members
                        .iter()
                        .all(|own| own.is_sorted_by(|left, right| left < right)),
                    "seed {seed}"
                );
                assert!(
                    (0..partitions).all(|one| members.iter().any(|own| own.contains(&one))),
                    "seed {seed}"
                );
                if change > 1 && members.len() <= partitions as usize {
                    let mut pairs = before.iter().zip(&members);
                    assert!(
                        pairs.all(|(old, new)| new.iter().all(|one| old.contains(one))),
                        "seed {seed}"
                    );
                }
            }
        }
    }
}
