//! Compares the answers that the tables keep with a recount.

use std::time::Duration;

use streambus_proto::ids::{Offset, TopicId};
use streambus_shards::now;

use super::*;
use crate::merge::tests::plan_over_all;
use crate::table::footer::{Footer, IndexEntry, KeyFilter, TablePart};
use crate::table::notes::Notes;

/// Lanes with more tables are not checked after each change, because that would take too long.
const CHECKED_TABLES_MAX: usize = 100;

fn key(index: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicId([1; 16]),
        index,
    }
}

/// A table with these parts of 100 bytes each, without a file.
fn table(id: u64, parts: &[i32]) -> Rc<Table> {
    let part = |(at, index): (u64, &i32)| TablePart {
        key: key(*index),
        start: Offset(0),
        end: Offset(1),
        position: at * 100,
        bytes: 100,
        max_timestamp: 0,
        index: vec![IndexEntry {
            offset: Offset(0),
            position: at * 100,
            max_timestamp: 0,
        }],
        filters: Vec::new(),
        segment_starts: None,
        epochs: Vec::new(),
        notes: Notes::default(),
    };
    let parts: Vec<_> = (0..).zip(parts).map(part).collect();
    Rc::new(Table::without_file(Footer {
        id,
        block_bytes: 4096,
        data_bytes: parts.len() as u64 * 100,
        block_crcs: Vec::new(),
        parts,
        run_list: None,
    }))
}

fn config() -> LaneConfig {
    LaneConfig {
        memtable_bytes: 200,
        hot_table_bytes: 90,
        merge_table_bytes_max: 3_000,
        gathered_table_bytes: 1_000,
        ..LaneConfig::default()
    }
}

fn manifest() -> Manifest {
    Manifest {
        next_table_id: 1 << 20,
        ..Manifest::new(1)
    }
}

/// The reference: the same answers, computed from all tables.
fn over_all(tables: &Tables) -> (Vec<u64>, Vec<u64>, Option<Merge>, u64) {
    let ids = |picked: &dyn Fn(&LiveTable) -> bool| {
        let picked = tables.iter().filter(|live| picked(live));
        picked.map(|live| live.table.id()).collect::<Vec<_>>()
    };
    let dead = ids(&|live| live.live_bytes == 0);
    let to_rewrite = ids(&|live| tables.is_to_be_rewritten(live));
    let readable = tables.iter().filter(|live| !live.unreadable);
    let readable = readable.filter(|live| !tables.awaits_an_index(live.table.id()));
    let facts: Vec<_> = readable.map(LiveTable::facts).collect();
    let merge = plan_over_all(&facts, tables.merges.rules(), u64::MAX);
    let bytes = tables.iter().map(|live| live.table.file_bytes).sum();
    (dead, to_rewrite, merge, bytes)
}

fn kept(tables: &Tables) -> (Vec<u64>, Vec<u64>, Option<Merge>, u64) {
    let to_rewrite = tables.to_rewrite().map(|live| live.table.id());
    (
        tables.dead().collect(),
        to_rewrite.collect(),
        tables.merge_due(u64::MAX),
        tables.file_bytes(),
    )
}

fn recount(tables: &Tables) {
    assert_eq!(kept(tables), over_all(tables));
    let waste: u64 = tables.iter().map(LiveTable::waste_bytes).sum();
    assert_eq!(tables.waste_bytes(), waste);
    assert_eq!(tables.wasteful().count(), tables.wasteful.len());
}

/// Compares both after each change of a small lane, in all tests.
pub(super) fn check(tables: &Tables) {
    if tables.len() <= CHECKED_TABLES_MAX {
        recount(tables);
    }
}

#[test]
fn a_flushed_table_reads_well_if_it_has_large_parts_and_few_keys() {
    for (case, count, bytes, keyed, merges, reads_well) in [
        ("bulk work", 64, 1 << 20, 8, 0, true),
        ("small parts", 1_025, 63 << 10, 0, 0, false),
        ("a small table", 15, 1 << 20, 0, 0, false),
        ("many keys", 64, 1 << 20, 9, 0, false),
        ("merged", 64, 1 << 20, 0, 1, false),
    ] {
        let mut table = table(1, &(0..count).collect::<Vec<_>>());
        for (at, part) in (0..).zip(&mut Rc::get_mut(&mut table).unwrap().footer.parts) {
            (part.position, part.bytes) = (at * bytes, bytes);
            part.filters.extend((at < keyed).then_some(KeyFilter {
                first_segment: 0,
                segments: 1,
                position: 0,
                bytes: 1,
                probes: 1,
            }));
        }
        let live = LiveTable::new(table, 1, merges);
        assert_eq!(live.facts().reads_well, reads_well, "{case}");
    }
}

#[test]
fn what_is_kept_is_what_a_recount_finds() {
    // Makes random changes. `check` compares after each.
    let mut chance = crate::wal::tests::Chance(7);
    let mut tables = Tables::new(&config(), &manifest());
    for id in 0..2_000 {
        let parts: Vec<i32> = (0..=chance.below(4) as i32).collect();
        let mut live = LiveTable::new(table(id, &parts), id, chance.below(3) as u32);
        for _ in 0..chance.below(parts.len() as u64 + 1) {
            live.count_in(100);
        }
        tables.insert(live);
        for _ in 0..3 {
            let at = id.saturating_sub(chance.below(60));
            let Some(live) = tables.get(at) else { continue };
            let parts = live.table.footer.parts.len();
            match chance.below(4) {
                0 if live.live_parts > 0 => tables.count_out(PartBytes {
                    table: at,
                    part: 0,
                    bytes: 100,
                }),
                1 if live.live_parts < parts => tables.count_in(PartBytes {
                    table: at,
                    part: 0,
                    bytes: 100,
                }),
                2 if chance.below(10) == 0 => tables.set_unreadable(at),
                _ => drop(tables.retire(at)),
            }
        }
        if tables.len() > 60 {
            let first = tables.iter().next().map(|live| live.table.id());
            tables.retire(first.unwrap());
        }
    }
    recount(&tables);
}

#[test]
fn a_step_among_20_000_tables_costs_no_walk() {
    // Proves that the answers for a step take much less time than iterating over all tables.
    // `cargo test -p streambus-storage 20_000 -- --nocapture` prints the times.
    let mut tables = Tables::new(&config(), &manifest());
    for id in 0..20_000 {
        let parts = if id % 2 == 0 { vec![0] } else { vec![0, 1, 2] };
        let mut live = LiveTable::new(table(id, &parts), id, (id % 5) as u32);
        for _ in &parts {
            live.count_in(100);
        }
        tables.insert(live);
    }
    let best = |ask: &dyn Fn() -> usize| {
        let time = |_| {
            let began = now();
            assert!(std::hint::black_box(ask()) > 0);
            began.elapsed()
        };
        (0..20).map(time).min().unwrap()
    };
    let walk = best(&|| over_all(&tables).3 as usize);
    let step = best(&|| kept(&tables).3 as usize);
    println!("20,000 tables: a walk takes {walk:?}, a step {step:?}");
    let floor = Duration::from_nanos(1);
    assert!(step.max(floor) * 20 < walk, "{step:?} beside {walk:?}");
}
