//! The rules for the members of a cluster: the nodes that store the metadata log.
//!
//! A node joins as an observer and becomes a voter if the cluster needs one. Each change adds or
//! removes at most one voter. So any majority of the old voters shares a node with any majority of
//! the new ones, and two controllers can't be elected at once (Raft dissertation, section 4.1).

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::cluster::NO_VOTE;

use super::cluster::check_advertised;
use super::command::{Decide, Refusal};
use super::delta::Change;
use super::image::{ConfigScope, Image, PartitionPlace};
use super::node::{Member, NodeId};
use super::places;
use super::view::NodeFile;

/// The highest node id. Kafka's broker ids are derived from node ids.
const NODE_ID_MAX: u16 = 999;
/// The maximum number of members. An encoded list of members has its length in one byte.
const MEMBERS_MAX: usize = 200;

/// A request of a node to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The id that the node's settings ask for. With `None`, the controller assigns one.
    pub node: Option<NodeId>,
    /// See [`Member::raft_id`].
    pub raft_id: u64,
    /// Where other nodes connect to, as ADDRESS:PORT.
    pub address: String,
    /// The host and the first port that each of the node's listeners advertises.
    pub advertised: Vec<(String, u16)>,
}

/// Adds a node as an observer.
///
/// If the node replaces a member that has lost its data directory, that member leaves the cluster,
/// and its replicas leave their ISRs.
///
/// If the node is a member already, only its address is updated. A member asks again when the
/// first answer was lost, or when its address has changed.
pub(super) fn join(image: &Image, joining: &JoinRequest) -> Result<Vec<Change>, Refusal> {
    let JoinRequest {
        node,
        raft_id,
        address,
        advertised,
    } = joining;
    let mut voters = image.voters().to_vec();
    let mut observers = image.observers().to_vec();
    let mut members = voters.iter_mut().chain(&mut observers);
    if let Some(member) = members.find(|member| member.raft_id == *raft_id) {
        member.address.clone_from(address);
        return Ok(set_members(voters, observers));
    }
    super::admission::check_join(image)?;
    let node = choose_node_id(image, *node, address)?;
    let others = image.members().filter(|member| member.node != node);
    if others.count() >= MEMBERS_MAX {
        return Err(Refusal::new(
            ErrorCode::InvalidRegistration,
            format!(
                "the cluster has {MEMBERS_MAX} nodes, which is the most; remove one that has stopped with `streambus cluster remove`"
            ),
        ));
    }
    if image.serves(node) {
        // The controller may not have noticed yet that the previous node with this id has stopped.
        return Err(Refusal::new(
            ErrorCode::DuplicateBrokerRegistration,
            format!(
                "node {} of this cluster runs with another data directory; set node.id to a free number, or leave it unset",
                node.0
            ),
        ));
    }
    check_advertised(
        image,
        node,
        advertised.iter().map(|(host, port)| (&**host, *port)),
    )?;
    let mut changes = forget_replicas(image, node)?;
    voters.retain(|member| member.node != node);
    observers.retain(|member| member.node != node);
    observers.push(Member {
        raft_id: *raft_id,
        node,
        address: address.clone(),
    });
    changes.extend(set_members(voters, observers));
    Ok(changes)
}

/// The changes that replace both lists of members.
fn set_members(voters: Vec<Member>, observers: Vec<Member>) -> Vec<Change> {
    vec![
        Change::VotersSet { voters },
        Change::ObserversSet { observers },
    ]
}

/// The id for a node that joins at `address`. `wanted` is the id in the node's settings.
fn choose_node_id(image: &Image, wanted: Option<NodeId>, address: &str) -> Result<NodeId, Refusal> {
    let refused = |message| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
    // A stopped member keeps its address, even if another member has moved there. So several may
    // match: prefer the member with the wanted id, and then a stopped one.
    let at_address = image.members().filter(|member| member.address == address);
    let occupant =
        at_address.max_by_key(|member| (Some(member.node) == wanted, !image.serves(member.node)));
    match (wanted, occupant) {
        (Some(node), Some(other)) if other.node != node => refused(format!(
            "{address} is the address of node {}, and this node has node.id={}; correct cluster.address or node.id",
            other.node.0, node.0
        )),
        (Some(NodeId(node)), _) if node > NODE_ID_MAX => refused(format!(
            "node.id={node} is above {NODE_ID_MAX}; choose a lower one"
        )),
        (Some(node), _) => Ok(node),
        // The same machine returns with another disk.
        (None, Some(before)) => Ok(before.node),
        (None, None) => free_node_id(image),
    }
}

