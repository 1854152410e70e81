//! The user resource: a password, and all ACLs of the user.

use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use serde_json::{Value, json};

use super::{Content, Target};
use crate::error::Error;
use crate::kubernetes::{Kind, Object as _, escaped};

/// The fields of an ACL in the broker's API.
const FIELDS: [&str; 7] = [
    "principal",
    "host",
    "resource_type",
    "resource_name",
    "pattern_type",
    "operation",
    "permission",
];

type Acl = BTreeMap<&'static str, String>;

pub(crate) struct User;

impl Content for User {
    const KIND: Kind = Kind::own("StreamBusUser");
    const NAME_FIELD: &'static str = "name";

    async fn apply(target: &Target<'_>) -> Result<Value, Error> {
        // The ACLs first, so that a new login never lacks its denials.
        let (broker, all) = (target.broker, acls_path(target));
        let live = broker.list(&format!("{all}&")).await?;
        let (missing, extra) = changes(&declared(target.resource, target.name), &live);
        // Adding comes before deleting, so that a right that is only reworded has no gap.
        if !missing.is_empty() {
            broker
                .send(
                    Method::POST,
                    "/api/v1/acls",
                    Some(&json!({"acls": missing})),
                )
                .await?;
        }
        for acl in extra {
            let filter: Vec<String> = acl
                .iter()
                .map(|(field, value)| format!("{field}={}", escaped(value)))
                .collect();
            broker
                .send(
                    Method::DELETE,
                    &format!("/api/v1/acls?{}", filter.join("&")),
                    None,
                )
                .await?;
        }
        Ok(json!({"passwordVersion": keep_password(target).await?}))
    }

    async fn delete(target: &Target<'_>) -> Result<(), Error> {
        target
            .broker
            .find(Method::DELETE, &user_path(target), None)
            .await?;
        target
            .broker
            .send(Method::DELETE, &acls_path(target), None)
            .await
            .map(drop)
    }
}

fn user_path(target: &Target<'_>) -> String {
    format!("/api/v1/users/{}", escaped(target.name))
}

fn acls_path(target: &Target<'_>) -> String {
    format!("/api/v1/acls?principal=User%3A{}", escaped(target.name))
}

/// Sets the password if its Secret has changed. Returns the Secret's version, or nothing.
async fn keep_password(target: &Target<'_>) -> Result<String, Error> {
    let (broker, resource, path) = (target.broker, target.resource, user_path(target));
    let earlier = resource.text("/status/passwordVersion");
    let source = &resource["spec"]["passwordSecret"];
    if source.is_null() {
        if !earlier.is_empty() {
            broker.find(Method::DELETE, &path, None).await?;
        }
        return Ok(String::new());
    }
    let secret = target
        .kubernetes
        .secret(
            resource.namespace(),
            source.text("/name"),
            source.text("/key"),
        )
        .await?;
    if secret.version != earlier || broker.find(Method::GET, &path, None).await?.is_none() {
        broker
            .send(
                Method::PUT,
                &path,
                Some(&json!({"password": secret.line()})),
            )
            .await?;
    }
    Ok(secret.version)
}

fn declared(resource: &Value, user: &str) -> BTreeSet<Acl> {
    let principal = format!("User:{user}");
    let mut all = BTreeSet::new();
    for rule in resource.items("/spec/acls") {
        let kind = rule.text("/resourceType");
        let name = if kind == "cluster" {
            "kafka-cluster"
        } else {
            rule.text("/resourceName")
        };
        for operation in rule.items("/operations") {
            let values = [
                &principal,
                rule.text("/host"),
                kind,
                name,
                rule.text("/patternType"),
                operation.text(""),
                rule.text("/permission"),
            ];
            all.insert(FIELDS.into_iter().zip(values.map(str::to_owned)).collect());
        }
    }
    all
}

/// The ACLs to add, and those to delete.
fn changes(declared: &BTreeSet<Acl>, live: &[Value]) -> (Vec<Acl>, Vec<Acl>) {
    let read = |acl: &Value| {
        FIELDS
            .map(|field| (field, acl[field].text("").to_owned()))
            .into()
    };
    let live: BTreeSet<Acl> = live.iter().map(read).collect();
    (
        declared.difference(&live).cloned().collect(),
        live.difference(declared).cloned().collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_exactly_the_declared_acls() {
        let rule = json!({
            "resourceType": "cluster", "operations": ["describe", "alter", "alter"],
            "host": "*", "patternType": "literal", "permission": "allow",
        });
        let acl = |operation| {
            json!({
                "principal": "User:shop", "host": "*", "resource_type": "cluster", "resource_name": "kafka-cluster",
                "pattern_type": "literal", "operation": operation, "permission": "allow",
            })
        };
        let declared = declared(&json!({"spec": {"acls": [rule]}}), "shop");
        for (live, missing, extra) in [
            (vec![], vec![acl("alter"), acl("describe")], vec![]),
            (vec![acl("describe"), acl("alter")], vec![], vec![]),
            (
                vec![acl("describe"), acl("all")],
                vec![acl("alter")],
                vec![acl("all")],
            ),
        ] {
            assert_eq!(json!(changes(&declared, &live)), json!([missing, extra]));
        }
    }
}
