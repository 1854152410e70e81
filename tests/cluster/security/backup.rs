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
    let restored = run_as(&site, &new, "admin", "backup restore --from b");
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
    site.good(&format!("{restore} --skip acls"));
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
    let (answer, denied) = (reply.read().unwrap(), ErrorCode::ClusterAuthorizationFailed);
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
