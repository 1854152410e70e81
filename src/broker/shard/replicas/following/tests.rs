//! Tests a follower against a scripted leader.

use streambus_metadata::Change;
use streambus_metadata::tables::UncleanElection;
use streambus_proto::records::{set_base_offset, set_partition_leader_epoch};
use streambus_shards::timeout;

use super::*;
use crate::Shard;
use crate::replicas::Holes;
use crate::tests::{absorb, batch, log, move_to, on_a_core};

const EPOCH: LeaderEpoch = LeaderEpoch(4);

struct Follower {
    shard: Rc<Shard>,
    source: Source,
    key: PartitionKey,
}

impl Follower {
    /// An empty replica that has asked its leader to compare the logs.
    async fn new(shard: Rc<Shard>) -> Follower {
        let key = log(&shard).key();
        move_to(&shard, key.topic, 0, &[1, 0], EPOCH);
        let source = shard.replicas.sources.next_source().await;
        let follower = Follower { shard, source, key };
        assert_eq!(follower.next_comparison().await, Some(0));
        follower
    }

    /// The log end that it names in its next comparison. `None` if it asks for none.
    async fn next_comparison(&self) -> Option<i64> {
        let asked = async {
            loop {
                self.source.outbox.next().await;
                let report = self
                    .shard
                    .replicas
                    .follower
                    .next_ack(&self.source, self.key);
                if let Some(ReplicateAck::Compare(comparison)) = report {
                    return comparison.tail.end.0;
                }
            }
        };
        timeout(Duration::from_secs(10), asked).await.ok()
    }

    async fn reconnect(&self) -> Option<i64> {
        self.shard.replicas.follower.begin_again(&self.source).await;
        self.next_comparison().await
    }

    async fn receive(&self, content: Content) {
        let request = ReplicateRequest {
            key: self.key,
            leader_epoch: EPOCH,
            content,
        };
        self.shard
            .replicas
            .follower
            .follow(&self.source, request)
            .await
            .unwrap();
    }
}

fn batch_at((base, end): (i64, i64), epoch: i32) -> Buf {
    let values: Vec<&str> = (base..end).map(|_| "value").collect();
    let mut bytes = batch(&values).to_vec();
    set_base_offset(&mut bytes, Offset(base));
    set_partition_leader_epoch(&mut bytes, LeaderEpoch(epoch));
    bytes.into()
}

/// One batch with these offsets, which the leader has read at `from`.
fn read_at(from: i64, offsets: (i64, i64), epoch: i32) -> Content {
    Content::Batches {
        from: Offset(from),
        positions: Positions::default(),
        batches: vec![batch_at(offsets, epoch)],
    }
}

#[test]
fn an_empty_replica_that_starts_within_a_batch_goes_back_to_its_base() {
    on_a_core(|shard| async move {
        let follower = Follower::new(shard).await;
        let emptied = Content::Differs(Overlap::Nothing(Offset(2)));
        follower.receive(emptied).await;
        assert_eq!(follower.next_comparison().await, Some(2));
        follower.receive(read_at(2, (1, 3), 0)).await;
        assert_eq!(follower.next_comparison().await, Some(1));
    });
}

#[test]
fn a_replica_that_ends_within_a_batch_is_cut_at_its_base() {
    on_a_core(|shard| async move {
        let follower = Follower::new(shard).await;
        follower.receive(read_at(0, (0, 1), 0)).await;
        follower.receive(read_at(1, (1, 2), 0)).await;
        assert_eq!(follower.reconnect().await, Some(2));
        // This one was on its way before the comparison.
        follower.receive(read_at(1, (1, 2), 0)).await;
        assert_eq!(follower.next_comparison().await, None);
        follower.receive(read_at(2, (1, 3), 0)).await;
        assert_eq!(follower.next_comparison().await, Some(1));
    });
}

#[test]
fn an_empty_replica_forgets_the_epoch_of_its_deleted_records() {
    on_a_core(|shard| async move {
        let follower = Follower::new(shard).await;
        follower.receive(read_at(0, (0, 1), 3)).await;
        let all_deleted = Content::Batches {
            from: Offset(1),
            positions: Positions {
                log_start: Offset(1),
                high_watermark: Offset(1),
                all_are_in_sync: true,
                held_by_all: None,
            },
            batches: Vec::new(),
        };
        follower.receive(all_deleted).await;
        assert_eq!(follower.next_comparison().await, None);
        for _ in 0..2 {
            follower.reconnect().await;
            follower.receive(read_at(1, (1, 2), 2)).await;
            follower.next_comparison().await;
        }
        assert_eq!(follower.reconnect().await, Some(2));
    });
}

