//! Tests that the footer describes the file correctly, and that damaged bytes are never returned.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{AbortedTransaction, BatchBuilder, BatchHeader, Codec, NewRecord};
use streambus_shards::disk::CommitMeter;
use streambus_shards::{Buf, now, run_alone};

use super::cursor::TableCursor;
use super::files::TableFiles;
use super::filter::{FilterKey, SEGMENT_ENTRIES};
use super::footer::{Footer, KeyFilter, TABLE_VERSION, Trailer, TrailerRead, checksum};
use super::layout::Layout;
use super::notes::{ProducerState, encode_aborted};
use super::reader::{BatchRange, Table};
use super::writer::TableWriter;
use crate::config::LaneConfig;
use crate::error::StorageError;
use crate::key_hash::KeyHash;
use crate::memtable::MemBatch;
use crate::names;
use crate::samples::{place, without_crc};
use crate::wal::record::Nonce;

const NONCE: Nonce = Nonce(0xab1e);

fn key(index: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicId([2; 16]),
        index,
    }
}

fn mem_batch(base: i64, records: i32, timestamp: i64, bytes: usize) -> MemBatch {
    let mut one = without_crc(
        records,
        timestamp,
        &vec![u8::try_from(base % 251).unwrap(); bytes],
    );
    place(&mut one, Offset(base), LeaderEpoch(1));
    MemBatch {
        base_offset: Offset(base),
        last_offset: Offset(base + i64::from(records) - 1),
        max_timestamp: timestamp,
        bytes: Buf::from(one),
    }
}

fn config() -> LaneConfig {
    LaneConfig {
        block_bytes: 4096,
        index_stride_bytes: 3000,
        ..LaneConfig::default()
    }
}

/// Three partitions with 60 batches each, from 60 bytes to a few kilobytes.
async fn write_table(dir: &Path, id: u64) -> (Table, Vec<(PartitionKey, Vec<MemBatch>)>) {
    let mut parts = Vec::new();
    let mut writer = TableWriter::create(dir, NONCE, id, 1 << 20, &config())
        .await
        .unwrap();
    for index in 0..3 {
        let batches: Vec<MemBatch> = (0..60_i64)
            .map(|nth| mem_batch(100 + nth * 2, 2, 1_000 + nth, (nth * 211 % 4000) as usize))
            .collect();
        for one in &batches {
            writer.push(key(index), one, false).await.unwrap();
        }
        parts.push((key(index), batches));
    }
    let file_bytes = writer.finish().await.unwrap().file_bytes;
    let unnamed = dir.join(names::table_new(id));
    streambus_shards::disk::rename(&unnamed, &dir.join(names::table(id)))
        .await
        .unwrap();
    (open(dir, id, file_bytes).await.unwrap(), parts)
}

async fn open(dir: &Path, id: u64, file_bytes: u64) -> Result<Table, StorageError> {
    Table::open_file(dir.join(names::table(id)), id, NONCE, file_bytes).await
}

async fn read(table: &Table, part: usize, wanted: BatchRange) -> Option<(Vec<u8>, Offset)> {
    let part = table.part(part);
    let start = part.index_before(wanted.from).1.position;
    let bytes = table.read_exactly(start..part.position + part.bytes).await;
    let found = Table::pick(&[bytes.unwrap()], start, wanted).unwrap()?;
    Some((Buf::concat(&found.pieces).to_vec(), found.next_offset))
}

#[test]
fn a_cursor_returns_each_batch_whole_and_reads_it_once() {
    // Windows end between batches, in headers and in records. The last batches exceed a window.
    for (bytes, count) in [(0, 20_000), (10_000, 200), (700_000, 4)] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let config = LaneConfig::default();
            let batch = |nth: i64| mem_batch(nth, 1, 0, bytes + (nth % 7) as usize);
            let created = TableWriter::create(dir.path(), NONCE, 1, 1, &config).await;
            let mut writer = created.unwrap();
            for nth in 0..count {
                writer.push(key(0), &batch(nth), false).await.unwrap();
            }
            let file_bytes = writer.finish().await.unwrap().file_bytes;
            let files = Rc::new(TableFiles::new(1, Rc::default()));
            let path = dir.path().join(names::table_new(1));
            let opened = Table::open_in(&files, path, 1, NONCE, file_bytes).await;
            let table = Rc::new(opened.unwrap());
            let mut cursor = TableCursor::new(&table);
            let mut rest = 0..table.footer.data_bytes;
            for nth in 0..count {
                let found = cursor.batches_at(&rest).await.unwrap();
                let size = BatchHeader::read(&found).unwrap().size_bytes;
                assert!(found[..size] == batch(nth).bytes[..], "batch {nth}");
                rest.start += size as u64;
            }
            assert_eq!(files.scanned_bytes.get(), rest.end, "batches of {bytes}");
        })
        .unwrap();
    }
}

