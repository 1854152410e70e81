//! Founding a cluster, or finding the one that exists.
//!
//! A node without metadata asks all its seeds. If one of them knows a cluster, the node joins it.
//! If every seed answers that it knows none, the seeds found a cluster, and they are its first
//! voters. If a seed does not answer, the node waits: that seed may know a cluster, and two nodes
//! that have lost their disks must not found a second one.
//!
//! All seeds come to the same result, so only the seed with the lowest node id founds the cluster.
//! The others keep asking until that seed answers with the new cluster.
//!
//! The first node of a cluster may be its own only seed. If that node loses its disk, only the
//! other members know that the cluster exists, and they keep connecting to its address. So such a
//! node listens for a moment first. No node founds a cluster after a member has connected to it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_config::StartRefusal;
use streambus_broker_peers::{Frame, FrameReader, Network, PeerStream, send_frame};
use streambus_metadata::codec::{Bytes, put_members, put_text};
use streambus_metadata::{Member, MetadataIndex, NodeId};
use streambus_proto::inserted::Inserted;
use streambus_shards::{
    Buf, DiskError, File, Listener, OpenOptions, disk, now, rng_u64, sleep, spawn,
};

use super::hello::MemberHello;
use super::joining::Candidate;
use super::quorum::OwnNode;

/// The frame kind of the question "which cluster are you in?", and of its answer.
const FIND: u8 = 255;
/// How often the seeds are asked.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// The node logs which seeds are missing once in this many rounds.
const ROUNDS_PER_LOG_LINE: u32 = 30;
/// How long a node listens before it founds a cluster alone, in addition to the connect timeout.
/// Members that search for a controller connect more often than this.
const LISTEN_FOR: Duration = Duration::from_millis(500);
/// The name of the file that holds the node's Raft id.
const RAFT_ID: &str = "raft-id";

/// A cluster, as one of its members reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownCluster {
    /// The cluster's id.
    pub cluster_id: String,
    /// The index of the metadata that the other fields come from.
    pub index: MetadataIndex,
    /// The finalized cluster version.
    pub version: u8,
    /// The nodes that vote in Raft.
    pub voters: Vec<Member>,
    /// The nodes that only receive the metadata.
    pub observers: Vec<Member>,
}

impl KnownCluster {
    /// The voters and the observers.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.voters.iter().chain(&self.observers)
    }

    /// Whether the cluster has removed a node that was a member at `index`.
    fn has_removed(&self, raft_id: u64, index: MetadataIndex) -> bool {
        self.index > index && self.members().all(|member| member.raft_id != raft_id)
    }
}

/// What a seed answers.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SeedAnswer {
    /// The node has no metadata yet.
    Empty(Candidate),
    /// The node belongs to a cluster.
    Member(KnownCluster),
}

/// What a node without metadata does after a round of questions to its seeds.
#[derive(Debug, PartialEq, Eq)]
enum Conclusion {
    /// Ask again.
    Wait,
    /// This node founds the cluster with these voters.
    Found(Vec<Member>),
    /// A cluster exists, and this node joins it.
    Join(KnownCluster),
    /// Two seeds have the same `node.id`.
    SameNodeId(NodeId),
    /// Two seeds give clients the same host and port.
    SameAdvertised(String, u16),
    /// The node at this seed has another address in its settings.
    OtherAddress { seed: String, address: String },
    /// The node at this seed lacks a security setting that another seed has.
    Weaker {
        seed: String,
        weakness: &'static str,
    },
}

