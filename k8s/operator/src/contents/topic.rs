//! The topic resource.

use http::Method;
use serde_json::{Map, Value, json};

use super::{Content, Target};
use crate::error::Error;
use crate::kubernetes::{Kind, escaped};

/// The fields of the resource, and their names in the broker's API.
const COUNTS: [(&str, &str); 2] = [
    ("partitions", "partitions"),
    ("replicationFactor", "replication_factor"),
];

/// The broker takes these only together. An owner alone would get the operator's address.
const VIEW_OWNER: [&str; 2] = ["view.owner", "view.owner.address"];

pub(crate) struct Topic;

impl Content for Topic {
    const KIND: Kind = Kind::own("StreamBusTopic");
    const NAME_FIELD: &'static str = "name";

    async fn apply(target: &Target<'_>) -> Result<Value, Error> {
        let (broker, resource, path) = (target.broker, target.resource, path(target));
        let found = broker.find(Method::GET, &path, None).await?;
        let mut body = changes(resource, found.as_ref());
        let topic = match found {
            Some(topic) if body == json!({}) || topic["resizing"] == true => topic,
            Some(_) => {
                broker.send(Method::PATCH, &path, Some(&body)).await?;
                broker.get(&path).await?
            }
            None => {
                body["name"] = json!(target.name);
                broker
                    .send(Method::POST, "/api/v1/topics", Some(&body))
                    .await?;
                broker.get(&path).await?
            }
        };
        if topic["resizing"] == true {
            return Err(Error::Unfinished("its replication factor is changing"));
        }
        let settings = declared(resource).map(|(name, value)| {
            (name.clone(), json!({"declared": value, "stored": topic["settings"][name].as_str().unwrap_or("")}))
        });
        Ok(json!({
            "partitions": topic["partitions"],
            "replicationFactor": topic["replication_factor"],
            "settings": settings.collect::<Map<_, _>>(),
        }))
    }

    async fn delete(target: &Target<'_>) -> Result<(), Error> {
        target
            .broker
            .find(Method::DELETE, &path(target), None)
            .await
            .map(drop)
    }
}

fn path(target: &Target<'_>) -> String {
    format!("/api/v1/topics/{}", escaped(target.name))
}

/// The settings of the resource, as the texts that the broker takes.
fn declared(resource: &Value) -> impl Iterator<Item = (&String, String)> {
    fn text(value: &Value) -> String {
        match value {
            Value::String(text) => text.clone(),
            Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
            other => other.to_string(),
        }
    }
    let settings = resource["spec"]["settings"]
        .as_object()
        .into_iter()
        .flatten();
    settings
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name, text(value)))
}

/// What must change for `topic` to match the resource.
///
/// The broker stores `1d` as a number, so the status has both forms of each setting. It also shows
/// which settings came from the resource: only those are removed again.
fn changes(resource: &Value, topic: Option<&Value>) -> Value {
    let live = topic.unwrap_or(&Value::Null);
    let mut body = json!({});
    for (field, name) in COUNTS {
        let wanted = &resource["spec"][field];
        if !wanted.is_null() && *wanted != live[name] {
            body[name] = wanted.clone();
        }
    }
    let earlier = &resource["status"]["settings"];
    for (name, value) in declared(resource) {
        let stored = &live["settings"][name];
        let is_converted = earlier[name]["declared"] == value && earlier[name]["stored"] == *stored;
        if *stored != value && !is_converted {
            body["settings"][name] = json!(value);
        }
    }
    if VIEW_OWNER
        .iter()
        .any(|name| body["settings"][*name].is_string())
    {
        for (name, value) in declared(resource) {
            if VIEW_OWNER.contains(&name.as_str()) {
                body["settings"][name] = json!(value);
            }
        }
    }
    for name in earlier.as_object().into_iter().flat_map(Map::keys) {
        if resource["spec"]["settings"][name].is_null() && !live["settings"][name].is_null() {
            body["settings"][name] = Value::Null;
        }
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_resource_has_named_changes() {
        let topic = json!({"partitions": 6, "replication_factor": 3, "settings": {"a": "86400000", "b": "2"}});
        let day = json!({"a": {"declared": "1d", "stored": "86400000"}});
        let edited = json!({"a": {"declared": "2d", "stored": "172800000"}});
        for (spec, earlier, expected) in [
            (json!({}), &Value::Null, json!({})),
            (
                json!({"partitions": 6, "settings": {"b": 2}}),
                &Value::Null,
                json!({}),
            ),
            (
                json!({"partitions": 9, "replicationFactor": 2}),
                &Value::Null,
                json!({"partitions": 9, "replication_factor": 2}),
            ),
            (json!({"settings": {"a": "1d"}}), &day, json!({})),
            (
                json!({"settings": {"a": "2d"}}),
                &day,
                json!({"settings": {"a": "2d"}}),
            ),
            (
                json!({"settings": {"a": "2d"}}),
                &edited,
                json!({"settings": {"a": "2d"}}),
            ),
            (
                json!({"settings": {"c": ["x", "y"]}}),
                &day,
                json!({"settings": {"a": null, "c": "x,y"}}),
            ),
        ] {
            let resource = json!({"spec": spec, "status": {"settings": earlier}});
            assert_eq!(changes(&resource, Some(&topic)), expected, "{spec}");
        }
        let resource = json!({"spec": {"settings": {"a": "1d"}}, "status": {"settings": day}});
        assert_eq!(changes(&resource, None), json!({"settings": {"a": "1d"}}));
    }

    #[test]
    fn the_owner_of_a_view_and_its_address_change_together() {
        let settings = json!({"view.owner": "User:ann", "view.owner.address": "10.0.0.1"});
        let resource = json!({"spec": {"settings": settings}});
        let both = json!({"settings": settings});
        assert_eq!(changes(&resource, Some(&both)), json!({}));
        for name in VIEW_OWNER {
            let mut topic = both.clone();
            topic["settings"][name] = json!("other");
            assert_eq!(changes(&resource, Some(&topic)), both, "{name}");
        }
    }
}
