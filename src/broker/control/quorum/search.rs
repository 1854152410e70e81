//! A node without a controller connects to the voters. Raft alone would not do that: an observer
//! never sends first, and a voter does so only when it campaigns.
//!
//! These connections have three effects:
//!
//! * The voters learn this node's address, which may be new.
//! * A voter that has lost its disk learns that its cluster exists.
//! * This node learns which voters' processes have ended.
//!
//! No member contacts a removed node, so a long search also asks whether this node was removed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_shards::{Instant, now, sleep, spawn};
use streambus_telemetry::{Health, OtherCluster};

use super::QuorumHandle;
use crate::founding::ask_for_known_cluster;

const CALL_EVERY: Duration = Duration::from_millis(400);
/// A node without a controller asks once in this many rounds whether it was removed.
const ROUNDS_PER_QUESTION: u32 = 20;
/// How long a refused connection counts as evidence that a voter is down.
const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(1);
/// The most addresses of voters that are kept from the answers of other nodes.
const HEARD_OF_MAX: usize = 64;

/// The state of this node's search for a controller.
#[derive(Default)]
pub(super) struct VoterSearch {
    /// The addresses with a connection attempt in flight.
    calling: RefCell<BTreeSet<String>>,
    /// The addresses that have refused their last connection, with the time of the refusal.
    refused: RefCell<BTreeMap<String, Instant>>,
    /// The addresses of voters that other nodes have reported.
    heard_of: RefCell<BTreeSet<String>>,
    /// Whether another node has said that this one was removed.
    is_removed: Cell<bool>,
}

/// Why a node must end.
#[derive(Debug)]
pub enum SearchEnd {
    /// See [`crate::second_cluster`].
    OtherCluster(OtherCluster),
    /// The cluster has removed this node.
    Removed,
}

impl QuorumHandle {
    /// Connects to the voters whenever this node has no controller, and reports connections from
    /// another cluster in `health`. Returns when this node must stop.
    pub async fn run_voter_search(
        self: Rc<Self>,
        seeds: Vec<String>,
        health: Arc<Health>,
    ) -> SearchEnd {
        let mut was_member = self.is_member();
        let mut rounds = 0;
        loop {
            sleep(CALL_EVERY).await;
            health.set_other_cluster(self.callers.other_cluster());
            if let Some(first) = self.callers.first_cluster.take() {
                return SearchEnd::OtherCluster(first);
            }
            // A joining node is no member until it has applied the entry that admits it.
            let is_member = self.is_member();
            if was_member && (!is_member || self.search.is_removed.get()) {
                return SearchEnd::Removed;
            }
            was_member = is_member;
            let has_controller = self.controller_address().is_some() && self.session.has_lease();
            if has_controller || self.has_ended_session() {
                rounds = 0;
                continue;
            }
            rounds = (rounds + 1) % ROUNDS_PER_QUESTION;
            if rounds == 0 && is_member {
                spawn(Rc::clone(&self).ask_whether_removed()).detach();
            }
            let mut addresses = self.voter_addresses();
            // If the voters have moved too, only the seeds and other nodes can lead to them.
            if self.has_stale_address() {
                addresses.extend(seeds.iter().cloned());
                addresses.extend(self.search.heard_of.take());
            }
            for address in addresses.into_iter().filter(|one| *one != self.own.address) {
                let is_new = self.search.calling.borrow_mut().insert(address.clone());
                if is_new {
                    spawn(Rc::clone(&self).greet_voter(address)).detach();
                }
            }
        }
    }

    fn is_member(&self) -> bool {
        let image = self.image.borrow();
        image.members().any(|one| one.raft_id == self.own.raft_id)
    }

    async fn ask_whether_removed(self: Rc<Self>) {
        if self.was_removed().await {
            self.search.is_removed.set(true);
        }
    }

    fn voter_addresses(&self) -> Vec<String> {
        let image = self.image.borrow();
        let voters = image.voters().iter();
        voters
            .filter_map(|voter| self.address(voter.raft_id))
            .collect()
    }

    /// Introduces this node at `address`, and records whether the connection was refused.
    async fn greet_voter(self: Rc<Self>, address: String) {
        let is_wanted = !self.has_stale_address() || self.learn_voters(&address).await;
        let greeted = if is_wanted {
            self.peers.greet(&address).await
        } else {
            Ok(())
        };
        self.search.calling.borrow_mut().remove(&address);
        let mut refused = self.search.refused.borrow_mut();
        refused.retain(|other, at| *other != address && at.elapsed() < REFUSAL_COUNTS_FOR);
        if greeted.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            refused.insert(address, now());
        }
    }

    /// Asks a node where the voters are. Returns `false` if that node belongs to another cluster.
    async fn learn_voters(&self, address: &str) -> bool {
        let Some(known) = ask_for_known_cluster(self.network(), address).await else {
            return true;
        };
        let is_own = known.cluster_id == self.own.cluster_id;
        let mut heard_of = self.search.heard_of.borrow_mut();
        let room = if is_own {
            HEARD_OF_MAX.saturating_sub(heard_of.len())
        } else {
            0
        };
        heard_of.extend(
            known
                .voters
                .into_iter()
                .take(room)
                .map(|voter| voter.address),
        );
        is_own
    }

    /// Whether at least half of the voters refuse connections. Then no controller can exist, unless
    /// the refusals come from a firewall.
    pub(super) fn is_majority_down(&self) -> bool {
        let refused = self.search.refused.borrow();
        let is_down = |address: &&String| {
            refused
                .get(*address)
                .is_some_and(|at| at.elapsed() < REFUSAL_COUNTS_FOR)
        };
        let voters = self.voter_addresses();
        voters.iter().filter(is_down).count() * 2 >= voters.len()
    }
}
