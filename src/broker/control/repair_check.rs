//! Asks the cluster whether it can spare a damaged lane, before its node repairs the lane. A repair
//! may lose records, so other nodes must lead the lane's partitions.
//!
//! The node's own metadata can't tell. The node may have become the last complete replica of a
//! partition while it was down, or the other nodes may be damaged too.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::codec::{Bytes, put_text};
use streambus_metadata::{Identity, Image, MetadataIndex, NodeId};
use streambus_shards::{Buf, sleep, timeout};

use streambus_broker_peers::{FrameReader, Network, PeerStream, send_frame};

/// The frame kind of the question, and of its answer.
pub(super) const SPARE: u8 = 251;
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Waits until another node says that the cluster works without the lane. Returns `false` if none
/// does within `cluster.command_timeout_ms`.
pub async fn can_spare(network: &Rc<Network>, image: &Image, own: &Identity, lane: u16) -> bool {
    let question = [Buf::from(encode_question(own, image.index(), lane))];
    let asking = async {
        loop {
            for member in image.members().filter(|member| member.node != own.node) {
                if let Ok(true) = ask(network, &member.address, &question).await {
                    return;
                }
            }
            sleep(ASK_EVERY).await;
        }
    };
    timeout(network.timeouts().command, asking).await.is_ok()
}

pub(super) fn encode_question(own: &Identity, index: MetadataIndex, lane: u16) -> Vec<u8> {
    let mut question = Vec::new();
    put_text(&mut question, &own.cluster_id);
    question.extend_from_slice(&index.0.to_le_bytes());
    question.extend_from_slice(&own.node.0.to_le_bytes());
    question.extend_from_slice(&lane.to_le_bytes());
    question
}

async fn ask(network: &Rc<Network>, address: &str, question: &[Buf]) -> io::Result<bool> {
    let stream = network.connect(address).await?;
    send_frame(&stream, SPARE, question).await?;
    let answer = FrameReader::new(stream).first().await?;
    Ok(answer.kind == SPARE && *answer.body == [1])
}

/// Whether the asking node may repair its lane, by `image`. The image must be at least as new as
/// the asking node's. `None` if the question is malformed.
pub(super) fn evaluate_question(question: &[u8], cluster_id: &str, image: &Image) -> Option<bool> {
    let mut bytes = Bytes(question);
    let cluster = bytes.text()?;
    let index = MetadataIndex(bytes.u64()?);
    let node = bytes.node()?;
    let lane = bytes.u16()?;
    Some(cluster == cluster_id && image.index() >= index && others_lead(image, node, lane))
}

pub(super) async fn answer(stream: &PeerStream, is_spare: bool) {
    // A node that went away asks again.
    let _ = send_frame(stream, SPARE, &[vec![u8::from(is_spare)].into()]).await;
}

/// Whether other nodes have taken over all that a repair of the lane puts at risk. After a repair,
/// the replicas on the node's other lanes do not count as complete either.
fn others_lead(image: &Image, node: NodeId, lane: u16) -> bool {
    let mut places = image
        .topics()
        .flat_map(|topic| (0..topic.partition_count()).filter_map(|index| topic.partition(index)));
    !image.serves(node)
        && places.all(|place| {
            let is_at_risk = place
                .lane_on(node)
                .is_some_and(|own| own == lane || place.replicas.len() > 1);
            let is_taken_over = image.is_led(place) && !place.in_sync.contains(&node);
            !is_at_risk || (is_taken_over && image.can_spare(place, node))
        })
}
