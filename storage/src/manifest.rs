//! The manifest: the tables of a lane, the place from which the WAL is needed, and the state of
//! each partition.
//!
//! Each change writes a whole new file, `MANIFEST.new`, syncs it, renames it to `MANIFEST` and
//! syncs the directory. So after a crash either the old or the new manifest is there. The crate's
//! documentation describes the format.

use std::collections::BTreeSet;

use crc32fast::Hasher;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::codec::{Decoder, Encoder, MalformedBytes};
use crate::wal::WalPlace;

/// The version of the format that this build writes. It also reads version 1, which has no merges
/// and no cleaning, version 2, which has no times of tables, and version 3, which has the state of
/// all producers.
pub(crate) const MANIFEST_VERSION: u16 = 4;
/// The version of a lane with adopted tables and a catalog. It needs cluster version 3.
pub(crate) const WRITE_ONCE_VERSION: u16 = 5;
const VERSION_BEFORE_CLEANING: u16 = 1;
const VERSION_BEFORE_TIMES: u16 = 2;
const VERSION_BEFORE_NOTES: u16 = 3;

const MAGIC: u32 = u32::from_le_bytes(*b"SBMF");
const HEADER_BYTES: usize = 24;
const TABLE_BYTES: usize = 24;
const PARTITION_BYTES_MIN: usize = 52;
const CLIP_BYTES: usize = 12;
const CUT_BYTES: usize = 16;

/// A table of the lane.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableEntry {
    pub(crate) id: u64,
    /// The size of the file. A file with another size is damaged.
    pub(crate) file_bytes: u64,
    /// The WAL sequence number after the table's batches. It shows whether a part belongs to a
    /// partition that was dropped and created again.
    pub(crate) sequence_end: u64,
    /// How often its batches were merged since they were flushed.
    pub(crate) merges: u32,
    /// The numbers of the parts that cleaning has replaced with parts of another table, in
    /// ascending order.
    pub(crate) replaced_parts: Vec<u32>,
    /// The parts of truncated logs: the number of the part, and the offset before which it is still
    /// valid. For a member of a merged index, that offset may be after the part's end.
    pub(crate) clipped_parts: Vec<(u32, Offset)>,
    /// The time of the last append, in ms since 1970. `None` if an earlier build wrote the
    /// manifest. Then the lane stores the time at which it opens the table.
    pub(crate) written_ms: Option<i64>,
}

/// The owner's state of a partition as of an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Annotation {
    pub(crate) offset: Offset,
    pub(crate) bytes: Vec<u8>,
}

/// A truncation of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cut {
    /// The WAL sequence number of its record. Earlier records after the offset are no longer valid.
    pub(crate) sequence: u64,
    pub(crate) offset: Offset,
}

/// The state of a partition that is not in its tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionEntry {
    pub(crate) key: PartitionKey,
    pub(crate) log_start: Offset,
    /// The log end at the manifest's floor. `None` if an earlier build wrote the manifest.
    pub(crate) log_end: Option<Offset>,
    /// The WAL sequence number of the partition's first record. Earlier records in the WAL belong
    /// to a dropped partition with the same key, and are skipped.
    pub(crate) created_sequence: u64,
    /// Below this offset each key has only its newest record, except records that must still wait
    /// for cleaning.
    pub(crate) cleaned_end: Offset,
    /// The leader epochs that are not in any table, each with its first offset.
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The state of its producers from a manifest of version 3, if no table has a newer one.
    pub(crate) inherited: Option<Annotation>,
    /// Truncations whose records are in the WAL after the manifest's floor.
    pub(crate) cuts: Vec<Cut>,
}

/// The catalog that a manifest continues: see `lane/catalog.rs`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CatalogLink {
    pub(crate) id: u64,
    /// The tables that were added, changed or removed since.
    pub(crate) changed: BTreeSet<u64>,
}

/// An adopted table that may still have the name of its WAL file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AdoptedFile {
    pub(crate) table: u64,
    pub(crate) epoch: u64,
}

