//! Users and ACLs in a backup.

use streambus_proto::acl::AclFilter;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::{ExportCredentialsRequest, ImportCredentialsRequest};

use super::*;

/// Runs a command as a user.
pub(super) fn run_as(site: &Site, broker: &Broker, user: &str, line: &str) -> CommandOutput {
    let profile = format!("{user}-{}", broker.node.port());
    site.run(&format!(
        "profile create {profile} --bootstrap {} --user {user} --password-file admin.password --ca-file ca.pem",
        broker.core
    ));
    site.run(&format!("{line} --profile {profile}"))
}

/// The code that answers the import of a user whose keys have this length.
fn import(client: &mut Client, name: &str, key_bytes: usize) -> ErrorCode {
    let credential = ImportedCredential {
        mechanism: 1,
        iterations: 4_096,
        salt: vec![1].into(),
        stored_key: vec![2; key_bytes].into(),
        server_key: vec![3; key_bytes].into(),
    };
    let request = ImportCredentialsRequest {
        name: name.into(),
        credentials: vec![credential].into(),
    };
    ErrorCode::from_i16(
        client
            .call(None, &request)
            .unwrap()
            .read()
            .unwrap()
            .error_code,
    )
}

#[test]
fn users_log_in_with_their_old_passwords_and_have_their_rights() {
    let site = Site::with_certificates(PROGRAM);
    let old = site.start(0, SECURED);
    let mut admin = site.admin(&old, &["alice", "bob"]);
    // More than one response holds.
    for number in 0..210 {
        assert_eq!(
            import(&mut admin, &format!("user-{number}"), 32),
            ErrorCode::None
        );
    }
    admin.create_topic("t", 1, 1).unwrap();
    produce(&mut admin, "t", b"1").unwrap();
    let acls = [
        "allow alice read topic t",
        "deny bob read topic t+",
        "allow alice read subject s",
    ]
    .map(acl);
    admin.create_acls(&acls).unwrap();
    let created = run_as(&site, &old, "admin", "backup create --to b");
    assert!(created.out.contains("212 users, 3 ACLs"), "{created:?}");

    let new = site.start(1, SECURED);
    let mut new_admin = site.admin(&new, &[]);
    new_admin
        .set_password("bob", "changed", &Hash::ALL, 4_096)
        .unwrap();
    let refused = run_as(&site, &new, "admin", "backup restore --from b");
    assert!(
        refused.errors.contains("--bring users --bring acls"),
        "{refused:?}"
    );
    let restore = "backup restore --from b --bring users --bring acls";
    let restored = run_as(&site, &new, "admin", restore);
    assert!(restored.out.contains("211 users, 3 ACLs"), "{restored:?}");
    assert_eq!(consume(&mut site.client(&new, "alice"), "t"), [b"1"]);
    assert!(connect(new.core, site.tls().with_login(scram("bob"))).is_err());
    let all = AclFilter::default();
    assert_eq!(
        new_admin.describe_acls(&all).unwrap(),
        admin.describe_acls(&all).unwrap()
    );

    // A cluster that checks no ACLs takes none, and the restore says so.
    let open = site.start(2, "");
    let restore = format!("backup restore --from b --skip users -b {}", open.core);
    let refused = site.run(&restore);
    assert!(
        refused.code == Some(1) && refused.errors.contains("--skip acls"),
        "{refused:?}"
    );
    assert_eq!(
        site.good(&format!("topic list -b {}", open.core))
            .out
            .lines()
            .count(),
        1
    );
    site.good(&format!("{restore} --skip acls"));
}

/// Runs a command as the admin. Returns what it has said, if it has this exit code.
#[track_caller]
fn ends_with(code: i32, site: &Site, broker: &Broker, line: &str) -> String {
    let ran = run_as(site, broker, "admin", line);
    assert_eq!(ran.code, Some(code), "{line}: {ran:?}");
    ran.out + &ran.errors
}

