//! Tests the format of merged indexes.

use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use super::*;
use crate::table::adopted::RunList;
use crate::table::footer::{IndexEntry, RunListPlace, TablePart};
use crate::table::notes::Notes;

const NONCE: Nonce = Nonce(0x0123_4567_89ab_cdef);
const ID: u64 = 9;
const GOLDEN: &[u8] = include_bytes!("../../../golden/index-v1.bin");

/// A part of a member: its partition, its offsets, and its notes.
type SamplePart = (i32, Range<i64>, Notes);

fn producers(at: i64) -> Notes {
    Notes {
        producers_at: Some(Offset(at)),
        producers_bytes: 40,
        aborted_count: 0,
    }
}

/// An adopted table with a run of 100 bytes for each offset.
fn member(id: u64, parts: &[SamplePart]) -> (TableEntry, Footer, RunList) {
    let mut list = RunList::default();
    let mut footer = Footer {
        id,
        block_bytes: 4_096,
        data_bytes: 0,
        block_crcs: Vec::new(),
        parts: Vec::new(),
        run_list: None,
    };
    for (index, offsets, notes) in parts {
        let position = footer.data_bytes;
        let batches = offsets.clone().map(|offset| (Some(Offset(offset)), 100));
        for (offset, bytes) in batches.chain([(None, notes.bytes())]) {
            let start = footer.data_bytes;
            footer.data_bytes += bytes;
            list.runs.extend((bytes > 0).then(|| FileRun {
                offset,
                bytes: start..start + bytes,
                in_file: 4_096 + 2 * start..4_096 + 2 * start + bytes,
                crc: start as u32,
            }));
        }
        footer.parts.push(TablePart {
            key: PartitionKey {
                topic: TopicId([3; 16]),
                index: *index,
            },
            start: Offset(offsets.start),
            end: Offset(offsets.end),
            position,
            bytes: 100 * offsets.clone().count() as u64,
            max_timestamp: offsets.end,
            index: vec![IndexEntry {
                offset: Offset(offsets.start),
                position,
                max_timestamp: offsets.end,
            }],
            filters: Vec::new(),
            segment_starts: None,
            epochs: vec![(LeaderEpoch(id as i32 / 2), Offset(offsets.start))],
            notes: *notes,
        });
    }
    footer.run_list = Some(RunListPlace {
        position: 64 << 10,
        bytes: list.encode().len() as u32,
        crc: 7,
    });
    let entry = TableEntry {
        id,
        file_bytes: 80 << 10,
        sequence_end: 100 * id,
        merges: 0,
        replaced_parts: Vec::new(),
        clipped_parts: Vec::new(),
        written_ms: Some(1_700_000_000_000 + id as i64),
    };
    (entry, footer, list)
}

/// Partition 0 is steady. The others have a gap, an aborted transaction, and a lost snapshot.
fn sample_builder() -> (IndexBuilder, Vec<u8>) {
    let aborted = Notes {
        aborted_count: 1,
        ..producers(5)
    };
    let first = [
        (0, 0..50, producers(50)),
        (1, 0..5, producers(5)),
        (2, 0..5, aborted),
    ];
    let second = [
        (0, 50..100, producers(100)),
        (2, 5..9, producers(9)),
        (3, 0..2, producers(2)),
    ];
    let third = [
        (0, 100..110, producers(110)),
        (1, 8..9, producers(9)),
        (2, 9..11, producers(11)),
        (3, 2..4, Notes::default()),
    ];
    let mut builder = IndexBuilder::new(NONCE, ID, 8_000);
    let mut file = Vec::new();
    for (id, parts) in [(2, &first[..]), (3, &second), (5, &third)] {
        let (entry, footer, list) = member(id, parts);
        file.extend_from_slice(&builder.add(entry, &footer, &list));
    }
    (builder, file)
}

fn sample() -> (Vec<u8>, MergedIndex, Footer) {
    let (mut builder, mut file) = sample_builder();
    while let Some(pages) = builder.next_pages() {
        file.extend_from_slice(&pages);
    }
    let (last, index, footer) = builder.finish();
    file.extend_from_slice(&last);
    (file, index, footer)
}

