//! Lets only one of several clusters with the same id change the store. Such clusters arise when
//! one is started from copied disks.
//!
//! Each running node announces itself with a **claim**, a file in the store. Core 0 maintains the
//! node's claim, by the rules of [`ClaimWatch`]. Each core learns what it may do by listing the
//! claims, as other clusters do.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::tables::TierFolder;
use streambus_metadata::{
    Alteration, Command, ConfigEdit, ConfigOp, ConfigScope, NodeId, NodeView, Registration,
    SIXTH_VERSION,
};
use streambus_planted as planted;
use streambus_rules::tiers::{Claim, ClaimWatch, ListedClaims, StartId};
use streambus_settings::tiering::READ_ONLY;
use streambus_shards::{Instant, now, sleep, timeout};
use streambus_telemetry::{PartitionProblem, PartitionTrouble};
use streambus_tiers::{CLAIMS, claim_name, parse_claim};

use super::bucket::{Bucket, CachedCheck, FAILURE_CACHED_FOR};
use super::failure::{FailureCause, TierFailure};
use super::keeper::TierKeeper;
use super::permits::Permits;
use super::uptime;

/// How long a granted right to upload is cached. The right to delete is never cached.
const TRUSTED_FOR: Duration = Duration::from_secs(10);
/// How long a refusal is cached, during the first [`USUAL_WAIT`].
const REFUSED_FOR: Duration = Duration::from_millis(100);
/// A starting node needs a few requests to claim the store. Only a longer wait is shown to
/// operators as a problem.
const USUAL_WAIT: Duration = Duration::from_secs(3);
/// The timeout of a command, because a node must answer other clusters even while its own
/// controller is away.
const CONTROLLER_WAIT: Duration = Duration::from_secs(2);
/// A round of [`TierKeeper::renew_claim`] times out after twice the duration of the last round,
/// within these bounds. Otherwise one request that hangs would make other clusters take the node
/// for dead.
const ROUND_WAITS: Range<Duration> = Duration::from_secs(5)..Duration::from_mins(10);
/// The most claims in one listing, which take about 6 MB. A node has one or two claims.
const CLAIMS_MAX: usize = 100_000;

/// What a core knows of its right to upload.
#[derive(Default)]
pub(super) struct UploadRight {
    /// Lets one check run at a time.
    turn: Permits,
    last: RefCell<Option<CachedCheck>>,
    refused_since: Cell<Option<Instant>>,
    /// Counts the refusals that lasted longer than [`USUAL_WAIT`]. Another cluster may have
    /// uploaded during each, so leaders check their heads again in each term.
    term: Cell<u64>,
}

impl UploadRight {
    pub(super) fn term(&self) -> u64 {
        self.term.get()
    }

    /// Whether a recent [`Bucket::check_upload`] has succeeded.
    pub(super) fn is_granted(&self) -> bool {
        let last = self.last.borrow();
        last.as_ref()
            .is_some_and(|last| last.result.is_ok() && last.is_valid())
    }
}

/// What core 0 needs for the node's claim, and what it has found.
#[derive(Default)]
pub(super) struct NodeClaim {
    /// See [`Claim::lock`].
    pub(super) lock: Cell<u128>,
    /// How long another cluster must be silent before its claims are removed.
    pub(super) takeover: Cell<Duration>,
    /// When the node began to need a claim.
    began: Cell<Option<Instant>>,
    trouble: RefCell<Option<PartitionTrouble>>,
}

/// Identifies the start of a node that has made this registration.
fn start_of(node: NodeId, registration: &Registration) -> StartId {
    // A large registration is committed in pieces, and the first piece has the incarnation with its
    // bits inverted. The lesser of the two values is the same for all pieces.
    let incarnation = registration.incarnation.min(!registration.incarnation);
    StartId {
        node: node.0,
        incarnation,
    }
}

fn own_start(image: &NodeView) -> Option<StartId> {
    Some(start_of(image.node(), image.registration(image.node())?))
}

fn is_read_only(image: &NodeView) -> bool {
    image.settings().tiering.read_only
}

impl Bucket {
    async fn list_claims(&self) -> Result<ListedClaims, TierFailure> {
        let mut listed = ListedClaims::default();
        let collect = async |names: Vec<String>| {
            let claims = names.iter().filter_map(|name| parse_claim(name));
            listed.claims.extend(claims);
            if listed.claims.len() > CLAIMS_MAX {
                let why = format!(
                    "{CLAIMS}/ has more than {CLAIMS_MAX} files; stop all clusters that use the store, and remove that folder"
                );
                return Err(self.report(FailureCause::WrongStore.because(why)));
            }
            Ok(())
        };
        self.list(CLAIMS, collect).await?;
        self.add_registered_starts(&mut listed);
        Ok(listed)
    }