#[test]
fn a_cluster_in_use_gets_settings_users_acls_and_quotas_only_on_request() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["leaver"]);
    let good = |line: &str| ends_with(0, &site, &broker, line);
    for line in [
        "topic create payroll",
        "topic create notes",
        "cluster config set topics.retention_ms=1h",
        "acl create --user=leaver --operation=read --topic=payroll",
        "quota set --user leaver --producer-byte-rate 1000",
        "group config set g share.delivery.count.limit=7",
        "tenant create gone",
        "backup create --to b",
        "cluster config unset topics.retention_ms",
        "acl delete --user=leaver --yes",
        "quota delete --user leaver",
        "group config unset g share.delivery.count.limit",
        "user delete leaver --yes",
        "tenant delete gone --yes",
        "topic delete notes --yes",
    ] {
        good(line);
    }
    eventually("the tenant is gone", || {
        !good("tenant list").contains("gone")
    });
    let lists = [
        "cluster config get",
        "group config get g",
        "user list",
        "acl list",
        "quota list",
        "tenant list",
    ];
    let before = lists.map(good);

    let restore = "backup restore --from b --skip-existing";
    let skips = "--skip settings --skip users --skip acls --skip quotas";
    assert!(ends_with(1, &site, &broker, restore).contains(skips));
    assert!(!topics(&mut admin).contains(&"notes".to_owned()));
    for wrong in ["groups", "users --skip users", "users --topic notes"] {
        ends_with(1, &site, &broker, &format!("{restore} --bring {wrong}"));
    }
    good(&format!("{restore} {skips}"));
    assert_eq!(lists.map(good), before);
    assert!(good("topic describe notes").contains("3600000"));

    good(&format!("{restore} {}", skips.replace("skip", "bring")));
    for (list, before) in lists.into_iter().zip(before) {
        assert_ne!(good(list), before, "{list}");
    }
    // Nothing is left to decide.
    good(restore);
}

#[test]
fn a_restore_continues_without_flags_and_brings_no_user_back_later() {
    let site = Site::with_certificates(PROGRAM);
    let old = site.start(0, SECURED);
    let mut admin = site.admin(&old, &["alice", "leaver"]);
    admin.create_topic("t", 1, 1).unwrap();
    produce(&mut admin, "t", b"1").unwrap();
    ends_with(0, &site, &old, "backup create --to b");
    let folder = fs::read_dir(site.path("b/chunks")).unwrap().next().unwrap();
    let chunk = fs::read_dir(folder.unwrap().path()).unwrap().next();
    let chunk = chunk.unwrap().unwrap().path();
    let sound = fs::read(&chunk).unwrap();
    fs::write(&chunk, vec![0; sound.len()]).unwrap();

    let new = site.start(1, SECURED);
    let restore = "backup restore --from b";
    assert!(ends_with(1, &site, &new, restore).contains("topic t is incomplete"));
    // As if the first run had ended before this user.
    ends_with(0, &site, &new, "user delete leaver --yes");
    fs::write(&chunk, sound).unwrap();
    assert!(ends_with(0, &site, &new, restore).contains("1 user"));

    ends_with(0, &site, &new, "user delete leaver --yes");
    assert!(ends_with(1, &site, &new, restore).contains("--skip users"));
}

#[test]
fn a_restored_topic_is_never_more_open_than_it_was() {
    let site = Site::with_certificates(PROGRAM);
    let old = site.start(0, SECURED);
    let mut admin = site.admin(&old, &[]);
    for topic in ["pay", "bare"] {
        admin.create_topic(topic, 1, 1).unwrap();
        produce(&mut admin, topic, b"1").unwrap();
    }
    let acls = ["allow alice read topic p+", "deny bob read topic p+"];
    admin.create_acls(&acls.map(acl)).unwrap();
    ends_with(0, &site, &old, "backup create --to whole");
    ends_with(0, &site, &old, "backup create --to part --topics pay");

    let opens = format!("{SECURED} security.allow_everyone_if_no_acl_found=true");
    let new = site.start(1, &opens);
    let mut admin = site.admin(&new, &["alice", "bob", "carol"]);
    admin
        .create_acls(&[acl("allow * read topic shared+")])
        .unwrap();
    let readers = |topic: &str| {
        let may_read =
            |user: &&str| run_as(&site, &new, user, &format!("topic consume {topic}")).out == "1\n";
        let users = ["alice", "bob", "carol"].into_iter();
        users.filter(may_read).collect::<Vec<_>>().join(" ")
    };
    for place in ["whole", "part"] {
        // The cluster's own allow reaches the second name.
        for (name, expected) in [("own", "alice"), ("shared", "alice carol")] {
            let line = format!("backup restore --from {place} --topic pay --as {name}-{place}");
            ends_with(0, &site, &new, &line);
            assert_eq!(readers(&format!("{name}-{place}")), expected, "{line}");
        }
    }
    let said = ends_with(1, &site, &new, "backup restore --from whole --topic bare");
    assert!(said.contains("no ACL would cover bare"), "{said}");
    ends_with(0, &site, &new, "backup restore --from whole --skip acls");
    assert_eq!(readers("pay"), "alice");
    let all = admin.describe_acls(&AclFilter::default()).unwrap();
    assert!(all.iter().all(|acl| acl.name != "p"), "{all:?}");
}

