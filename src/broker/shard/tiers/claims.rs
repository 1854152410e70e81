//! Lets only one of the clusters with the same id change the store. [`ClaimWatch`] has the rules.
//!
//! Core 0 keeps the node's claim. Each core reads the outcome from the store, as other clusters do.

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

use super::bucket::{Bucket, FAILURE_LASTS};
use super::failure::{FailureCause, TierFailure};
use super::keeper::TierKeeper;
use super::permits::Permits;
use super::uptime;

/// How long the right to upload counts. Each deletion lists the claims anew.
const TRUSTED_FOR: Duration = Duration::from_secs(10);
/// How long a refusal counts.
const REFUSED_FOR: Duration = Duration::from_millis(100);
/// A start takes some requests to hold the store. Operators see only a longer wait.
const USUAL_WAIT: Duration = Duration::from_secs(3);
/// A node must answer other clusters also while its own controller is away.
const CONTROLLER_WAIT: Duration = Duration::from_secs(2);
/// A round may take twice as long as the last one, within these bounds. Otherwise one request that
/// hangs would make the node look silent.
const ROUND_WAITS: Range<Duration> = Duration::from_secs(5)..Duration::from_mins(10);
/// About 6 MB. A node has one or two claims.
const CLAIMS_MAX: usize = 100_000;

/// What a core knows of its right to upload.
#[derive(Default)]
pub(super) struct UploadRight {
    turn: Permits,
    /// The last result, and until when it counts.
    last: RefCell<Option<(Instant, Result<(), TierFailure>)>>,
    refused_since: Cell<Option<Instant>>,
    /// Counts the long waits. Another cluster may have uploaded during each.
    term: Cell<u64>,
}

impl UploadRight {
    pub(super) fn term(&self) -> u64 {
        self.term.get()
    }

    /// Whether a recent [`Bucket::check_upload`] has succeeded.
    pub(super) fn is_granted(&self) -> bool {
        matches!(&*self.last.borrow(), Some((until, Ok(()))) if now() < *until)
    }
}

/// What core 0 needs for the node's claim, and what it has found.
#[derive(Default)]
pub(super) struct NodeClaim {
    /// See [`Claim::lock`].
    pub(super) lock: Cell<u128>,
    pub(super) takeover: Cell<Duration>,
    /// When the node began to need a claim.
    began: Cell<Option<Instant>>,
    trouble: RefCell<Option<PartitionTrouble>>,
}

fn start_of(node: NodeId, registration: &Registration) -> StartId {
    // The first piece of a large registration has the inverted incarnation.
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
                return Err(self.report(FailureCause::Place.because(why)));
            }
            Ok(())
        };
        self.list(CLAIMS, collect).await?;
        self.note_registered(&mut listed);
        Ok(listed)
    }

    fn note_registered(&self, listed: &mut ListedClaims) {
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
        if let Some((until, result)) = right.last.borrow().clone()
            && now() < until
            && !self.image.with(is_read_only)
        {
            return result;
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
                    (FAILURE_LASTS, Err(refusal))
                } else {
                    (REFUSED_FOR, Err(FailureCause::Outdated.because(refusal)))
                }
            }
            Err(failure) => (FAILURE_LASTS, Err(failure)),
        };
        right.last.replace(Some((now() + lasts, result.clone())));
        result
    }

    /// Makes sure that no other cluster may need a file. Call it right before each deletion.
    pub(super) async fn check_deletion(&self) -> Result<(), TierFailure> {
        self.check_claims(ListedClaims::may_delete).await
    }
}

impl TierKeeper {
    /// What health says of other clusters in the store. Only core 0 has it.
    pub(crate) fn claim_trouble(&self) -> Option<PartitionTrouble> {
        self.claim.trouble.borrow().clone()
    }

    /// Keeps the claim of this start in the store, and answers other clusters. Runs on one core.
    pub(super) async fn keep_claim(self: Rc<Self>) {
        let start = loop {
            let is_finalized = self.image.with(|image| image.version()) >= SIXTH_VERSION;
            match self.image.with(own_start) {
                Some(start) if is_finalized => break start,
                _ => sleep(FAILURE_LASTS).await,
            }
        };
        let mut watch = ClaimWatch::new(start, self.claim.lock.get(), self.claim.takeover.get());
        self.claim.began.set(Some(now()));
        let mut written = None;
        let mut patience = ROUND_WAITS.start;
        loop {
            let began = now();
            let round = Box::pin(self.renew_claim(&mut watch, &mut written));
            // After a failure, the next round tries again.
            let pause = timeout(patience, round).await.ok().and_then(Result::ok);
            patience = (2 * began.elapsed()).clamp(ROUND_WAITS.start, ROUND_WAITS.end);
            self.report_rivals(&watch);
            sleep(pause.unwrap_or(FAILURE_LASTS)).await;
        }
    }

    /// Notices on each core when a wait for the store ends, also if no upload is due. The leaders
    /// then take over what the other cluster has uploaded.
    pub(super) async fn follow_upload_right(self: Rc<Self>) {
        let bucket = &self.tiers.bucket;
        loop {
            sleep(FAILURE_LASTS).await;
            let is_refused = bucket.upload_right.refused_since.get().is_some();
            if is_refused || self.image.with(is_read_only) {
                // The result stays for the next upload.
                let _ = bucket.check_upload().await;
            }
        }
    }

    /// One round. Returns the time until the next.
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
            // Another cluster has taken this node for gone, or a folder is no longer mounted.
            *written = None;
            return Ok(FAILURE_LASTS);
        }
        let step = if !watch.has_newcomer(&listed) || self.catch_up().await {
            bucket.note_registered(&mut listed);
            watch.observe(&listed, self.image.with(is_read_only), uptime())
        } else {
            watch.answer(&listed)
        };
        if step.gives_way {
            self.give_way().await;
        }
        if !step.ended.is_empty() {
            let names = step.ended.iter().take(bucket.deleted_at_once());
            bucket
                .remove_claims(names.map(claim_name).collect())
                .await?;
        }
        Ok(step.pause)
    }

    /// Returns whether this core has all changes of the metadata so far.
    async fn catch_up(&self) -> bool {
        self.image.with(|image| image.voters().is_empty())
            || self.submit_briefly(Command::Barrier).await
    }

    async fn submit_briefly(&self, command: Command) -> bool {
        let submitted = timeout(CONTROLLER_WAIT, Box::pin(self.heads.submit(command)));
        submitted.await.unwrap_or(false)
    }

    /// The setting outlasts restarts, so that this cluster does not take the store over when the
    /// other one is down for a while.
    async fn give_way(&self) {
        let alteration = Alteration::Edit(vec![ConfigEdit {
            name: READ_ONLY.to_owned(),
            op: ConfigOp::Set,
            value: Some(true.to_string()),
        }]);
        let scope = ConfigScope::Cluster;
        let command = Command::AlterBrokerConfig { scope, alteration };
        if self.submit_briefly(command).await {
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
