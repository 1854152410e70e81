//! The schema resource: one version of a subject in the registry.

use http::Method;
use serde_json::{Value, json};

use super::{Content, Target};
use crate::error::Error;
use crate::kubernetes::{Kind, escaped};

pub(crate) struct Schema;

impl Content for Schema {
    const KIND: Kind = Kind::own("StreamBusSchema");
    const NAME_FIELD: &'static str = "subject";

    async fn apply(target: &Target<'_>) -> Result<Value, Error> {
        let (broker, spec, subject) = (target.broker, &target.resource["spec"], path(target));
        // The level first, because it decides whether the schema is accepted.
        let level = &spec["compatibility"];
        if !level.is_null() {
            let config = format!("/registry/config/{}", escaped(target.name));
            let live = broker.find(Method::GET, &config, None).await?;
            if live.is_none_or(|live| live["compatibilityLevel"] != *level) {
                broker
                    .send(Method::PUT, &config, Some(&json!({"compatibility": level})))
                    .await?;
            }
        }
        let schema = json!({"schemaType": spec["type"], "schema": spec["schema"], "references": spec["references"]});
        // This POST only looks the schema up.
        let mut found = broker.find(Method::POST, &subject, Some(&schema)).await?;
        if found.is_none() {
            broker
                .send(Method::POST, &format!("{subject}/versions"), Some(&schema))
                .await?;
            found = Some(broker.send(Method::POST, &subject, Some(&schema)).await?);
        }
        let found = found.unwrap_or_default();
        Ok(json!({"id": found["id"], "version": found["version"]}))
    }

    /// A soft delete: records that carry the ids of its schemas stay readable.
    async fn delete(target: &Target<'_>) -> Result<(), Error> {
        target
            .broker
            .find(Method::DELETE, &path(target), None)
            .await
            .map(drop)
    }
}

fn path(target: &Target<'_>) -> String {
    format!("/registry/subjects/{}", escaped(target.name))
}
