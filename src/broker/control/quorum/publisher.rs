//! Hands committed deltas to the cores, in order, and answers commands once the cores have them.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use streambus_metadata::{Decision, Delta, MetadataIndex};
use streambus_shards::sync::{Notify, Slot};

use crate::controller::Publish;

/// The most deltas and answers that wait for the cores. The failure of a node with a million
/// partitions takes 2,000 deltas.
pub(super) const PUBLISHED_MAX: usize = 50_000;

/// Decisions, each with the slot that waits for it.
pub(super) type DueAnswers = Vec<(Rc<Slot<Decision>>, Decision)>;

/// A delta that was decided, with the answers that wait until the cores have absorbed it.
struct Publication {
    delta: Option<Arc<Delta>>,
    answers: DueAnswers,
}

/// The queue between Raft and the cores.
pub(super) struct Publisher {
    published: RefCell<Vec<Publication>>,
    was_published: Notify,
    /// The last delta that all cores have absorbed.
    absorbed: Cell<MetadataIndex>,
    was_absorbed: Notify,
}

impl Publisher {
    /// Creates an empty queue. All cores must already have absorbed the delta `absorbed`.
    pub(super) fn new(absorbed: MetadataIndex) -> Publisher {
        Publisher {
            published: RefCell::default(),
            was_published: Notify::new(),
            absorbed: Cell::new(absorbed),
            was_absorbed: Notify::new(),
        }
    }

    /// The last delta that all cores have absorbed.
    pub(super) fn absorbed(&self) -> MetadataIndex {
        self.absorbed.get()
    }

    /// Queues a delta. The answers are sent once the cores have absorbed it and all earlier deltas.
    pub(super) fn push(&self, delta: Option<Arc<Delta>>, answers: DueAnswers) {
        self.published
            .borrow_mut()
            .push(Publication { delta, answers });
        self.was_published.notify_one();
    }

    /// Fails if the cores no longer absorb what is published, which would fill the memory.
    pub(super) fn check_cores(&self) -> Result<(), String> {
        if self.published.borrow().len() < PUBLISHED_MAX {
            return Ok(());
        }
        Err(format!(
            "a core is stuck: it has not absorbed the last {PUBLISHED_MAX} changes of the metadata; start the node again"
        ))
    }

    /// Sends what was decided to the cores, for as long as the node runs.
    pub(super) async fn run(&self, cores: impl Publish) {
        loop {
            let was_published = self.was_published.notified();
            let published = self.published.take();
            if published.is_empty() {
                was_published.await;
                continue;
            }
            let deltas = published.iter().filter_map(|one| one.delta.clone());
            let deltas: Vec<Arc<Delta>> = deltas.collect();
            if let Some(last) = deltas.last() {
                cores.publish(&deltas).await;
                self.absorbed.set(last.index);
                self.was_absorbed.notify_all();
            }
            for (answer, decision) in published.into_iter().flat_map(|one| one.answers) {
                answer.fill(decision);
            }
        }
    }

    /// Resolves when all cores have absorbed this index.
    pub(super) async fn wait_until_absorbed(&self, index: MetadataIndex) {
        loop {
            let moved = self.was_absorbed.notified();
            if self.absorbed.get() >= index {
                return;
            }
            moved.await;
        }
    }
}
