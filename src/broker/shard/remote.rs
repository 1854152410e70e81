//! Asks the cores of other nodes about partitions that they lead. Coordinators need this: the
//! partitions of a transaction or a group may be on any node.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};

use streambus_broker_peers::CoreConnection;
use streambus_metadata::NodeId;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::Isolation;
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::{Asker, ProducerIdAndEpoch, TopicPartition};
use streambus_shards::{Buf, spawn};

use super::asks::{FindOffset, LATEST, MarkerOutcome, MarkerPlace};
use super::remote_asks::AnyRemoteAsk;
use super::{asks, verify};
use crate::Messenger;
use crate::asks::TransactionLink;

/// A core of another node: the node's id, and the core's number on that node.
pub type RemoteCore = (NodeId, u16);

/// A question to a core of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Whether a partition takes part in a transaction.
    ParticipationQuery(ParticipationQuery),
    /// Write the markers that end a transaction in these partitions.
    WriteMarkers(Markers),
    /// Return the high watermarks of these partitions.
    HighWatermarks(Vec<PartitionKey>),
}

/// See [`Request::ParticipationQuery`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParticipationQuery {
    /// The transactional id.
    pub transactional_id: Box<str>,
    /// The producer that writes.
    pub producer: ProducerIdAndEpoch,
    /// The partition that the producer writes to.
    pub partition: TopicPartition,
    /// Which request of the client caused the query. The error code depends on that.
    pub asker: Asker,
}

/// See [`Request::WriteMarkers`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    /// The producer, and whether its transaction commits or aborts.
    pub end: TransactionEnd,
    /// Whether the marker's producer epoch is above that of the transaction.
    pub epoch_is_new: bool,
    /// The partitions.
    pub places: Vec<MarkerPlace>,
}

/// One result for each partition of a request, with an offset if the request asks for offsets.
/// Empty if the other node did not answer.
pub type PartitionResults = Vec<Result<Option<Offset>, ErrorCode>>;

/// The connections to the other nodes. Their crate depends on this one, so the shard knows them
/// only through this trait.
pub trait OtherNodes {
    /// Sends a request to a core.
    fn ask(
        &self,
        core: RemoteCore,
        request: Request,
    ) -> Pin<Box<dyn Future<Output = PartitionResults>>>;

    /// Sends an ask to a core, and returns the encoded answer. `None` if the core did not answer.
    fn ask_derived(
        &self,
        core: RemoteCore,
        ask: &AnyRemoteAsk,
    ) -> Pin<Box<dyn Future<Output = Option<Buf>>>>;

    /// Serves a connection that another node has opened to this core.
    fn serve(&self, connection: CoreConnection);
}

/// The connections to other nodes, once they are registered.
#[derive(Default)]
pub struct NodeConnections(RefCell<Option<Weak<dyn OtherNodes>>>);

impl NodeConnections {
    /// Whether no connections were ever registered, as on a standalone node.
    pub(super) fn is_alone(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// The connections. `None` before they are registered, and after they are dropped.
    pub(super) fn get(&self) -> Option<Rc<dyn OtherNodes>> {
        self.0.borrow().as_ref().and_then(Weak::upgrade)
    }

    /// Registers the connections to other nodes, until they are dropped.
    pub fn connect(&self, nodes: &Rc<dyn OtherNodes>) {
        *self.0.borrow_mut() = Some(Rc::downgrade(nodes));
    }

    /// Asks a core of another node. The result is empty if it did not answer.
    pub(super) async fn ask(&self, core: RemoteCore, request: Request) -> PartitionResults {
        match self.get() {
            Some(nodes) => nodes.ask(core, request).await,
            None => PartitionResults::new(),
        }
    }
}

/// Answers a request of another node. Never forwards the request, so that two nodes that disagree
/// on the leader do not ask each other forever.
pub async fn answer_remote(
    transactions: &TransactionLink,
    messenger: &Messenger,
    request: Request,
) -> PartitionResults {
    let results = match request {
        Request::ParticipationQuery(question) => {
            vec![verify::takes_part_here(transactions, messenger, question).await]
        }
        Request::WriteMarkers(markers) => asks::write_markers_here(messenger, markers).await,
        Request::HighWatermarks(keys) => return high_watermarks_here(messenger, keys).await,
    };
    results
        .into_iter()
        .map(|done| done.map(|()| None))
        .collect()
}

async fn high_watermarks_here(messenger: &Messenger, keys: Vec<PartitionKey>) -> PartitionResults {
    let questions = keys.into_iter().map(|key| FindOffset {
        key,
        timestamp: LATEST,
        isolation: Isolation::ReadUncommitted,
        current_leader_epoch: -1,
        wait: None,
    });
    let ends = messenger.ask_each(questions.collect()).await.into_iter();
    ends.map(|end| Ok(Some(Offset(end?.offset)))).collect()
}

/// The high watermarks of partitions on any node. `None` for one whose leader does not answer.
pub async fn high_watermarks(messenger: &Messenger, keys: &[PartitionKey]) -> Vec<Option<Offset>> {
    let ends = ask_leaders(messenger, keys, |key| *key, Request::HighWatermarks).await;
    ends.into_iter().map(|end| end.ok().flatten()).collect()
}

/// Writes markers to partitions on any node. The results are in the order of the partitions.
pub async fn write_markers(messenger: &Messenger, markers: Markers) -> Vec<MarkerOutcome> {
    let mut places = markers.places.iter();
    if places.all(|place| messenger.image.remote_leader(place.key).is_none()) {
        return asks::write_markers_here(messenger, markers).await;
    }
    let Markers {
        end,
        epoch_is_new,
        places,
    } = markers;
    let request = |places| {
        Request::WriteMarkers(Markers {
            end,
            epoch_is_new,
            places,
        })
    };
    let written = ask_leaders(messenger, &places, |place| place.key, request).await;
    written.into_iter().map(|one| one.map(drop)).collect()
}

/// Groups items by the leader of their partition, and sends all leaders their requests at once. The
/// results are in the order of the items. An item without an answer gets `NOT_LEADER_OR_FOLLOWER`.
async fn ask_leaders<T: Copy>(
    messenger: &Messenger,
    items: &[T],
    key: impl Fn(&T) -> PartitionKey,
    request: impl Fn(Vec<T>) -> Request,
) -> PartitionResults {
    let mut outcomes = vec![Err(ErrorCode::NotLeaderOrFollower); items.len()];
    let mut by_core: BTreeMap<Option<RemoteCore>, Vec<usize>> = BTreeMap::new();
    for (index, item) in items.iter().enumerate() {
        // `None` stands for this node.
        let core = messenger.image.remote_leader(key(item));
        by_core.entry(core).or_default().push(index);
    }
    let mut asked = Vec::with_capacity(by_core.len());
    for (core, indexes) in by_core {
        let request = request(indexes.iter().map(|index| items[*index]).collect());
        let messenger = messenger.clone();
        let answer = spawn(async move { messenger.request_at(core, request).await });
        asked.push((indexes, answer));
    }
    for (indexes, answer) in asked {
        for (index, outcome) in indexes.into_iter().zip(answer.await) {
            outcomes[index] = outcome;
        }
    }
    outcomes
}
