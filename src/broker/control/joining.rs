//! Joining a cluster that exists.
//!
//! A node without metadata asks a voter to add it. The voter answers with the node's id and a
//! snapshot of the metadata. The new node starts as an observer, until the controller promotes it.

use std::rc::Rc;
use std::time::Duration;

use streambus_broker_config::StartRefusal;
use streambus_broker_peers::{FrameReader, Network, send_frame};
use streambus_metadata::codec::{Bytes, put_bytes};
use streambus_metadata::{Change, Delta, JoinRequest, NodeId, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_settings::cluster::ClusterConfig;
use streambus_settings::protection::Protection;
use streambus_shards::{Buf, now, sleep, timeout};
use streambus_storage::journal::EntryId;

use super::founding::KnownCluster;

/// The frame kind of a request to join, and of its answer.
pub(super) const JOIN: u8 = 254;
/// How long to wait before the voters are asked again.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// A node without a cluster, as it describes itself to seeds and voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The node's ids and addresses.
    pub request: JoinRequest,
    /// The security features that the node's settings turn on.
    pub protection: Protection,
}

impl Candidate {
    /// A node with this request and this protection.
    pub fn new(request: JoinRequest, protection: Protection) -> Candidate {
        Candidate {
            request,
            protection,
        }
    }

    /// Appends its bytes to `out`. They must end the frame: release 0.5 ignores the protection at
    /// their end, and sends none.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.request.encode(out);
        if self.protection != Protection::default() {
            out.extend_from_slice(&self.protection.0.to_le_bytes());
        }
    }

    pub(super) fn take(bytes: &mut Bytes<'_>) -> Option<Candidate> {
        Some(Candidate {
            request: JoinRequest::take(bytes)?,
            protection: Protection(bytes.u16().unwrap_or_default()),
        })
    }
}

/// What a joining node receives: its id, and the metadata as of an entry of Raft's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinSnapshot {
    /// The id that the cluster has given the node.
    pub node: NodeId,
    /// The last entry that the metadata include.
    pub at: EntryId,
    /// The metadata, as in a snapshot.
    pub state: Vec<u8>,
}

/// Joins a cluster. Asks again while the cluster has no controller, or while the node that this one
/// replaces still counts as running.
///
/// # Errors
/// Why the cluster does not accept the node, also if no controller answers for `seeds_timeout_ms`.
pub async fn join(
    network: &Rc<Network>,
    known: &KnownCluster,
    joining: &Candidate,
    config: &ClusterConfig,
) -> Result<JoinSnapshot, StartRefusal> {
    let began = now();
    let mut is_logged = false;
    // A node that replaces another must wait until the controller fences the former one.
    let in_use_wait_max = Duration::from_millis(config.session_timeout_ms) * 3;
    // Since when every round has found the node id in use. Any other result resets this time,
    // because a new controller gives the former node a whole new session.
    let mut in_use_since = None;
    while began.elapsed() < Duration::from_millis(config.seeds_timeout_ms) {
        let earlier = in_use_since.take();
        // If this node has lost its directory, it may be among the voters.
        let others = known.voters.iter();
        for voter in others.filter(|voter| voter.address != joining.request.address) {
            // The voter itself may wait for a controller.
            let within = network.timeouts().command + network.timeouts().request;
            let answer = timeout(within, request_join(network, &voter.address, joining)).await;
            let refusal = match answer.ok().flatten() {
                None => continue,
                Some(Ok(joined)) => return Ok(joined),
                Some(Err(refusal)) => refusal,
            };
            let is_retriable = match refusal.code {
                ErrorCode::DuplicateBrokerRegistration => {
                    let since = earlier.unwrap_or_else(now);
                    in_use_since = Some(since);
                    since.elapsed() < in_use_wait_max
                }
                code => code.is_retriable(),
            };
            if !is_retriable {
                return Err(StartRefusal(refusal.message));
            }
            if !is_logged {
                is_logged = true;
                tracing::info!(%refusal, "the cluster does not accept this node yet; it asks again");
            }
            break;
        }
        sleep(ASK_EVERY).await;
    }
    let voters: Vec<&str> = known.voters.iter().map(|voter| &*voter.address).collect();
    Err(StartRefusal(format!(
        "no controller accepted this node within cluster.seeds_timeout_ms={}; more than half of the voters must run with their data: {}",
        config.seeds_timeout_ms,
        voters.join(", ")
    )))
}

