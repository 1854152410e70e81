//! The cluster resource. A pass observes it, lets `plan` decide, takes one step, and reports.

mod act;
mod facts;
mod objects;
mod observe;
mod obstacles;
mod plan;
mod pod;
mod settings;
mod spec;
mod volumes;
mod zones;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize as _;
use serde_json::{Value, json};

use self::act::Actor;
use self::facts::{Facts, PodState};
use self::observe::Live;
use self::plan::{Decision, Step};
use self::spec::Spec;
use crate::brokers::{Broker, Credentials};
use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};
use crate::status::{self, Condition};

/// Selects the `StatefulSet`s, Pods and claims of all clusters.
pub(crate) const ANY_NODE: &str = "app.kubernetes.io/name=streambus";
const ADMIN_PORT: u16 = 9644;
const REGISTRY_PORT: u16 = 8081;
const CLUSTER_PORT: u16 = 9093;
/// The annotation of a claim whose node the operator is removing.
const LEAVING: &str = "streambus.io/leaving";
/// The annotation by which a person says that a claim's volume is lost.
const REPLACE: &str = "streambus.io/replace-volume";
/// The annotation of a `StatefulSet` whose new nodes have not got their share yet.
const REBALANCE: &str = "streambus.io/rebalance";
const READY: &str = "Ready";
const PROGRESSING: &str = "Progressing";

/// A cluster resource.
struct Cluster<'a> {
    resource: &'a Value,
    spec: Spec,
}