#[test]
fn writes_are_small_beside_commits_unless_appends_wait_for_them() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let config = config();
        let created = TableWriter::create(dir.path(), NONCE, 1, 1, &config).await;
        let mut writer = created.unwrap();
        assert_eq!(writer.next_write_bytes(), 1 << 20);
        // It ends so late that a busy machine can't outlast it.
        CommitMeter::default().committed(&config.device, 1, now(), Duration::from_hours(1));
        assert_eq!(writer.next_write_bytes(), 256 << 10);
        writer.is_awaited = true;
        assert_eq!(writer.next_write_bytes(), 1 << 20);
    })
    .unwrap();
}

#[test]
fn every_offset_is_found_at_every_size() {
    // Proves that a read from any offset begins with the batch that contains it, returns whole
    // batches within the limit, and at least one before the end.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (table, parts) = write_table(dir.path(), 1).await;
        for (at, (key, batches)) in parts.iter().enumerate() {
            assert_eq!(table.part(at).key, *key);
            for from in 100..220 {
                for max_bytes in [0, 1, 5_000, 1 << 20] {
                    let wanted = BatchRange {
                        from: Offset(from),
                        upto: Offset(i64::MAX),
                        max_bytes,
                    };
                    let (bytes, next) = read(&table, at, wanted).await.unwrap();
                    let first = usize::try_from((from - 100) / 2).unwrap();
                    let mut expected = batches[first].bytes.to_vec();
                    let mut end = first + 1;
                    while end < batches.len()
                        && expected.len() + batches[end].bytes.len() <= max_bytes
                    {
                        expected.extend_from_slice(&batches[end].bytes);
                        end += 1;
                    }
                    // A read begins at an index entry, so it may end one stride before the limit.
                    let least = if max_bytes == 1 << 20 {
                        expected.len()
                    } else {
                        61
                    };
                    assert!(bytes.len() >= least, "from {from}, at most {max_bytes}");
                    assert!(
                        expected.starts_with(&bytes),
                        "from {from}, at most {max_bytes}"
                    );
                    assert!(next > Offset(from) && next.0 <= 100 + 2 * end as i64);
                }
            }
            let capped = BatchRange {
                from: Offset(110),
                upto: Offset(115),
                max_bytes: 1 << 20,
            };
            assert_eq!(read(&table, at, capped).await.unwrap().1, Offset(114));
            let nothing = BatchRange {
                from: Offset(110),
                upto: Offset(111),
                max_bytes: 1 << 20,
            };
            assert!(read(&table, at, nothing).await.is_none());
        }
    })
    .unwrap();
}

#[test]
fn no_damaged_byte_is_returned() {
    // Proves that a changed bit anywhere in a table is detected, during opening or reading.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (table, _) = write_table(dir.path(), 1).await;
        let data_bytes = table.footer.data_bytes;
        let file_bytes = table.file_bytes;
        drop(table);
        let path = dir.path().join(names::table(1));
        let sound = std::fs::read(&path).unwrap();
        for at in (0..sound.len()).step_by(1_777) {
            let mut damaged = sound.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, &damaged).unwrap();
            let opened = open(dir.path(), 1, file_bytes).await;
            let all = 0..data_bytes;
            let noticed = match opened {
                Err(StorageError::Corrupt { .. }) => true,
                Err(error) => panic!("byte {at}: {error}"),
                Ok(table) => table.read_blocks(table.blocks_of(&all)).await.is_err(),
            };
            let at = at as u64;
            // The padding after data, footer and trailer has no checksum. It is never read.
            let padding = sound[at as usize] == 0 && at >= data_bytes;
            assert!(noticed || padding, "byte {at}");
        }
        std::fs::write(&path, &sound[..sound.len() - 4096]).unwrap();
        assert!(open(dir.path(), 1, file_bytes).await.is_err(), "cut short");
    })
    .unwrap();
}