#[test]
fn a_compacted_replica_that_may_be_old_stays_only_if_it_gets_every_later_record() {
    // It ends at 2. The columns: its hole, the leader's batches with their epochs, the leader's
    // high watermark, and whether the log stays.
    let end = Holes::AT_THE_END;
    let rows: [(_, &[_], _, _); 7] = [
        (end, &[], 2, true),
        (end, &[((2, 4), 3), ((4, 5), 4)], 5, true),
        (end, &[((2, 3), 4), ((4, 5), 4)], 5, false),
        (end, &[((2, 4), 4)], 5, false),
        (end, &[((2, 4), 3)], 4, false),
        (end, &[], 3, false),
        (Offset(1), &[], 2, false),
    ];
    for (hole, sent, high_watermark, stays) in rows {
        on_a_core(move |shard| async move {
            let follower = Follower::new(shard).await;
            let shard = &follower.shard;
            let key = follower.key;
            let configs = [("cleanup.policy".into(), "compact".into())].into();
            let id = key.topic;
            absorb(shard, Change::TopicConfigsSet { id, configs });
            follower.receive(read_at(0, (0, 2), 0)).await;
            sleep(Duration::from_secs(1)).await;
            shard.partitions.get_mut(key).unwrap().life.note_hole(hole);
            assert_eq!(follower.reconnect().await, Some(2));
            let batches = sent.iter().map(|(span, epoch)| batch_at(*span, *epoch));
            let content = Content::Batches {
                from: Offset(2),
                positions: Positions {
                    high_watermark: Offset(high_watermark),
                    ..Positions::default()
                },
                batches: batches.collect(),
            };
            follower.receive(content).await;
            let expected = (!stays).then_some(0);
            assert_eq!(follower.next_comparison().await, expected, "{sent:?}");
        });
    }
}

#[test]
fn a_new_connection_ends_a_pause() {
    on_a_core(|shard| async move {
        let follower = Follower::new(shard).await;
        follower.receive(Content::NotLed).await;
        assert_eq!(follower.next_comparison().await, Some(0));
        follower.receive(Content::NotLed).await;
        assert_eq!(follower.reconnect().await, Some(0));
        follower.receive(read_at(0, (0, 1), 0)).await;
        assert_eq!(follower.next_comparison().await, None);
    });
}

#[test]
fn a_batch_with_an_impossible_offset_or_epoch_changes_nothing() {
    on_a_core(|shard| async move {
        let follower = Follower::new(shard).await;
        follower.receive(read_at(0, (0, 2), 0)).await;
        for content in [
            read_at(2, (-1, 3), 0),
            read_at(2, (0, 1), 0),
            read_at(2, (i64::MAX - 1, i64::MAX), 0),
            read_at(2, (2, 3), EPOCH.0 + 1),
        ] {
            assert_eq!(follower.reconnect().await, Some(2));
            let request = ReplicateRequest {
                key: follower.key,
                leader_epoch: EPOCH,
                content,
            };
            let taken = follower
                .shard
                .replicas
                .follower
                .follow(&follower.source, request)
                .await;
            assert!(matches!(taken, Err(RecordsError::Invalid(_))));
        }
    });
}

/// Checks whether a follower removes two committed records of epoch 2, after these changes.
async fn is_cut(
    shard: Rc<Shard>,
    changes: fn(PartitionKey) -> Vec<Change>,
    answer: Overlap,
    expected: bool,
) {
    let follower = Follower::new(shard).await;
    for change in changes(follower.key) {
        absorb(&follower.shard, change);
    }
    let mut content = read_at(0, (0, 2), 2);
    if let Content::Batches { positions, .. } = &mut content {
        positions.high_watermark = Offset(2);
    }
    follower.receive(content).await;
    sleep(Duration::from_secs(1)).await;
    follower.receive(Content::Differs(answer)).await;
    let is_cut = follower.next_comparison().await != Some(2);
    assert_eq!(
        is_cut,
        expected,
        "{answer:?} after {:?}",
        changes(follower.key)
    );
}

#[test]
fn committed_records_are_cut_only_for_retention_or_after_an_unclean_election() {
    const SHORTER: Overlap = Overlap::Until {
        epoch: LeaderEpoch(2),
        end: Offset(0),
    };
    fn unclean(key: PartitionKey, epoch: i32) -> Vec<Change> {
        let leader_epoch = LeaderEpoch(epoch);
        let election = UncleanElection { leader_epoch };
        vec![Change::put((key.topic, key.index), election)]
    }
    fn allowed(key: PartitionKey) -> Vec<Change> {
        let configs = [("unclean.leader.election.enable".into(), "true".into())].into();
        vec![Change::TopicConfigsSet {
            id: key.topic,
            configs,
        }]
    }
    const fn starts_at(offset: i64) -> Overlap {
        Overlap::Nothing(Offset(offset))
    }
    on_a_core(|shard| is_cut(shard, |_| Vec::new(), SHORTER, false));
    on_a_core(|shard| is_cut(shard, |_| Vec::new(), starts_at(1), false));
    on_a_core(|shard| is_cut(shard, |_| Vec::new(), starts_at(5), true));
    on_a_core(|shard| is_cut(shard, |key| unclean(key, 2), SHORTER, false));
    on_a_core(|shard| is_cut(shard, |key| unclean(key, 3), SHORTER, true));
    on_a_core(|shard| is_cut(shard, allowed, SHORTER, true));
}