fn head_of(file: &[u8]) -> &[u8] {
    let head = decode_trailer(&file[file.len() - BLOCK_BYTES..], file.len() as u64).unwrap();
    &file[head.position as usize..][..head.bytes as usize]
}

fn page_of<'a>(file: &'a [u8], index: &MergedIndex, page: usize) -> &'a [u8] {
    &file[index.pages_position as usize + page * BLOCK_BYTES..][..BLOCK_BYTES]
}

#[test]
fn parts_join_unless_a_gap_or_their_notes_forbid_it() {
    let (_, index, footer) = sample();
    let parts = footer.parts.iter().zip(&index.part_members);
    let parts = parts.map(|(part, members)| (part.key.index, part.start.0..part.end.0, *members));
    let expected = [
        (0, 0..110, 0b111),
        (1, 0..5, 0b001),
        (1, 8..9, 0b100),
        (2, 0..5, 0b001),
        (2, 5..11, 0b110),
        (3, 0..2, 0b010),
        (3, 2..4, 0b100),
    ];
    assert_eq!(parts.collect::<Vec<_>>(), expected);
    let steady = &footer.parts[0];
    assert_eq!(steady.notes, producers(110));
    let epochs = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(100))];
    assert_eq!(steady.epochs, epochs);
    let strides = steady.index.iter();
    let strides = strides.map(|entry| (entry.offset.0, entry.position, entry.max_timestamp));
    assert_eq!(strides.collect::<Vec<_>>(), [(0, 0, 50), (50, 5_000, 110)]);
    let of_second: Vec<_> = index.parts_of(1).collect();
    assert_eq!(of_second, [(0, 0), (4, 1), (5, 2)]);
}

#[test]
fn the_format_is_what_it_was() {
    let (file, index, footer) = sample();
    assert!(file == GOLDEN, "a changed format needs a new version");
    let pages = (0..2).flat_map(|page| {
        let block = page_of(GOLDEN, &index, page);
        index.decode_page(block, page, &footer, NONCE).unwrap()
    });
    assert_eq!(pages.collect::<Vec<_>>(), sample_builder().0.into_runs());
    let decoded = MergedIndex::decode_head(head_of(GOLDEN), GOLDEN.len() as u64);
    assert_eq!(decoded, Ok((index, footer)));
}

#[test]
fn every_damage_of_a_page_is_noticed() {
    let (file, index, footer) = sample();
    let page = page_of(&file, &index, 0);
    for at in 0..page.len() {
        let mut flipped = page.to_vec();
        flipped[at] ^= 0x10;
        let decoded = index.decode_page(&flipped, 0, &footer, NONCE);
        assert!(decoded.is_err(), "byte {at}");
    }
    assert!(index.decode_page(page, 1, &footer, NONCE).is_err());
    assert!(index.decode_page(page, 0, &footer, Nonce(1)).is_err());
}

#[test]
fn no_bytes_are_too_much_for_the_decoders() {
    // Proves that a mutated head, trailer or page never causes a panic, also with a correct
    // checksum, and that a head that can be read can be written again.
    let (file, index, footer) = sample();
    let file_bytes = file.len() as u64;
    let samples = [
        head_of(&file).to_vec(),
        file[file.len() - BLOCK_BYTES..][..32].to_vec(),
        page_of(&file, &index, 1)[..400].to_vec(),
    ];
    streambus_shards::sim::mutated(&samples, |bytes| {
        let _ = decode_trailer(bytes, file_bytes).map(IndexSection::blocks);
        if let Ok((index, footer)) = MergedIndex::decode_head(bytes, file_bytes) {
            for page in 0..index.page_starts.len() {
                assert!(!index.page_bytes(page, &footer).is_empty());
            }
            let again = MergedIndex::decode_head(&index.encode_head(&footer), file_bytes);
            assert_eq!(again, Ok((index, footer)));
        }
        let _ = index.decode_page(bytes, 1, &footer, NONCE);
        let mut page = bytes.clone();
        page.resize(PAGE_CRC_POSITION, 0);
        page.extend(checksum(NONCE, ID, index.page_starts[1], &page).to_le_bytes());
        for run in index.decode_page(&page, 1, &footer, NONCE).iter().flatten() {
            assert!(run.in_member().in_file.end <= 80 << 10);
        }
    });
}
