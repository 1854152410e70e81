//! Writes the typed rows of a query as a Parquet file.
//!
//! Each value of a query has its own type, and a column of a file has one for all. [`ColumnTypes`]
//! finds the types from casts, schemas and the first row group. No value is ever rounded or
//! dropped: if a later one needs a wider type, the [`Export`] returns that, and its caller reads
//! the rows again. `ops/manual/exports.md` lists the types.
#![forbid(unsafe_code)]

mod error;
mod export;
mod inference;
mod leaf;
mod members;
mod row_groups;
mod scalar;
mod shredder;
#[cfg(test)]
mod tests;

pub use error::ExportError;
pub use export::{Export, Outcome};
pub use inference::ColumnTypes;
