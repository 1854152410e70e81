//! The file: its row groups, and the footer without which no reader opens it.

use std::io::Write;
use std::sync::Arc;

use parquet::basic::{Compression, Type as PhysicalType, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{SchemaDescriptor, Type};
use streambus_schemas::DataType;
use streambus_sql::CellRows;

use crate::error::ExportError;
use crate::inference::COLUMNS_MAX;
use crate::shredder::{BUFFERED_BYTES_MAX, RowRefusal, Shredder};

/// A row group ends at either bound. Readers skip and divide work by row groups.
pub(crate) const GROUP_ROWS_MAX: usize = 1 << 17;
pub(crate) const GROUP_BYTES_MAX: usize = 32 << 20;
/// The footer stays in memory, with about 600 bytes for each column of each row group. With ten
/// columns, this is six billion rows.
const CHUNKS_MAX: usize = 500_000;
/// Holds the symbols of an exchange. Ids and times fill it soon, and are then stored plainly.
const DICTIONARY_BYTES_MAX: usize = 256 << 10;

pub(crate) struct RowGroups {
    file: SerializedFileWriter<Box<dyn Write + Send>>,
    shredder: Shredder,
    /// Those in the shredder.
    rows: usize,
}

impl RowGroups {
    pub(crate) fn new(
        out: Box<dyn Write + Send>,
        columns: &[(String, DataType)],
    ) -> Result<RowGroups, ExportError> {
        let (shredder, schema) = Shredder::new(columns);
        let count = shredder.leaf_count();
        if count > COLUMNS_MAX {
            return Err(ExportError::TooLarge(format!(
                "the result has {count} columns and members, and the limit is {COLUMNS_MAX}; \
                 select fewer, or cast an object to VARCHAR"
            )));
        }
        let schema = Arc::new(schema);
        let properties = Arc::new(properties(&schema));
        Ok(RowGroups {
            file: SerializedFileWriter::new(out, schema, properties)?,
            shredder,
            rows: 0,
        })
    }

    /// Returns false if a row does not fit the columns. The file cannot go on then.
    pub(crate) fn add(&mut self, rows: &CellRows) -> Result<bool, ExportError> {
        for row in rows.cells() {
            match self.shredder.add(&row) {
                Ok(()) => self.rows += 1,
                Err(RowRefusal::Misfit) => return Ok(false),
                Err(RowRefusal::TooLarge) => {
                    return Err(ExportError::TooLarge(format!(
                        "the lists of one row take more than {} MiB as columns; unnest them, or \
                         cast them to VARCHAR",
                        BUFFERED_BYTES_MAX >> 20
                    )));
                }
            }
            if self.rows == GROUP_ROWS_MAX || self.shredder.bytes() >= GROUP_BYTES_MAX {
                self.write_group()?;
            }
        }
        Ok(true)
    }

    fn write_group(&mut self) -> Result<(), ExportError> {
        let groups = self.file.flushed_row_groups().len();
        if (groups + 1) * self.shredder.leaf_count() > CHUNKS_MAX {
            return Err(ExportError::TooLarge(format!(
                "the file is full after {groups} row groups; export a shorter range or fewer columns"
            )));
        }
        let mut group = self.file.next_row_group()?;
        for leaf in self.shredder.take() {
            let mut column = group.next_column()?.expect("each leaf has a column");
            leaf.write(column.untyped())?;
            column.close()?;
        }
        group.close()?;
        self.rows = 0;
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<(), ExportError> {
        if self.rows > 0 {
            self.write_group()?;
        }
        self.file.close()?;
        Ok(())
    }
}

fn properties(schema: &Arc<Type>) -> WriterProperties {
    // An index of pages would stay in memory until the footer too.
    let mut builder = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_offset_index_disabled(true);
    // Bounds leave NaN out, and readers that sort it above all numbers would skip its rows.
    for column in SchemaDescriptor::new(Arc::clone(schema)).columns() {
        if column.physical_type() == PhysicalType::DOUBLE {
            let path = column.path().clone();
            builder = builder.set_column_statistics_enabled(path, EnabledStatistics::None);
        }
    }
    builder.build()
}
