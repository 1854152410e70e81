//! The values of one column without parts, until their row group is written.

use bytes::Bytes;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::Result;

use crate::scalar::{Stored, WIDE_BYTES};

/// Where a value is in its row, in the terms of Parquet.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Levels {
    /// How many of the optional and repeated fields on its path are there.
    pub(crate) definition: i16,
    /// The depth of the list in which it is a further item. 0 begins a row.
    pub(crate) repetition: i16,
}

/// Only the vectors of the column's physical type have values.
#[derive(Debug, Default)]
pub(crate) struct LeafBuffer {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    bools: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    doubles: Vec<f64>,
    bytes: Vec<u8>,
    /// Where each value of `bytes` ends.
    ends: Vec<usize>,
}

impl LeafBuffer {
    /// Returns the memory that this takes, now and while it is written.
    #[inline]
    pub(crate) fn push(&mut self, at: Levels, value: Option<Stored<'_>>) -> usize {
        const SLICE_BYTES: usize = size_of::<usize>() + size_of::<ByteArray>();
        self.definitions.push(at.definition);
        self.repetitions.push(at.repetition);
        let mut push_bytes = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.ends.push(self.bytes.len());
        };
        let bytes = match &value {
            None => 0,
            Some(Stored::Wide(_)) => SLICE_BYTES + WIDE_BYTES,
            Some(Stored::Bytes(bytes)) => SLICE_BYTES + bytes.len(),
            Some(_) => size_of::<i64>(),
        };
        match value {
            None => {}
            Some(Stored::Bool(value)) => self.bools.push(value),
            Some(Stored::Int32(number)) => self.ints.push(number),
            Some(Stored::Int64(number)) => self.longs.push(number),
            Some(Stored::Double(number)) => self.doubles.push(number),
            Some(Stored::Wide(bytes)) => push_bytes(&bytes),
            Some(Stored::Bytes(bytes)) => push_bytes(&bytes),
        }
        size_of::<Levels>() + bytes
    }

    /// It gives up its memory, because another column may be the large one in the next row group.
    pub(crate) fn write(self, column: &mut ColumnWriter<'_>) -> Result<()> {
        let definitions = Some(&self.definitions[..]);
        let repetitions = Some(&self.repetitions[..]);
        let bytes = Bytes::from(self.bytes);
        let mut start = 0;
        let arrays = self.ends.iter().map(|end| {
            let range = std::mem::replace(&mut start, *end)..*end;
            ByteArray::from(bytes.slice(range))
        });
        match column {
            ColumnWriter::BoolColumnWriter(it) => {
                it.write_batch(&self.bools, definitions, repetitions)
            }
            ColumnWriter::Int32ColumnWriter(it) => {
                it.write_batch(&self.ints, definitions, repetitions)
            }
            ColumnWriter::Int64ColumnWriter(it) => {
                it.write_batch(&self.longs, definitions, repetitions)
            }
            ColumnWriter::DoubleColumnWriter(it) => {
                it.write_batch(&self.doubles, definitions, repetitions)
            }
            ColumnWriter::ByteArrayColumnWriter(it) => {
                it.write_batch(&arrays.collect::<Vec<_>>(), definitions, repetitions)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(it) => {
                let values: Vec<_> = arrays.map(FixedLenByteArray::from).collect();
                it.write_batch(&values, definitions, repetitions)
            }
            _ => unreachable!("no column has another physical type"),
        }
        .map(drop)
    }
}