/// Decides whether to wait, found a cluster, join one, or refuse to start. `answers` has each
/// seed's address and answer, ordered by address. `own` is this node's Raft id.
fn conclude_from_answers(own: u64, answers: &[(String, Option<SeedAnswer>)]) -> Conclusion {
    let known = answers.iter().find_map(|(_, answer)| match answer {
        Some(SeedAnswer::Member(known)) => Some(known.clone()),
        _ => None,
    });
    if let Some(known) = known {
        return Conclusion::Join(known);
    }
    let empty = answers.iter().map(|(seed, answer)| match answer {
        Some(SeedAnswer::Empty(candidate)) => Some((seed, candidate)),
        _ => None,
    });
    let Some(empty) = empty.collect::<Option<Vec<_>>>() else {
        return Conclusion::Wait;
    };
    let any_has = |fact| empty.iter().any(|(_, other)| other.protection.has(fact));
    for (seed, candidate) in &empty {
        if let Some(weakness) = candidate.protection.weakness(any_has) {
            let seed = (*seed).clone();
            return Conclusion::Weaker { seed, weakness };
        }
    }
    let requests = empty.iter().map(|(seed, one)| (*seed, &one.request));
    let empty: Vec<_> = requests.collect();
    // Later starts compare the address in the settings with the one that the cluster knows.
    let mut all = empty.iter();
    if let Some((seed, other)) = all.find(|(seed, candidate)| candidate.address != **seed) {
        return Conclusion::OtherAddress {
            seed: (*seed).clone(),
            address: other.address.clone(),
        };
    }
    let mut numbers = BTreeSet::new();
    let mut chosen = empty.iter().filter_map(|(_, candidate)| candidate.node);
    if let Some(twice) = chosen.find(|node| !numbers.insert(*node)) {
        return Conclusion::SameNodeId(twice);
    }
    let mut advertised = BTreeSet::new();
    for (_, candidate) in &empty {
        // Listeners of one node may share an advertised address.
        let own: BTreeSet<_> = candidate.advertised.iter().inserted();
        if let Some((host, port)) = own.into_iter().find(|one| !advertised.insert(*one)) {
            return Conclusion::SameAdvertised(host.clone(), *port);
        }
    }
    // Nodes without a `node.id` get the free ids, in the order of their addresses.
    let mut free = (0..).map(NodeId).filter(|node| !numbers.contains(node));
    let voters = empty.iter().map(|(_, candidate)| Member {
        raft_id: candidate.raft_id,
        node: candidate
            .node
            .or_else(|| free.next())
            .expect("there are few seeds"),
        address: candidate.address.clone(),
    });
    let mut voters: Vec<Member> = voters.collect();
    voters.sort_by_key(|voter| voter.node);
    if voters.first().is_some_and(|first| first.raft_id == own) {
        Conclusion::Found(voters)
    } else {
        Conclusion::Wait
    }
}

/// Finds the cluster of a node without metadata, or founds it.
///
/// # Errors
/// Why this node can't be part of a cluster, also if a seed is still silent after `seeds_timeout`.
pub async fn find(
    network: &Rc<Network>,
    own: Candidate,
    seeds: &[String],
    seeds_timeout: Duration,
    listener: Listener,
    new_cluster_id: impl Fn() -> String,
) -> Result<KnownCluster, StartRefusal> {
    let raft_id = own.request.raft_id;
    let own_answer = SeedAnswer::Empty(own);
    // The address of a member of an existing cluster that has connected to this node.
    let caller = Rc::new(RefCell::new(None));
    let shared = Rc::clone(&caller);
    let _answering = spawn(Rc::clone(network).accept(listener, move |stream| {
        answer_as_empty(stream, own_answer.clone(), Rc::clone(&shared))
    }));
    let listen_time = LISTEN_FOR + network.timeouts().connect;
    let began = now();
    for round in 1_u32.. {
        let mut answers = ask_all_seeds(network, seeds).await.map_err(StartRefusal)?;
        let is_founder = matches!(
            conclude_from_answers(raft_id, &answers),
            Conclusion::Found(_)
        );
        let caller = caller.borrow().clone().filter(|_| is_founder);
        if let Some(caller) = caller {
            // The caller counts as one more seed, so its answer or its silence prevents a founding.
            let known = ask_for_known_cluster(network, &caller).await;
            answers.push((caller, known.map(SeedAnswer::Member)));
        }
        match conclude_from_answers(raft_id, &answers) {
            Conclusion::Wait => {}
            Conclusion::Found(_) if seeds.len() == 1 && began.elapsed() < listen_time => {}
            Conclusion::Found(voters) => {
                return Ok(KnownCluster {
                    cluster_id: new_cluster_id(),
                    version: network.newest_of_all(seeds),
                    index: MetadataIndex::default(),
                    voters,
                    observers: Vec::new(),
                });
            }
            Conclusion::Join(known) if is_migrating(network, &known, &answers) => {}
            Conclusion::Join(known) => return Ok(known),
            Conclusion::SameNodeId(node) => {
                return Err(StartRefusal(format!(
                    "two of cluster.seeds have node.id={}; give each node a number of its own",
                    node.0
                )));
            }
            Conclusion::SameAdvertised(host, port) => {
                return Err(StartRefusal(format!(
                    "two of cluster.seeds advertise {host}:{port} to clients; set the host of each listener to 0.0.0.0 or to the node's own address, or correct its port, advertised_host or advertised_port"
                )));
            }
            Conclusion::Weaker { seed, weakness } => return Err(weaker_seed(&seed, weakness)),
            Conclusion::OtherAddress { seed, address } => {
                return Err(StartRefusal(format!(
                    "cluster.seeds has {seed}, but that node has cluster.address={address}; write the address in the same way in both"
                )));
            }
        }
        let missing = silent_seeds(&answers);
        if !missing.is_empty() && began.elapsed() >= seeds_timeout {
            return Err(StartRefusal(format!(
                "{missing} of cluster.seeds did not answer within cluster.seeds_timeout_ms={}; start all seeds with the same cluster.secret_file or certificate authority, or correct the list",
                seeds_timeout.as_millis()
            )));
        }
        if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
            tracing::info!(
                missing,
                "waiting for the other nodes of cluster.seeds: a cluster begins only when all of them answer"
            );
        }
        sleep(ASK_EVERY).await;
    }
    unreachable!("the rounds never end")
}