fn free_node_id(image: &Image) -> Result<NodeId, Refusal> {
    let is_free = |node: &NodeId| {
        image.registration(*node).is_none() && image.members().all(|member| member.node != *node)
    };
    let mut free = (0..=NODE_ID_MAX).map(NodeId).filter(is_free);
    free.next().ok_or_else(|| {
        let message = "the cluster has no free node number; remove a node first";
        Refusal::new(ErrorCode::InvalidRegistration, message)
    })
}

/// Takes a node out of all ISRs, because its data directory is gone. Refused if the node had the
/// only complete replica of a partition: an empty log must not take that replica's place.
fn forget_replicas(image: &Image, node: NodeId) -> Result<Vec<Change>, Refusal> {
    let without_node = |place: &PartitionPlace| {
        if place.in_sync.is_empty() && place.leader == node {
            return (place.replicas.len() > 1).then(|| place.offline_without(node));
        }
        place.without_lost_replica(node, image)
    };
    let is_only_copy = |place: &PartitionPlace| {
        place.in_sync == [node] && without_node(place).is_none_or(|after| after.in_sync == [node])
    };
    let last: Vec<_> = places::all(image)
        .filter(|(_, _, place)| is_only_copy(place))
        .collect();
    if let Some((topic, index, _)) = last.first() {
        return Err(Refusal::new(
            ErrorCode::InvalidRegistration,
            format!(
                "node {} had the only complete replica of {} partitions, such as {}-{index}, and this data directory does not have them as the cluster knows them; restore the directory, after `storage rejoin` with --undo; or delete their topics, or give up what other replicas lack with an unclean election, and start this node again; or leave node.id unset to join as another node, at another address",
                node.0,
                last.len(),
                topic.name
            ),
        ));
    }
    let changed = places::all(image).filter_map(|(topic, index, place)| {
        let id = topic.id;
        let place = without_node(place)?;
        Some(Change::PartitionChanged { id, index, place })
    });
    Ok(changed.collect())
}

/// Gives an observer a vote.
pub(super) fn promote(image: &Image, raft_id: u64) -> Result<Vec<Change>, Refusal> {
    let mut voters = image.voters().to_vec();
    let mut observers = image.observers().to_vec();
    let position = observers
        .iter()
        .position(|member| member.raft_id == raft_id);
    let Some(position) = position else {
        let message = "there is no such observer";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    };
    voters.push(observers.remove(position));
    voters.sort_by_key(|member| member.node);
    Ok(set_members(voters, observers))
}

/// Makes a node a voter or an observer. A node that becomes an observer here is marked, so that the
/// controller does not promote it again on its own.
pub(super) fn set_vote(
    image: &Image,
    node: NodeId,
    should_vote: bool,
) -> Result<Vec<Change>, Refusal> {
    let refused = |code, what| Err(Refusal::new(code, format!("node {} {what}", node.0)));
    let mut voters = image.voters().to_vec();
    let mut observers = image.observers().to_vec();
    let voter_position = voters.iter().position(|member| member.node == node);
    let observer = observers.iter().find(|member| member.node == node);
    let running_observer = observer.filter(|_| image.serves(node));
    let scope = ConfigScope::Node(node);
    let mut configs = image.broker_configs(scope).cloned().unwrap_or_default();
    let mut changes = match (should_vote, voter_position, running_observer) {
        (true, Some(_), _) => return refused(ErrorCode::DuplicateVoter, "is a voter already"),
        (true, None, None) => {
            return refused(
                ErrorCode::InvalidRequest,
                "does not run in a cluster; start it first",
            );
        }
        (false, None, _) => return refused(ErrorCode::VoterNotFound, "is not a voter"),
        (true, None, Some(observer)) => {
            configs.remove(NO_VOTE);
            promote(image, observer.raft_id)?
        }
        (false, Some(position), _) => {
            observers.push(voters.remove(position));
            check_majority(image, &voters, node)?;
            configs.insert(NO_VOTE.to_owned(), "true".to_owned());
            set_members(voters, observers)
        }
    };
    changes.push(Change::BrokerConfigsSet { scope, configs });
    Ok(changes)
}