/// The content of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The version of its format. One before [`MANIFEST_VERSION`] is written as that.
    pub(crate) version: u16,
    /// A random number from the creation of the lane. The checksums of its WAL and tables start
    /// from it.
    pub(crate) nonce: u64,
    /// The number of the manifest. From 2 on, the first WAL file exists.
    pub(crate) generation: u64,
    /// All batches in the WAL before this place are in tables.
    pub(crate) floor: WalPlace,
    /// The id of the next new table.
    pub(crate) next_table_id: u64,
    pub(crate) tables: Vec<TableEntry>,
    /// Tables that are no longer needed, but whose files may still exist.
    pub(crate) obsolete: Vec<u64>,
    pub(crate) partitions: Vec<PartitionEntry>,
    pub(crate) adopted: Option<AdoptedFile>,
    /// If there is one, `tables` lacks its tables until [`Manifest::complete`] adds them.
    pub(crate) catalog: Option<CatalogLink>,
}

/// Why a manifest can't be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ManifestError {
    OtherVersion(u16),
    /// The magic number, the length, the checksum or the content is wrong.
    Damaged,
}

impl From<MalformedBytes> for ManifestError {
    fn from(_: MalformedBytes) -> ManifestError {
        ManifestError::Damaged
    }
}

impl Manifest {
    /// The manifest of a new lane.
    pub(crate) fn new(nonce: u64) -> Manifest {
        Manifest {
            version: MANIFEST_VERSION,
            nonce,
            generation: 1,
            floor: WalPlace::START,
            next_table_id: 1,
            tables: Vec::new(),
            obsolete: Vec::new(),
            partitions: Vec::new(),
            adopted: None,
            catalog: None,
        }
    }

    /// Adds the tables of its catalog that are still valid.
    pub(crate) fn complete(&mut self, catalog: Manifest) {
        let link = self.catalog.as_mut().expect("it names the catalog");
        link.changed
            .extend(self.tables.iter().map(|table| table.id));
        link.changed.extend(&self.obsolete);
        let tables = catalog.tables.into_iter();
        self.tables
            .extend(tables.filter(|table| !link.changed.contains(&table.id)));
        self.tables.sort_unstable_by_key(|table| table.id);
    }

    /// Whether a manifest that was read names the table.
    pub(crate) fn has_table(&self, id: u64) -> bool {
        self.tables
            .binary_search_by_key(&id, |table| table.id)
            .is_ok()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let body = self.encode_body();
        let mut encoder = Encoder::with_capacity(HEADER_BYTES + body.len());
        encoder.u32(MAGIC);
        encoder.u16(self.version.max(MANIFEST_VERSION));
        encoder.u16(0);
        encoder.u64(body.len() as u64);
        encoder.u32(checksum(&body));
        encoder.u32(0);
        assert!(
            encoder.len() == HEADER_BYTES,
            "manifest header of {} bytes",
            encoder.len()
        );
        encoder.raw(&body);
        encoder.finish()
    }