/// Whether the cluster is too old for this release, and all seeds that answer have this release.
/// They raise the cluster's version by themselves, so a new node only has to wait.
fn is_migrating(
    network: &Network,
    known: &KnownCluster,
    answers: &[(String, Option<SeedAnswer>)],
) -> bool {
    let own = network.versions();
    let answering = answers.iter().filter(|(_, answer)| answer.is_some());
    let seeds: Vec<String> = answering.map(|(seed, _)| seed.clone()).collect();
    known.version < own.oldest && network.newest_of_all(&seeds) == own.newest
}

fn weaker_seed(seed: &str, weakness: &str) -> StartRefusal {
    StartRefusal(format!(
        "{seed} of cluster.seeds would open the cluster: unlike on other seeds, {weakness}; give it their release and their security settings, or set security.allow_weaker_node = true there"
    ))
}

/// The addresses of the seeds that have not answered, separated by commas.
fn silent_seeds(answers: &[(String, Option<SeedAnswer>)]) -> String {
    let silent = answers.iter().filter(|(_, answer)| answer.is_none());
    let seeds: Vec<&str> = silent.map(|(seed, _)| &**seed).collect();
    seeds.join(", ")
}

/// Serves a connection while this node has no metadata. If a member of a cluster has connected, its
/// address is stored in `caller`.
async fn answer_as_empty(stream: PeerStream, own: SeedAnswer, caller: Rc<RefCell<Option<String>>>) {
    let Ok(first) = FrameReader::new(stream.clone()).first().await else {
        return;
    };
    if first.kind == FIND {
        send_answer(&stream, &own).await;
    } else if let Some(hello) = MemberHello::of(&first) {
        caller.replace(Some(hello.address));
    }
}

/// Asks the node at `address` for its cluster. `None` if the node has none, or does not answer.
pub(super) async fn ask_for_known_cluster(
    network: &Rc<Network>,
    address: &str,
) -> Option<KnownCluster> {
    ask_member(network, address).await.ok()?
}

/// The answers of all seeds, in the order of their addresses. Fails if a seed's release is too far
/// from this one.
async fn ask_all_seeds(
    network: &Rc<Network>,
    seeds: &[String],
) -> Result<Vec<(String, Option<SeedAnswer>)>, String> {
    let asking = seeds.iter().cloned().map(|seed| {
        let network = Rc::clone(network);
        spawn(async move { (ask_for_cluster(&network, &seed).await, seed) })
    });
    let mut answers = Vec::new();
    for one in asking.collect::<Vec<_>>() {
        match one.await {
            (Err(error), seed) if error.kind() == io::ErrorKind::Unsupported => {
                return Err(format!("seed {seed}: {error}"));
            }
            (answer, seed) => answers.push((seed, answer.ok())),
        }
    }
    answers.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(answers)
}

