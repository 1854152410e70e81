//! A link to a secured source.

use streambus_proto::acl::AclFilter;

use super::*;
use crate::api::Http;

const SECRET: &str = "only-for-the-link";

#[test]
fn a_link_logs_in_over_tls_copies_acls_and_never_shows_its_secret() {
    let site = Site::with_certificates(PROGRAM);
    let source = site.start(0, SECURED);
    let mirror = site.start(1, SECURED);
    let mut there = site.admin(&source, &[]);
    let mut here = site.admin(&mirror, &[]);
    there
        .set_password("link", SECRET, &Hash::ALL, 4_096)
        .unwrap();
    there.create_topic("t", 1, 1).unwrap();
    produce(&mut there, "t", b"1").unwrap();
    let rights = [
        "allow link read topic t",
        "allow link describe-configs topic t",
        "allow link describe cluster kafka-cluster",
        "allow alice read topic t",
        "allow alice read topic other",
    ];
    there.create_acls(&rights.map(acl)).unwrap();
    here.create_acls(&[acl("allow bob read topic t")]).unwrap();
    fs::write(site.path("link.password"), SECRET).unwrap();
    for (profile, broker, user) in [("here", &mirror, "admin"), ("there", &source, "link")] {
        site.good(&format!(
            "profile create {profile} --bootstrap {} --user {user} --password-file {user}.password --ca-file ca.pem",
            broker.core
        ));
    }
    let plain = site.run(&format!(
        "mirror create dr --source {} --profile here",
        source.core
    ));
    assert!(
        plain.code == Some(1) && plain.errors.contains("--source-profile"),
        "{plain:?}"
    );
    site.good("mirror create dr --source-profile there --acls --profile here");
    eventually("the record arrives", || {
        topics(&mut here).contains(&"t".to_owned()) && consume(&mut here, "t") == [b"1"]
    });
    let mut has = |words: &[&str]| {
        let mut wanted: Vec<Acl> = words.iter().copied().map(acl).collect();
        wanted.sort();
        eventually("the ACLs follow", || {
            here.describe_acls(&AclFilter::default()).unwrap() == wanted
        });
    };
    has(&[rights[0], rights[1], rights[3], "allow bob read topic t"]);
    let of_alice = AclFilter {
        principal: Some("User:alice".to_owned()),
        ..AclFilter::default()
    };
    there.delete_acls(&[of_alice]).unwrap();
    has(&[rights[0], rights[1], "allow bob read topic t"]);

    check_that_a_hidden_status_is_named(&site, &mirror);

    let moved = site.run(&format!(
        "mirror update dr --source {} --profile here",
        source.node
    ));
    assert!(
        moved.code == Some(1) && moved.errors.contains("sends its secret only to"),
        "{moved:?}"
    );
    // The link's user may not make the source read-only, so the promotion waits for silence.
    let promoted = site.good("mirror promote dr --profile here");
    assert!(
        promoted.errors.contains("the source still accepts records"),
        "{promoted:?}"
    );
    check_that_nothing_shows_the_secret(&site, &mirror);
}

fn check_that_a_hidden_status_is_named(site: &Site, mirror: &Broker) {
    let mut here = site.admin(mirror, &[]);
    here.set_password("bob", PASSWORD, &Hash::ALL, 4_096)
        .unwrap();
    here.create_acls(&[acl("allow bob describe cluster kafka-cluster")])
        .unwrap();
    let described = backup::run_as(site, mirror, "bob", "mirror describe dr");
    assert!(
        described.out.contains("needs read on the topic _mirrors"),
        "{described:?}"
    );
    let failover = backup::run_as(site, mirror, "bob", "mirror failover dr --dry-run");
    assert!(
        failover.errors.contains("may not read _mirrors"),
        "{failover:?}"
    );
}

fn check_that_nothing_shows_the_secret(site: &Site, mirror: &Broker) {
    let http = Http::to("http", mirror).login("admin", PASSWORD);
    let described = site.good("mirror describe dr --profile here").out;
    assert!(
        described.contains("TLS, SCRAM-SHA-256 as link"),
        "{described}"
    );
    let status = site.good("topic consume _mirrors --profile here").out;
    for shown in [
        described,
        status,
        http.get("/mirrors/dr").to_string(),
        site.logs(),
    ] {
        assert!(!shown.contains(SECRET), "{shown}");
    }
}