#[test]
fn a_block_of_another_place_does_not_verify() {
    // Proves that checksums depend on lane, table, position and length.
    let bytes = [7; 512];
    let sound = checksum(NONCE, 1, 4096, &bytes);
    assert_eq!(sound, checksum(NONCE, 1, 4096, &bytes));
    assert_ne!(sound, checksum(NONCE, 2, 4096, &bytes));
    assert_ne!(sound, checksum(NONCE, 1, 8192, &bytes));
    assert_ne!(sound, checksum(Nonce(1), 1, 4096, &bytes));
    assert_ne!(
        checksum(NONCE, 1, 0, &[0; 8]),
        checksum(NONCE, 1, 0, &[0; 9])
    );
}

fn golden_footer() -> Footer {
    golden_layout().finish()
}

fn golden_layout() -> Layout {
    let mut layout = Layout::new(NONCE, 3, 4096, 100);
    for (index, base) in [(0, 10), (0, 12), (1, 0)] {
        let one = mem_batch(base, 2, base * 10, 3000);
        layout.add(
            key(index),
            one.base_offset,
            one.last_offset,
            one.max_timestamp,
            &one.bytes,
        );
    }
    layout
}

/// The same layout with a third partition, which has a filter, and the bytes of this filter. From
/// version 3 on also with notes, and a fourth partition that has only notes.
fn golden_layout_with_keys(version: u16) -> (Layout, Vec<Vec<u8>>) {
    run_alone(async {
        let mut layout = golden_layout();
        for base in 0..30_i64 {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_place(Offset(base), LeaderEpoch(1));
            builder.push(&NewRecord {
                timestamp: base,
                key: Some(format!("key {base}").as_bytes()),
                value: Some(&[9; 60]),
                headers: &[],
            });
            let one = builder.build();
            layout.add(key(2), Offset(base), Offset(base), base, &one);
            layout
                .note_keys(&one, KeyHash::new(NONCE), &mut Vec::new())
                .await;
        }
        if version >= 3 {
            let epochs = vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(4), Offset(20))];
            assert!(layout.end_part(key(2), epochs, Some(&state(30, b"producers"))));
            layout.add_aborted(&encode_aborted(&[aborted(7, 3, 9), aborted(8, 5, 21)]));
            assert!(layout.end_part(key(3), Vec::new(), Some(&state(44, b"more"))));
            assert!(!layout.end_part(key(4), Vec::new(), None));
        }
        let filters = layout.place_filters().await;
        (layout, filters)
    })
    .unwrap()
}

fn state(offset: i64, bytes: &[u8]) -> ProducerState {
    ProducerState {
        offset: Offset(offset),
        bytes: Buf::from(bytes.to_vec()),
    }
}

fn aborted(producer: i64, first: i64, last: i64) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: ProducerId(producer),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(last + 1),
    }
}

/// The trailer and the footer, with all other parts of the format.
fn table_end(footer: &Footer, version: u16, filters: &[Vec<u8>]) -> (Vec<u8>, Trailer) {
    let encoded = footer.encode();
    let trailer = Trailer {
        version,
        id: 3,
        footer_position: 12_288,
        footer_bytes: u32::try_from(encoded.len()).unwrap(),
        footer_crc: checksum(NONCE, 3, 12_288, &encoded),
    };
    let mut bytes = trailer.encode(NONCE).to_vec();
    bytes.extend_from_slice(&encoded);
    bytes.extend(filters.concat());
    (bytes, trailer)
}

