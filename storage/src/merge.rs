//! Decides which tables to merge next.
//!
//! Tables are grouped into tiers. The tier of a table is the number of merges that its batches went
//! through, or a higher one if the table is large. When a tier has `fan_in` tables, the oldest ones
//! are merged into one. So each byte is written once for each tier, and partitions with many small
//! parts get few large ones.
//!
//! A merge writes a partition with enough data into its own table. Such tables are not merged with
//! others, because the partition is already contiguous there. When a partition has many of them,
//! they are gathered into one large table, so each byte is written once more. This limits the
//! number of tables. Partitions with less data than two large tables are not gathered, because
//! retention may delete them soon.
//!
//! Most tables of bulk work read well as they are, so their merges only save memory. The oldest
//! ones are spared, as far as a budget of memory allows. When retention deletes those, later ones
//! take their place. So a budget for half of the history saves half of the merges.
//!
//! From cluster version 6 on, adopted tables that are needed as a whole are not merged at all. Only
//! their indexes are, in the order of [`IndexQueue`].

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::partition::PartitionKey;

/// Tables that were merged this often are not merged again. With 8 tables in each merge, such a
/// table has the data of 4,096 flushes. The limit also ends merges that do not reduce the number of
/// tables.
pub(crate) const MERGES_MAX: u32 = 4;

/// The most merges of one tier that may wait while commits use the disk: 8 GiB by default.
const BACKLOG_MAX: usize = 16;
/// The memory for one partition of a table: its part, an entry of its index, and its range.
pub(crate) const PART_MEMORY_BYTES: usize = 256;

/// The most tables of a merged index. Each of its parts has a bit for each.
pub(crate) const INDEX_MEMBERS_MAX: usize = 64;

/// The facts about a table that decide its merges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TableFacts {
    pub(crate) id: u64,
    /// Orders tables by age.
    pub(crate) sequence_end: u64,
    /// The bytes that are still needed. A merge would write them.
    pub(crate) live_bytes: u64,
    /// The number of partitions that still need the table.
    pub(crate) live_parts: usize,
    /// How often its batches were merged since they were flushed, as far as known.
    pub(crate) merges: u32,
    /// The partition, if the table was written for only one.
    pub(crate) sole: Option<PartitionKey>,
    /// Whether readers would gain little from its merge.
    pub(crate) reads_well: bool,
}

/// The settings for merges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MergeRules {
    /// How many tables are merged into one.
    pub(crate) fan_in: usize,
    /// The size of a flush. Tables of about this size belong to the lowest tier.
    pub(crate) flush_bytes: u64,
    /// A table with only one partition and this many bytes is not merged with others.
    pub(crate) own_table_bytes: u64,
    /// A table with this many bytes is not merged again.
    pub(crate) table_bytes_max: u64,
    /// The tables of one partition are gathered into tables of this size.
    pub(crate) gathered_bytes: u64,
    /// The oldest tables that read well are not merged while they have at most this many parts.
    pub(crate) spared_parts: usize,
}

/// The tables to merge, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Merge {
    pub(crate) tables: Vec<u64>,
    /// The bytes that the merge will write, without footers.
    pub(crate) bytes: u64,
    /// The lowest tier that the new tables may belong to.
    pub(crate) merges: u32,
}

/// The place of a table in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// It is not merged.
    Settled,
    /// It belongs to the lowest tier, unless it is spared.
    Sparable,
    Tier(u32),
    /// It has only this partition, and may be gathered.
    Own(PartitionKey),
}

/// The tables that may be merged, in their order.
#[derive(Debug)]
pub(crate) struct MergeQueue {
    rules: MergeRules,
    /// The needed bytes of tables, by tier, and then by age and id. No tier is empty.
    tiers: BTreeMap<u32, BTreeMap<(u64, u64), u64>>,
    /// The needed bytes and parts of the tables that may be spared, by age and id.
    sparable: BTreeMap<(u64, u64), (u64, usize)>,
    /// The sum of those parts.
    sparable_parts: usize,
    /// The bytes of the tables that may be gathered, by partition. None is 0.
    own: BTreeMap<PartitionKey, u64>,
    /// The partitions with enough data to be gathered.
    due: BTreeSet<PartitionKey>,
}