    fn encode_body(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(128 + 96 * self.partitions.len());
        encoder.u64(self.nonce);
        encoder.u64(self.generation);
        encoder.u64(self.floor.epoch);
        encoder.u64(self.floor.position);
        encoder.u64(self.floor.commit_id);
        encoder.u64(self.floor.sequence);
        encoder.u64(self.next_table_id);
        encoder.count(self.tables.len());
        for table in &self.tables {
            assert!(table.id < self.next_table_id, "a table id from the future");
            encoder.u64(table.id);
            encoder.u64(table.file_bytes);
            encoder.u64(table.sequence_end);
            encoder.u32(table.merges);
            encoder.count(table.replaced_parts.len());
            for part in &table.replaced_parts {
                encoder.u32(*part);
            }
            encoder.i64(table.written_ms.unwrap_or(-1));
            encoder.count(table.clipped_parts.len());
            for (part, end) in &table.clipped_parts {
                encoder.u32(*part);
                encoder.i64(end.0);
            }
        }
        encoder.count(self.obsolete.len());
        for id in &self.obsolete {
            encoder.u64(*id);
        }
        encoder.count(self.partitions.len());
        for partition in &self.partitions {
            encode_partition(&mut encoder, partition);
        }
        if self.version < WRITE_ONCE_VERSION {
            assert!(
                self.adopted.is_none() && self.catalog.is_none(),
                "too new for its version"
            );
            return encoder.finish();
        }
        encoder.u64(self.adopted.map_or(0, |adopted| adopted.table));
        encoder.u64(self.adopted.map_or(0, |adopted| adopted.epoch));
        encoder.u64(self.catalog.as_ref().map_or(0, |link| link.id));
        encoder.count(self.catalog.as_ref().map_or(0, |link| link.changed.len()));
        for id in self.catalog.iter().flat_map(|link| &link.changed) {
            encoder.u64(*id);
        }
        encoder.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Manifest, ManifestError> {
        let mut header = Decoder::new(bytes);
        if header.u32()? != MAGIC {
            return Err(ManifestError::Damaged);
        }
        let version = header.u16()?;
        if !(VERSION_BEFORE_CLEANING..=WRITE_ONCE_VERSION).contains(&version) {
            return Err(ManifestError::OtherVersion(version));
        }
        header.u16()?;
        let length = usize::try_from(header.u64()?).map_err(|_| ManifestError::Damaged)?;
        let crc = header.u32()?;
        header.u32()?;
        let body = header.raw(length)?;
        header.finish()?;
        if checksum(body) != crc {
            return Err(ManifestError::Damaged);
        }
        Ok(Manifest::decode_body(body, version)?)
    }

    fn decode_links(&mut self, decoder: &mut Decoder<'_>) -> Result<(), MalformedBytes> {
        let table = decoder.u64()?;
        let epoch = decoder.u64()?;
        let id = decoder.u64()?;
        let changed = (0..decoder.count(8)?).map(|_| decoder.u64());
        let changed = changed.collect::<Result<_, _>>()?;
        self.adopted = (table > 0).then_some(AdoptedFile { table, epoch });
        self.catalog = (id > 0).then_some(CatalogLink { id, changed });
        Ok(())
    }

    fn decode_body(body: &[u8], version: u16) -> Result<Manifest, MalformedBytes> {
        let mut decoder = Decoder::new(body);
        let nonce = decoder.u64()?;
        let generation = decoder.u64()?;
        let floor = WalPlace {
            epoch: decoder.u64()?,
            position: decoder.u64()?,
            commit_id: decoder.u64()?,
            sequence: decoder.u64()?,
        };
        let next_table_id = decoder.u64()?;
        let tables = decoder.count(TABLE_BYTES)?;
        let tables = (0..tables)
            .map(|_| decode_table(&mut decoder, version))
            .collect::<Result<Vec<_>, _>>()?;
        let obsolete = decoder.count(8)?;
        let obsolete = (0..obsolete)
            .map(|_| decoder.u64())
            .collect::<Result<Vec<_>, _>>()?;
        let partitions = decoder.count(PARTITION_BYTES_MIN)?;
        let partitions = (0..partitions)
            .map(|_| decode_partition(&mut decoder, version))
            .collect::<Result<Vec<_>, _>>()?;

        let mut read = Manifest {
            version,
            nonce,
            generation,
            floor,
            next_table_id,
            tables,
            obsolete,
            partitions,
            adopted: None,
            catalog: None,
        };
        if version >= WRITE_ONCE_VERSION {
            read.decode_links(&mut decoder)?;
        }
        decoder.finish()?;
        read.tables.sort_unstable_by_key(|table| table.id);
        let ids_known = read.tables.iter().all(|table| table.id < next_table_id);
        if ids_known {
            Ok(read)
        } else {
            Err(MalformedBytes)
        }
    }
}

fn decode_table(decoder: &mut Decoder<'_>, version: u16) -> Result<TableEntry, MalformedBytes> {
    let mut entry = TableEntry {
        id: decoder.u64()?,
        file_bytes: decoder.u64()?,
        sequence_end: decoder.u64()?,
        merges: 0,
        replaced_parts: Vec::new(),
        clipped_parts: Vec::new(),
        written_ms: None,
    };
    if version > VERSION_BEFORE_CLEANING {
        entry.merges = decoder.u32()?;
        let replaced = decoder.count(4)?;
        let parts = (0..replaced).map(|_| decoder.u32());
        entry.replaced_parts = parts.collect::<Result<_, _>>()?;
    }
    if version > VERSION_BEFORE_TIMES {
        entry.written_ms = Some(decoder.i64()?).filter(|time| *time >= 0);
    }
    if version > VERSION_BEFORE_NOTES {
        for _ in 0..decoder.count(CLIP_BYTES)? {
            let clip = (decoder.u32()?, Offset(decoder.i64()?));
            entry.clipped_parts.push(clip);
        }
    }
    Ok(entry)
}

fn encode_partition(encoder: &mut Encoder, partition: &PartitionEntry) {
    encoder.raw(&partition.key.topic.0);
    encoder.i32(partition.key.index);
    encoder.i64(partition.log_start.0);
    encoder.i64(partition.log_end.map_or(-1, |end| end.0));
    encoder.u64(partition.created_sequence);
    encoder.i64(partition.cleaned_end.0);
    encoder.count(partition.epochs.len());
    for (leader_epoch, start) in &partition.epochs {
        encoder.i32(leader_epoch.0);
        encoder.i64(start.0);
    }
    let inherited = partition.inherited.as_ref();
    encoder.i64(inherited.map_or(-1, |state| state.offset.0));
    encoder.count(inherited.map_or(0, |state| state.bytes.len()));
    encoder.raw(inherited.map_or(&[], |state| &state.bytes));
    encoder.count(partition.cuts.len());
    for cut in &partition.cuts {
        encoder.u64(cut.sequence);
        encoder.i64(cut.offset.0);
    }
}

fn decode_partition(
    decoder: &mut Decoder<'_>,
    version: u16,
) -> Result<PartitionEntry, MalformedBytes> {
    let key = PartitionKey {
        topic: TopicId(decoder.uuid()?),
        index: decoder.i32()?,
    };
    let log_start = Offset(decoder.i64()?);
    let log_end = match version {
        ..=VERSION_BEFORE_NOTES => None,
        _ => Some(Offset(decoder.i64()?)).filter(|end| end.0 >= 0),
    };
    let created_sequence = decoder.u64()?;
    let cleaned_end = match version {
        VERSION_BEFORE_CLEANING => Offset(0),
        _ => Offset(decoder.i64()?),
    };
    let count = decoder.count(12)?;
    let mut epochs = Vec::with_capacity(count);
    for _ in 0..count {
        epochs.push((LeaderEpoch(decoder.i32()?), Offset(decoder.i64()?)));
    }
    let offset = decoder.i64()?;
    let length = decoder.count(1)?;
    let bytes = decoder.raw(length)?.to_vec();
    let inherited = (offset >= 0).then_some(Annotation {
        offset: Offset(offset),
        bytes,
    });
    let mut cuts = Vec::new();
    if version > VERSION_BEFORE_NOTES {
        for _ in 0..decoder.count(CUT_BYTES)? {
            cuts.push(Cut {
                sequence: decoder.u64()?,
                offset: Offset(decoder.i64()?),
            });
        }
    }
    if log_start.0 < 0 || cleaned_end.0 < 0 {
        return Err(MalformedBytes);
    }
    Ok(PartitionEntry {
        key,
        log_start,
        log_end,
        created_sequence,
        cleaned_end,
        epochs,
        inherited,
        cuts,
    })
}

fn checksum(body: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(&(body.len() as u64).to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Manifest {
        let partition = |index, inherited| PartitionEntry {
            key: PartitionKey {
                topic: TopicId([9; 16]),
                index,
            },
            log_start: Offset(5),
            log_end: Some(Offset(60)),
            created_sequence: 77,
            cleaned_end: Offset(40),
            epochs: vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(4), Offset(50))],
            inherited,
            cuts: vec![Cut {
                sequence: 95,
                offset: Offset(55),
            }],
        };
        let inherited = Annotation {
            offset: Offset(60),
            bytes: b"producers".to_vec(),
        };
        Manifest {
            version: MANIFEST_VERSION,
            nonce: 0x0123_4567_89ab_cdef,
            generation: 12,
            floor: WalPlace {
                epoch: 3,
                position: 8192,
                commit_id: 40,
                sequence: 90,
            },
            next_table_id: 8,
            tables: vec![TableEntry {
                id: 7,
                file_bytes: 65536,
                sequence_end: 90,
                merges: 2,
                replaced_parts: vec![3, 8],
                clipped_parts: vec![(5, Offset(55))],
                written_ms: Some(1_700_000_000_123),
            }],
            obsolete: vec![6],
            partitions: vec![partition(0, None), partition(1, Some(inherited))],
            adopted: None,
            catalog: None,
        }
    }

