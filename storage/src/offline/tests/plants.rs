//! A table of kinds of damage, each with its finding and its remedy.

use super::*;

/// What is planted, and what must be found.
struct Plant {
    name: &'static str,
    damage: fn(&Path),
    remedy: fn(Remedy) -> bool,
    what: &'static str,
    /// Whether the damage lets it be known what is lost.
    lost_is_known: bool,
    /// How many batches may be lost at most.
    batches_lost_max: usize,
}

const PLANTS: [Plant; 8] = [
    Plant {
        name: "a flipped bit in a table",
        damage: |dir| change(&tables(dir)[0], |bytes| bytes[5_000] ^= 1),
        remedy: |remedy| matches!(remedy, Remedy::RewriteTable { .. }),
        what: "checksum",
        lost_is_known: true,
        batches_lost_max: 12,
    },
    Plant {
        name: "a sound block in another's place",
        damage: |dir| {
            change(&tables(dir)[0], |bytes| {
                let block = bytes[..4_096].to_vec();
                bytes[8_192..12_288].copy_from_slice(&block);
            });
        },
        remedy: |remedy| matches!(remedy, Remedy::RewriteTable { .. }),
        what: "checksum",
        lost_is_known: true,
        batches_lost_max: 12,
    },
    Plant {
        name: "a table that ends early",
        damage: |dir| change(&tables(dir)[0], |bytes| bytes.truncate(9_000)),
        remedy: |remedy| matches!(remedy, Remedy::DropTable { .. }),
        what: "the wrong size",
        lost_is_known: true,
        batches_lost_max: 160,
    },
    Plant {
        name: "a damaged footer",
        damage: |dir| {
            change(&tables(dir)[0], |bytes| {
                let at = bytes.len() - 8_000;
                bytes[at..].fill(0);
            });
        },
        remedy: |remedy| matches!(remedy, Remedy::DropTable { .. }),
        what: "trailer",
        lost_is_known: true,
        batches_lost_max: 160,
    },
    Plant {
        name: "a missing table",
        damage: |dir| fs::remove_file(&tables(dir)[0]).unwrap(),
        remedy: |remedy| matches!(remedy, Remedy::DropTable { .. }),
        what: "missing",
        lost_is_known: true,
        batches_lost_max: 160,
    },
    Plant {
        name: "a flipped bit in the WAL's middle",
        damage: |dir| {
            let (path, position) = middle_commit(dir);
            let at = usize::try_from(position).unwrap() + 200;
            change(&path, |bytes| bytes[at] ^= 1);
        },
        remedy: |remedy| matches!(remedy, Remedy::CutWal { .. }),
        what: "a synced commit does not match its checksum",
        // All but the damaged commit itself, whose records can't be believed.
        lost_is_known: false,
        batches_lost_max: 40,
    },
    Plant {
        name: "a flipped bit in the manifest",
        damage: |dir| change(&dir.join("MANIFEST"), |bytes| bytes[40] ^= 1),
        remedy: |remedy| remedy == Remedy::EmptyLane,
        what: "the manifest is not valid",
        lost_is_known: false,
        batches_lost_max: usize::MAX,
    },
    Plant {
        name: "a table that nobody knows",
        damage: |dir| {
            let stranger = dir.join("table-00000000000000ff.tbl");
            fs::copy(&tables(dir)[0], stranger).unwrap();
        },
        remedy: |remedy| remedy == Remedy::Quarantine,
        what: "does not know this table",
        lost_is_known: true,
        batches_lost_max: 0,
    },
];

#[test]
fn planted_damage_is_found_and_mended() {
    // Proves for each kind of damage: it is found, it is named, a repair drops what it said and
    // nothing else, the lane opens after it, is sound, and what was replaced lies in quarantine.
    for plant in PLANTS {
        let name = plant.name;
        let dir = tempfile::tempdir().unwrap();
        let content = fill(dir.path());
        (plant.damage)(dir.path());
        let (examined, _) = look(dir.path(), Depth::Everything);
        let [finding] = examined.findings.as_slice() else {
            panic!("{name}: {:?}", examined.findings);
        };
        assert!((plant.remedy)(finding.remedy), "{name}: {finding:?}");
        assert!(finding.what.contains(plant.what), "{name}: {finding:?}");
        assert_eq!(examined.totals.torn_bytes, 0, "{name}: no crash tore it");
        let lost = finding.lost.clone();
        let left = run_alone(repair(examined)).unwrap().unwrap();
        assert_eq!(left, vec![], "{name}");
        let (after, _) = look(dir.path(), Depth::Everything);
        assert_eq!(after.findings, vec![], "{name}");
        let found = read_back(dir.path());
        let missing: Vec<_> = content
            .keys()
            .filter(|at| !found.contains_key(at))
            .collect();
        for (at, bytes) in &found {
            assert_eq!(content.get(at), Some(bytes), "{name}: {at:?} changed");
        }
        assert!(
            missing.len() <= plant.batches_lost_max,
            "{name}: {} batches are lost",
            missing.len()
        );
        let reported = |(key, base): &(PartitionKey, Offset)| {
            lost.iter()
                .any(|lost| lost.key == *key && (lost.start..lost.end).contains(base))
        };
        if plant.lost_is_known {
            let expected: Vec<_> = content.keys().filter(|at| reported(at)).collect();
            assert_eq!(
                missing, expected,
                "{name}: what is lost is what was reported"
            );
        }
        let aside = fs::read_dir(dir.path().join("quarantine")).map_or(0, Iterator::count);
        assert!(
            aside > 0 || name == "a missing table",
            "{name}: nothing was set aside"
        );
    }
}