impl<'a> Cluster<'a> {
    fn parse(resource: &'a Value) -> Result<Cluster<'a>, Error> {
        let spec = Spec::deserialize(&resource["spec"]).map_err(|error| {
            Error::Invalid(format!(
                "cannot read the spec: {error}; apply the definitions of this operator's release"
            ))
        })?;
        Ok(Cluster { resource, spec })
    }

    fn name(&self) -> &str {
        self.resource.name()
    }

    fn namespace(&self) -> &str {
        self.resource.namespace()
    }

    /// The labels of its Pods and claims.
    fn labels(&self) -> Value {
        json!({"app.kubernetes.io/name": "streambus", "app.kubernetes.io/instance": self.name()})
    }

    fn selector(&self) -> String {
        format!("{ANY_NODE},app.kubernetes.io/instance={}", self.name())
    }

    /// The end of the host names of its Services.
    fn domain(&self) -> String {
        format!("{}.svc.{}", self.namespace(), self.spec.cluster_domain)
    }

    fn bootstrap(&self) -> String {
        format!(
            "{}.{}:{}",
            self.name(),
            self.domain(),
            self.spec.listeners.client.port
        )
    }

    fn owns(&self, object: &Value) -> bool {
        let mut owners = object.items("/metadata/ownerReferences").iter();
        owners.any(|owner| owner["uid"] == self.resource.uid())
    }

    /// The object of this name, if it exists. Fails if it is somebody else's.
    async fn owned(
        &self,
        kubernetes: &Kubernetes,
        kind: Kind,
        name: &str,
    ) -> Result<Option<Value>, Error> {
        match kubernetes.get(kind, self.namespace(), name).await? {
            Some(object) if !self.owns(&object) => Err(Error::Invalid(format!(
                "the {} {name} does not belong to this resource; delete it, or choose another name",
                kind.name
            ))),
            object => Ok(object),
        }
    }

    async fn pods(&self, kubernetes: &Kubernetes) -> Result<BTreeMap<u32, Value>, Error> {
        let pods = kubernetes
            .list(Kind::POD, Some(self.namespace()), &self.selector())
            .await?;
        Ok(numbered(pods, &format!("{}-", self.name())))
    }

    /// A claim that a person has made lacks the labels. It counts once a Pod uses it.
    async fn claims(
        &self,
        kubernetes: &Kubernetes,
        pods: &BTreeMap<u32, Value>,
    ) -> Result<BTreeMap<u32, Value>, Error> {
        let claims = kubernetes
            .list(Kind::CLAIM, Some(self.namespace()), "")
            .await?;
        let mut claims = numbered(claims, &format!("data-{}-", self.name()));
        claims.retain(|node, claim| {
            objects::holds(&claim["metadata"]["labels"], &self.labels())
                || pods.contains_key(node)
                || !claim.annotation(LEAVING).is_empty()
        });
        Ok(claims)
    }

    /// The name of the `ConfigMap` whose keys are the Pods to hold for repair.
    fn hold_name(&self) -> String {
        format!("{}-hold", self.name())
    }

    /// The nodes of the Pods that are ready. The map is not empty.
    async fn brokers(
        &self,
        kubernetes: &Kubernetes,
        pods: &BTreeMap<u32, Value>,
    ) -> Result<BTreeMap<u32, Broker>, Error> {
        let (tls, auth) = (&self.spec.tls, &self.spec.auth);
        let mut credentials = Credentials::default();
        if tls.enabled {
            credentials.trust(
                &kubernetes
                    .secret(self.namespace(), &tls.secret_name, "ca.crt")
                    .await?
                    .text,
            )?;
        }
        if auth.enabled {
            let password = kubernetes
                .secret(self.namespace(), &auth.admin_secret, "password")
                .await?;
            credentials.log_in(&auth.admin_user, password.line());
        }
        let ready = pods
            .iter()
            .filter(|(_, pod)| observe::pod_state(pod) == PodState::Ready);
        let brokers = ready.filter_map(|(node, pod)| {
            let broker = Broker {
                address: SocketAddr::new(pod.text("/status/podIP").parse().ok()?, ADMIN_PORT),
                host: format!("{}.{}-nodes.{}", pod.name(), self.name(), self.domain()),
                credentials: credentials.clone(),
            };
            Some((*node, broker))
        });
        let brokers: BTreeMap<u32, Broker> = brokers.collect();
        if brokers.is_empty() {
            return Err(Error::Unreachable(format!(
                "no node of {} is ready",
                self.name()
            )));
        }
        Ok(brokers)
    }
}

/// The objects whose names are `prefix` and a node's number, by that number.
fn numbered(objects: Vec<Value>, prefix: &str) -> BTreeMap<u32, Value> {
    let numbered = objects.into_iter().filter_map(|object| {
        let node: u8 = object.name().strip_prefix(prefix)?.parse().ok()?;
        Some((u32::from(node), object))
    });
    numbered.collect()
}

/// A ready node of the cluster with this name. `None` if there is no such resource.
pub(crate) async fn connect(
    kubernetes: &Kubernetes,
    namespace: &str,
    name: &str,
) -> Result<Option<Broker>, Error> {
    let all = kubernetes.list(Kind::CLUSTER, Some(namespace), "").await?;
    let Some(resource) = all
        .iter()
        .find(|one| one.name() == name && !one.is_deleting())
    else {
        return Ok(None);
    };
    let cluster = Cluster::parse(resource)?;
    let pods = cluster.pods(kubernetes).await?;
    Ok(cluster
        .brokers(kubernetes, &pods)
        .await?
        .into_values()
        .next())
}

/// What a pass has found. A condition that it did not get to says why.
struct Outcome {
    fields: Value,
    ready: Option<Condition>,
    volumes: Option<Condition>,
}

/// Takes the next step for one resource. Returns whether it is at rest.
pub(crate) async fn pass(kubernetes: &Kubernetes, resource: &Value) -> bool {
    if resource.is_deleting() {
        return true;
    }
    let mut outcome = Outcome {
        fields: Value::Null,
        ready: None,
        volumes: None,
    };
    let decision = advance(kubernetes, resource, &mut outcome).await;
    let progressing = match &decision {
        Ok(Decision::Do(step)) => {
            Condition::new(PROGRESSING, true, step.reason(), &step.to_string()).with_event()
        }
        Ok(Decision::Wait(why)) => Condition::new(PROGRESSING, true, "Waiting", why),
        Ok(Decision::Paused) => {
            Condition::new(PROGRESSING, false, "Paused", "spec.paused is set").with_event()
        }
        Ok(Decision::Rest) => {
            Condition::new(PROGRESSING, false, "Settled", "the cluster is as specified")
        }
        // The operator keeps trying, and whoever waits for the end must keep waiting.
        Err(error) => {
            Condition::new(PROGRESSING, true, error.reason(), &error.to_string()).with_warning()
        }
    };
    let unknown = || Condition::new(READY, false, "NotObserved", "see the condition Progressing");
    let mut conditions = vec![outcome.ready.unwrap_or_else(unknown), progressing];
    conditions.extend(outcome.volumes);
    status::report(
        kubernetes,
        Kind::CLUSTER,
        resource,
        &outcome.fields,
        &conditions,
    )
    .await;
    matches!(decision, Ok(Decision::Rest | Decision::Paused))
}

async fn advance(
    kubernetes: &Kubernetes,
    resource: &Value,
    outcome: &mut Outcome,
) -> Result<Decision, Error> {
    let cluster = &Cluster::parse(resource)?;
    let set = cluster.owned(kubernetes, Kind::SET, cluster.name()).await?;
    // Kubernetes creates a claim before its Pod. Read in this order, a new Pod has its claim.
    let pods = cluster.pods(kubernetes).await?;
    let claims = cluster.claims(kubernetes, &pods).await?;
    let live = &Live { set, pods, claims };
    let checked = zones::check(kubernetes, &cluster.spec.zones, live.set.as_ref()).await;
    let wanted = checked.and_then(|()| objects::stateful_set(cluster, live.set.as_ref()));
    // With a wrong spec, the status still tells how the nodes are.
    let standard = wanted.as_ref().ok().or(live.set.as_ref());
    let mut facts = observe::of_kubernetes(cluster, live, standard.unwrap_or(&Value::Null));
    let brokers = cluster.brokers(kubernetes, &live.pods).await;
    facts.brokers = match &brokers {
        Ok(ready) => observe::of_brokers(&facts, ready)
            .await
            .map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    facts.held = observe::held(kubernetes, cluster, live).await?;
    describe(cluster, &facts, outcome);

    let (wanted, decision) = (&wanted?, plan::decide(&facts));
    if decision == Decision::Paused {
        return Ok(decision);
    }
    let grown = volumes::grow(kubernetes, &live.claims, &cluster.spec.storage.size).await;
    outcome.volumes =
        Some(grown.unwrap_or_else(|error| Condition::failed(volumes::CONDITION, &error)));
    let broker = brokers
        .as_ref()
        .ok()
        .and_then(|ready| ready.values().next());
    let actor = Actor {
        kubernetes,
        cluster,
        live,
        wanted,
        broker,
    };
    actor.keep_companions().await?;
    if !matches!(decision, Decision::Do(Step::Apply(_))) {
        actor.keep_set().await?;
    }
    if let Decision::Do(step) = decision {
        actor.take(step).await?;
        let name = format!("{}/{}", cluster.namespace(), cluster.name());
        tracing::info!(cluster = name, "step: {step}");
    }
    if let Decision::Wait(why) = &decision {
        obstacles::check_classes(kubernetes, live, &cluster.spec.storage.class_name).await?;
        if let Some(obstacle) = obstacles::first(live) {
            return Ok(Decision::Wait(format!("{why}; {obstacle}")));
        }
    }
    Ok(decision)
}

fn describe(cluster: &Cluster, facts: &Facts, outcome: &mut Outcome) {
    let replicas = facts.set.map_or(0, |set| set.replicas);
    let is_ready = |node: &u32| {
        facts
            .pods
            .get(node)
            .is_some_and(|pod| pod.state == PodState::Ready)
    };
    let ready = (0..replicas).filter(is_ready).count();
    outcome.fields = json!({
        "replicas": replicas,
        "readyReplicas": ready,
        "bootstrap": cluster.bootstrap(),
        "clusterVersion": facts.brokers.as_ref().ok().map(|brokers| brokers.version),
    });
    let count = format!("{ready} of {replicas} nodes are ready");
    outcome.ready = Some(match &facts.brokers {
        Err(why) => Condition::new(READY, false, "Unreachable", why),
        Ok(brokers) if brokers.leaderless > 0 => {
            let message = format!("{} partitions have no leader", brokers.leaderless);
            Condition::new(READY, false, "PartitionsOffline", &message).with_warning()
        }
        Ok(_) if (0..replicas).all(|node| is_ready(&node)) => {
            Condition::new(READY, true, "Ready", &count)
        }
        Ok(_) => Condition::new(READY, false, "NodesNotReady", &count),
    });
}
