//! The resources for what is inside a cluster. Each kind implements `Content`.

pub(crate) mod mirror;
pub(crate) mod schema;
pub(crate) mod tenant;
pub(crate) mod topic;
pub(crate) mod user;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use crate::brokers::Broker;
use crate::cluster;
use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};
use crate::status::{self, Condition};

/// Holds a resource whose `deletionPolicy` is `Delete` until the operator has acted on that.
const FINALIZER: &str = "streambus.io/delete";
const READY: &str = "Ready";
const CLUSTERS_AT_ONCE: usize = 16;

/// A kind of resource inside a cluster.
pub(crate) trait Content {
    const KIND: Kind;
    /// The field that may give it another name in the cluster than the resource has.
    const NAME_FIELD: &'static str;

    /// Makes the cluster match the resource, and changes nothing if it does already. Returns the
    /// fields of the status.
    async fn apply(target: &Target<'_>) -> Result<Value, Error>;

    /// Deletes it from the cluster, if it is there.
    async fn delete(target: &Target<'_>) -> Result<(), Error>;
}

/// One resource, and the way to its cluster.
pub(crate) struct Target<'a> {
    kubernetes: &'a Kubernetes,
    broker: &'a Broker,
    resource: &'a Value,
    /// Its name in the cluster.
    name: &'a str,
}

/// Which resources a pass compares with their cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Those that have changed, or are not ready.
    Unsettled,
}

/// What a resource needs next.
#[derive(Debug, PartialEq, Eq)]
enum Task {
    Apply,
    /// An older resource stands for the same thing.
    Yield,
    Delete,
    /// Adds or removes the finalizer.
    Hold(bool),
    Ignore,
}

fn task(resource: &Value, is_first: bool, has_cluster: bool) -> Task {
    let is_held = resource
        .items("/metadata/finalizers")
        .contains(&json!(FINALIZER));
    let deletes = resource["spec"]["deletionPolicy"] == "Delete" && is_first;
    match resource.is_deleting() {
        true if !is_held => Task::Ignore,
        true if deletes && has_cluster => Task::Delete,
        true => Task::Hold(false),
        false if is_held != deletes => Task::Hold(deletes),
        false if is_first => Task::Apply,
        false => Task::Yield,
    }
}

fn is_settled(resource: &Value) -> bool {
    !resource.is_deleting()
        && resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
        && resource
            .condition(READY)
            .is_some_and(|ready| ready["status"] == "True")
}

/// Works on the resources of one kind. Returns whether all are ready.
pub(crate) async fn pass<C: Content>(
    kubernetes: &Kubernetes,
    namespace: Option<&str>,
    scope: Scope,
) -> Result<bool, Error> {
    let mut resources = kubernetes.list(C::KIND, namespace, "").await?;
    // Times count in seconds. Within one, the resource that is in force stays so.
    resources.sort_by_cached_key(|one| {
        let has_yielded = one
            .condition(READY)
            .is_none_or(|ready| ready["reason"] == "Duplicate");
        (
            one.text("/metadata/creationTimestamp").to_owned(),
            has_yielded,
        )
    });
    let mut by_cluster: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut names = BTreeSet::new();
    for resource in &resources {
        let cluster = (resource.namespace(), resource.text("/spec/cluster"));
        let is_first = names.insert((cluster, name_of::<C>(resource)));
        if scope == Scope::All || !is_first || !is_settled(resource) {
            by_cluster
                .entry(cluster)
                .or_default()
                .push((resource, is_first));
        }
    }
    let passes = stream::iter(by_cluster).map(async |((namespace, name), resources)| {
        let broker = cluster::connect(kubernetes, namespace, name).await;
        let mut all_ready = true;
        for (resource, is_first) in resources {
            all_ready &= Box::pin(work::<C>(kubernetes, &broker, resource, is_first)).await;
        }
        all_ready
    });
    let all_ready: Vec<bool> = passes.buffer_unordered(CLUSTERS_AT_ONCE).collect().await;
    Ok(!all_ready.contains(&false))
}