impl MergeQueue {
    pub(crate) fn new(rules: MergeRules) -> MergeQueue {
        assert!(rules.fan_in >= 2, "a merge of fewer than two tables");
        MergeQueue {
            rules,
            tiers: BTreeMap::new(),
            sparable: BTreeMap::new(),
            sparable_parts: 0,
            own: BTreeMap::new(),
            due: BTreeSet::new(),
        }
    }

    #[cfg(test)]
    pub(crate) fn rules(&self) -> MergeRules {
        self.rules
    }

    pub(crate) fn insert(&mut self, table: &TableFacts) {
        match place(table, self.rules) {
            Place::Settled => {}
            Place::Sparable => {
                let needed = (table.live_bytes, table.live_parts);
                let before = self.sparable.insert((table.sequence_end, table.id), needed);
                assert!(before.is_none(), "table {} is queued twice", table.id);
                self.sparable_parts += table.live_parts;
            }
            Place::Tier(tier) => {
                let members = self.tiers.entry(tier).or_default();
                let before = members.insert((table.sequence_end, table.id), table.live_bytes);
                assert!(before.is_none(), "table {} is queued twice", table.id);
            }
            Place::Own(key) => {
                let bytes = self.own.entry(key).or_default();
                *bytes += table.live_bytes;
                if *bytes >= 2 * self.rules.gathered_bytes {
                    self.due.insert(key);
                }
            }
        }
    }

    /// Removes a table that was inserted with the same facts.
    pub(crate) fn remove(&mut self, table: &TableFacts) {
        match place(table, self.rules) {
            Place::Settled => {}
            Place::Sparable => {
                let needed = self.sparable.remove(&(table.sequence_end, table.id));
                let is_same = needed == Some((table.live_bytes, table.live_parts));
                assert!(is_same, "another table is queued");
                self.sparable_parts -= table.live_parts;
            }
            Place::Tier(tier) => {
                let members = self.tiers.get_mut(&tier).expect("a queued table's tier");
                let bytes = members.remove(&(table.sequence_end, table.id));
                assert!(bytes == Some(table.live_bytes), "another table is queued");
                if members.is_empty() {
                    self.tiers.remove(&tier);
                }
            }
            Place::Own(key) => {
                let bytes = self.own.get_mut(&key).expect("a queued table's partition");
                assert!(*bytes >= table.live_bytes, "more taken out than is queued");
                *bytes -= table.live_bytes;
                if *bytes < 2 * self.rules.gathered_bytes {
                    self.due.remove(&key);
                }
                if *bytes == 0 {
                    self.own.remove(&key);
                }
            }
        }
    }

    /// The next merge. `None` if no merge is due, or if it would write more than `budget` bytes.
    ///
    /// The lowest tier comes first, because its merges combine the most parts for the fewest bytes.
    /// If the budget is too small for it, nothing is merged until the budget has grown.
    pub(crate) fn plan(&self, budget: u64) -> Option<Merge> {
        let fan_in = self.rules.fan_in;
        let oldest = |tier| {
            let members = self.tiers.get(&tier).into_iter().flatten().take(fan_in);
            let mut oldest: Vec<_> = members.map(|(age, bytes)| (*age, *bytes)).collect();
            if tier == 0 {
                oldest.extend(self.unspared());
                oldest.sort_unstable();
                oldest.truncate(fan_in);
            }
            (oldest.len() == fan_in).then_some((tier, oldest))
        };
        let higher = self.tiers.range(1..).map(|(tier, _)| *tier);
        let (tier, chosen) = [0].into_iter().chain(higher).find_map(oldest)?;
        let bytes = chosen.iter().map(|(_, bytes)| bytes).sum();
        (bytes <= budget).then(|| Merge {
            tables: chosen.iter().map(|((_, id), _)| *id).collect(),
            bytes,
            merges: tier + 1,
        })
    }