/// What a member says about its cluster. `None` if it has no metadata.
///
/// # Errors
/// As for [`Network::connect`].
pub(super) async fn ask_member(
    network: &Rc<Network>,
    address: &str,
) -> io::Result<Option<KnownCluster>> {
    Ok(match ask_for_cluster(network, address).await? {
        SeedAnswer::Member(known) => Some(known),
        SeedAnswer::Empty(_) => None,
    })
}

async fn ask_for_cluster(network: &Rc<Network>, seed: &str) -> io::Result<SeedAnswer> {
    let stream = network.connect(seed).await?;
    send_frame(&stream, FIND, &[]).await?;
    let frame = FrameReader::new(stream).next_of_living().await?;
    Ok(SeedAnswer::take(&frame.body).ok_or(io::ErrorKind::InvalidData)?)
}

/// Asks `members`, which are those at `index`, whether the cluster has since removed this node. A
/// removed node must ask, because no member sends it anything.
pub(super) async fn was_removed(
    network: &Rc<Network>,
    own: &OwnNode,
    members: &[Member],
    index: MetadataIndex,
) -> bool {
    for member in members {
        if let Ok(SeedAnswer::Member(known)) = ask_for_cluster(network, &member.address).await
            && known.cluster_id == own.cluster_id
            && known.has_removed(own.raft_id, index)
        {
            return true;
        }
    }
    false
}

/// Finds a seed that belongs to another cluster than this node. Returns it with that cluster's id.
///
/// A member of this cluster that is alone in another cluster does not count. That member has lost
/// its disk and founded a second cluster, so the fault is not with this node.
pub async fn foreign_seed<'a>(
    network: &Rc<Network>,
    own: &OwnNode,
    seeds: &'a [String],
    is_member: impl Fn(&str) -> bool,
) -> Option<(&'a str, String)> {
    for seed in seeds {
        if let Ok(SeedAnswer::Member(known)) = ask_for_cluster(network, seed).await
            && known.cluster_id != own.cluster_id
            && !(is_member(seed) && known.members().count() == 1)
        {
            return Some((seed, known.cluster_id));
        }
    }
    None
}

async fn send_answer(stream: &PeerStream, own: &SeedAnswer) {
    // A node that went away asks again.
    let _ = send_frame(stream, FIND, &[Buf::from(own.encode())]).await;
}

/// Answers a `FIND` frame with this node's cluster. Returns `false` for any other kind of frame.
pub(super) async fn answer_if_asked(
    stream: &PeerStream,
    first: &Frame,
    known: impl Fn() -> KnownCluster,
) -> bool {
    if first.kind != FIND {
        return false;
    }
    send_answer(stream, &SeedAnswer::Member(known())).await;
    true
}

impl SeedAnswer {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            SeedAnswer::Empty(candidate) => {
                out.push(0);
                candidate.encode(&mut out);
            }
            SeedAnswer::Member(known) => {
                out.push(1);
                put_text(&mut out, &known.cluster_id);
                out.extend_from_slice(&known.index.0.to_le_bytes());
                out.push(known.version);
                put_members(&mut out, &known.voters);
                put_members(&mut out, &known.observers);
            }
        }
        out
    }

    fn take(bytes: &[u8]) -> Option<SeedAnswer> {
        let mut bytes = Bytes(bytes);
        if !bytes.bool()? {
            return Candidate::take(&mut bytes).map(SeedAnswer::Empty);
        }
        Some(SeedAnswer::Member(KnownCluster {
            cluster_id: bytes.text()?,
            index: MetadataIndex(bytes.u64()?),
            version: bytes.u8()?,
            voters: bytes.members()?,
            observers: bytes.members()?,
        }))
    }
}

/// Whether a node with this directory of metadata has begun to found or join a cluster.
pub fn has_raft_id(directory: &Path) -> bool {
    disk::exists(&directory.join(RAFT_ID))
}

