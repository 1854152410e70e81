//! Tests of the whole table.

mod access;
mod memory;
