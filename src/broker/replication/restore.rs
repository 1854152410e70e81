//! Restores damaged blocks of tables with batches of other nodes: see [`Lane::restore`].

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Buf, sleep, timeout};
use streambus_storage::{DamagedBlock, Lane};

use super::follower::connect;
use super::wire::{put_read, take_stored};
use crate::peers::{FrameReader, Frames, Network};
use crate::shard::Shard;
use crate::shard::remote::RemoteCore;

/// How often a core looks for damage.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a block that could not be restored. It bounds what lasting damage costs.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// Restores the damaged blocks of a lane, for as long as the core runs.
pub(super) async fn keep_restoring(shard: Rc<Shard>, network: Rc<Network>, lane: Rc<Lane>) {
    for round in 0.. {
        sleep(LOOK_EVERY).await;
        for block in lane.damaged_blocks() {
            if !restore(&shard, &network, &lane, block, round).await {
                sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
}

/// Each round begins with another replica, because one may have other batches at the same offsets.
async fn restore(
    shard: &Shard,
    network: &Rc<Network>,
    lane: &Lane,
    block: DamagedBlock,
    round: usize,
) -> bool {
    let replica = async |key, from| {
        let cores = shard.image.other_replicas(key);
        let first = round.checked_rem(cores.len())?;
        for core in cores[first..].iter().chain(&cores[..first]) {
            let asked = read(shard, network, *core, key, from);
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
    shard: &Shard,
    network: &Rc<Network>,
    core: RemoteCore,
    key: PartitionKey,
    from: Offset,
) -> Option<Buf> {
    let stream = connect(shard, network, core).await.ok()?;
    let mut frames = Frames::default();
    put_read(&mut frames, key, from);
    frames.send(&stream).await.ok()?;
    let answer = FrameReader::new(stream).next_of_living().await.ok()?;
    take_stored(answer).filter(|batches| !batches.is_empty())
}
