//! Writes the typed rows of a query as a Parquet file.