fn name_of<C: Content>(resource: &Value) -> &str {
    resource["spec"][C::NAME_FIELD]
        .as_str()
        .unwrap_or(resource.name())
}

/// Returns whether the resource is ready.
async fn work<C: Content>(
    kubernetes: &Kubernetes,
    broker: &Result<Option<Broker>, Error>,
    resource: &Value,
    is_first: bool,
) -> bool {
    let name = name_of::<C>(resource);
    let target = || match broker {
        Ok(Some(broker)) => Ok(Target {
            kubernetes,
            broker,
            resource,
            name,
        }),
        Ok(None) => {
            let cluster = resource.text("/spec/cluster");
            Err(Error::Invalid(format!(
                "there is no StreamBusCluster {cluster} in this namespace; create it"
            )))
        }
        Err(error) => Err(Error::Unreachable(error.to_string())),
    };
    // `None` if only the finalizer has changed. That begins another pass.
    let carry_out = async |task| match task {
        Task::Apply => C::apply(&target()?).await.map(Some),
        Task::Delete => {
            C::delete(&target()?).await?;
            tracing::info!(kind = C::KIND.name, name, "deleted from its cluster");
            hold::<C>(kubernetes, resource, false).await.map(|()| None)
        }
        Task::Hold(is_held) => hold::<C>(kubernetes, resource, is_held)
            .await
            .map(|()| None),
        Task::Yield | Task::Ignore => Ok(None),
    };
    let (fields, ready) = match task(resource, is_first, !matches!(broker, Ok(None))) {
        Task::Ignore => return true,
        Task::Yield => {
            let message = format!("an older resource stands for {name}; delete one of the two");
            (
                Value::Null,
                Condition::new(READY, false, "Duplicate", &message).with_warning(),
            )
        }
        task => match carry_out(task).await {
            Ok(None) => return false,
            Ok(Some(fields)) => {
                let message = format!(
                    "{name} matches generation {}",
                    resource["metadata"]["generation"]
                );
                (
                    fields,
                    Condition::new(READY, true, "Ready", &message).with_event(),
                )
            }
            Err(error) => (Value::Null, Condition::failed(READY, &error)),
        },
    };
    status::report(kubernetes, C::KIND, resource, &fields, &[ready]).await;
    !fields.is_null()
}

async fn hold<C: Content>(
    kubernetes: &Kubernetes,
    resource: &Value,
    is_held: bool,
) -> Result<(), Error> {
    let mut finalizers = resource.items("/metadata/finalizers").to_vec();
    finalizers.retain(|name| name != FINALIZER);
    finalizers.extend(is_held.then(|| json!(FINALIZER)));
    let patch = json!({"metadata": {"finalizers": finalizers}});
    kubernetes.patch(C::KIND, resource, patch).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_resource_deletes_and_only_if_its_policy_says_so() {
        for (facts, expected) in [
            ("Keep", Task::Apply),
            ("Keep held", Task::Hold(false)),
            ("Keep deleting", Task::Ignore),
            ("Keep held deleting", Task::Hold(false)),
            ("Keep second", Task::Yield),
            ("Delete", Task::Hold(true)),
            ("Delete held", Task::Apply),
            ("Delete held deleting", Task::Delete),
            ("Delete held deleting orphan", Task::Hold(false)),
            ("Delete held deleting second", Task::Hold(false)),
            ("Delete second", Task::Yield),
        ] {
            let is = |word| facts.contains(word);
            let resource = json!({
                "metadata": {
                    "finalizers": ["other", if is("held") { FINALIZER } else { "" }],
                    "deletionTimestamp": is("deleting").then_some("now"),
                },
                "spec": {"deletionPolicy": facts.split(' ').next()},
            });
            assert_eq!(
                task(&resource, !is("second"), !is("orphan")),
                expected,
                "{facts}"
            );
        }
    }
}