/// Reads the node's Raft id, or draws and stores one for a new directory. The id is kept even if
/// the node stops before it has found its cluster: other seeds may already count on its vote.
///
/// # Errors
/// If the disk fails.
pub async fn raft_id(directory: &Path) -> Result<u64, DiskError> {
    let path = directory.join(RAFT_ID);
    if disk::exists(&path) {
        let bytes = disk::read_whole(&path).await?;
        let text = std::str::from_utf8(&bytes).ok();
        if let Some(id) = text.and_then(|text| text.trim().parse().ok()) {
            return Ok(id);
        }
    }
    disk::make_dir_all(directory).await?;
    // Raft uses 0 for "no node".
    let id = rng_u64().max(1);
    let making = directory.join("raft-id.new");
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    let file = File::open(&making, options).await?;
    file.write_at(0, &Buf::from(id.to_string().into_bytes()))
        .await?;
    file.datasync().await?;
    disk::rename(&making, &path).await?;
    disk::sync_dir(directory).await?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::JoinRequest;
    use streambus_settings::protection::Protection;

    use super::*;

    const SEEDS: [&str; 3] = ["a:1", "b:1", "c:1"];

    fn unprotected(request: JoinRequest) -> SeedAnswer {
        SeedAnswer::Empty(Candidate::new(request, Protection::default()))
    }

    fn protected(node: u16, protection: Protection) -> SeedAnswer {
        let SeedAnswer::Empty(mut candidate) = empty(node) else {
            unreachable!("see below")
        };
        candidate.request.address = SEEDS[usize::from(node)].to_owned();
        candidate.protection = protection;
        SeedAnswer::Empty(candidate)
    }

    fn empty(node: u16) -> SeedAnswer {
        unprotected(JoinRequest {
            node: Some(NodeId(node)),
            raft_id: u64::from(node) + 100,
            advertised: vec![("host".to_owned(), node)],
            address: String::new(),
        })
    }

    #[test]
    fn a_cluster_begins_once() {
        // Proves who founds a cluster: the lowest of all seeds, once every one of them answers that
        // it is empty. A seed that knows a cluster decides, whatever the others say.
        let known = KnownCluster {
            version: 1,
            cluster_id: "c".to_owned(),
            index: MetadataIndex(1),
            voters: Vec::new(),
            observers: Vec::new(),
        };
        let member = Some(SeedAnswer::Member(known.clone()));
        let verdict = |own, answers: [Option<SeedAnswer>; 3]| {
            let answers = SEEDS.into_iter().zip(answers).map(|(seed, mut answer)| {
                if let Some(SeedAnswer::Empty(candidate)) = &mut answer {
                    candidate.request.address = seed.to_owned();
                }
                (seed.to_owned(), answer)
            });
            conclude_from_answers(own, &answers.collect::<Vec<_>>())
        };
        let all = || [Some(empty(2)), Some(empty(0)), Some(empty(1))];
        let Conclusion::Found(voters) = verdict(100, all()) else {
            panic!("node 0 founds it");
        };
        let nodes: Vec<(u16, String)> = voters.into_iter().map(|v| (v.node.0, v.address)).collect();
        let expected = [(0, "b:1"), (1, "c:1"), (2, "a:1")];
        assert_eq!(
            nodes,
            expected.map(|(node, address)| (node, address.to_owned()))
        );
        assert_eq!(verdict(101, all()), Conclusion::Wait);
        assert_eq!(
            verdict(100, [Some(empty(2)), Some(empty(0)), None]),
            Conclusion::Wait
        );
        let one_is_there = [Some(empty(0)), member, None];
        assert_eq!(verdict(100, one_is_there), Conclusion::Join(known));
        let twice = verdict(100, [Some(empty(1)), Some(empty(0)), Some(empty(1))]);
        assert_eq!(twice, Conclusion::SameNodeId(NodeId(1)));
        let SeedAnswer::Empty(mut twin) = empty(1) else {
            unreachable!("see above")
        };
        twin.request.node = None;
        let twins = verdict(100, [empty(0), empty(1), SeedAnswer::Empty(twin)].map(Some));
        assert_eq!(twins, Conclusion::SameAdvertised("host".to_owned(), 1));
        let unnumbered = |raft_id| {
            Some(unprotected(JoinRequest {
                advertised: Vec::new(),
                node: None,
                raft_id,
                address: String::new(),
            }))
        };
        let numbered = verdict(7, [unnumbered(9), Some(empty(1)), unnumbered(7)]);
        assert_eq!(numbered, Conclusion::Wait);
        let Conclusion::Found(voters) = verdict(9, [unnumbered(9), Some(empty(1)), unnumbered(7)])
        else {
            panic!("the first seed gets the number 0");
        };
        let numbers: Vec<(u64, u16)> = voters.iter().map(|v| (v.raft_id, v.node.0)).collect();
        assert_eq!(numbers, [(9, 0), (101, 1), (7, 2)]);
    }

    #[test]
    fn only_later_metadata_can_say_that_a_node_was_removed() {
        // Proves that a node does not believe another one that has not heard of it yet.
        let member = |raft_id| Member {
            raft_id,
            node: NodeId(0),
            address: String::new(),
        };
        let known = KnownCluster {
            version: 1,
            cluster_id: String::new(),
            index: MetadataIndex(5),
            voters: vec![member(1)],
            observers: vec![member(2)],
        };
        for (raft_id, index, expected) in
            [(1, 4, false), (2, 4, false), (3, 4, true), (3, 5, false)]
        {
            let removed = known.has_removed(raft_id, MetadataIndex(index));
            assert_eq!(removed, expected, "{raft_id} at {index}");
        }
    }

    #[test]
    fn no_cluster_begins_with_a_weaker_seed() {
        let verdict = |first| {
            let answers = [protected(0, first), protected(1, Protection::ACLS)];
            let answers = SEEDS.map(str::to_owned).into_iter().zip(answers.map(Some));
            conclude_from_answers(100, &answers.collect::<Vec<_>>())
        };
        let weaker = Conclusion::Weaker {
            seed: "a:1".to_owned(),
            weakness: "security.authorize is off",
        };
        assert_eq!(verdict(Protection::default()), weaker);
        for allowed in [Protection::ACLS, Protection::MAY_BE_WEAKER] {
            assert!(matches!(verdict(allowed), Conclusion::Found(_)));
        }
    }

    #[test]
    fn golden_protection_follows_the_request() {
        let answer = protected(0, Protection(0x0102));
        let golden = [protected(0, Protection(0)).encode(), vec![2, 1]].concat();
        assert_eq!(answer.encode(), golden);
        assert_eq!(SeedAnswer::take(&golden), Some(answer));
    }

    #[test]
    fn a_seed_has_one_address() {
        // Proves that no cluster begins whose nodes would be refused at their next start.
        let SeedAnswer::Empty(mut candidate) = empty(0) else {
            unreachable!("see above")
        };
        candidate.request.address = "10.0.0.1:1".to_owned();
        let answers = [("a:1".to_owned(), Some(SeedAnswer::Empty(candidate)))];
        let expected = Conclusion::OtherAddress {
            seed: "a:1".to_owned(),
            address: "10.0.0.1:1".to_owned(),
        };
        assert_eq!(conclude_from_answers(100, &answers), expected);
    }

    #[test]
    fn answers_arrive_as_they_were_sent() {
        // Proves the round trip of both answers, and that damage is no panic.
        let voter = Member {
            raft_id: 7,
            node: NodeId(1),
            address: "10.0.0.1:9".to_owned(),
        };
        let member = SeedAnswer::Member(KnownCluster {
            version: 2,
            cluster_id: "c".to_owned(),
            index: MetadataIndex(8),
            voters: vec![voter.clone()],
            observers: vec![voter],
        });
        let answers = [empty(3), member];
        let encoded = answers.each_ref().map(SeedAnswer::encode);
        let golden: [&[u8]; 2] = [
            b"\0\x01\x03\0\x67\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\x04\0\0\0host\x03\0",
            b"\x01\x01\0\0\0c\x08\0\0\0\0\0\0\0\x02\
            \x01\x07\0\0\0\0\0\0\0\x01\0\x0a\0\0\x0010.0.0.1:9\
            \x01\x07\0\0\0\0\0\0\0\x01\0\x0a\0\0\x0010.0.0.1:9",
        ];
        assert_eq!((FIND, encoded.each_ref().map(Vec::as_slice)), (255, golden));
        for (answer, bytes) in answers.iter().zip(&encoded) {
            assert_eq!(SeedAnswer::take(bytes).as_ref(), Some(answer));
        }
        streambus_shards::sim::mutated(&encoded, |bytes| {
            let _ = SeedAnswer::take(bytes);
        });
    }
}
