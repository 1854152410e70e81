//! The mirror resource: a link that copies topics from another cluster. Switching over is left to
//! people, because a resource that is applied again must never do that.

use http::Method;
use serde_json::{Value, json};

use super::{Content, Target};
use crate::error::Error;
use crate::kubernetes::{Kind, Object as _, escaped};

pub(crate) struct Mirror;

impl Content for Mirror {
    const KIND: Kind = Kind::own("StreamBusMirror");
    const NAME_FIELD: &'static str = "name";

    async fn apply(target: &Target<'_>) -> Result<Value, Error> {
        let (broker, resource, path) = (target.broker, target.resource, path(target));
        let mut wanted = declared(&resource["spec"]);
        let (security, secret_versions) = security(target).await?;
        // The broker never shows the secrets, so only the status knows which it has.
        let applied = format!("{}{secret_versions}", resource["metadata"]["generation"]);
        let mut live = broker.find(Method::GET, &path, None).await?;
        if applied != resource.text("/status/applied")
            || live.as_ref().is_none_or(|live| !matches(&wanted, live))
        {
            wanted["security"] = security;
            broker.send(Method::PUT, &path, Some(&wanted)).await?;
            live = Some(broker.get(&path).await?);
        }
        Ok(json!({"applied": applied, "state": live.unwrap_or_default()["state"]}))
    }

    async fn delete(target: &Target<'_>) -> Result<(), Error> {
        let path = path(target);
        let deleted = target.broker.find(Method::DELETE, &path, None).await;
        deleted.map(drop)
    }
}

fn path(target: &Target<'_>) -> String {
    format!("/api/v1/mirrors/{}", escaped(target.name))
}

fn declared(spec: &Value) -> Value {
    json!({
        "source": spec["source"],
        "topics": spec["topics"],
        "exclude": spec["exclude"],
        "groups": spec["groups"],
        "schemas": spec["schemas"],
        "acls": spec["acls"],
        "bytes_per_second": spec["bytesPerSecond"],
        "paused": spec["paused"],
    })
}

fn matches(wanted: &Value, live: &Value) -> bool {
    let mut fields = wanted.as_object().into_iter().flatten();
    fields.all(|(name, value)| match (&**name, live.text("/state")) {
        // A link that was switched over is neither paused nor running.
        ("paused", "promoting" | "promoted" | "failed_over") => true,
        ("paused", state) => *value == (state == "paused"),
        _ => *value == live["settings"][name],
    })
}

/// The link's security, and the versions of the Secrets in it.
async fn security(target: &Target<'_>) -> Result<(Value, String), Error> {
    let (resource, spec) = (target.resource, &target.resource["spec"]);
    let mut security = json!({
        "tls": spec["tls"]["enabled"] == true,
        "mechanism": spec["sasl"]["mechanism"],
        "user": spec["sasl"]["user"],
    });
    let (ca, password) = (&spec["tls"]["caSecret"], &spec["sasl"]["passwordSecret"]);
    let certificate = spec.text("/tls/certificateSecret");
    let mut versions = String::new();
    for (field, name, key) in [
        ("ca_pem", ca.text("/name"), ca.text("/key")),
        ("certificate_pem", certificate, "tls.crt"),
        ("key_pem", certificate, "tls.key"),
        ("password", password.text("/name"), password.text("/key")),
    ] {
        if !name.is_empty() {
            let secret = target.kubernetes.secret(resource.namespace(), name, key);
            let secret = secret.await?;
            security[field] = json!(secret.line());
            versions.extend([" ", &secret.version]);
        }
    }
    Ok((security, versions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_changed_only_if_it_differs() {
        let wanted = declared(&json!({"source": "a:1", "topics": ".*", "paused": false}));
        for (state, source, expected) in [
            ("mirroring", "a:1", true),
            ("source_down", "a:1", true),
            ("promoted", "a:1", true),
            ("paused", "a:1", false),
            ("mirroring", "b:1", false),
        ] {
            let live = json!({"state": state, "settings": {"source": source, "topics": ".*"}});
            assert_eq!(matches(&wanted, &live), expected, "{live}");
        }
    }
}
