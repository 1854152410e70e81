//! Restores damaged blocks of tables with batches of other nodes: see [`Lane::restore`].

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_peers::{FrameReader, Frames, Network};
use streambus_broker_remote::connect;
use streambus_broker_shard::CoreImage;
use streambus_broker_shard::Shard;
use streambus_broker_shard::remote::RemoteCore;
use streambus_broker_shard::replicas::DamageReports;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::Batches;
use streambus_shards::{Buf, sleep, timeout};
use streambus_storage::{DamagedBlock, Lane};

use super::wire::{put_read, take_stored};

/// How often a core looks for damage.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a block that could not be restored. It bounds what lasting damage costs.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// Restores the damaged blocks of a lane until it stops. What can't be restored is copied again.
pub(super) async fn keep_restoring(
    shard: Rc<Shard>,
    network: Rc<Network>,
    (number, lane): (u16, Rc<Lane>),
) {
    let mut reports = DamageReports::new(number);
    let mut failed = Vec::new();
    let can_read =
        async |core, key, range| can_read(&shard.image, &network, core, key, range).await;
    for round in (0..).take_while(|_| !lane.has_stopped()) {
        sleep(LOOK_EVERY).await;
        let blocks = lane.damaged_blocks();
        failed.retain(|block| blocks.contains(block));
        reports
            .report_and_recopy(&shard, &lane.lost_from(&failed), &can_read)
            .await;
        for block in blocks {
            failed.retain(|other| *other != block);
            if lane.has_stopped() || restore(&shard.image, &network, &lane, block, round).await {
                continue;
            }
            failed.push(block);
            reports
                .report_and_recopy(&shard, &lane.lost_from(&failed), &can_read)
                .await;
            sleep(PAUSE_AFTER_FAILURE).await;
        }
    }
}

/// Whether another replica can read all of these records. If not, ours must keep what it has.
async fn can_read(
    image: &CoreImage,
    network: &Rc<Network>,
    core: RemoteCore,
    key: PartitionKey,
    mut range: Range<Offset>,
) -> bool {
    while !range.is_empty() {
        let asked = read(image, network, core, key, range.start);
        let batches = timeout(network.timeouts().request, asked)
            .await
            .ok()
            .flatten();
        let next = batches.and_then(|it| {
            Some(
                Batches::new(&it)
                    .map_while(Result::ok)
                    .last()?
                    .next_offset(),
            )
        });
        match next.filter(|next| *next > range.start) {
            Some(next) => range.start = next,
            None => return false,
        }
    }
    true
}

/// Each round begins with another replica, because one may have other batches at the same offsets.
async fn restore(
    image: &CoreImage,
    network: &Rc<Network>,
    lane: &Lane,
    block: DamagedBlock,
    round: usize,
) -> bool {
    let replica = async |key, from| {
        let cores = image.other_replicas(key);
        let first = round.checked_rem(cores.len())?;
        for core in cores[first..].iter().chain(&cores[..first]) {
            let asked = read(image, network, *core, key, from);
            if let Ok(Some(batches)) = timeout(network.timeouts().request, asked).await {
                return Some(batches);
            }
        }
        None
    };
    lane.restore(block, replica).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "a damaged block was not restored; trying again");
        false
    })
}

/// Some batches of the replica on another node. `None` if it does not answer, or can't read them.
async fn read(
    image: &CoreImage,
    network: &Rc<Network>,
    core: RemoteCore,
    key: PartitionKey,
    from: Offset,
) -> Option<Buf> {
    let stream = connect(image, network, core).await.ok()?;
    let mut frames = Frames::default();
    put_read(&mut frames, key, from);
    frames.send(&stream).await.ok()?;
    let answer = FrameReader::new(stream).next_of_living().await.ok()?;
    take_stored(answer).filter(|batches| !batches.is_empty())
}