    /// The age, id and bytes of the tables that the budget does not spare, newest first.
    fn unspared(&self) -> impl Iterator<Item = ((u64, u64), u64)> {
        let mut left = self.sparable_parts;
        let newest = self.sparable.iter().rev();
        newest.map_while(move |(age, (bytes, parts))| {
            let is_beyond = left > self.rules.spared_parts;
            left -= parts;
            is_beyond.then_some((*age, *bytes))
        })
    }

    /// Whether a tier has more merges due than may wait.
    pub(crate) fn is_behind(&self) -> bool {
        let tables_max = BACKLOG_MAX * self.rules.fan_in;
        let lowest = self.tiers.get(&0).map_or(0, BTreeMap::len);
        self.tiers.values().any(|tier| tier.len() > tables_max)
            || self.unspared().nth(tables_max - lowest).is_some()
    }

    /// A partition whose tables should be gathered.
    pub(crate) fn gathering_due(&self) -> Option<PartitionKey> {
        self.due.first().copied()
    }

    /// Skips the partition until it gets another table.
    pub(crate) fn nothing_to_gather(&mut self, key: PartitionKey) {
        self.due.remove(&key);
    }
}

/// The tables whose indexes may be merged.
///
/// Half of the budget spares the oldest ones, which retention deletes next. The other half lets
/// newer ones wait for each other, because an index of more tables saves more memory.
#[derive(Debug)]
pub(crate) struct IndexQueue {
    rules: MergeRules,
    /// The number of parts of each table, by id.
    tables: BTreeMap<u64, usize>,
    /// The sum of those parts.
    parts: usize,
}

impl IndexQueue {
    pub(crate) fn new(rules: MergeRules) -> IndexQueue {
        IndexQueue {
            rules,
            tables: BTreeMap::new(),
            parts: 0,
        }
    }

    pub(crate) fn insert(&mut self, id: u64, parts: usize) {
        let before = self.tables.insert(id, parts);
        assert!(before.is_none(), "table {id} is queued twice");
        self.parts += parts;
    }

    /// Returns whether the table was queued.
    pub(crate) fn remove(&mut self, id: u64) -> bool {
        let parts = self.tables.remove(&id);
        self.parts -= parts.unwrap_or(0);
        parts.is_some()
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.tables.contains_key(&id)
    }

    /// The members of the next merged index, oldest first, among the tables that `is_free` selects.
    pub(crate) fn plan(&self, is_free: impl Fn(u64) -> bool) -> Option<Vec<u64>> {
        let half = self.rules.spared_parts / 2;
        let members_max = self.rules.fan_in.pow(2).min(INDEX_MEMBERS_MAX);
        let mut left = self.parts;
        let unspared = self.tables.iter().rev().take_while(|(_, parts)| {
            let is_beyond = left > half;
            left -= **parts;
            is_beyond
        });
        let free = unspared.filter(|(id, _)| is_free(**id));
        let chosen: Vec<_> = free.take(members_max).collect();
        let parts: usize = chosen.iter().map(|(_, parts)| **parts).sum();
        let is_full = parts >= half && chosen.len() >= self.rules.fan_in;
        (is_full || chosen.len() == members_max)
            .then(|| chosen.iter().rev().map(|(id, _)| **id).collect())
    }
}

/// How many bytes merges may write now: `percent` of the flushed bytes, plus `burst`, minus the
/// bytes that were already merged. This keeps the write amplification of merges below `percent` /
/// 100.
pub(crate) fn budget(flushed_bytes: u64, merged_bytes: u64, percent: u64, burst: u64) -> u64 {
    let earned = (flushed_bytes / 100).saturating_mul(percent);
    earned.saturating_add(burst).saturating_sub(merged_bytes)
}

