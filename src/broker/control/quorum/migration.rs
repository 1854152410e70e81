//! Raises a cluster that is too old for this release to the oldest version that the release knows.
//!
//! A node with such metadata runs Raft alone, before it opens a lane or registers. Whichever of
//! these nodes becomes the controller proposes one entry with the new version, and nothing else.
//! So until that entry is committed, the disks have only what the old release can read.
//!
//! Unlike `finalize`, the migration ignores the registrations. They all name old releases, and a
//! node that is gone for good never replaces its own. That is safe, because an old node can't come
//! back: it shares no version with the others, or its release can take part in the new version.
//!
//! 1. Nodes A, B and C have version 3. All stop, and A and B start with this release.
//! 2. A is elected, and commits version 5 together with B. Both then start as usual.
//! 3. C returns with its old release. The handshake fails, so C never gets a lease.
//! 4. C returns with this release. It runs Raft alone until it has the entry, and then starts.

use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_config::StartRefusal;
use streambus_metadata::{Change, Delta, Member, Versions};
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Listener, sleep, spawn};
use streambus_telemetry::Health;

use super::{Quorum, QuorumHandle, TICK};
use crate::founding::ask_member;
use crate::{MetadataScrub, Publish};

/// How often a migrating node asks the other members for their releases.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// How long Raft runs on after the commit, so that the other nodes hear of it. A node that misses
/// it learns it from the next controller.
const LINGER: Duration = Duration::from_millis(300);

/// Stands in for the cores, which have not started. They read the metadata from the disk later.
struct NoCores;

impl Publish for NoCores {
    async fn publish(&self, _: &[Arc<Delta>]) {}
}

/// What a migrating node learns from another member.
enum MemberState {
    /// The member's metadata have the migration, so it is committed.
    Migrated,
    /// The member runs an earlier release, and may serve clients in the old version.
    OldRelease,
    /// The member migrates too, or does not answer.
    Undecided,
}

impl Quorum {
    /// Runs Raft until the metadata on disk have the oldest version that this release knows, or
    /// until [`QuorumHandle::close`]. Closes the log, and the connections of `listener`.
    ///
    /// # Errors
    /// Why the node must not start, with the remedy.
    pub async fn migrate(
        mut self,
        listener: Listener,
        scrub: MetadataScrub,
        health: Arc<Health>,
    ) -> Result<(), StartRefusal> {
        let handle = Rc::clone(&self.handle);
        let version = handle.network().versions().oldest;
        self.migrates_to = Some(version);
        // A node that is refused here has not voted, so its cluster is not disturbed.
        handle.refuse_old_releases().await?;

        let has_ended = Rc::new(Notify::new());
        let serving = Rc::clone(&handle);
        let ending = Rc::clone(&has_ended);
        let accepting = spawn(Rc::clone(handle.network()).accept(listener, move |stream| {
            let serving = Rc::clone(&serving);
            let ending = Rc::clone(&ending);
            async move {
                // A connection whose handshake has outlasted the migration is closed at once.
                if !serving.is_closed() {
                    either(ending.notified(), serving.serve(stream.clone())).await;
                }
                stream.shutdown();
            }
        }));
        let _publishing = spawn(Rc::clone(&handle).run_publisher(NoCores));

        let mut refusal = None;
        let supervising = async {
            let refusing = async { refusal = Some(handle.await_old_release(version).await) };
            either(handle.await_version(version), refusing).await;
            handle.close();
            std::future::pending::<()>().await;
        };
        let mut failure = None;
        let running = async { failure = Box::pin(self.run(scrub, health)).await };
        either(running, supervising).await;
        drop(accepting);
        has_ended.notify_all();
        failure.map(StartRefusal).or(refusal).map_or(Ok(()), Err)
    }

    /// Proposes the new version, if this node is the controller and the log lacks that entry.
    pub(super) fn propose_migration(&mut self, version: u8) {
        let controller = self.controller_state.as_ref();
        let Some(controller) = controller.filter(|it| it.image.version() < version) else {
            return;
        };
        let after = controller.image.index();
        // A deferred proposal is made again in a later call.
        let _ = self.propose(Delta {
            after,
            index: after.next(),
            changes: vec![Change::VersionFinalized { version }],
        });
    }
}

impl QuorumHandle {
    /// Resolves shortly after `version` is committed.
    async fn await_version(&self, version: u8) {
        while self.cluster_version() < version {
            sleep(TICK).await;
        }
        sleep(LINGER).await;
    }

    /// Resolves if a member with an old release appears before `version` is committed.
    async fn await_old_release(self: &Rc<Self>, version: u8) -> StartRefusal {
        loop {
            sleep(ASK_EVERY).await;
            if let Err(refusal) = self.refuse_old_releases().await
                && self.cluster_version() < version
            {
                return refusal;
            }
        }
    }

    /// Fails if a member runs an earlier release, unless the migration is committed already. Such a
    /// member shows that the operator is upgrading node by node, and expects a way back.
    async fn refuse_old_releases(self: &Rc<Self>) -> Result<(), StartRefusal> {
        let others: Vec<Member> = {
            let image = self.image.borrow();
            let others = image.members().filter(|one| one.node != self.own.node);
            let with_current_address = |member: &Member| Member {
                address: self.current_address(member),
                ..member.clone()
            };
            others.map(with_current_address).collect()
        };
        let ask = |member: &Member| spawn(Rc::clone(self).ask_state(member.address.clone()));
        let asking: Vec<_> = others.iter().map(ask).collect();
        let mut old = None;
        for (member, asked) in others.iter().zip(asking) {
            match asked.await {
                MemberState::Migrated => return Ok(()),
                MemberState::OldRelease => old = old.or(Some(member)),
                MemberState::Undecided => {}
            }
        }
        let Some(Member { node, address, .. }) = old else {
            return Ok(());
        };
        Err(StartRefusal(format!(
            "the cluster has version {}, this release knows {}, and node {} at {address} runs another release; {}",
            self.cluster_version(),
            self.network().versions(),
            node.0,
            Versions::WAYS_TO_UPGRADE
        )))
    }

    async fn ask_state(self: Rc<Self>, address: String) -> MemberState {
        let network = self.network();
        let own = network.versions();
        match ask_member(network, &address).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => MemberState::OldRelease,
            Ok(Some(known)) if known.cluster_id == self.own.cluster_id => {
                if known.version >= own.oldest {
                    MemberState::Migrated
                } else if network.newest_of_all(&[address]) < own.newest {
                    MemberState::OldRelease
                } else {
                    MemberState::Undecided
                }
            }
            Ok(_) | Err(_) => MemberState::Undecided,
        }
    }
}