/// Checks that a majority of `voters` is in service. They are the voters that remain without
/// `node`.
fn check_majority(image: &Image, voters: &[Member], node: NodeId) -> Result<(), Refusal> {
    let running = voters
        .iter()
        .filter(|voter| image.serves(voter.node))
        .count();
    if running > voters.len() / 2 {
        return Ok(());
    }
    let message = format!(
        "without node {}, only {running} of {} voters would run, and the cluster needs more than half; start or remove the other stopped voters first",
        node.0,
        voters.len()
    );
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

/// As [`remove`], but refuses a node with a former replica that may be the last copy of records.
pub(super) fn remove_unless_last_copy(
    image: &Image,
    node: NodeId,
    file: &NodeFile,
) -> Result<Vec<Change>, Refusal> {
    let changes = remove(image, node)?;
    if planted::on("remove-a-node-with-a-last-copy") {
        return Ok(changes);
    }
    let layers = file.layers(image);
    let last_copies =
        image.last_copies_on(node, |topic| Rc::new(image.resolve_topic(&layers, topic)));
    let Some(key) = last_copies.first() else {
        return Ok(changes);
    };
    let Some(topic) = image.topic_by_id(key.topic) else {
        return Ok(changes);
    };
    let message = format!(
        "node {0} keeps former replicas that may be last copies: {1}, such as {2}-{3}; bring the other replicas of these partitions back in sync; if the node is gone for good, `streambus cluster remove {0} --force` gives its records up",
        node.0,
        last_copies.len(),
        topic.name,
        key.index
    );
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

/// Removes a node that is gone for good, and gives up its former replicas.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AbandonNode {
    /// The node, which must have stopped and must hold no replicas.
    pub node: NodeId,
}

impl Decide for AbandonNode {
    const MAY_REPEAT: bool = false;
    const CHANGES_MEMBERS: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        remove(image, self.node)
    }
}

/// Removes a node that has stopped and holds no replicas.
fn remove(image: &Image, node: NodeId) -> Result<Vec<Change>, Refusal> {
    let number = node.0;
    let refused = |code, message: String| Err(Refusal::new(code, message));
    let is_member = image.members().any(|member| member.node == node);
    if image.registration(node).is_none() && !is_member {
        let message = format!("there is no node {number} in this cluster");
        return refused(ErrorCode::BrokerIdNotRegistered, message);
    }
    if image.serves(node) {
        let message = format!("node {number} runs; stop it first");
        return refused(ErrorCode::InvalidRequest, message);
    }
    let replicas: usize = image.lane_partitions(node).iter().sum();
    if replicas > 0 {
        return refused(
            ErrorCode::PolicyViolation,
            format!(
                "node {number} has {replicas} replicas of partitions; move them away first, with `streambus cluster decommission {number}`"
            ),
        );
    }
    let mut voters = image.voters().to_vec();
    let mut observers = image.observers().to_vec();
    voters.retain(|member| member.node != node);
    observers.retain(|member| member.node != node);
    check_majority(image, &voters, node)?;
    let mut changes = set_members(voters, observers);
    let scope = ConfigScope::Node(node);
    if image.broker_configs(scope).is_some() {
        let configs = std::collections::BTreeMap::new();
        changes.push(Change::BrokerConfigsSet { scope, configs });
    }
    if image.registration(node).is_some() {
        changes.push(Change::NodeRemoved { node });
    }
    Ok(changes)
}

