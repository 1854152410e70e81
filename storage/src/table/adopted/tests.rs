//! Tests the format of adopted tables.

use streambus_proto::ids::LeaderEpoch;
use streambus_proto::records::BatchView;
use streambus_shards::run_alone;

use super::*;
use crate::config::LaneConfig;
use crate::memtable::MemBatch;
use crate::samples::batch;
use crate::table::footer::ADOPTED_VERSION;
use crate::table::notes::ProducerState;
use crate::table::reader::Table;
use crate::table::writer::WRITE_BYTES;
use crate::wal::WalPlace;
use crate::wal::buffer::{WalBounds, WalBuffer};
use crate::wal::placement::Placement;
use crate::wal::record::{FileHeader, RecordKind};

const NONCE: Nonce = Nonce(0x0123_4567_89ab_cdef);
const GOLDEN: &[u8] = include_bytes!("../../../golden/table-v4.bin");

fn key(index: usize) -> PartitionKey {
    PartitionKey {
        topic: TopicId([3; 16]),
        index: index as i32,
    }
}

/// A file with one commit, two parts and a shadow. Also its data in sorted order.
fn sample(producers: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let bounds = WalBounds {
        file_bytes: 1 << 20,
        commit_bytes_max: 1 << 20,
    };
    let mut wal = WalBuffer::new(NONCE, 7, bounds, WalPlace::START);
    wal.tune(1 << 20, true);
    let mut placement = Placement::default();
    let mut logs = [const { Vec::new() }; 3];
    for (nth, slot) in [1, 0, 0, 2, 1, 0].into_iter().enumerate() {
        let bytes = batch(2, nth as i64, &vec![nth as u8; 100 + nth]);
        let offset = Offset(10 + 2 * logs[slot].len() as i64);
        placement.note_batch(
            (slot, key(slot)),
            offset,
            wal.next_payload_position(),
            bytes.len(),
        );
        let place = (offset, LeaderEpoch(3));
        let view = BatchView::whole(&bytes).unwrap();
        let framed = wal.append_batch(RecordKind::Batch, key(slot), slot, place, &view);
        logs[slot].push(MemBatch {
            base_offset: offset,
            last_offset: framed.last_offset,
            max_timestamp: framed.max_timestamp,
            bytes: framed.bytes,
        });
    }
    let mut file = FileHeader { epoch: 1 }.encode(NONCE).to_vec();
    file.resize(BLOCK_BYTES, 0);
    file.extend_from_slice(&Buf::concat(&wal.seal(0).unwrap().pieces));
    let mut index = AdoptedIndex::new(NONCE, 5, file.len() as u64, &LaneConfig::default());
    let mut data = Vec::new();
    for (slot, batches) in logs.iter().enumerate().take(2) {
        let state = ProducerState {
            offset: Offset(14),
            bytes: producers.to_vec().into(),
        };
        index.add(AdoptedPart {
            key: key(slot),
            batches,
            runs: &placement.share(slot).unwrap().runs,
            epochs: &vec![(LeaderEpoch(3), Offset(10))],
            producers: Some(&state),
            aborted: &[],
        });
        while let Some(notes) = index.next_write() {
            file.extend_from_slice(&notes);
        }
        data.extend(batches.iter().flat_map(|batch| batch.bytes.to_vec()));
        data.extend_from_slice(&state.bytes);
    }
    let last = index.finish(vec![Shadow {
        key: key(2),
        start: Offset(10),
    }]);
    assert!(
        last.len() < 2 * WRITE_BYTES,
        "one step has copied all notes"
    );
    file.extend_from_slice(&last);
    (file, data)
}

/// The footer, the run list and the data of a table.
fn read(file: &[u8]) -> (Footer, RunList, Buf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("table");
    std::fs::write(&path, file).unwrap();
    let reading = async {
        let table = Table::open_file(path, 5, NONCE, file.len() as u64)
            .await
            .unwrap();
        let list = table.run_list().await.unwrap().unwrap();
        let data = table.read_blocks(0..table.footer.data_bytes).await.unwrap();
        (table.footer.clone(), RunList::clone(&list), data)
    };
    run_alone(reading).unwrap()
}

#[test]
fn the_format_is_what_it_was() {
    let (file, data) = sample(b"producers");
    assert!(file == GOLDEN, "a changed format needs a new version");
    let (_, list, read) = read(GOLDEN);
    assert_eq!(
        (list.runs.len(), list.shadows.len(), &read[..]),
        (6, 1, &data[..])
    );
}

#[test]
fn many_producers_are_appended_in_several_writes() {
    let producers: Vec<u8> = (0..200_001_u32).flat_map(u32::to_le_bytes).collect();
    let (file, data) = sample(&producers);
    assert!(read(&file).2[..] == data[..]);
}

#[test]
fn no_bytes_are_too_much_for_the_decoders() {
    // Proves that what is accepted can be read: blocks and runs lie within the data and the file.
    let (footer, list, _) = read(GOLDEN);
    let file = Buf::from(GOLDEN.to_vec());
    streambus_shards::sim::mutated(&[footer.encode(), list.encode()], |bytes| {
        if let Ok(other) = Footer::decode(bytes, ADOPTED_VERSION) {
            for position in (0..other.data_bytes).step_by(97).take(50) {
                let block = other.block_at(position);
                assert!(block.contains(&position) && block.end <= other.data_bytes);
            }
        }
        for run in RunList::decode(bytes, &footer).unwrap_or_default().runs {
            let stored = file.slice(run.in_file.start as usize..run.in_file.end as usize);
            let is_known = list.runs.iter().any(|known| known.bytes == run.bytes);
            assert!(run.verified(&stored, NONCE, 5).is_none() || is_known);
        }
    });
}