/// Sends a `JOIN` request to a voter. `None` if no readable answer comes.
async fn request_join(
    network: &Rc<Network>,
    voter: &str,
    joining: &Candidate,
) -> Option<Result<JoinSnapshot, Refusal>> {
    let stream = network.connect(voter).await.ok()?;
    let mut body = Vec::new();
    joining.encode(&mut body);
    send_frame(&stream, JOIN, &[Buf::from(body)]).await.ok()?;
    let frame = FrameReader::new(stream).next().await.ok()?;
    take_answer(&frame.body)
}

/// The node id that the delta of a join gives to the member with this Raft id.
pub(super) fn assigned_node_id(delta: &Delta, raft_id: u64) -> Option<NodeId> {
    let mut members = delta.changes.iter().flat_map(|change| match change {
        Change::VotersSet { voters: members } | Change::ObserversSet { observers: members } => {
            members.as_slice()
        }
        _ => &[],
    });
    let own = members.find(|member| member.raft_id == raft_id)?;
    Some(own.node)
}

/// The body of the answer to a `JOIN` request.
pub(super) fn encode_answer(answer: &Result<JoinSnapshot, Refusal>) -> Vec<u8> {
    let mut out = Vec::new();
    match answer {
        Ok(JoinSnapshot { node, at, state }) => {
            out.push(0);
            out.extend_from_slice(&node.0.to_le_bytes());
            out.extend_from_slice(&at.term.to_le_bytes());
            out.extend_from_slice(&at.index.to_le_bytes());
            put_bytes(&mut out, state);
        }
        Err(refusal) => {
            out.push(1);
            refusal.encode(&mut out);
        }
    }
    out
}

fn take_answer(bytes: &[u8]) -> Option<Result<JoinSnapshot, Refusal>> {
    let mut bytes = Bytes(bytes);
    if bytes.bool()? {
        return Some(Err(Refusal::take(&mut bytes)?));
    }
    Some(Ok(JoinSnapshot {
        node: bytes.node()?,
        at: EntryId {
            term: bytes.u64()?,
            index: bytes.u64()?,
        },
        state: bytes.bytes()?.to_vec(),
    }))
}

#[cfg(test)]
mod tests {
    use streambus_metadata::{Member, MetadataIndex};

    use super::*;
    use streambus_broker_peers::testing::{network, on_a_host};

    #[test]
    fn a_node_gives_up_if_no_voter_answers() {
        on_a_host(async {
            let voter = Member {
                raft_id: 1,
                node: NodeId(0),
                address: "10.0.0.1:7000".to_owned(),
            };
            let known = KnownCluster {
                cluster_id: "c".to_owned(),
                index: MetadataIndex(1),
                version: 1,
                voters: vec![voter],
                observers: Vec::new(),
            };
            let request = JoinRequest {
                node: None,
                raft_id: 2,
                address: "10.0.0.1:7001".to_owned(),
                advertised: Vec::new(),
            };
            let joining = Candidate::new(request, Protection::default());
            let network = network();
            let config = ClusterConfig::default();
            let joined = timeout(
                Duration::from_hours(1),
                join(&network, &known, &joining, &config),
            );
            let reason = Box::pin(joined).await.unwrap().unwrap_err().0;
            assert!(
                reason.ends_with("with their data: 10.0.0.1:7000"),
                "{reason}"
            );
        });
    }

    #[test]
    fn answers_arrive_as_they_were_sent() {
        // Proves the round trip of both answers, and that damage is no panic.
        let joined = JoinSnapshot {
            node: NodeId(3),
            at: EntryId { term: 4, index: 5 },
            state: vec![6, 7],
        };
        let refusal = Refusal::new(ErrorCode::InvalidRegistration, "no");
        let answers = [Ok(joined), Err(refusal)];
        let encoded = answers.each_ref().map(encode_answer);
        for (answer, bytes) in answers.iter().zip(&encoded) {
            assert_eq!(take_answer(bytes).as_ref(), Some(answer));
        }
        streambus_shards::sim::mutated(&encoded, |bytes| {
            let _ = take_answer(bytes);
        });
    }
}
