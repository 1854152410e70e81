//! What a user with few rights is shown.

use serde_json::json;

use super::*;
use crate::api::Http;

/// Two topics of three records each. Alice may read one, and describe the cluster and some groups.
struct Scene {
    admin: Http,
    alice: Http,
    broker: Broker,
    site: Site,
}

impl Scene {
    fn new() -> Scene {
        let site = Site::with_certificates(PROGRAM);
        let broker = site.start(0, &format!("node.cores=1 {SECURED}"));
        let rights = [
            "read topic open",
            "describe group own+",
            "describe cluster kafka-cluster",
        ];
        site.admin(&broker, &["alice"])
            .create_acls(&rights.map(|right| acl(&format!("allow alice {right}"))))
            .unwrap();
        let [admin, alice] =
            ["admin", "alice"].map(|user| Http::to("http", &broker).login(user, PASSWORD));
        for name in ["open", "secret"] {
            admin.expect(
                201,
                "POST /topics",
                &json!({ "name": name, "partitions": 1 }),
            );
            let records = vec![json!({ "value": "v" }); 3];
            admin.expect(
                200,
                &format!("POST /topics/{name}/records"),
                &json!({ "records": records }),
            );
        }
        fs::write(
            site.path("alice.profile"),
            format!("user = 'alice'\npassword = '{PASSWORD}'\n"),
        )
        .unwrap();
        Scene {
            admin,
            alice,
            broker,
            site,
        }
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.site.run(&format!(
            "--profile ./alice.profile {line} -b {}",
            self.broker.node
        ))
    }
}

#[test]
fn lag_counts_only_what_the_caller_may_describe() {
    let scene = Scene::new();
    let Scene { admin, alice, .. } = &scene;
    for (group, to, topics) in [
        ("hidden", "0", &["open"][..]),
        ("own-both", "2", &["open", "secret"]),
        ("own", "1", &["open"]),
    ] {
        admin.expect(
            200,
            &format!("POST /groups/{group}/seek"),
            &json!({ "to": to, "topics": topics }),
        );
    }
    alice.until("/groups/own/lag-history", "/points/0/lag", &json!(2.0));
    admin.until("/groups/own-both/lag-history", "/points/0/lag", &json!(2.0));
    admin.until("/topics/open?load=true", "/lag", &json!(3.0));
    let topics = alice.get("/topics?load=true");
    let history = alice.get("/groups/own-both/lag-history");
    assert_eq!(
        json!([topics["items"][0]["lag"], history["points"]]),
        json!([2.0, []])
    );
    assert!(
        history["missing"]
            .to_string()
            .contains("describe each topic"),
        "{history}"
    );
}

#[test]
fn commands_say_what_the_rights_leave_out() {
    let scene = Scene::new();
    let cases = [
        (
            "cluster health",
            0,
            "only topics that the user may describe",
        ),
        ("cluster health --format json", 0, r#""parts":["topics"]"#),
        ("node list", 1, "needs describe-configs on the cluster"),
        ("topic trim open -o 1 --dry-run", 1, "AUTHORIZATION_FAILED"),
    ];
    let wrong = cases.into_iter().filter_map(|(line, code, words)| {
        let ran = scene.run(line);
        let text = if code == 0 { &ran.out } else { &ran.errors };
        (ran.code != Some(code) || !text.contains(words)).then(|| format!("{line}: {ran:?}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
    assert_eq!(
        scene.alice.get("/cluster/health")["partitions"],
        scene.admin.get("/cluster/health")["partitions"]
    );
}
