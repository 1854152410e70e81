//! The status of a resource, and its events. Both are written only when something has changed.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};

/// Kubernetes shortens longer messages of events.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// One line of a status.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    name: &'static str,
    holds: bool,
    reason: &'static str,
    message: String,
    /// The type of the event for a new message, if it gets one.
    event: Option<&'static str>,
}

impl Condition {
    pub(crate) fn new(
        name: &'static str,
        holds: bool,
        reason: &'static str,
        message: &str,
    ) -> Condition {
        Condition {
            name,
            holds,
            reason,
            message: message.chars().take(MESSAGE_CHARS_MAX).collect(),
            event: None,
        }
    }

    /// A condition that an error has made false, with an event.
    pub(crate) fn failed(name: &'static str, error: &Error) -> Condition {
        let condition = Condition::new(name, false, error.reason(), &error.to_string());
        match error {
            Error::Unfinished(_) => condition.with_event(),
            _ => condition.with_warning(),
        }
    }

    pub(crate) fn with_event(mut self) -> Condition {
        self.event = Some("Normal");
        self
    }

    pub(crate) fn with_warning(mut self) -> Condition {
        self.event = Some("Warning");
        self
    }

    fn is_new_in(&self, resource: &Value) -> bool {
        let before = resource.condition(self.name);
        before.is_none_or(|before| before["message"] != self.message)
    }

    fn to_json(&self, resource: &Value, now: &str) -> Value {
        let status = if self.holds { "True" } else { "False" };
        let same = resource
            .condition(self.name)
            .filter(|before| before["status"] == status);
        json!({
            "type": self.name,
            "status": status,
            "reason": self.reason,
            "message": self.message,
            "observedGeneration": resource["metadata"]["generation"],
            "lastTransitionTime": same.map_or(now, |before| before.text("/lastTransitionTime")),
        })
    }
}

/// The status with these fields and conditions. Fields that a pass could not learn stay.
fn updated(resource: &Value, fields: &Value, conditions: &[Condition], now: &str) -> Value {
    let mut status = resource["status"].clone();
    for (name, value) in fields.as_object().into_iter().flatten() {
        if !value.is_null() {
            status[name] = value.clone();
        }
    }
    status["observedGeneration"] = resource["metadata"]["generation"].clone();
    status["conditions"] = conditions
        .iter()
        .map(|one| one.to_json(resource, now))
        .collect();
    status
}

/// Writes the status if it has changed, and an event for each new message that asks for one.
pub(crate) async fn report(
    kubernetes: &Kubernetes,
    kind: Kind,
    resource: &Value,
    fields: &Value,
    conditions: &[Condition],
) {
    let now = format!("{:.0}", Timestamp::now());
    let status = updated(resource, fields, conditions, &now);
    if status == resource["status"] {
        return;
    }
    let name = format!("{}/{}/{}", kind.name, resource.namespace(), resource.name());
    if let Err(error) = kubernetes.replace_status(kind, resource, &status).await {
        tracing::warn!(resource = name, "cannot write the status: {error}");
        return;
    }
    for condition in conditions.iter().filter(|one| one.is_new_in(resource)) {
        let Some(severity) = condition.event else {
            continue;
        };
        if severity == "Warning" {
            tracing::warn!(resource = name, "{}", condition.message.escape_debug());
        }
        let event = json!({
            "metadata": {"generateName": "streambus-", "namespace": resource.namespace()},
            "involvedObject": {
                "apiVersion": kind.api_version,
                "kind": kind.name,
                "namespace": resource.namespace(),
                "name": resource.name(),
                "uid": resource.uid(),
            },
            "type": severity,
            "reason": condition.reason,
            "message": condition.message,
            "source": {"component": "streambus-operator"},
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        });
        if let Err(error) = kubernetes.create(Kind::EVENT, &event).await {
            tracing::warn!(resource = name, "cannot write an event: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_changes_only_with_its_facts() {
        let mut resource = json!({"metadata": {"generation": 2}});
        let ready = [Condition::new("Ready", true, "Ready", "fine")];
        assert!(ready[0].is_new_in(&resource));
        resource["status"] = updated(&resource, &json!({"id": 7}), &ready, "early");
        assert!(!ready[0].is_new_in(&resource));
        assert_eq!(
            updated(&resource, &json!({"id": null}), &ready, "late"),
            resource["status"]
        );

        let since = |holds| {
            let other = [Condition::new("Ready", holds, "Other", "other")];
            updated(&resource, &Value::Null, &other, "late")["conditions"][0]["lastTransitionTime"]
                .clone()
        };
        assert_eq!([since(true), since(false)], ["early", "late"]);
    }
}
