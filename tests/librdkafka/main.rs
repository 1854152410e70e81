//! The broker against librdkafka. No other package compiles that library.

#![allow(clippy::unwrap_used, reason = "a test fails by panic")]

mod large;
mod round_trip;

#[test]
fn is_the_broker_when_asked() {
    // Proves nothing by itself: it is the process that the other tests start.
    streambus_harness::process::be_the_broker_if_asked();
}
