//! Tests verification with a coordinator that is made up.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch};
use streambus_proto::records::{
    BatchBuilder, Codec, ControlKind, Decision, EndTransactionMarker, NewRecord,
};
use streambus_rules::lease::{Certainty, Lease};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::{TransactionFilter, TransactionView};
use streambus_shards::Buf;

use super::*;
use crate::asks::{
    Acks, ConnectionKey, MarkerPlace, PendingListings, TransactOutcome, TransactionService,
    TransactionalWriter,
};
use crate::remote::Markers;
use crate::tests::{create, move_to, on_a_core};
use crate::{Shard, asks, remote};

const PRODUCER: ProducerId = ProducerId(7);

/// Writes the marker of the previous transaction before it answers for the first time.
struct Coordinator {
    shard: Rc<Shard>,
    key: PartitionKey,
    asked: Cell<usize>,
}

impl TransactionService for Coordinator {
    fn partition_of(&self, _: &str) -> Result<PartitionKey, ErrorCode> {
        Ok(self.key)
    }

    fn transact(
        self: Rc<Self>,
        _: Box<str>,
        _: TransactionRequest,
    ) -> Pin<Box<dyn Future<Output = TransactOutcome>>> {
        Box::pin(async move {
            if self.asked.replace(self.asked.get() + 1) == 0 {
                let end = TransactionEnd {
                    producer_id: PRODUCER,
                    producer_epoch: ProducerEpoch(1),
                    marker: EndTransactionMarker {
                        kind: ControlKind::Commit,
                        coordinator_epoch: 0,
                        decision: Some(Decision {
                            epoch: LeaderEpoch(0),
                            offset: Offset(5),
                        }),
                    },
                    timestamp_ms: 0,
                };
                let markers = Markers {
                    end,
                    epoch_is_new: true,
                    places: vec![MarkerPlace {
                        key: self.key,
                        leader_epoch: None,
                    }],
                };
                assert_eq!(
                    remote::write_markers(&self.shard.messenger, markers).await,
                    [Ok(())]
                );
            }
            Ok(TransactionAnswer::Added)
        })
    }

    fn describe(&self, _: &str) -> Result<Option<TransactionView>, ErrorCode> {
        Ok(None)
    }

    fn list(self: Rc<Self>, _: Box<TransactionFilter>) -> PendingListings {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// The first batch of the producer's transaction in this epoch.
fn first_batch(key: PartitionKey, epoch: i16, origin: AppendOrigin) -> AppendItem {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(PRODUCER, ProducerEpoch(epoch), 0);
    builder.set_transactional();
    builder.push(&NewRecord::default());
    AppendItem {
        key,
        records: Buf::from(builder.build()),
        acks: Acks::All { deadline: None },
        awaited: None,
        connection: ConnectionKey::default(),
        origin,
        writer: Some(Arc::new(TransactionalWriter {
            transactional_id: "id".into(),
            produce_version: 12,
        })),
    }
}

async fn next_transaction(shard: Rc<Shard>) {
    let topic = create(&shard, "data", &[0]);
    let key = PartitionKey { topic, index: 0 };
    let coordinator = Rc::new(Coordinator {
        shard: Rc::clone(&shard),
        key,
        asked: Cell::new(0),
    });
    let service: Rc<dyn TransactionService> = Rc::clone(&coordinator) as _;
    shard.coordinators.transactions.serve(&service);
    let offsets = [
        (0, AppendOrigin::Coordinator(LeaderEpoch(3))),
        (1, AppendOrigin::Client),
    ];
    for ((epoch, origin), offset) in offsets.into_iter().zip([0, 2]) {
        let item = first_batch(key, epoch, origin);
        let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        let appended = outcome[0].as_ref().unwrap();
        assert_eq!(appended.base_offset, Offset(offset), "epoch {epoch}");
    }
    assert_eq!(coordinator.asked.get(), 2);
}

#[test]
fn a_transaction_begins_at_once_after_the_marker_of_the_previous_one() {
    // Proves that a producer need not send its batch again if the marker of its previous
    // transaction arrives later than the batch. This is usual if the coordinator is on another
    // node.
    on_a_core(next_transaction);
}

#[test]
fn a_node_that_is_cut_off_sends_a_transactional_producer_away() {
    on_a_core(|shard| async move {
        let topic = create(&shard, "data", &[0]);
        move_to(&shard, topic, 0, &[0, 1], LeaderEpoch(4));
        shard.lease.renew(Lease::until(Duration::ZERO), None);
        while shard.lease.certainty() > Certainty::CutOff {
            streambus_shards::sleep(Duration::from_millis(100)).await;
        }
        let item = first_batch(PartitionKey { topic, index: 0 }, 0, AppendOrigin::Client);
        let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        let code = outcome[0].as_ref().unwrap_err().code;
        assert_eq!(code, ErrorCode::NotLeaderOrFollower);
    });
}
