//! When passes run: after a change, again soon while work is left, and now and then at rest.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster;
use crate::contents::{self, Content, Scope};
use crate::contents::{mirror::Mirror, schema::Schema, tenant::Tenant, topic::Topic, user::User};
use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes};

/// The least time between two passes, however many changes come.
const PAUSE: Duration = Duration::from_secs(1);
/// The time until the next pass while a cluster has work left.
const BUSY_EVERY: Duration = Duration::from_secs(2);
/// The time until a resource inside a cluster that is not ready is tried again.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// No watch reports changes of Secrets, or inside a cluster. They are found after this time.
const REST_EVERY: Duration = Duration::from_mins(1);
/// A cluster that does not answer holds up only one of these.
const CLUSTERS_AT_ONCE: usize = 16;

/// Runs all passes, forever.
pub(crate) async fn run(kubernetes: &Kubernetes, namespace: Option<&str>) -> Infallible {
    tokio::select! {
        never = Box::pin(follow_clusters(kubernetes, namespace)) => never,
        never = Box::pin(follow::<Topic>(kubernetes, namespace)) => never,
        never = Box::pin(follow::<User>(kubernetes, namespace)) => never,
        never = Box::pin(follow::<Schema>(kubernetes, namespace)) => never,
        never = Box::pin(follow::<Tenant>(kubernetes, namespace)) => never,
        never = Box::pin(follow::<Mirror>(kubernetes, namespace)) => never,
    }
}

async fn follow_clusters(kubernetes: &Kubernetes, namespace: Option<&str>) -> Infallible {
    let changed = Notify::new();
    let passes = repeat(&changed, BUSY_EVERY, async || {
        let clusters = kubernetes.list(Kind::CLUSTER, namespace, "").await?;
        let passes = stream::iter(&clusters).map(|one| Box::pin(cluster::pass(kubernetes, one)));
        let at_rest: Vec<bool> = passes.buffer_unordered(CLUSTERS_AT_ONCE).collect().await;
        Ok(!at_rest.contains(&false))
    });
    tokio::select! {
        never = passes => never,
        never = kubernetes.watch(Kind::CLUSTER, namespace, "", &changed) => never,
        never = kubernetes.watch(Kind::SET, namespace, cluster::ANY_NODE, &changed) => never,
        never = kubernetes.watch(Kind::POD, namespace, cluster::ANY_NODE, &changed) => never,
        never = kubernetes.watch(Kind::CLAIM, namespace, cluster::ANY_NODE, &changed) => never,
    }
}

async fn follow<C: Content>(kubernetes: &Kubernetes, namespace: Option<&str>) -> Infallible {
    let changed = Notify::new();
    let mut all_due = Instant::now();
    let passes = repeat(&changed, RETRY_EVERY, async || {
        let scope = if all_due <= Instant::now() {
            all_due = Instant::now() + REST_EVERY;
            Scope::All
        } else {
            Scope::Unsettled
        };
        contents::pass::<C>(kubernetes, namespace, scope).await
    });
    tokio::select! {
        never = passes => never,
        never = kubernetes.watch(C::KIND, namespace, "", &changed) => never,
    }
}

/// `pass` returns whether all is at rest. If not, it runs again after `soon`.
async fn repeat(
    changed: &Notify,
    soon: Duration,
    mut pass: impl AsyncFnMut() -> Result<bool, Error>,
) -> Infallible {
    loop {
        let wait = match pass().await {
            Ok(true) => REST_EVERY,
            Ok(false) => soon,
            Err(error) => {
                tracing::warn!("{error}");
                RETRY_EVERY
            }
        };
        sleep(PAUSE).await;
        // A change and the end of the wait both begin the next pass.
        let _ = timeout(wait.saturating_sub(PAUSE), changed.notified()).await;
    }
}