    /// Adds to a listing the starts of nodes that this cluster has registered.
    fn add_registered_starts(&self, listed: &mut ListedClaims) {
        listed.registered = self.image.with(|image| {
            let start = |(node, registration)| (start_of(node, registration), image.serves(node));
            image.nodes().map(start).collect()
        });
    }

    /// Lists the claims, and fails with [`FailureCause::Conflict`] unless they allow a change.
    async fn check_claims(
        &self,
        allows: fn(&ListedClaims, StartId) -> bool,
    ) -> Result<(), TierFailure> {
        if planted::on("tier-ignores-claims") {
            return Ok(());
        }
        let refused = |why: &str| Err(FailureCause::Conflict.because(why));
        if self.image.with(is_read_only) {
            return refused(
                "tiering.read_only is set, as for a copy of a cluster that still runs; remove it once no other cluster uses this tiering.url",
            );
        }
        let listed = self.list_claims().await?;
        if self.image.with(|image| image.version()) < SIXTH_VERSION {
            if listed.claims.is_empty() {
                return Ok(());
            }
            return refused(
                "a cluster of a later version has used this tiering.url, so these disks are an older copy; to take the store over, run `streambus cluster upgrade finalize`",
            );
        }
        let own = self.image.with(own_start);
        if own.is_some_and(|own| allows(&listed, own)) {
            return Ok(());
        }
        refused(
            "the node does not hold the store yet: it must write its file in claims/, and wait whether another cluster with this id answers there",
        )
    }

    /// Makes sure that no other cluster holds the store. Call it before a write.
    pub(super) async fn check_upload(&self) -> Result<(), TierFailure> {
        let right = &self.upload_right;
        let _permit = right.turn.take(1, || 1).await;
        if let Some(last) = right.last.borrow().clone()
            && last.is_valid()
            && !self.image.with(is_read_only)
        {
            return last.result;
        }
        let is_long = |since: Instant| since.elapsed() >= USUAL_WAIT;
        let (lasts, result) = match self.check_claims(ListedClaims::may_upload).await {
            Ok(()) => {
                if right.refused_since.take().is_some_and(is_long) {
                    right.term.update(|term| term + 1);
                }
                (TRUSTED_FOR, Ok(()))
            }
            Err(refusal) if refusal.cause == FailureCause::Conflict => {
                let since = right.refused_since.get().unwrap_or_else(now);
                right.refused_since.set(Some(since));
                if is_long(since) {
                    (FAILURE_CACHED_FOR, Err(refusal))
                } else {
                    (REFUSED_FOR, Err(FailureCause::Outdated.because(refusal)))
                }
            }
            Err(failure) => (FAILURE_CACHED_FOR, Err(failure)),
        };
        right
            .last
            .replace(Some(CachedCheck::new(result.clone(), lasts)));
        result
    }

    /// Makes sure that no other cluster may need a file. Call it right before each deletion.
    pub(super) async fn check_deletion(&self) -> Result<(), TierFailure> {
        self.check_claims(ListedClaims::may_delete).await
    }
}

impl TierKeeper {
    /// Other clusters that use the store, or `tiering.read_only`, for the health report. Only core
    /// 0 reports these.
    pub(crate) fn claim_trouble(&self) -> Option<PartitionTrouble> {
        self.claim.trouble.borrow().clone()
    }

    /// Keeps this node's claim in the store, and answers the claims of other clusters. Runs on core
    /// 0.
    pub(super) async fn maintain_claim(self: Rc<Self>) {
        let start = loop {
            let is_finalized = self.image.with(|image| image.version()) >= SIXTH_VERSION;
            match self.image.with(own_start) {
                Some(start) if is_finalized => break start,
                _ => sleep(FAILURE_CACHED_FOR).await,
            }
        };
        let mut watch = ClaimWatch::new(start, self.claim.lock.get(), self.claim.takeover.get());
        self.claim.began.set(Some(now()));
        let mut written = None;
        let mut round_timeout = ROUND_WAITS.start;
        loop {
            let began = now();
            let round = Box::pin(self.renew_claim(&mut watch, &mut written));
            // After a failure, the next round tries again.
            let pause = timeout(round_timeout, round)
                .await
                .ok()
                .and_then(Result::ok);
            round_timeout = (2 * began.elapsed()).clamp(ROUND_WAITS.start, ROUND_WAITS.end);
            self.report_rivals(&watch);
            sleep(pause.unwrap_or(FAILURE_CACHED_FOR)).await;
        }
    }

