//! Puts the log lines of the simulated nodes among the events of their seed.

use std::fmt::{Debug, Write};

use streambus_shards::sim::World;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// See the module.
pub struct BrokerLog;

impl BrokerLog {
    /// Runs `seeds` with the log lines of this thread among their events.
    pub fn during<T>(seeds: impl FnOnce() -> T) -> T {
        tracing::subscriber::with_default(BrokerLog, seeds)
    }
}

impl Subscriber for BrokerLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = write!(line, " {field}={value:?}");
        });
        if let Some(world) = World::current() {
            world.note(line);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
