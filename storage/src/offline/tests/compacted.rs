//! Damage in the tables of a compacted partition.

use super::*;

/// A lane of which partition 0 was compacted, out of tables that it shared with others.
fn fill_compacted(dir: &Path) {
    // The tables must stay as compaction leaves them: no rewrite of what is dead, no merge. So the
    // flushes write parts of the size that `shared_part` looks for.
    let config = LaneConfig {
        memtable_bytes: 192 << 10,
        rewrite_dead_percent: 100,
        merge_table_bytes_max: 1,
        ..config()
    };
    run_alone(async {
        let (lane, _) = Lane::open(dir, config).await.unwrap();
        let owner = Rc::new(Owner::default());
        lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
        let value = [7; 900];
        for nth in 0..BATCHES {
            let key = key(i32::try_from(nth).unwrap() % PARTITIONS);
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(&NewRecord {
                timestamp: 5,
                key: Some(&[u8::try_from(nth % 7).unwrap()]),
                value: Some(&value),
                headers: &[],
            });
            let bytes = builder.build();
            let base = lane.ends(key).unwrap_or_default().end;
            let one = BatchView::whole(&bytes).unwrap();
            while lane.append(key, LeaderEpoch(0), &one) == Err(AppendError::Full) {
                lane.writable().await;
            }
            while lane.ends(key).unwrap().durable_end <= base {
                owner.moved.notified().await;
            }
        }
        let policy = CleanPolicy {
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ppm: 0,
            delete_retention_ms: 0,
            removable_tombstones_end: Offset(i64::MAX),
        };
        let end = lane.ends(key(0)).unwrap().durable_end;
        assert!(lane.clean(key(0), policy, end, 1_000_000));
        while lane.cleaned_end(key(0)) == Some(Offset(0)) {
            yield_now().await;
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// The file and the middle of a part that was compacted away, or else of one that its partition
/// still has there, of a table that holds both; and the partition's offsets there.
fn shared_part(dir: &Path, replaced: bool) -> (PathBuf, u64, LostRange) {
    let (examined, _) = look(dir, Depth::Listing);
    let manifest = examined.manifest.unwrap();
    run_alone(async {
        for entry in &manifest.tables {
            let table = tables::open(dir, entry.id, &manifest, entry.file_bytes)
                .await
                .unwrap();
            if entry.replaced_parts.is_empty() {
                continue;
            }
            for (nth, part) in (0_u32..).zip(&table.footer.parts) {
                let picked = entry.replaced_parts.contains(&nth) == replaced;
                // Large enough that the block in its middle is its own.
                if picked && part.bytes > 3 * (4 << 10) {
                    let key = part.key;
                    let start = part.start;
                    let end = part.end;
                    let middle = part.position + part.bytes / 2;
                    return (
                        table.path().to_owned(),
                        middle,
                        LostRange { key, start, end },
                    );
                }
            }
        }
        panic!("no table holds a part that was compacted away");
    })
    .unwrap()
}

#[test]
fn what_was_compacted_away_is_neither_double_nor_needed() {
    // Proves that parts which compaction replaced are no second copy of their offsets, that damage
    // in one costs nothing, and that a repair of a table that holds such a part does not bring it
    // back.
    for replaced in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        fill_compacted(dir.path());
        let content = read_back(dir.path());
        let (examined, _) = look(dir.path(), Depth::Everything);
        assert_eq!(examined.findings, vec![]);
        let (path, middle, part) = shared_part(dir.path(), replaced);
        change(&path, |bytes| {
            bytes[usize::try_from(middle).unwrap()] ^= 4;
        });
        let (examined, _) = look(dir.path(), Depth::Everything);
        let [finding] = examined.findings.as_slice() else {
            panic!("{:?}", examined.findings);
        };
        assert_eq!(finding.file, path);
        let lost = finding.lost.clone();
        assert_eq!(lost.is_empty(), replaced);
        assert!(lost.iter().all(|lost| lost.key == part.key));
        assert!(
            lost.iter()
                .all(|lost| part.start <= lost.start && lost.end <= part.end)
        );
        run_alone(repair(examined)).unwrap().unwrap();
        let (after, _) = look(dir.path(), Depth::Everything);
        assert_eq!(after.findings, vec![]);
        assert_eq!(read_back(dir.path()), without(content, &lost));
    }
}

/// Files of tables with filters on keys.
fn filtered(dir: &Path) -> Vec<PathBuf> {
    let (examined, _) = look(dir, Depth::Listing);
    let manifest = examined.manifest.unwrap();
    run_alone(async {
        let mut found = Vec::new();
        for entry in &manifest.tables {
            let opened = tables::open(dir, entry.id, &manifest, entry.file_bytes).await;
            let table = opened.unwrap();
            if table
                .footer
                .parts
                .iter()
                .any(|part| !part.filters.is_empty())
            {
                found.push(table.path().to_owned());
            }
        }
        found
    })
    .unwrap()
}

#[test]
fn a_repaired_table_has_its_filters_again() {
    // Proves that a table which is rewritten around damage can be looked up in as before: what is
    // left of its parts with filters has filters.
    let dir = tempfile::tempdir().unwrap();
    fill_compacted(dir.path());
    let before = filtered(dir.path());
    assert!(!before.is_empty(), "compaction writes filters");
    // The last one is compaction's own; of those before it the part was compacted away.
    change(before.last().unwrap(), |bytes| bytes[10] ^= 1);
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings.len(), 1, "{:?}", examined.findings);
    run_alone(repair(examined)).unwrap().unwrap();
    let after = filtered(dir.path());
    assert_eq!(after.len(), before.len());
    assert_ne!(after, before, "it was rewritten");
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings, vec![]);
}
