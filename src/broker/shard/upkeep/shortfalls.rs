//! Logs the topics that have fewer replicas than their creators asked for.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::Image;
use streambus_metadata::tables::WantedReplicas;
use streambus_shards::sleep;

use crate::{CoreImage, Lifecycle};

/// The least time between two warnings.
const LOG_EVERY: Duration = Duration::from_secs(1);
/// The most topics that a warning names.
const NAMED_MAX: usize = 5;

/// Warns at the start, and when topics or nodes come or go. Runs on one core of each node.
pub async fn keep_logging_shortfalls(image: Rc<CoreImage>, lifecycle: Rc<Lifecycle>) {
    let counts = |image: &Image| (image.table::<WantedReplicas>().len(), image.nodes().len());
    let mut logged = (0, 0);
    loop {
        let changed = || {
            let current = image.with(|image| counts(image));
            (current != logged).then_some(current)
        };
        logged = lifecycle.watch_cluster(changed).await;
        image.with(|image| log_shortfalls(image));
        sleep(LOG_EVERY).await;
    }
}

fn log_shortfalls(image: &Image) {
    let nodes = image.nodes().len();
    let wanted = image.table::<WantedReplicas>().iter();
    let short = wanted.filter(|(_, wanted)| usize::from(wanted.factor) > nodes);
    let named = short.clone().take(NAMED_MAX).filter_map(|(id, wanted)| {
        let name = &image.topic_by_id(*id)?.name;
        Some(format!("{name} has {nodes} of {}", wanted.factor))
    });
    let first = named.collect::<Vec<_>>().join(", ");
    if !first.is_empty() {
        tracing::warn!(
            topics = short.count(),
            first,
            "topics have fewer replicas than their replication factor, because each replica needs a node of its own; they get the rest as nodes join"
        );
    }
}