/// The next command that moves the vote of the dead `node` to an observer, if there is one to send.
///
/// 1. With three voters, an observer is promoted first. Now there are four.
/// 2. Four voters survive no more failures than three, so the dead node's vote is dropped.
pub fn replace_voter(image: &Image, node: NodeId) -> Option<crate::Command> {
    if !image.voters().iter().any(|voter| voter.node == node) {
        return None;
    }
    if image.voters().len().is_multiple_of(2) {
        return Some(crate::commands::DropVote { node }.into());
    }
    let raft_id = best_observer(image, Some(node))?.raft_id;
    Some(crate::Command::Promote { raft_id })
}

/// The next command that moves a vote out of a rack with at least half of the votes. The loss of
/// such a rack would stop the cluster. The steps are those of [`replace_voter`], and the
/// `controller` keeps its own vote.
pub fn spread_votes(image: &Image, controller: NodeId) -> Option<crate::Command> {
    let voters = image.voters();
    let rack_votes = |node| votes_in_rack(image, node, None);
    let nodes = || voters.iter().map(|voter| voter.node);
    let node = nodes()
        .filter(|node| *node != controller)
        .max_by_key(|node| rack_votes(*node))?;
    let most_votes = rack_votes(node);
    let is_crowded = most_votes >= 2 && 2 * most_votes >= voters.len();
    if !is_crowded || !nodes().all(|node| is_fit_to_vote(image, node)) {
        return None;
    }
    if voters.len().is_multiple_of(2) {
        // Dropping a vote helps only if no second rack has as many votes, and other racks vote too.
        let in_fullest_racks = nodes().filter(|other| rack_votes(*other) == most_votes);
        let helps = in_fullest_racks.count() == most_votes && most_votes < voters.len();
        return helps.then(|| crate::commands::DropVote { node }.into());
    }
    let observer = best_observer(image, None)?;
    let helps = rack_votes(observer.node) + 1 < most_votes;
    helps.then_some(crate::Command::Promote {
        raft_id: observer.raft_id,
    })
}

fn is_fit_to_vote(image: &Image, node: NodeId) -> bool {
    image.voter_availability(node) == crate::NodeAvailability::Full
}

/// Of the observers that may vote, the one whose rack has the fewest votes. The vote of `dead` is
/// not counted.
fn best_observer(image: &Image, dead: Option<NodeId>) -> Option<&Member> {
    let observers = image.observers().iter();
    let ready =
        observers.filter(|it| !image.is_set(it.node, NO_VOTE) && is_fit_to_vote(image, it.node));
    ready.min_by_key(|it| votes_in_rack(image, it.node, dead))
}

/// The number of voters in the rack of `node`, not counting `without`. 0 if the node has no rack.
fn votes_in_rack(image: &Image, node: NodeId, without: Option<NodeId>) -> usize {
    let voters = image.voters().iter();
    let rack = image.rack(node);
    let others = voters.filter(|voter| rack.is_some() && Some(voter.node) != without);
    others.filter(|it| image.rack(it.node) == rack).count()
}