    /// Checks the right to upload again while it is refused, even if no upload is due. When it is
    /// granted, the leaders adopt what the other cluster has uploaded. Runs on each core.
    pub(super) async fn recheck_upload_right(self: Rc<Self>) {
        let bucket = &self.tiers.bucket;
        loop {
            sleep(FAILURE_CACHED_FOR).await;
            let is_refused = bucket.upload_right.refused_since.get().is_some();
            if is_refused || self.image.with(is_read_only) {
                // The result is cached for the next upload.
                let _ = bucket.check_upload().await;
            }
        }
    }

    /// One round: writes the node's claim if it has changed, lists all claims, and acts on them.
    /// `written` is the claim that this node last wrote. Returns the pause before the next round.
    async fn renew_claim(
        &self,
        watch: &mut ClaimWatch,
        written: &mut Option<Claim>,
    ) -> Result<Duration, TierFailure> {
        let bucket = &self.tiers.bucket;
        let own = watch.own();
        if *written != Some(own) {
            if !bucket.has_marker().await? {
                let waited = self.claim.began.get().map(Instant::elapsed);
                return Ok(waited.unwrap_or_default().clamp(REFUSED_FOR, USUAL_WAIT));
            }
            bucket.put_claim(&claim_name(&own)).await?;
            *written = Some(own);
        }
        let mut listed = bucket.list_claims().await?;
        if !listed.claims.contains(&own) {
            // Another cluster has taken this node for dead, or the store's folder is not mounted.
            *written = None;
            return Ok(FAILURE_CACHED_FOR);
        }
        // An unknown claim may be from a node of this cluster that has only just registered.
        let step = if !watch.has_newcomer(&listed) || self.catch_up_with_metadata().await {
            bucket.add_registered_starts(&mut listed);
            watch.observe(&listed, self.image.with(is_read_only), uptime())
        } else {
            watch.answer(&listed)
        };
        if step.gives_way {
            self.become_read_only().await;
        }
        if !step.ended.is_empty() {
            let names = step.ended.iter().take(bucket.names_per_delete_max());
            bucket
                .remove_claims(names.map(claim_name).collect())
                .await?;
        }
        Ok(step.pause)
    }

    /// Waits until this core has applied all committed metadata. Returns `false` if that fails.
    async fn catch_up_with_metadata(&self) -> bool {
        self.image.with(|image| image.voters().is_empty())
            || self.submit_with_timeout(Command::Barrier).await
    }

    async fn submit_with_timeout(&self, command: Command) -> bool {
        let submitted = timeout(CONTROLLER_WAIT, Box::pin(self.heads.submit(command)));
        submitted.await.unwrap_or(false)
    }

    /// Sets `tiering.read_only` for this cluster. The setting outlasts restarts, so this cluster
    /// does not take the store over when the other cluster is down for a while.
    async fn become_read_only(&self) {
        let alteration = Alteration::Edit(vec![ConfigEdit {
            name: READ_ONLY.to_owned(),
            op: ConfigOp::Set,
            value: Some(true.to_string()),
        }]);
        let scope = ConfigScope::Cluster;
        let command = Command::AlterBrokerConfig { scope, alteration };
        if self.submit_with_timeout(command).await {
            tracing::error!(
                "another running cluster with this id uses tiering.url, as after a start from copied disks; this cluster has set tiering.read_only, and uploads and deletes nothing; see ops/manual/tiered-storage.md"
            );
        }
    }

    fn report_rivals(&self, watch: &ClaimWatch) {
        let shared = watch.rivals().next().map(|first| PartitionTrouble {
            kind: PartitionProblem::TierShared,
            count: watch.rivals().count(),
            example: format!("node {}", first.node),
        });
        let trouble = shared.or_else(|| self.image.with(read_only_trouble));
        let is_shared = |trouble: &Option<PartitionTrouble>| {
            let kind = trouble.as_ref().map(|it| it.kind);
            kind == Some(PartitionProblem::TierShared)
        };
        if is_shared(&trouble) && !is_shared(&self.claim.trouble.borrow()) {
            tracing::warn!(
                "another running cluster with this id uses tiering.url; no file is deleted until it is gone"
            );
        }
        self.claim.trouble.replace(trouble);
    }
}

fn read_only_trouble(image: &NodeView) -> Option<PartitionTrouble> {
    if !is_read_only(image) {
        return None;
    }
    let folders = image.table::<TierFolder>().iter();
    let current = folders.filter(|(_, folder)| !folder.is_retired);
    let mut topics = current.filter_map(|((id, _), _)| image.topic_by_id(*id));
    let example = topics.next()?.name.to_string();
    Some(PartitionTrouble {
        kind: PartitionProblem::TierReadOnly,
        count: 1 + topics.count(),
        example,
    })
}
