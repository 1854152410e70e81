//! One attempt to write a file. It runs on a thread of its own, beside the query.

use std::io::Write;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use streambus_schemas::DataType;
use streambus_sql::CellRows;

use crate::error::{ExportError, quoted};
use crate::inference::ColumnTypes;
use crate::row_groups::{GROUP_BYTES_MAX, GROUP_ROWS_MAX, RowGroups};
use crate::scalar::cast_to;

/// A query gives about 1 MiB at a time. With this many, it goes on while a row group is encoded.
const WAITING_BATCHES_MAX: usize = 16;

/// Takes rows, and writes them. Only [`Export::finish`] writes the footer, so an export that is
/// dropped leaves bytes that no reader opens.
pub struct Export {
    batches: SyncSender<CellRows>,
    writer: JoinHandle<Result<Draft, ExportError>>,
}

/// How an export has ended.
#[derive(Debug)]
pub enum Outcome {
    /// The output has all rows, and the footer.
    Whole,
    /// Late rows need other types. Discard the output, and export the rows again with these.
    Outgrown(ColumnTypes),
}

/// What the thread has after the last row.
enum Draft {
    Open(Box<RowGroups>),
    Outgrown(ColumnTypes),
}

impl Export {
    /// `may_repeat` says whether the caller can take [`Outcome::Outgrown`].
    ///
    /// # Errors
    /// If no thread starts.
    pub fn start(
        out: Box<dyn Write + Send>,
        types: ColumnTypes,
        may_repeat: bool,
    ) -> Result<Export, ExportError> {
        let (batches, received) = sync_channel(WAITING_BATCHES_MAX);
        let writer = std::thread::Builder::new()
            .name("parquet".to_owned())
            .spawn(move || write(out, types, may_repeat, received.into_iter()))
            .map_err(|error| ExportError::Write(format!("no thread starts: {error}")))?;
        Ok(Export { batches, writer })
    }

    /// Waits while the writer is behind. If it has failed, returns false, and `finish` says why.
    #[must_use]
    pub fn add(&self, rows: CellRows) -> bool {
        self.batches.send(rows).is_ok()
    }

    /// Writes the remaining rows and the footer. Call it only after the last row, or after
    /// [`Export::add`] has returned false.
    ///
    /// # Errors
    /// If no type fits a column, or the output fails.
    pub fn finish(self) -> Result<Outcome, ExportError> {
        drop(self.batches);
        let joined = self.writer.join();
        match joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))? {
            Draft::Open(groups) => groups.finish().map(|()| Outcome::Whole),
            Draft::Outgrown(types) => Ok(Outcome::Outgrown(types)),
        }
    }
}

fn write(
    out: Box<dyn Write + Send>,
    mut types: ColumnTypes,
    may_repeat: bool,
    mut batches: impl Iterator<Item = CellRows>,
) -> Result<Draft, ExportError> {
    let mut first = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    while count < GROUP_ROWS_MAX
        && bytes < GROUP_BYTES_MAX
        && let Some(rows) = batches.next()
    {
        types.observe(&rows)?;
        count += rows.count();
        bytes += rows.bytes();
        first.push(rows);
    }
    let columns = types.columns();
    let mut groups = RowGroups::new(out, &columns)?;
    let mut all = first.into_iter().chain(batches);
    while let Some(rows) = all.next() {
        if groups.add(&rows)? {
            continue;
        }
        drop(groups);
        types.observe(&rows)?;
        if !may_repeat {
            return Err(outgrown(&columns, types.columns()));
        }
        // The next attempt then knows the types of all later rows too.
        all.try_for_each(|rows| types.observe(&rows))?;
        return Ok(Draft::Outgrown(types));
    }
    Ok(Draft::Open(Box::new(groups)))
}

fn outgrown(written: &[(String, DataType)], needed: Vec<(String, DataType)>) -> ExportError {
    let changed = needed.into_iter().find(|it| !written.contains(it));
    let (name, kind) = changed.unwrap_or_default();
    ExportError::Outgrown {
        column: quoted(&name),
        cast: cast_to(&kind),
    }
}
