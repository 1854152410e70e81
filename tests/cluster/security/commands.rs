//! The commands of security, as a person types them.

use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use super::*;

#[test]
fn init_writes_safe_settings_and_keeps_what_exists() {
    let site = Site::with_certificates(PROGRAM);
    site.good("security init --dir pki --hosts a.example,10.0.0.2 --days 10");
    let read = |name: &str| fs::read(site.path("pki").join(name)).unwrap();
    let kept = ["ca.key", "admin.password", "node-a.example.pem"];
    let before = kept.map(read);
    site.good("security init --dir pki --hosts ::2");
    assert_eq!(kept.map(read), before);
    assert!(
        String::from_utf8(read("node-__2.toml"))
            .unwrap()
            .contains("a.example:9093")
    );
    let other = read("node-__2.pem");
    site.good("security init --dir pki --renew --days 10");
    assert!(read("node-__2.pem") != other && !site.path("pki/node-localhost.pem").exists());
    let refused = site.run("user create a --password=hush-hush");
    assert!(refused.code == Some(2) && !refused.errors.contains(PASSWORD));
    assert_eq!(
        fs::metadata(site.path("pki/ca.key"))
            .unwrap()
            .permissions()
            .mode()
            & 0o077,
        0
    );
    let findings = |more: &str| {
        let all: Value =
            serde_json::from_str(&site.run(&format!("check --format json {more}")).out).unwrap();
        let own = all
            .as_array()
            .unwrap()
            .iter()
            .filter(|one| one["name"] == "security");
        own.map(|one| format!("{} {}", one["verdict"], one["found"]))
            .collect::<Vec<_>>()
            .join("\n")
    };
    // In its first second, it still has ten whole days.
    eventually("the check warns", || {
        findings("--config pki/node-10.0.0.2.toml").contains("expires in 9 days")
    });
    site.good("security init --dir pki --hosts a.example,10.0.0.2,::2 --renew");
    for file in ["streambus.toml", "node-10.0.0.2.toml", "node-__2.toml"] {
        assert!(
            findings(&format!("--config pki/{file}")).starts_with("\"ok\""),
            "{file}"
        );
    }
    assert!(findings("--set listeners.main.sasl= --set listeners.main.host=0.0.0.0 --set security.authorize=false").contains("is open"));
    assert!(findings("--set listeners.main.tls_key_file=ca.key").starts_with("\"fail\""));
    for wrong in ["../a", "a:9092", "0.0.0.0"] {
        assert_eq!(
            site.run(&format!("security init --dir other --hosts {wrong}"))
                .code,
            Some(1)
        );
    }
    assert!(!site.path("other").exists());
}

#[test]
fn an_admin_gives_rights_and_explains_them() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let at = broker.core;
    assert!(
        site.run(&format!("topic list -b {at}"))
            .errors
            .contains("--profile")
    );
    site.good(&format!(
        "profile create admin -b {at} --ca-file ca.pem --user admin --password-file admin.password"
    ));
    site.good("profile use admin");
    fs::write(site.path("password"), "\u{feff}p w\r\n").unwrap();
    let typed = |line: &str| {
        let ran = site
            .command(line)
            .stdin(fs::File::open(site.path("password")).unwrap())
            .output();
        CommandOutput::from(ran.unwrap())
    };
    assert_eq!(typed("user create app").code, Some(0));
    assert!(typed("user create app").errors.contains("exists"));
    assert_eq!(
        typed(&format!(
            "profile create app -b {at} --ca-file ca.pem --user app"
        ))
        .code,
        Some(0)
    );
    site.good("topic create orders");
    assert!(
        typed("topic produce orders --profile app")
            .errors
            .contains("acl explain")
    );

    site.good("acl create --user app --producer --topic ord --prefix");
    site.good("acl create --user app --consumer --topic orders --group g");
    site.good("acl create --user * --deny --operation read --topic orders --host 10.0.0.0/8");
    assert_eq!(typed("--profile=app topic produce orders").code, Some(0));
    assert_eq!(
        site.good("topic consume orders --group g --profile app")
            .out,
        "p w\n"
    );
    assert!(
        typed("user create ANONYMOUS")
            .errors
            .contains("choose another name")
    );
    describes_what_a_user_may_see(&site);
    explains_and_deletes_acls(&site);
    site.good("user alter app --password-file admin.password");
    assert!(
        site.run("topic list --profile app")
            .errors
            .contains("invalid credentials")
    );
    site.good("user delete app");
    site.good("profile delete admin");
    assert!(
        site.run(&format!("user list -b {at}"))
            .errors
            .contains("--profile")
    );
}

fn describes_what_a_user_may_see(site: &Site) {
    let line = "topic describe orders --profile app";
    let right = "describe-configs on topic orders";
    let text = site.good(line);
    assert!(text.out.contains("LATEST"), "{text:?}");
    assert!(text.errors.contains(right) && text.errors.contains("describe on the cluster"));
    let json = site.good(&format!("{line} --format=json")).out;
    let json: Value = serde_json::from_str(&json).unwrap();
    assert!(json["settings"].is_null() && json["missing"].to_string().contains(right));
    let settings = site.run(&format!("{line} --print-configs"));
    assert!(settings.code == Some(1) && settings.errors.contains(right));
}

fn explains_and_deletes_acls(site: &Site) {
    for line in [
        "topic describe orders",
        "partition list orders --profile app",
        "cluster health",
        "node list",
    ] {
        site.good(line);
    }
    for (question, code, part) in [
        (
            "app --producer --topic orders",
            0,
            "allow User:app from * to write topic with prefix \"ord\"",
        ),
        (
            "app --consumer --topic orders --host 10.1.1.1",
            1,
            "deny User:* from 10.0.0.0/8",
        ),
        (
            "app --consumer --topic orders --group h",
            1,
            "may not read group \"h\"\n  no ACL",
        ),
        ("admin --cluster --operation alter", 0, "super user"),
    ] {
        let ran = site.run(&format!("acl explain --user {question}"));
        assert!(ran.code == Some(code) && ran.out.contains(part), "{ran:?}");
    }
    let count = |line: &str| {
        serde_json::from_str::<Vec<Value>>(&site.good(line).out)
            .unwrap()
            .len()
    };
    assert_eq!(site.run("acl delete").code, Some(1));
    assert_eq!(count("acl delete --user app --dry-run --format json"), 3);
    assert_eq!(
        count("acl delete --user app --consumer --topic orders --group g --format json"),
        2
    );
    assert_eq!(count("acl list --format json"), 2);
    assert_eq!(count("user list --format json"), 2);
    assert_eq!(count("profile list --format json"), 2);
}
