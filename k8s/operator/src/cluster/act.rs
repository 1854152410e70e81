//! Carries out what the rules have decided.

use http::Method;
use serde_json::{Value, json};

use super::objects::{self, holds};
use super::observe::{Live, number};
use super::plan::Step;
use super::{Cluster, LEAVING, REBALANCE};
use crate::brokers::Broker;
use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};

/// What the steps of one pass work with.
pub(super) struct Actor<'a> {
    pub(super) kubernetes: &'a Kubernetes,
    pub(super) cluster: &'a Cluster<'a>,
    pub(super) live: &'a Live,
    /// The `StatefulSet` as it should be, without its `replicas`.
    pub(super) wanted: &'a Value,
    /// The first node that is ready.
    pub(super) broker: Option<&'a Broker>,
}

impl Actor<'_> {
    /// Writes the objects beside the `StatefulSet` that differ, and deletes those that are left.
    pub(super) async fn keep_companions(&self) -> Result<(), Error> {
        let (kubernetes, cluster) = (self.kubernetes, self.cluster);
        let running = self.live.pods.keys().map(|node| node + 1);
        let wanted = objects::companions(cluster, running.fold(cluster.spec.replicas, u32::max));
        for (kind, object) in &wanted {
            let live = cluster.owned(kubernetes, *kind, object.name()).await?;
            if !live.is_some_and(|live| holds(&live, object)) {
                kubernetes.apply(*kind, object).await?;
            }
        }
        let namespace = Some(cluster.namespace());
        for kind in [Kind::SERVICE, Kind::POLICY] {
            for live in kubernetes
                .list(kind, namespace, &cluster.selector())
                .await?
            {
                let is_wanted = wanted
                    .iter()
                    .any(|(of, object)| *of == kind && object.name() == live.name());
                if !is_wanted && cluster.owns(&live) && !live.is_deleting() {
                    kubernetes.delete(kind, &live).await?;
                }
            }
        }
        Ok(())
    }

    /// Takes back what somebody else has changed in the `StatefulSet`.
    pub(super) async fn keep_set(&self) -> Result<(), Error> {
        let changed = self
            .live
            .set
            .as_ref()
            .filter(|live| !holds(live, self.wanted));
        match changed.and_then(|live| number(&live["spec"]["replicas"])) {
            Some(replicas) => self.apply(replicas).await,
            None => Ok(()),
        }
    }

    pub(super) async fn take(&self, step: Step) -> Result<(), Error> {
        let (kubernetes, live) = (self.kubernetes, self.live);
        let annotation =
            |key: &str, value: Option<&str>| json!({"metadata": {"annotations": {key: value}}});
        let mark = async |node: u32, value| {
            let patch = annotation(LEAVING, value);
            kubernetes
                .patch(Kind::CLAIM, &live.claims[&node], patch)
                .await
                .map(drop)
        };
        match step {
            Step::Apply(replicas) => self.apply(replicas).await,
            Step::ScaleUp(replicas) => {
                let mut patch = annotation(REBALANCE, Some("true"));
                patch["spec"]["replicas"] = json!(replicas);
                self.patch_set(patch).await
            }
            Step::Stop(node) => self.patch_set(json!({"spec": {"replicas": node}})).await,
            Step::EndRebalance => self.patch_set(annotation(REBALANCE, None)).await,
            Step::Restart(node) => kubernetes.delete(Kind::POD, &live.pods[&node]).await,
            Step::ReplaceVolume(node) | Step::ReleaseVolume(node) => {
                kubernetes.delete(Kind::CLAIM, &live.claims[&node]).await
            }
            Step::MarkLeaving(node) => mark(node, Some("true")).await,
            Step::Recommission(node) => {
                let path = format!("/api/v1/nodes/{node}/decommission");
                self.broker()?.find(Method::DELETE, &path, None).await?;
                mark(node, None).await
            }
            Step::Decommission(node) => {
                self.call(Method::PUT, &format!("nodes/{node}/decommission"))
                    .await
            }
            Step::RemoveVote(node) => {
                self.call(Method::DELETE, &format!("nodes/{node}/voter"))
                    .await
            }
            Step::Remove(node) => self.call(Method::DELETE, &format!("nodes/{node}")).await,
            Step::Finalize => self.call(Method::POST, "cluster/upgrade/finalize").await,
            Step::Rebalance => self.call(Method::POST, "cluster/rebalance").await,
        }
    }

    async fn apply(&self, replicas: u32) -> Result<(), Error> {
        let mut set = self.wanted.clone();
        set["spec"]["replicas"] = json!(replicas);
        self.kubernetes.apply(Kind::SET, &set).await.map(drop)
    }

    async fn patch_set(&self, patch: Value) -> Result<(), Error> {
        let set = self.live.set.as_ref().expect("the first step creates it");
        self.kubernetes.patch(Kind::SET, set, patch).await.map(drop)
    }

    fn broker(&self) -> Result<&Broker, Error> {
        self.broker
            .ok_or_else(|| Error::Unreachable("no node is ready".to_owned()))
    }

    async fn call(&self, method: Method, path: &str) -> Result<(), Error> {
        let path = format!("/api/v1/{path}");
        self.broker()?.send(method, &path, None).await.map(drop)
    }
}