#[test]
fn the_format_is_what_it_was() {
    // Proves that tables of all versions can be read, with files that earlier builds wrote, and
    // that a filter finds a key.
    let golden = include_bytes!("../../golden/table-end-v1.bin");
    let TrailerRead::Valid(trailer) = Trailer::decode(golden, NONCE, 3) else {
        panic!("version 1 is read");
    };
    assert_eq!(trailer.version, 1);
    assert_eq!(Footer::decode(&golden[64..], 1), Ok(golden_footer()));

    let golden = include_bytes!("../../golden/table-end-v2.bin");
    let (layout, _) = golden_layout_with_keys(2);
    let TrailerRead::Valid(trailer) = Trailer::decode(golden, NONCE, 3) else {
        panic!("version 2 is read");
    };
    assert_eq!(trailer.version, 2);
    let end = 64 + trailer.footer_bytes as usize;
    assert_eq!(Footer::decode(&golden[64..end], 2), Ok(layout.finish()));

    let (layout, filters) = golden_layout_with_keys(3);
    let footer = layout.finish();
    let (bytes, trailer) = table_end(&footer, 3, &filters);
    let golden = include_bytes!("../../golden/table-end-v3.bin");
    assert_eq!(bytes, golden, "a changed format needs a new version");
    assert_eq!(
        Trailer::decode(golden, NONCE, 3),
        TrailerRead::Valid(trailer)
    );
    let end = 64 + trailer.footer_bytes as usize;
    assert_eq!(Footer::decode(&golden[64..end], 3), Ok(footer.clone()));
    let part = &footer.parts[2];
    let [filter] = part.filters[..] else {
        panic!("one filter for the part with keys");
    };
    for base in 0..30_u32 {
        let key = FilterKey::new(KeyHash::new(NONCE).of(format!("key {base}").as_bytes()));
        let found: Vec<u32> = filter.segments_with(key, &golden[end..]).collect();
        let at = part.index_before(Offset(i64::from(base))).0;
        assert!(
            found.contains(&((at / SEGMENT_ENTRIES) as u32)),
            "key {base}"
        );
    }
    let mut newer = trailer;
    newer.version = 5;
    let newer = newer.encode(NONCE);
    assert_eq!(
        Trailer::decode(&newer, NONCE, 3),
        TrailerRead::OtherVersion(5)
    );
}

#[test]
fn notes_come_back_beside_the_batches() {
    // Proves that the notes of a partition can be read between the batches of others, and that a
    // partition without batches keeps the state of its producers.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let mut writer = TableWriter::create(dir.path(), NONCE, 5, 1 << 20, &config())
            .await
            .unwrap();
        let large = vec![3; 20_000];
        let all: Vec<_> = (0..3_000).map(|nth| aborted(nth, nth, nth + 2)).collect();
        for index in 0..3 {
            for base in 0..20 {
                let one = mem_batch(base, 1, base, 500);
                writer.push(key(index), &one, false).await.unwrap();
            }
            let epochs = vec![(LeaderEpoch(1), Offset(0))];
            let state = state(20, &large[..10_000 * index as usize]);
            assert!(
                writer
                    .end_part(key(index), epochs, Some(state))
                    .await
                    .unwrap()
            );
            writer.add_aborted(&all[..1_000]).await.unwrap();
            writer.add_aborted(&all[1_000..]).await.unwrap();
        }
        let last = Some(state(7, b"alone"));
        assert!(writer.end_part(key(3), Vec::new(), last).await.unwrap());
        let bytes = writer.finish().await.unwrap().file_bytes;
        let path = dir.path().join(names::table_new(5));
        let table = Table::open_file(path, 5, NONCE, bytes).await.unwrap();
        for index in 0..3 {
            let part = table.part(index);
            assert_eq!((part.bytes, part.epochs.len()), (20 * 561, 1));
            let producers = table.producers(part).await.unwrap().unwrap();
            assert_eq!(producers.offset, Offset(20));
            assert_eq!(producers.bytes.to_vec(), large[..10_000 * index]);
            assert_eq!(table.aborted(part, 0..3_000).await.unwrap(), all);
            assert_eq!(table.aborted(part, 700..702).await.unwrap(), all[700..702]);
        }
        let alone = table.part(3);
        assert_eq!(
            (alone.start, alone.end, alone.bytes),
            (Offset(7), Offset(7), 0)
        );
        let producers = table.producers(alone).await.unwrap().unwrap();
        assert_eq!(producers.bytes.to_vec(), b"alone");
    })
    .unwrap();
}

