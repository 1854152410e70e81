//! A preview with few rights calls nothing harmless that it can't see.

use serde_json::json;
use streambus_harness::http::Http;

use super::{Scene, assert_says};

const AUTHORIZED: &str = "security.authorize=true admin.anonymous=change";

/// A node with a tenant, a user and the group `g`, on which the caller has only these ACLs.
fn with_only(acls: &[&str]) -> Scene {
    let scene = Scene::start(&format!("{AUTHORIZED} security.super_users=User:ANONYMOUS"));
    scene.good("group seek g --topic t --to 300");
    scene.good("tenant create shop");
    let password = json!({"password": "p"});
    scene.http.expect(200, "PUT /users/ann", &password);
    for acl in acls {
        scene.good(&format!("acl create --user ANONYMOUS {acl}"));
    }
    let Scene { broker, site, .. } = scene;
    broker.stop();
    let settings = format!("{AUTHORIZED} security.super_users=User:root");
    let broker = site.start(0, &settings);
    let http = Http::to("http", &broker);
    Scene { http, broker, site }
}

#[test]
fn hidden_topics_count_as_unknown_losses() {
    let scene = with_only(&[
        "--cluster --operation alter --operation alter-configs",
        "--group g --operation delete",
        "--topic t --operation alter-configs",
    ]);
    let preview = |route: &str, body| scene.http.expect(200, route, &body)["preview"].take();
    let retention = |value: &str| json!({"settings": {"log.retention.ms": value}});
    let lowered = preview("PATCH /cluster/settings?dry_run=true", retention("30"));
    assert_says(&lowered["losses"], "may lose records");
    assert_eq!(lowered["records"], json!(null));
    let raised = preview("PATCH /cluster/settings?dry_run=true", retention("-1"));
    assert_eq!(raised["losses"], json!([]));

    let tenant = preview("DELETE /tenants/shop?force=true&dry_run=true", json!(null));
    assert_eq!(tenant["records"], json!(null));
    let group = scene.good("group delete g --dry-run");
    assert!(group.errors.contains("with its offsets"), "{group:?}");

    let of_topic = json!({"settings": {"retention.ms": "30"}});
    let topic = preview("PATCH /topics/t/settings?dry_run=true", of_topic);
    assert_says(&topic["losses"], "may delete records");
}

#[test]
fn a_dry_run_fails_without_the_right_to_make_the_change() {
    let scene = with_only(&[
        "--cluster --operation describe",
        "--group g --operation describe",
        "--topic t --operation describe",
    ]);
    for command in [
        "group delete g",
        "group seek g --to end",
        "user delete ann",
        "acl delete --user ANONYMOUS",
    ] {
        let refused = scene.run(&format!("{command} --dry-run"));
        assert_eq!(refused.code, Some(1), "{command}: {refused:?}");
        assert!(refused.errors.contains("lacks a right"), "{refused:?}");
    }
}
