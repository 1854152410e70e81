//! The wall clock of services and tools. A core uses the clock of `shards`, which can be simulated.

/// Milliseconds since 1970.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
