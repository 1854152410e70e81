//! Tenants in a backup.

use super::super::backup::run_as;
use super::*;

fn committed(client: &mut Client, group: &str) -> Vec<String> {
    let offsets = client.committed_offsets(group).unwrap();
    offsets
        .iter()
        .map(|(partition, offset)| format!("{partition}:{offset}"))
        .collect()
}

#[test]
fn a_backup_brings_each_tenant_back_with_what_is_its_own() {
    let site = Site::with_certificates(PROGRAM);
    let old = site.start(0, SECURED);
    for (id, offset) in [("a", 1), ("b", 0)] {
        let mut boss = tenant(&site, &old, id);
        boss.create_topic("orders", 1, 1).unwrap();
        produce(&mut boss, "orders", id.as_bytes()).unwrap();
        commit(&mut boss, "g", "orders", offset);
        boss.create_acls(&[acl(&format!("allow {id} read topic orders"))])
            .unwrap();
    }
    let good = |broker: &Broker, line: &str| {
        let ran = run_as(&site, broker, "admin", line);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.out
    };
    // The tenant has more topics than this quota allows.
    good(&old, "tenant update a --topics=0 --metadata=owner=web");
    good(&old, "tenant suspend b");
    good(&old, "backup create --to b");

    let new = site.start(1, SECURED);
    let restored = good(&new, "backup restore --from b");
    assert!(
        restored.contains("2 groups, 2 users, 2 ACLs, 1 quota, 2 tenants"),
        "{restored}"
    );
    let list = "tenant list --format=json";
    assert_eq!(good(&new, list), good(&old, list));
    good(&new, "tenant activate b");
    for (id, offset) in [("a", 1), ("b", 0)] {
        let mut boss = site.client(&new, &format!("{id}/boss"));
        assert_eq!(consume(&mut boss, "orders"), [id.as_bytes()]);
        assert_eq!(committed(&mut boss, "g"), [format!("orders-0:{offset}")]);
        let acls = boss.describe_acls(&AclFilter::default()).unwrap();
        assert_eq!(acls, [acl(&format!("allow {id} read topic orders"))]);
        produce(&mut boss, "orders", b"more").unwrap();
    }
    let mut admin = site.client(&new, "admin");
    assert!(topics(&mut admin).iter().all(|name| name.starts_with("__")));
    assert!(groups(&mut admin).is_empty());
    assert!(
        admin
            .describe_acls(&AclFilter::default())
            .unwrap()
            .is_empty()
    );
    good(&new, "backup restore --from b --topic a/orders --as b/copy");
    assert_eq!(consume(&mut site.client(&new, "b/boss"), "copy"), [b"a"]);
}

/// The ACLs that `user` sees as a visitor of the tenant `id`. `None` if the node refuses the visit.
fn acls_of_visit(site: &Site, broker: &Broker, user: &str, id: &str) -> Option<Vec<Acl>> {
    drop(site.client(broker, user));
    let config = ClientConfig {
        client_id: format!("__all_tenants@{id}"),
        patience: std::time::Duration::ZERO,
        ..ClientConfig::default()
    };
    let security = site.tls().with_login(scram(user));
    let client = Client::connect_securely(&broker.core.to_string(), config, security);
    client.unwrap().describe_acls(&AclFilter::default()).ok()
}

#[test]
fn a_cluster_without_acls_makes_nobody_a_visitor() {
    let site = Site::with_certificates(PROGRAM);
    let open = "security.allow_everyone_if_no_acl_found=true";
    let broker = site.start(0, &format!("{SECURED} {open}"));
    tenant(&site, &broker, "a");
    site.admin(&broker, &["alice"]);
    assert_eq!(acls_of_visit(&site, &broker, "admin", "a"), Some(vec![]));
    assert_eq!(acls_of_visit(&site, &broker, "alice", "a"), None);
}

#[test]
fn only_an_operator_visits_a_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let rule = acl("allow till read topic orders");
    tenant(&site, &broker, "a")
        .create_acls(std::slice::from_ref(&rule))
        .unwrap();
    tenant(&site, &broker, "b");
    let mut admin = site.admin(&broker, &["alice"]);
    admin
        .create_acls(&[acl("allow alice describe cluster kafka-cluster")])
        .unwrap();
    let acls_within = |user: &str, id: &str| acls_of_visit(&site, &broker, user, id);
    assert_eq!(acls_within("admin", "a"), Some(vec![rule]));
    for (user, id) in [
        ("alice", "a"),
        ("b/boss", "a"),
        ("admin", "absent"),
        ("admin", ""),
    ] {
        assert_eq!(acls_within(user, id), None, "{user} in {id}");
    }
}

#[test]
fn a_cut_needs_only_read_and_shows_only_the_groups_of_its_user() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut operator = site.admin(&broker, &["reader"]);
    let mut boss = tenant(&site, &broker, "a");
    for (client, transfers) in [(&mut operator, 1), (&mut boss, 2)] {
        crate::bank::open(client);
        for teller in ["ann", "bob"] {
            crate::bank::transfer(client, teller, 0..transfers, |_| true);
        }
    }
    let groups = |client: &mut Client, topics: &[&str]| -> Vec<String> {
        let all = client.take_cut(topics).unwrap().groups.into_iter();
        let shown = all.map(|((tenant, id), positions)| {
            let (partition, position) = positions.first_key_value().unwrap();
            format!("{tenant:?} {id} {partition}:{}", position.commit.offset)
        });
        shown.collect()
    };
    let topics = ["credits", "orders"];
    assert_eq!(
        groups(&mut boss, &topics),
        ["None ann orders-0:2", "None bob orders-0:2"]
    );

    let mut reader = site.client(&broker, "reader");
    let denied = reader.take_cut(&topics).unwrap_err().code();
    assert_eq!(
        denied,
        Some(streambus_proto::error_code::ErrorCode::TopicAuthorizationFailed)
    );
    let rights = [
        "read topic credits",
        "read topic orders",
        "describe group bob",
    ];
    let rights = rights.map(|right| acl(&format!("allow reader {right}")));
    operator.create_acls(&rights).unwrap();
    assert_eq!(groups(&mut reader, &topics), ["None bob orders-0:1"]);

    let id = streambus_proto::tenant::ALL_TENANTS_CLIENT.to_owned();
    let mut all = operator.sibling(|config| config.client_id = id).unwrap();
    assert_eq!(
        groups(&mut all, &["a/credits", "a/orders"]),
        [
            r#"Some("a") ann a/orders-0:2"#,
            r#"Some("a") bob a/orders-0:2"#
        ]
    );
}