    #[test]
    fn version_5_is_what_it_was() {
        let manifest = Manifest {
            version: WRITE_ONCE_VERSION,
            adopted: Some(AdoptedFile { table: 7, epoch: 2 }),
            catalog: Some(CatalogLink {
                id: 5,
                changed: [2, 6].into(),
            }),
            ..sample()
        };
        let golden = include_bytes!("../golden/manifest-v5.bin");
        assert_eq!(manifest.encode(), golden);
        assert_eq!(Manifest::decode(golden), Ok(manifest));
    }

    #[test]
    fn a_manifest_reads_back() {
        // Proves that a manifest is the same after writing and reading.
        let manifest = sample();
        assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
        let empty = Manifest::new(1);
        assert_eq!(Manifest::decode(&empty.encode()), Ok(empty));
    }

    #[test]
    fn every_damage_is_noticed() {
        // Proves that every changed bit and every missing end is detected, and that another version
        // is reported as such.
        let bytes = sample().encode();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            let version_or_unused = (4..8).contains(&at) || (20..24).contains(&at);
            assert!(
                version_or_unused || Manifest::decode(&flipped).is_err(),
                "byte {at}"
            );
            assert!(Manifest::decode(&bytes[..at]).is_err(), "cut to {at} bytes");
        }
        let mut newer = bytes;
        newer[4] = 6;
        assert_eq!(
            Manifest::decode(&newer),
            Err(ManifestError::OtherVersion(6))
        );
    }

    #[test]
    fn no_bytes_are_too_much_for_the_decoder() {
        // Proves that mutated manifests, with correct or wrong checksums, never cause a panic, and
        // that those that can be read can be written again.
        let samples = [
            sample().encode(),
            Manifest::new(1).encode(),
            include_bytes!("../golden/manifest-v1.bin").to_vec(),
            include_bytes!("../golden/manifest-v2.bin").to_vec(),
            include_bytes!("../golden/manifest-v3.bin").to_vec(),
            include_bytes!("../golden/manifest-v5.bin").to_vec(),
        ];
        streambus_shards::sim::mutated(&samples, |bytes| {
            let _ = Manifest::decode(bytes);
            let Some((header, body)) = bytes.split_at_mut_checked(HEADER_BYTES) else {
                return;
            };
            header[8..16].copy_from_slice(&(body.len() as u64).to_le_bytes());
            header[16..20].copy_from_slice(&checksum(body).to_le_bytes());
            if let Ok(mut read) = Manifest::decode(bytes) {
                read.version = read.version.max(MANIFEST_VERSION);
                assert_eq!(Manifest::decode(&read.encode()), Ok(read));
            }
        });
    }

    #[test]
    fn the_format_is_what_it_was() {
        // Proves that manifests of all versions can be read, with files that earlier builds wrote.
        let of_version = |version| {
            let mut earlier = sample();
            earlier.version = version;
            for partition in &mut earlier.partitions {
                (partition.log_end, partition.cuts) = (None, Vec::new());
            }
            for table in &mut earlier.tables {
                table.clipped_parts = Vec::new();
            }
            earlier
        };
        let mut first = of_version(1);
        for table in &mut first.tables {
            (table.merges, table.replaced_parts) = (0, Vec::new());
            table.written_ms = None;
        }
        for partition in &mut first.partitions {
            partition.cleaned_end = Offset(0);
        }
        let golden = include_bytes!("../golden/manifest-v1.bin");
        assert_eq!(Manifest::decode(golden), Ok(first));
        let mut second = of_version(2);
        for table in &mut second.tables {
            table.written_ms = None;
        }
        let golden = include_bytes!("../golden/manifest-v2.bin");
        assert_eq!(Manifest::decode(golden), Ok(second));
        let golden = include_bytes!("../golden/manifest-v3.bin");
        assert_eq!(Manifest::decode(golden), Ok(of_version(3)));
        let golden = include_bytes!("../golden/manifest-v4.bin");
        assert_eq!(Manifest::decode(golden), Ok(sample()));
        assert_eq!(
            sample().encode(),
            golden,
            "a changed format needs a new version"
        );
    }
}
