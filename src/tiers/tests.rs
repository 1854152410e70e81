use std::collections::BTreeMap;

use streambus_metadata::derived::{assert_golden_lines, golden_line};
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::records::{AbortedTransaction, BatchBuilder, BatchView, Codec, NewRecord};
use streambus_shards::sim::mutated;

use crate::manifest::PAGE_ENTRIES;
use crate::*;

const ID: FileId = FileId {
    generation: 3,
    random: 0xabc,
};

fn batch(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_place(
        Offset(offset),
        LeaderEpoch(i32::try_from(offset / 4).unwrap()),
    );
    builder.set_producer(ProducerId(5), ProducerEpoch(0), 0);
    builder.set_transactional();
    builder.push(&NewRecord {
        timestamp: 100 + offset,
        value: Some(b"v"),
        ..NewRecord::default()
    });
    builder.build()
}

/// Adds an object of three batches in two blocks. Returns it, and the new pages.
fn upload(manifest: &mut Manifest) -> Vec<(Entry, Vec<u8>)> {
    let start = manifest.end;
    let mut object = ObjectWriter::new(start, manifest.open.clone(), 150, 0);
    for offset in start.0..start.0 + 3 {
        object
            .push(&BatchView::whole(&batch(offset)).unwrap())
            .unwrap();
    }
    let [first_offset, last_offset, last_stable_offset] = [1, 9, 10].map(Offset);
    let aborted = AbortedTransaction {
        producer_id: ProducerId(5),
        first_offset,
        last_offset,
        last_stable_offset,
    };
    manifest.pass(&object);
    let file = object.finish(ID, vec![aborted], 0);
    let pages = manifest.push(file.0, || ID);
    [vec![file], pages].concat()
}

fn sample() -> (Manifest, (Entry, Vec<u8>)) {
    let settings = [("retention.ms".to_owned(), "-1".to_owned())].into();
    let topic = TopicFacts {
        name: "ticks".to_owned(),
        partitions: 2,
        settings,
    };
    let mut manifest = Manifest {
        id: ID,
        topic,
        producers: vec![7],
        ..Manifest::default()
    };
    upload(&mut manifest);
    let object = upload(&mut manifest).remove(0);
    manifest.start_at(Offset(1));
    (manifest, object)
}

fn within(file: &[u8], extent: Extent) -> &[u8] {
    &file[usize::try_from(extent.position).unwrap()..][..extent.bytes as usize]
}

#[test]
fn the_files_keep_their_golden_bytes_and_are_read_back() {
    let (manifest, (object, bytes)) = sample();
    let (page, page_bytes) = Entry::page(ID, &manifest.entries);
    assert_eq!(
        Manifest::decode(ID, &manifest.encode()).as_ref(),
        Some(&manifest)
    );
    assert_eq!(
        Manifest::decode(FileId::default(), &manifest.encode()),
        None
    );
    assert_eq!(
        page.decode_page(&page_bytes).as_ref(),
        Some(&manifest.entries)
    );
    let index = ObjectIndex::decode(&object, within(&bytes, object.contents)).unwrap();
    let blocks = index.blocks.iter().map(|it| {
        (
            it.end.0,
            it.max_timestamp,
            it.extent.matches(within(&bytes, it.extent)),
        )
    });
    assert_eq!(blocks.collect::<Vec<_>>(), [(5, 104, true), (6, 105, true)]);
    assert_eq!(
        (index.open.first_offset(), manifest.head().last_epoch),
        (Some(Offset(0)), Some(LeaderEpoch(1)))
    );
    let files = [
        ("Manifest", manifest.encode()),
        ("Page", page_bytes),
        ("Object", bytes),
    ];
    assert_golden_lines(
        files.map(|(name, bytes)| golden_line(&name, &bytes)),
        include_str!("golden.txt"),
    );
}

#[test]
fn an_object_takes_no_damaged_or_repeated_batch() {
    let mut object = ObjectWriter::new(Offset(0), OpenTransactions::default(), 150, 0);
    let mut damaged = batch(1);
    *damaged.last_mut().unwrap() ^= 1;
    let taken = [batch(0), batch(0), damaged, batch(7)]
        .map(|it| object.push(&BatchView::whole(&it).unwrap()).is_ok());
    assert_eq!(taken, [true, false, false, true]);
}

#[test]
fn a_manifest_stays_small_and_its_pages_list_each_object() {
    let mut manifest = Manifest::default();
    let mut pages = BTreeMap::new();
    for _ in 0..5_000 {
        pages.extend(
            upload(&mut manifest)
                .into_iter()
                .skip(1)
                .map(|(page, bytes)| ((page.level, page.end), bytes)),
        );
        assert!(manifest.entries.len() <= 2 * PAGE_ENTRIES && !manifest.entries[0].is_page());
    }
    let mut left = manifest.entries.clone();
    let mut end = manifest.end;
    let mut bytes = 0;
    while let Some(last) = left.pop() {
        assert_eq!((last.end, last.max_timestamp), (end, 99 + end.0));
        if let Some(page) = pages.remove(&(last.level, last.end)) {
            left.extend(last.decode_page(&page).unwrap());
        } else {
            (end, bytes) = (last.start, bytes + last.bytes);
        }
    }
    assert_eq!(
        (end, bytes, pages.len()),
        (Offset(0), manifest.head().bytes, 0)
    );
}

#[test]
fn a_name_says_what_its_file_is() {
    let folder = PartitionFolder {
        topic: TopicFolder::new("../a", TopicId([1; 16]), 8),
        index: 2,
    };
    let name = folder.file(&sample().1.0);
    assert_eq!(
        name,
        "_2e_2e_2fa/data/AQEBAQEBAQEBAQEBAQEBAQ.8/2/00000000000000000006-000000000003-0000000000000abc"
    );
    let unfinished = format!("{}/.{ID}.0f.unfinished", folder.folders()[0]);
    for (name, end, is_unfinished) in [
        (&name, Some(Offset(6)), false),
        (&folder.manifest(ID), None, false),
        (&unfinished, None, true),
    ] {
        assert_eq!(
            ListedFile::parse(name),
            Some(ListedFile {
                folder: folder.clone(),
                id: ID,
                end,
                is_unfinished
            })
        );
    }
    assert_eq!(ListedFile::parse(&format!("{name}.copy")), None);
}

#[test]
fn no_bytes_make_a_decoder_panic() {
    let (manifest, (object, bytes)) = sample();
    let (page, page_bytes) = Entry::page(ID, &manifest.entries);
    let name = PartitionFolder {
        topic: TopicFolder::new("a", TopicId([1; 16]), 8),
        index: 2,
    }
    .file(&page);
    mutated(
        &[
            manifest.encode(),
            page_bytes,
            within(&bytes, object.contents).to_vec(),
            name.into(),
        ],
        |bytes| {
            ListedFile::parse(&String::from_utf8_lossy(bytes));
            assert!(
                page.decode_page(bytes)
                    .is_none_or(|entries| entries.iter().all(|it| !it.is_page()))
            );
            assert!(ObjectIndex::decode(&object, bytes).is_none_or(|index| {
                index
                    .blocks
                    .iter()
                    .all(|it| it.extent.range().end <= object.bytes)
            }));
            bytes.truncate(bytes.len().saturating_sub(4));
            bytes.extend(crc32fast::hash(bytes).to_le_bytes());
            if let Some(found) = Manifest::decode(ID, bytes) {
                assert_eq!(
                    Manifest::decode(ID, &found.encode()).map(|it| it.head()),
                    Some(found.head())
                );
            }
        },
    );
}