#[test]
fn a_backup_whose_user_may_not_read_acls_drops_no_deny_unasked() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["alice"]);
    admin.create_topic("pay", 1, 1).unwrap();
    let acls = [
        "allow alice read topic pay",
        "allow alice describe-configs topic pay",
        "deny bob read topic pay",
    ];
    admin.create_acls(&acls.map(acl)).unwrap();
    let saved = run_as(&site, &broker, "alice", "backup create --to b --topics pay");
    // A restore finds the mark by these words, also in stored backups.
    let mark = "the ACLs of the topics are not in the backup, which needs describe on the cluster and cluster version 6";
    assert!(
        saved.code == Some(0) && saved.errors.contains(mark),
        "{saved:?}"
    );
    let restore = "backup restore --from b --topic pay --as copy";
    assert!(ends_with(1, &site, &broker, restore).contains("--skip acls"));
    assert!(!topics(&mut admin).contains(&"copy".to_owned()));
    ends_with(0, &site, &broker, &format!("{restore} --skip acls"));
}

#[test]
fn a_replay_that_keeps_timestamps_needs_no_right_to_alter_its_new_target() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["alice"]);
    admin.create_topic("t", 1, 1).unwrap();
    produce(&mut admin, "t", b"1").unwrap();
    ends_with(0, &site, &broker, "topic alter t --set retention.ms=-1");
    ends_with(
        0,
        &site,
        &broker,
        "cluster config set topics.retention_ms=1",
    );
    let acls = [
        "allow alice read topic t",
        "allow alice create topic copy",
        "allow alice write topic copy",
    ];
    admin.create_acls(&acls.map(acl)).unwrap();
    let replay = "topic replay t --into copy --timestamps keep";
    let refused = run_as(&site, &broker, "alice", replay);
    assert!(refused.errors.contains("describe-configs"), "{refused:?}");
    assert!(!topics(&mut admin).contains(&"copy".to_owned()));
    let right = acl("allow alice describe-configs topic copy");
    admin.create_acls(&[right]).unwrap();
    let ran = run_as(&site, &broker, "alice", replay);
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[test]
fn only_a_super_user_copies_credentials_and_the_audit_log_says_so() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} audit.output=file"));
    let mut admin = site.admin(&broker, &["alice"]);
    admin.create_topic("t", 1, 1).unwrap();
    let acls = [
        "allow alice all cluster kafka-cluster",
        "allow alice all topic t",
    ];
    admin.create_acls(&acls.map(acl)).unwrap();
    let mut alice = site.client(&broker, "alice");
    let reply = alice
        .call(None, &ExportCredentialsRequest::default())
        .unwrap();
    let answer = reply.read().unwrap();
    let denied = ErrorCode::ClusterAuthorizationFailed;
    assert_eq!((answer.error_code, answer.users.len()), (denied.code(), 0));
    assert_eq!(import(&mut alice, "carol", 32), denied);
    let refused = run_as(&site, &broker, "alice", "backup create --to b");
    assert!(
        refused.code == Some(1) && refused.errors.contains("super user"),
        "{refused:?}"
    );
    let own = run_as(&site, &broker, "alice", "backup create --to b --topics t");
    assert!(own.out.contains("0 users"), "{own:?}");
    for (name, key_bytes) in [("carol", 31), ("admin", 32), ("", 32)] {
        assert_eq!(
            import(&mut admin, name, key_bytes),
            ErrorCode::UnacceptableCredential
        );
    }
    assert_eq!(import(&mut admin, "carol", 32), ErrorCode::None);
    admin
        .call(None, &ExportCredentialsRequest::default())
        .unwrap();
    for event in [
        "denial User:alice alter kafka-cluster",
        "change User:admin create_user carol success",
        "change User:admin export_credentials kafka-cluster success",
    ] {
        eventually(event, || {
            let log = fs::read_to_string(site.path("data-0/audit/audit.log")).unwrap_or_default();
            let whole = log
                .split_inclusive('\n')
                .filter(|line| line.ends_with('\n'));
            whole.map(audit::summary).any(|line| line == event)
        });
    }
}

#[test]
fn a_restore_without_rights_on_a_topic_changes_nothing() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["alice"]);
    admin.create_topic("t", 1, 1).unwrap();
    produce(&mut admin, "t", b"1").unwrap();
    let saved = run_as(&site, &broker, "admin", "backup create --to b --topics t");
    assert_eq!(saved.code, Some(0), "{saved:?}");
    admin.delete_topics(&["t"]).unwrap();
    let mut restore_with = |right: &str| {
        admin
            .create_acls(&[acl(&format!("allow alice {right}"))])
            .unwrap();
        let ran = run_as(&site, &broker, "alice", "backup restore --from b");
        (ran, topics(&mut admin).contains(&"t".to_owned()))
    };
    for (right, lacking) in [
        ("alter cluster kafka-cluster", "may not write topic t"),
        ("write topic t", "may not describe-configs topic t"),
        ("describe-configs topic t", "may not alter-configs topic t"),
    ] {
        let (ran, exists) = restore_with(right);
        assert!(ran.errors.contains(lacking) && !exists, "{ran:?}");
    }
    let (ran, _) = restore_with("alter-configs topic t");
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert_eq!(consume(&mut admin, "t"), [b"1"]);
}
