//! Elects one replica with a Lease.
//!
//! Replicas compare no clocks. A follower takes the lease once it has seen no renewal for
//! `LASTS`. The leader stops working earlier, `STOP_AFTER` from the start of its last renewal.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};

const NAME: &str = "streambus-operator";
const LASTS: Duration = Duration::from_secs(30);
const STOP_AFTER: Duration = Duration::from_secs(20);
const TRY_EVERY: Duration = Duration::from_secs(4);
const _: () = assert!(STOP_AFTER.as_secs() < LASTS.as_secs());

/// This replica's part in the election.
pub(crate) struct Lease<'a> {
    kubernetes: &'a Kubernetes,
    identity: String,
}

impl<'a> Lease<'a> {
    pub(crate) fn new(kubernetes: &'a Kubernetes, identity: String) -> Lease<'a> {
        Lease {
            kubernetes,
            identity,
        }
    }

    /// Waits until this replica leads. Returns the time from which the lease counts.
    pub(crate) async fn acquire(&self) -> Instant {
        tracing::info!(identity = self.identity, "waiting for the lease");
        let mut seen = (String::new(), Instant::now());
        loop {
            let began = Instant::now();
            match self.try_to_take(&mut seen).await {
                Ok(true) => {
                    tracing::info!("this replica leads");
                    return began;
                }
                Ok(false) => {}
                Err(error) => tracing::warn!("cannot take the lease: {error}"),
            }
            sleep(TRY_EVERY).await;
        }
    }

    /// `seen` is the lease's last version, and when this replica first saw it.
    async fn try_to_take(&self, seen: &mut (String, Instant)) -> Result<bool, Error> {
        let Some(lease) = self.read().await? else {
            let mut lease = claim(&self.identity);
            lease["metadata"] = json!({"name": NAME, "namespace": self.kubernetes.own_namespace()});
            return self
                .kubernetes
                .create(Kind::LEASE, &lease)
                .await
                .map(|_| true);
        };
        let version = lease.text("/metadata/resourceVersion");
        if seen.0 != version {
            *seen = (version.to_owned(), Instant::now());
        }
        if !may_take(holder(&lease), &self.identity, seen.1.elapsed()) {
            return Ok(false);
        }
        let taken = self
            .kubernetes
            .patch(Kind::LEASE, &lease, claim(&self.identity));
        taken.await.map(|_| true)
    }

    /// Renews the lease. Returns only when this replica must stop working.
    pub(crate) async fn hold(&self, mut renewed: Instant) -> Error {
        loop {
            let renewal = async {
                sleep(TRY_EVERY).await;
                (Instant::now(), self.pass_to(&self.identity).await)
            };
            match timeout_at(renewed + STOP_AFTER, renewal).await {
                Ok((began, Ok(true))) => renewed = began,
                Ok((_, Err(error))) => tracing::warn!("cannot renew the lease: {error}"),
                Ok((_, Ok(false))) | Err(_) => {
                    return Error::Kubernetes(
                        "the lease is lost, so this replica stops".to_owned(),
                    );
                }
            }
        }
    }

    /// Lets another replica lead at once.
    pub(crate) async fn release(&self) -> Result<(), Error> {
        self.pass_to("").await.map(drop)
    }

    /// Returns whether this replica held the lease.
    async fn pass_to(&self, next: &str) -> Result<bool, Error> {
        match self.read().await? {
            Some(lease) if holder(&lease) == self.identity => self
                .kubernetes
                .patch(Kind::LEASE, &lease, claim(next))
                .await
                .map(|_| true),
            _ => Ok(false),
        }
    }

    async fn read(&self) -> Result<Option<Value>, Error> {
        let namespace = self.kubernetes.own_namespace();
        self.kubernetes.get(Kind::LEASE, namespace, NAME).await
    }
}

fn holder(lease: &Value) -> &str {
    lease.text("/spec/holderIdentity")
}

fn claim(holder: &str) -> Value {
    json!({"spec": {
        "holderIdentity": holder,
        "leaseDurationSeconds": LASTS.as_secs(),
        "renewTime": format!("{:.6}", Timestamp::now()),
    }})
}

/// A replica that has restarted takes its own lease back at once.
fn may_take(holder: &str, identity: &str, unchanged_for: Duration) -> bool {
    holder.is_empty() || holder == identity || unchanged_for >= LASTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_taken_only_if_it_is_free_own_or_expired() {
        for (holder, unchanged_for, expected) in [
            ("", Duration::ZERO, true),
            ("a", Duration::ZERO, true),
            ("b", STOP_AFTER, false),
            ("b", LASTS, true),
        ] {
            assert_eq!(may_take(holder, "a", unchanged_for), expected, "{holder}");
        }
    }
}