fn place(table: &TableFacts, rules: MergeRules) -> Place {
    // A table that is no longer needed is deleted, not merged.
    if table.live_bytes == 0 || table.merges >= MERGES_MAX {
        return Place::Settled;
    }
    if table.live_parts == 1 && table.live_bytes >= rules.own_table_bytes {
        let small = table.live_bytes < rules.gathered_bytes;
        return match table.sole {
            Some(key) if small => Place::Own(key),
            _ => Place::Settled,
        };
    }
    if table.live_bytes >= rules.table_bytes_max {
        return Place::Settled;
    }
    match tier(table, rules) {
        0 if table.reads_well => Place::Sparable,
        tier => Place::Tier(tier),
    }
}

/// Uses both the size and the number of merges. The number may be unknown after a restart, and a
/// table may be small after many merges.
fn tier(table: &TableFacts, rules: MergeRules) -> u32 {
    let mut by_size = 0;
    let mut least = (rules.flush_bytes.max(1) / 2).saturating_mul(rules.fan_in as u64);
    while least > 0 && table.live_bytes >= least {
        by_size += 1;
        least = least.saturating_mul(rules.fan_in as u64);
    }
    by_size.max(table.merges)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use streambus_proto::ids::TopicId;

    const RULES: MergeRules = MergeRules {
        fan_in: 4,
        flush_bytes: 100,
        own_table_bytes: 80,
        table_bytes_max: 3_000,
        gathered_bytes: 1_000,
        spared_parts: 30,
    };

    fn plan(tables: &[TableFacts], rules: MergeRules, budget: u64) -> Option<Merge> {
        let mut queue = MergeQueue::new(rules);
        for table in tables {
            queue.insert(table);
        }
        queue.plan(budget)
    }

    /// The reference: the same result from a list of all tables.
    pub(crate) fn plan_over_all(
        tables: &[TableFacts],
        rules: MergeRules,
        budget: u64,
    ) -> Option<Merge> {
        let tier_of = |table: &TableFacts| match place(table, rules) {
            Place::Tier(tier) => Some(tier),
            Place::Sparable => Some(0),
            Place::Settled | Place::Own(_) => None,
        };
        let mut open: Vec<_> = tables.iter().collect();
        open.sort_unstable_by_key(|table| (tier_of(table), table.sequence_end, table.id));
        let mut parts = 0;
        open.retain(|table| match place(table, rules) {
            Place::Sparable => {
                parts += table.live_parts;
                parts > rules.spared_parts
            }
            _ => tier_of(table).is_some(),
        });
        let mut tiers = open.chunk_by(|one, other| tier_of(one) == tier_of(other));
        let due = tiers.find(|members| members.len() >= rules.fan_in)?;
        let chosen = due.get(..rules.fan_in)?;
        let bytes = chosen.iter().map(|table| table.live_bytes).sum();
        (bytes <= budget).then(|| Merge {
            tables: chosen.iter().map(|table| table.id).collect(),
            bytes,
            merges: tier_of(chosen[0]).unwrap_or(0) + 1,
        })
    }

    fn table(id: u64, live_bytes: u64, merges: u32) -> TableFacts {
        TableFacts {
            id,
            sequence_end: id,
            live_bytes,
            live_parts: 10,
            merges,
            sole: None,
            reads_well: false,
        }
    }

    fn sparable(id: u64) -> TableFacts {
        TableFacts {
            reads_well: true,
            ..table(id, 90, 0)
        }
    }

    #[test]
    fn the_oldest_sparable_tables_are_spared() {
        // Three tables fit the budget. A backlog counts only the others.
        let cases: [(u64, Option<&[u64]>, bool); 4] = [
            (6, None, false),
            (7, Some(&[4, 5, 6, 7]), false),
            (67, Some(&[4, 5, 6, 7]), false),
            (68, Some(&[4, 5, 6, 7]), true),
        ];
        for (count, expected, is_behind) in cases {
            let mut queue = MergeQueue::new(RULES);
            (1..=count).for_each(|id| queue.insert(&sparable(id)));
            let planned = queue.plan(u64::MAX).map(|merge| merge.tables);
            assert_eq!(planned.as_deref(), expected, "{count}");
            assert_eq!(queue.is_behind(), is_behind, "{count}");
        }
        // The others are merged in their order with the rest of the tier, so that ranges join.
        let mixed = (1..10).map(|id| TableFacts {
            reads_well: id % 4 != 1,
            ..sparable(id)
        });
        let planned = plan(&mixed.collect::<Vec<_>>(), RULES, u64::MAX);
        assert_eq!(planned.unwrap().tables, [1, 5, 6, 7]);
    }

    #[test]
    fn a_budget_for_half_of_the_history_saves_half_of_the_merges() {
        let rules = MergeRules {
            spared_parts: 1_000,
            ..RULES
        };
        let mut tables = Vec::new();
        let mut merged = 0;
        for id in 0..2_000 {
            tables.push(sparable(id));
            tables.retain(|table| table.id + 200 > id);
            let merge = plan(&tables, rules, u64::MAX);
            assert_eq!(merge, plan_over_all(&tables, rules, u64::MAX));
            let gone = merge.map_or(Vec::new(), |merge| merge.tables);
            merged += gone.len();
            tables.retain(|table| !gone.contains(&table.id));
            assert!(tables.len() < 100 + rules.fan_in);
        }
        assert!((900..=1_000).contains(&merged), "{merged}");
    }

    #[test]
    fn indexes_are_merged_beyond_half_of_the_budget() {
        // The budget in parts, the number of tables of ten parts, and the ids of the members.
        let cases = [
            (0, 3, None),
            (0, 4, Some(1..=4)),
            (0, 30, Some(15..=30)),
            (120, 11, None),
            (120, 12, Some(7..=12)),
            (1_000, 65, None),
            (1_000, 66, Some(51..=66)),
        ];
        for (spared_parts, count, expected) in cases {
            let mut queue = IndexQueue::new(MergeRules {
                spared_parts,
                ..RULES
            });
            (1..=count).for_each(|id| queue.insert(id, 10));
            let expected: Option<Vec<u64>> = expected.map(Iterator::collect);
            assert_eq!(queue.plan(|_| true), expected, "{spared_parts}, {count}");
            assert_eq!(queue.plan(|id| id > count - 3), None);
        }
    }

    #[test]
    fn a_full_tier_is_merged_oldest_first() {
        // Proves which tables are merged, for tiers by size and by number of merges, and when none
        // are.
        type Case = (&'static str, Vec<TableFacts>, Option<&'static [u64]>);
        let cases: [Case; 8] = [
            ("nothing", vec![], None),
            (
                "too few",
                vec![table(1, 90, 0), table(2, 90, 0), table(3, 90, 0)],
                None,
            ),
            (
                "oldest of five",
                (1..6).rev().map(|id| table(id, 90, 0)).collect(),
                Some(&[1, 2, 3, 4]),
            ),
            (
                "larger ones are of the next tier",
                vec![
                    table(1, 400, 0),
                    table(2, 90, 0),
                    table(3, 90, 0),
                    table(4, 90, 0),
                ],
                None,
            ),
            (
                "what was merged is not merged with what was flushed",
                vec![
                    table(1, 10, 1),
                    table(2, 90, 0),
                    table(3, 90, 0),
                    table(4, 90, 0),
                ],
                None,
            ),
            (
                "the second tier by size and by history",
                vec![
                    table(1, 400, 0),
                    table(2, 10, 1),
                    table(3, 300, 0),
                    table(4, 10, 1),
                ],
                Some(&[1, 2, 3, 4]),
            ),
            (
                "what is large enough is left alone",
                (1..9).map(|id| table(id, 3_000, 0)).collect(),
                None,
            ),
            (
                "what is dead is left alone",
                (1..9).map(|id| table(id, 0, 0)).collect(),
                None,
            ),
        ];
        for (name, tables, expected) in cases {
            let planned = plan(&tables, RULES, u64::MAX).map(|merge| merge.tables);
            assert_eq!(planned.as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn a_partitions_own_table_is_left_alone() {
        // Proves that a table of one partition is merged only while it is small.
        let own = |id, live_bytes| TableFacts {
            live_parts: 1,
            ..table(id, live_bytes, 0)
        };
        let large: Vec<_> = (1..9).map(|id| own(id, 80)).collect();
        assert_eq!(plan(&large, RULES, u64::MAX), None);
        let small: Vec<_> = (1..9).map(|id| own(id, 79)).collect();
        assert!(plan(&small, RULES, u64::MAX).is_some());
    }

    #[test]
    fn nothing_is_merged_beyond_the_budget() {
        // Proves that a merge waits for its budget, and that merges write no more than their share
        // over many flushes.
        let tables: Vec<_> = (1..5).map(|id| table(id, 90, 0)).collect();
        assert_eq!(plan(&tables, RULES, 359), None);
        assert_eq!(
            plan(&tables, RULES, 360).map(|merge| merge.bytes),
            Some(360)
        );
        let percent = 150;
        let burst = 400;
        let mut tables = Vec::new();
        let mut flushed = 0;
        let mut merged = 0;
        for id in 0..4_000 {
            tables.push(table(id, 100, 0));
            flushed += 100;
            while let Some(merge) = plan(&tables, RULES, budget(flushed, merged, percent, burst)) {
                tables.retain(|table| !merge.tables.contains(&table.id));
                merged += merge.bytes;
                tables.push(table(
                    *merge.tables.last().unwrap(),
                    merge.bytes,
                    merge.merges,
                ));
            }
        }
        assert!(merged <= flushed * 3 / 2 + burst, "{merged} of {flushed}");
        assert!(merged >= flushed, "{merged} of {flushed}: every byte once");
        let open = tables
            .iter()
            .filter(|table| place(table, RULES) != Place::Settled);
        assert!(open.count() < 1_000, "the lowest tier does not pile up");
        let lowest = tables.iter().filter(|one| tier(one, RULES) == 0).count();
        assert!(lowest < 4, "{lowest} tables of the lowest tier");
    }

    #[test]
    fn merging_comes_to_an_end() {
        // Proves that merges end when nothing is flushed, even if they never reduce the number of
        // tables, because a table is merged at most `MERGES_MAX` times.
        let mut tables: Vec<_> = (0..64).map(|id| table(id, 90, 0)).collect();
        let mut rounds = 0;
        while let Some(merge) = plan(&tables, RULES, u64::MAX) {
            rounds += 1;
            assert!(rounds <= 64 / 4 * MERGES_MAX, "merging does not end");
            for known in &mut tables {
                if merge.tables.contains(&known.id) {
                    known.merges = merge.merges;
                }
            }
        }
        assert_eq!(rounds, 64 / 4 * MERGES_MAX);
    }

    #[test]
    fn own_tables_are_gathered_when_there_are_two_large_ones_worth() {
        // Proves when a partition is gathered, that large and gathered tables do not count, and
        // that it is no longer due after tables are deleted, or if it has no adjacent ones.
        let key = |index| PartitionKey {
            topic: TopicId([1; 16]),
            index,
        };
        let own = |id, live_bytes, merges| TableFacts {
            live_parts: 1,
            sole: Some(key(i32::try_from(id % 2).unwrap())),
            ..table(id, live_bytes, merges)
        };
        let mut queue = MergeQueue::new(RULES);
        queue.insert(&own(1, 1_000, 0));
        queue.insert(&own(3, 999, MERGES_MAX));
        queue.insert(&own(5, 79, 0));
        for id in (7..45).step_by(2) {
            queue.insert(&own(id, 100, 0));
            queue.insert(&own(id + 1, 90, 0));
        }
        assert_eq!(queue.gathering_due(), None);
        queue.insert(&own(45, 100, 0));
        assert_eq!(queue.gathering_due(), Some(key(1)));
        queue.remove(&own(7, 100, 0));
        assert_eq!(queue.gathering_due(), None);
        queue.insert(&own(47, 100, 0));
        queue.nothing_to_gather(key(1));
        assert_eq!(queue.gathering_due(), None);
        queue.insert(&own(49, 100, 0));
        assert_eq!(queue.gathering_due(), Some(key(1)));
    }
}