/// The Raft id of the observer that should get a vote next. `is_current` tells whether a member has
/// the whole metadata log.
///
/// An even number of voters survives no more failures than one voter less. So an odd number of
/// voters grows only if two observers are ready.
pub fn next_voter(
    image: &Image,
    voters_max: usize,
    is_current: impl Fn(&Member) -> bool,
) -> Option<u64> {
    let voters = image.voters().len();
    let missing = if voters % 2 == 1 { 2 } else { 1 };
    let ready = image.observers().iter();
    let ready = ready.filter(|member| !image.is_set(member.node, NO_VOTE));
    let ready = ready.filter(|member| image.serves(member.node) && is_current(member));
    let ready: Vec<&Member> = ready.collect();
    if voters + missing > voters_max || ready.len() < missing {
        return None;
    }
    let best = ready
        .iter()
        .min_by_key(|member| votes_in_rack(image, member.node, None));
    best.map(|member| member.raft_id)
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;
    use streambus_settings::layers::ConfigMap;

    use super::*;
    use crate::{Delta, PartitionPlace, Registration, Replica};

    fn absorb(image: &mut Image, changes: Vec<Change>) {
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes,
        });
    }

    fn member(node: u16) -> Member {
        Member {
            raft_id: 100 + u64::from(node),
            node: NodeId(node),
            address: format!("10.0.0.{node}:1"),
        }
    }

    /// Nodes 0, 1 and 2 vote and serve. The topic `t` has a partition for each list of replicas.
    fn cluster(replicas: &[&[u16]]) -> Image {
        let mut image = Image::of_version(5);
        let voters = [0, 1, 2].map(member).to_vec();
        let mut changes = vec![Change::VotersSet { voters }];
        changes.extend([0, 1, 2].map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                lanes: 1,
                ..Registration::default()
            },
        }));
        let on = |node: &u16| Replica {
            node: NodeId(*node),
            lane: 0,
        };
        let places = replicas.iter();
        let places = places.map(|nodes| PartitionPlace::new(nodes.iter().map(on).collect()));
        if !replicas.is_empty() {
            changes.push(Change::TopicCreated {
                name: "t".to_owned(),
                id: TopicId([1; 16]),
                partitions: places.collect(),
                configs: ConfigMap::new(),
            });
        }
        absorb(&mut image, changes);
        image
    }

    fn fence(image: &mut Image, node: u16, is_fenced: bool) {
        let node = NodeId(node);
        absorb(image, vec![Change::NodeFenced { node, is_fenced }]);
    }

    fn numbers(members: &[Member]) -> Vec<(u64, u16)> {
        let members = members.iter();
        members
            .map(|member| (member.raft_id, member.node.0))
            .collect()
    }

    fn ask(node: Option<u16>, raft_id: u64, address: &str) -> JoinRequest {
        JoinRequest {
            advertised: Vec::new(),
            node: node.map(NodeId),
            raft_id,
            address: address.to_owned(),
        }
    }

    #[test]
    fn nodes_join_as_observers() {
        // Proves the number that a new node gets, and that asking twice changes nothing.
        let mut image = cluster(&[]);
        for (node, raft_id, expected) in [(None, 7, 3), (Some(8), 8, 8), (None, 9, 4)] {
            let asked = ask(node, raft_id, &format!("b:{raft_id}"));
            for _ in 0..2 {
                let joined = join(&image, &asked).unwrap();
                absorb(&mut image, joined);
            }
            let last = numbers(image.observers()).pop();
            assert_eq!(last, Some((raft_id, expected)));
        }
        assert_eq!(numbers(image.voters()), [(100, 0), (101, 1), (102, 2)]);
        assert_eq!(image.observers().len(), 3);
        let taken = join(&image, &ask(Some(1), 10, "10.0.0.2:1")).unwrap_err();
        assert!(taken.message.contains("address of node 2"), "{taken}");
        let running = join(&image, &ask(Some(1), 10, "b:10")).unwrap_err();
        assert_eq!(running.code, ErrorCode::DuplicateBrokerRegistration);
        let high = join(&image, &ask(Some(1000), 10, "b:10")).unwrap_err();
        assert!(high.message.contains("node.id=1000 is above 999"), "{high}");
    }

    #[test]
    fn a_member_with_a_new_address_keeps_its_vote_and_its_replicas() {
        let mut image = cluster(&[&[1]]);
        let moved = join(&image, &ask(Some(1), 101, "10.0.0.2:1")).unwrap();
        absorb(&mut image, moved);
        assert_eq!(numbers(image.voters()), [(100, 0), (101, 1), (102, 2)]);
        assert_eq!(image.voters()[1].address, "10.0.0.2:1");
        assert!(image.is_led(image.topic("t").unwrap().partition(0).unwrap()));
        fence(&mut image, 2, true);
        for (wanted, expected) in [(Some(1), 1), (Some(2), 2), (None, 2)] {
            let found = choose_node_id(&image, wanted.map(NodeId), "10.0.0.2:1");
            assert_eq!(found, Ok(NodeId(expected)));
        }
    }

    #[test]
    fn the_number_of_members_has_a_limit() {
        // Proves that requests with new addresses end in a refusal, and that a member can still
        // come back with another disk.
        let mut image = cluster(&[]);
        let attempts = 0..300_u64;
        let refused = attempts.filter(|id| {
            let joined = join(&image, &ask(None, 1000 + id, &format!("b:{id}")));
            joined.map(|changes| absorb(&mut image, changes)).is_err()
        });
        assert_eq!(refused.count(), 300 - (MEMBERS_MAX - 3));
        assert_eq!(image.members().count(), MEMBERS_MAX);
        assert!(join(&image, &ask(None, 5000, "b:7")).is_ok());
    }

    #[test]
    fn a_node_without_its_disk_replaces_itself() {
        // Proves that the lost directory gives up its vote and its replicas, and that an empty disk
        // never takes the place of the last complete replica.
        let mut image = cluster(&[&[1, 2], &[0, 1]]);
        fence(&mut image, 1, true);
        let joined = join(&image, &ask(None, 9, "10.0.0.1:1")).unwrap();
        absorb(&mut image, joined);
        assert_eq!(numbers(image.voters()), [(100, 0), (102, 2)]);
        assert_eq!(numbers(image.observers()), [(9, 1)]);
        let topic = image.topic("t").unwrap();
        let state = |index| {
            let place = topic.partition(index).unwrap();
            (place.leader.0, place.in_sync.clone())
        };
        assert_eq!(state(0), (2, vec![NodeId(2)]));
        assert_eq!(state(1), (0, vec![NodeId(0)]));
        fence(&mut image, 2, true);
        let refused = join(&image, &ask(Some(2), 10, "10.0.0.2:1")).unwrap_err();
        assert!(
            refused.message.contains("1 partitions, such as t-0"),
            "{refused}"
        );
    }

    #[test]
    fn the_number_of_voters_stays_odd() {
        // Proves which observer gets a vote. Each row: the voters, the observers that are ready,
        // the most voters, and the next one.
        for (voters, ready, voters_max, expected) in [
            (1, &[5][..], 3, None),
            (1, &[5, 6], 3, Some(5)),
            (2, &[5], 3, Some(5)),
            (3, &[5, 6], 3, None),
            (3, &[5, 6], 5, Some(5)),
            (2, &[], 3, None),
        ] {
            let mut image = cluster(&[]);
            let all = [0, 1, 2, 5, 6].map(member);
            let lists = vec![
                Change::VotersSet {
                    voters: all[..voters].to_vec(),
                },
                Change::ObserversSet {
                    observers: all[3..].to_vec(),
                },
            ];
            absorb(&mut image, lists);
            for node in [5, 6].map(NodeId) {
                let registration = Registration {
                    lanes: 1,
                    ..Registration::default()
                };
                absorb(
                    &mut image,
                    vec![Change::NodeRegistered { node, registration }],
                );
            }
            let next = next_voter(&image, voters_max, |member| ready.contains(&member.node.0));
            let expected = expected.map(|node: u64| 100 + node);
            assert_eq!(next, expected, "{voters} voters, {ready:?} ready");
            if let Some(raft_id) = next {
                let promoted = promote(&image, raft_id).unwrap();
                absorb(&mut image, promoted);
                assert_eq!(
                    (image.voters().len(), image.observers().len()),
                    (voters + 1, 1)
                );
            }
        }
    }

    #[test]
    fn only_an_empty_node_that_has_stopped_is_removed() {
        // Proves each refusal, and that nothing of the node remains.
        let mut image = cluster(&[&[1, 2]]);
        let refusal = |image: &Image, node| remove(image, NodeId(node)).unwrap_err().message;
        assert!(refusal(&image, 9).contains("no node 9"));
        assert!(refusal(&image, 0).contains("stop it first"));
        fence(&mut image, 0, true);
        fence(&mut image, 1, true);
        assert!(refusal(&image, 1).contains("1 replicas"));
        assert!(refusal(&image, 0).contains("only 1 of 2 voters"));
        fence(&mut image, 1, false);
        let removed = remove(&image, NodeId(0)).unwrap();
        absorb(&mut image, removed);
        assert_eq!(numbers(image.voters()), [(101, 1), (102, 2)]);
        assert!(image.registration(NodeId(0)).is_none());
    }
}
