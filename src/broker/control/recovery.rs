//! Recovers a cluster that has permanently lost at least half of its voters.
//!
//! Recovery rewrites the metadata log of one stopped node, which becomes the only voter: see
//! [`take_over`]. That can lose committed metadata, so [`survey`] first checks that it is needed.

use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;

use streambus_broker_peers::Network;
use streambus_metadata::{Identity, Image, Member, MetadataIndex, Versions, snapshot, take_over};
use streambus_settings::Config;
use streambus_shards::spawn;
use streambus_storage::journal::{EntryId, HardState, Room};
use streambus_telemetry::{BreakerMetrics, Registry};

use super::founding::ask_member;
use super::log::{LogError, MetadataLog};

/// Another member, as a stopped node finds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurveyedMember {
    /// The member.
    pub member: Member,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// The index of the member's metadata. `None` if the member does not answer.
    pub index: Option<MetadataIndex>,
}

/// Why a node must not become the only voter.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryRefusal {
    /// The node's certificates or passwords can't be loaded.
    #[error("{0}")]
    Security(streambus_security::SecurityError),
    /// The node is in no cluster.
    #[error("this node is not a member of a cluster, so it has no voters to lose")]
    NoMember,
    /// The cluster needs no recovery.
    #[error("{left} of the {voters} voters are there, which is enough; start this node")]
    HasQuorum {
        /// The voters that are not lost.
        left: usize,
        /// All voters.
        voters: usize,
    },
    /// The node with this id has newer metadata, so the recovery should run there.
    #[error(
        "node {0} has newer metadata; stop it and recover there, unless that is done; then start this node"
    )]
    NewerNode(u16),
    /// The node with this id runs, and its release is too far from this one to say more.
    #[error(
        "node {0} runs a release that this one can't talk to; stop it, and start it with this release"
    )]
    OtherRelease(u16),
}

/// Asks the other members for the index of their metadata, and checks that this node may take over.
///
/// # Errors
/// Why this node must not take over, and what to do instead.
pub async fn survey(
    own: &Identity,
    image: &Image,
    config: &Config,
) -> Result<Vec<SurveyedMember>, RecoveryRefusal> {
    let metrics = BreakerMetrics::new(&Registry::new(), 0);
    // Without TLS, running members would refuse this node and look lost.
    let tls = streambus_security::NodeSecurity::load(config)
        .map_err(RecoveryRefusal::Security)?
        .cluster;
    if let Some(proof) = &tls {
        proof.await_secret(image.awaits_secret(own.node));
    }
    let network = Network::new(Versions::OWN, &config.cluster, tls, metrics);
    let others = image.members().filter(|member| member.node != own.node);
    let asking = others.map(|member| {
        let network = Rc::clone(&network);
        let address = member.address.clone();
        (
            member,
            spawn(async move { ask_member(&network, &address).await }),
        )
    });
    let mut found = Vec::new();
    for (member, asked) in asking.collect::<Vec<_>>() {
        let known = match asked.await {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                return Err(RecoveryRefusal::OtherRelease(member.node.0));
            }
            answer => answer.ok().flatten(),
        };
        let known = known.filter(|known| known.cluster_id == own.cluster_id);
        found.push(SurveyedMember {
            member: member.clone(),
            is_voter: image.voters().contains(member),
            index: known.map(|known| known.index),
        });
    }
    if image.members().all(|member| member.node != own.node) {
        return Err(RecoveryRefusal::NoMember);
    }
    check_recovery_is_needed(image.index(), image.voters().len(), &found)?;
    Ok(found)
}

/// Checks that the cluster has lost its majority, and that no running node has newer metadata.
fn check_recovery_is_needed(
    own: MetadataIndex,
    voters: usize,
    others: &[SurveyedMember],
) -> Result<(), RecoveryRefusal> {
    let lost = others
        .iter()
        .filter(|one| one.is_voter && one.index.is_none());
    let left = voters - lost.count();
    if left > voters / 2 {
        return Err(RecoveryRefusal::HasQuorum { left, voters });
    }
    let newest = others.iter().max_by_key(|one| one.index);
    match newest.filter(|one| one.index > Some(own)) {
        None => Ok(()),
        Some(newer) => Err(RecoveryRefusal::NewerNode(newer.member.node.0)),
    }
}

/// Makes the node the only voter. `directory` holds the node's metadata log, and no other process
/// may use it. After a crash, the log has either the old voters or the new one.
///
/// # Errors
/// If the metadata can't be read or written.
pub async fn recover(directory: &Path, own: &Identity, config: &Config) -> Result<(), LogError> {
    let opened = MetadataLog::open(directory, own, config.data.metadata_log_bytes).await?;
    let mut image = opened.image;
    let mut journal = opened.log.into_journal();
    // A new file has room for the hard state.
    let index = image.index().0;
    let term = journal
        .term(index)
        .expect("the journal has led to the image");
    journal
        .install(EntryId { term, index }, || snapshot::pieces(&image))
        .await?;
    // Keep the uncommitted entries too: the lost voters may have committed them unnoticed.
    for entry in journal.entries(index + 1..u64::MAX) {
        let restored = image.restore(MetadataIndex(entry.id.index), &entry.data);
        restored.map_err(|error| LogError::misread(directory, "its last entries", &error))?;
    }
    let (delta, terms) = take_over(&image, own.node).ok_or_else(|| {
        LogError::damaged(directory, "its last entries remove this node".to_owned())
    })?;
    image.absorb(&delta);
    let before = journal.hard_state();
    let state = HardState {
        term: before.term + terms,
        vote: 0,
        ..before
    };
    assert_eq!(journal.set_hard_state(state), Room::Fits, "the file is new");
    journal.commit().await?;
    let at = EntryId {
        term: state.term,
        index: image.index().0,
    };
    Ok(journal.install(at, || snapshot::pieces(&image)).await?)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::NodeId;

    use super::*;

    #[test]
    fn only_the_newest_node_of_a_lost_majority_takes_over() {
        // Each row: the voters; for the other members, their votes and indexes; and the refusal.
        // This node has index 5.
        type Others = &'static [(bool, Option<u64>)];
        let table: [(usize, Others, Option<&str>); 7] = [
            (3, &[(true, None), (true, None)], None),
            (2, &[(true, None), (false, Some(5))], None),
            (1, &[(true, None)], None),
            (
                3,
                &[(true, None), (true, Some(4))],
                Some("2 of the 3 voters"),
            ),
            (1, &[(false, None)], Some("1 of the 1 voters")),
            (
                2,
                &[(true, None), (false, Some(6))],
                Some("node 2 has newer"),
            ),
            (
                4,
                &[(true, Some(9)), (true, None), (true, None)],
                Some("node 1 has newer"),
            ),
        ];
        for (voters, others, expected) in table {
            let surveyed =
                |(node, (is_voter, index)): (u16, &(bool, Option<u64>))| SurveyedMember {
                    member: Member {
                        raft_id: node.into(),
                        node: NodeId(node),
                        address: String::new(),
                    },
                    is_voter: *is_voter,
                    index: index.map(MetadataIndex),
                };
            let found: Vec<_> = (1..).zip(others).map(surveyed).collect();
            let judged = check_recovery_is_needed(MetadataIndex(5), voters, &found);
            match (judged.map_err(|error| error.to_string()), expected) {
                (Ok(()), None) => {}
                (Err(reason), Some(start)) => assert!(reason.starts_with(start), "{reason}"),
                (verdict, _) => panic!("{others:?}: {verdict:?}"),
            }
        }
    }
}
