//! The follower's end of a connection.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_peers::{ALIVE_EVERY, FrameReader, Frames, Network};
use streambus_broker_remote::{connect, own_broker_epoch};
use streambus_broker_shard::CoreImage;
use streambus_broker_shard::Shard;
use streambus_broker_shard::replicas::FollowerSide;
use streambus_broker_shard::replicas::Source;
use streambus_shards::sync::either;
use streambus_shards::{sleep, timeout, yield_if_needed};

use super::wire::{put_ack, take_replicate};

/// How long to wait after a connection has ended.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Copies partitions from one core of another node, for as long as this core runs.
pub(super) async fn replicate_from(shard: Rc<Shard>, network: Rc<Network>, source: Source) {
    loop {
        let came = source.outbox.came();
        if !shard.replicas.follower.begin_again(&source).await {
            came.await;
            continue;
        }
        if let Err(failed) =
            replicate(&shard.image, &shard.replicas.follower, &network, &source).await
        {
            tracing::debug!(node = source.node.0, core = source.core, error = %failed, "can't replicate from a node now");
        }
        sleep(RETRY_AFTER).await;
    }
}

/// Copies over one connection until it ends.
async fn replicate(
    image: &CoreImage,
    follower: &Rc<FollowerSide>,
    network: &Rc<Network>,
    source: &Source,
) -> io::Result<()> {
    let broker_epoch = image.with(own_broker_epoch);
    let stream = connect(image, network, (source.node, source.core)).await?;
    let receiving = async {
        let mut reader = FrameReader::new(stream.clone());
        while let Ok(frame) = reader.next_of_living().await {
            let Some(request) = take_replicate(&frame) else {
                tracing::warn!(
                    node = source.node.0,
                    kind = frame.kind,
                    "a leader sent a malformed frame; connecting again"
                );
                return;
            };
            let key = request.key;
            if let Err(damaged) = follower.follow(source, request).await {
                tracing::warn!(node = source.node.0, partition = %key, error = %damaged, "a leader sent a damaged batch; connecting again");
                return;
            }
        }
    };
    let sending = async {
        // A node registers again if the registration of an earlier start arrives late. The leader
        // lets no replica into an ISR over a connection with the old broker epoch.
        while image.with(own_broker_epoch) == broker_epoch {
            let mut frames = Frames::default();
            let keys = timeout(ALIVE_EVERY, source.outbox.next()).await;
            if keys.is_err() {
                frames.push_alive();
            }
            for key in keys.unwrap_or_default() {
                if let Some(report) = follower.next_ack(source, key) {
                    assert!(report.is_ordered(), "a follower reports {report:?}");
                    put_ack(&mut frames, &report);
                }
                yield_if_needed().await;
            }
            if frames.send(&stream).await.is_err() {
                return;
            }
        }
    };
    either(receiving, sending).await;
    stream.shutdown();
    Ok(())
}
