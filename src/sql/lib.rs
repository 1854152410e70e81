//! Plans SQL and runs it over streams of rows, without I/O.
