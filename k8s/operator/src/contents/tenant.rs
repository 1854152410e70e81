//! The tenant resource: its status, its admins and its quotas.

use http::Method;
use serde_json::{Map, Value, json};

use super::{Content, Target};
use crate::error::Error;
use crate::kubernetes::{Kind, escaped};

/// The quotas by their names in the resource and in the broker's API.
const QUOTAS: [(&str, &str); 11] = [
    ("bytesPerSecond", "bytes_per_second"),
    ("recordsPerSecond", "records_per_second"),
    ("requestsPerSecond", "requests_per_second"),
    ("storedBytes", "stored_bytes"),
    ("connections", "connections"),
    ("topics", "topics"),
    ("partitions", "partitions"),
    ("producers", "producers"),
    ("consumers", "consumers"),
    ("groups", "groups"),
    ("retentionMs", "retention_ms"),
];

pub(crate) struct Tenant;

impl Content for Tenant {
    const KIND: Kind = Kind::own("StreamBusTenant");
    const NAME_FIELD: &'static str = "id";

    async fn apply(target: &Target<'_>) -> Result<Value, Error> {
        let (broker, path) = (target.broker, path(target));
        let wanted = declared(&target.resource["spec"], target.name);
        match broker.find(Method::GET, &path, None).await? {
            None => drop(
                broker
                    .send(Method::POST, "/api/v1/tenants", Some(&wanted))
                    .await?,
            ),
            Some(live) if matches(&wanted, &live) => {}
            Some(_) => drop(broker.send(Method::PUT, &path, Some(&wanted)).await?),
        }
        Ok(json!({"state": wanted["status"]}))
    }

    async fn delete(target: &Target<'_>) -> Result<(), Error> {
        let path = format!("{}?force=true", path(target));
        let deleted = target.broker.find(Method::DELETE, &path, None).await;
        deleted.map(drop)
    }
}

fn path(target: &Target<'_>) -> String {
    format!("/api/v1/tenants/{}", escaped(target.name))
}

/// The tenant with all its fields, because the broker keeps those that a change leaves out.
fn declared(spec: &Value, id: &str) -> Value {
    let quota = |(own, name): (&str, &str)| {
        let limit = spec["quotas"][own].as_i64().unwrap_or(-1);
        (name.to_owned(), json!(limit))
    };
    json!({
        "id": id,
        "name": spec["displayName"].as_str().unwrap_or(id),
        "status": if spec["suspended"] == true { "suspended" } else { "active" },
        "metadata": spec["metadata"],
        "admins": spec["admins"],
        "quotas": QUOTAS.map(quota).into_iter().collect::<Map<_, _>>(),
    })
}

fn matches(wanted: &Value, live: &Value) -> bool {
    let mut fields = wanted.as_object().into_iter().flatten();
    fields.all(
        |(name, value)| match (value.as_array(), live[name].as_array()) {
            (Some(one), Some(other)) => {
                one.iter().all(|it| other.contains(it)) && other.iter().all(|it| one.contains(it))
            }
            _ => *value == live[name],
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_changed_only_if_it_differs() {
        let spec = json!({"metadata": {}, "admins": ["b", "a"], "quotas": {"retentionMs": 5}});
        let wanted = declared(&spec, "shop");
        assert_eq!(wanted["quotas"]["retention_ms"], 5);
        for (pointer, value, expected) in [
            ("/admins", json!(["a", "b"]), true),
            ("/name", json!("shop"), true),
            ("/admins", json!(["a", "b", "c"]), false),
            ("/quotas/topics", json!(3), false),
            ("/status", json!("suspended"), false),
            ("/metadata", json!({"a": "b"}), false),
        ] {
            let mut live = wanted.clone();
            *live.pointer_mut(pointer).unwrap() = value;
            assert_eq!(matches(&wanted, &live), expected, "{live}");
        }
    }
}