#[test]
fn filters_that_contradict_their_table_are_refused() {
    // Proves that a footer is refused if its filters overlap, are outside of their part, or have
    // wrong positions or impossible sizes. Otherwise a forged footer could cause a panic.
    let (layout, _) = golden_layout_with_keys(3);
    let footer = layout.finish();
    let sound = footer.parts[2].filters[0];
    let broken = [
        KeyFilter {
            segments: 0,
            ..sound
        },
        KeyFilter {
            segments: 900,
            ..sound
        },
        KeyFilter {
            first_segment: u32::MAX,
            ..sound
        },
        KeyFilter {
            position: sound.position - 1,
            ..sound
        },
        KeyFilter {
            bytes: sound.bytes + 1,
            ..sound
        },
        KeyFilter { bytes: 0, ..sound },
        KeyFilter { probes: 0, ..sound },
        KeyFilter {
            probes: 27,
            ..sound
        },
    ];
    for filter in broken {
        let mut changed = footer.clone();
        changed.parts[2].filters[0] = filter;
        assert!(Footer::decode(&changed.encode(), 2).is_err(), "{filter:?}");
    }
    let mut twice = footer.clone();
    twice.parts[2].filters.push(sound);
    assert!(Footer::decode(&twice.encode(), 2).is_err());
    assert!(Footer::decode(&footer.encode(), 1).is_err());
}

#[test]
fn cut_footers_are_refused() {
    // Proves that an incomplete footer is refused without a panic.
    let (layout, _) = golden_layout_with_keys(3);
    let encoded = layout.finish().encode();
    for at in 0..encoded.len() {
        assert!(Footer::decode(&encoded[..at], 2).is_err(), "cut at {at}");
        let mut changed = encoded.clone();
        changed[at] ^= 0xff;
        let _ = Footer::decode(&changed, 2);
    }
}

#[test]
fn no_bytes_are_too_much_for_the_footer_decoder() {
    // Proves that a mutated footer is refused, or that all look-ups in it stay within their parts.
    let golden = include_bytes!("../../golden/table-end-v1.bin");
    let samples = [golden_footer().encode(), golden[64..].to_vec()];
    streambus_shards::sim::mutated(&samples, |bytes| {
        for version in 0..=TABLE_VERSION {
            let Ok(footer) = Footer::decode(bytes, version) else {
                continue;
            };
            for part in &footer.parts {
                let end = part.position + part.bytes;
                assert!(end <= footer.data_bytes);
                for offset in [Offset(i64::MIN), part.start, part.end, Offset(i64::MAX)] {
                    let (at, entry) = part.index_before(offset);
                    let stride = entry.position..part.stride_end(at);
                    assert!(stride.start < stride.end && stride.end <= end, "{stride:?}");
                }
                for segment in 0..part.segments() {
                    let range = part.segment_range(segment);
                    assert!(range.start < range.end && range.end <= end, "{range:?}");
                }
            }
            if version == TABLE_VERSION {
                assert_eq!(Footer::decode(&footer.encode(), version), Ok(footer));
            }
        }
    });
}

#[test]
fn no_bytes_are_too_much_for_reads_of_batches() {
    // Proves that selecting batches from invalid bytes never panics, and never returns bytes
    // outside of the part.
    let batches: Vec<u8> = (0..5)
        .flat_map(|nth| mem_batch(100 + 2 * nth, 2, 7, 90).bytes.to_vec())
        .collect();

    streambus_shards::sim::mutated(&[batches], |bytes| {
        let bytes = Buf::from(bytes.clone());
        for (from, max_bytes) in [(100, 0), (100, 1 << 20), (105, 200), (109, 1)] {
            let wanted = BatchRange {
                from: Offset(from),
                upto: Offset(110),
                max_bytes,
            };
            if let Ok(Some(read)) = Table::pick(std::slice::from_ref(&bytes), 0, wanted) {
                assert!(read.range.end <= bytes.len() as u64 && read.next_offset <= Offset(110));
            }
        }
    });
}

#[test]
fn no_bytes_are_too_much_for_the_trailer_decoder() {
    // Proves that decoding a mutated trailer never panics.
    let golden = include_bytes!("../../golden/table-end-v1.bin");
    streambus_shards::sim::mutated(&[golden[..64].to_vec()], |bytes| {
        if let TrailerRead::Valid(trailer) = Trailer::decode(bytes, NONCE, 3) {
            assert_eq!(trailer.id, 3);
        }
    });
}
