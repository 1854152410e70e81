//! The audit log.

use serde_json::Value;
use streambus_client::blocking::{ConfigChange, ConfigOperation, ConfigResource};
use streambus_harness::http::Http;
use streambus_proto::ids::Offset;

use super::*;

/// An event in a few words.
pub(super) fn summary(line: &str) -> String {
    let event: Value = serde_json::from_str(line).unwrap();
    let fields = [
        "event",
        "principal",
        "mechanism",
        "action",
        "operation",
        "resource",
        "result",
    ];
    fields
        .iter()
        .filter_map(|field| event[field].as_str())
        .collect::<Vec<_>>()
        .join(" ")
}

fn set(name: &str, value: &str) -> ConfigChange {
    ConfigChange {
        name: name.to_owned(),
        operation: ConfigOperation::Set(value.to_owned()),
    }
}

#[test]
fn the_audit_log_has_logins_denials_and_changes() {
    let site = Site::with_certificates(PROGRAM);
    for (grants, file) in [(false, "data-0/audit/audit.log"), (true, "own/audit")] {
        let own = if grants { "audit.file=@own/audit" } else { "" };
        let broker = site.start(
            usize::from(grants),
            &format!("{SECURED} audit.output=file audit.grants={grants} {own}"),
        );
        let mut admin = site.admin(&broker, &["alice"]);
        admin.create_topic("t", 1, 1).unwrap();
        admin
            .create_acls(&[acl("allow alice write topic t")])
            .unwrap();
        let mut alice = site.client(&broker, "alice");
        for _ in 0..3 {
            produce(&mut alice, "t", b"1").unwrap();
        }
        assert!(alice.create_topic("u\n", 1, 1).is_err());
        assert_eq!(Wire::connect(broker.node).log_in("eve\"\n", PASSWORD).0, 58);
        admin
            .alter_configs(
                &ConfigResource::Topic("t".to_owned()),
                &[set("retention.ms", "9000000")],
                false,
            )
            .unwrap();
        assert!(
            admin
                .alter_configs(
                    &ConfigResource::AllBrokers,
                    &[set("ssl.key.password", PASSWORD)],
                    false
                )
                .is_err()
        );
        admin
            .delete_records(&TopicPartition::new("t", 0), Offset(1))
            .unwrap();
        admin.delete_topics(&["t"]).unwrap();
        broker.stop();

        let text = fs::read_to_string(site.path(file)).unwrap();
        let events: Vec<String> = text.lines().map(summary).collect();
        for expected in [
            "login User:alice SCRAM-SHA-256 success",
            "login User:eve\"\n PLAIN failure",
            "denial User:alice create u\n",
            "change User:admin create_user alice success",
            "change User:admin create_topic t success",
            "change User:admin create_acls kafka-cluster success",
            "change User:admin alter_settings t success",
            "change User:admin alter_settings kafka-cluster failure",
            "change User:admin delete_records t success",
            "change User:admin delete_topic t success",
        ] {
            assert!(
                events.iter().any(|one| one == expected),
                "{expected}: {events:#?}"
            );
        }
        let granted = events
            .iter()
            .filter(|one| *one == "grant User:alice write t");
        assert_eq!(granted.count(), usize::from(grants));
        assert!(text.contains("9000000") && !text.contains(PASSWORD));
    }
}

#[test]
fn a_log_that_cannot_be_written_drops_events_or_stops_changes() {
    for (node, when_full) in ["drop", "refuse"].into_iter().enumerate() {
        let site = Site::with_certificates(PROGRAM);
        let full = format!(
            "audit.output=file audit.file=@own/log audit.queue_bytes_max=4KiB audit.when_full={when_full}"
        );
        let broker = site.start(node, &format!("{SECURED} {full} security.super_users=root"));
        site.admin(&broker, &["root"]);
        let mut admin = site.client(&broker, "root");
        let first_log = || fs::read_to_string(site.path("own/log")).unwrap();
        eventually("the log is up to date", || {
            first_log().contains("User:root")
        });
        fs::rename(site.path("own"), site.path("moved")).unwrap();
        fs::write(site.path("own"), "a file in the way").unwrap();
        let made = (0..40).take_while(|one| {
            admin
                .set_password(&format!("u{one}"), "p", &[Hash::Sha256], 4_096)
                .is_ok()
        });
        let made = made.count();
        let refuses = when_full == "refuse";
        assert_eq!(made < 40, refuses, "{made}");
        assert_eq!(
            connect(broker.core, site.tls().with_login(scram("root"))).is_err(),
            refuses
        );
        let has_dropped =
            !streambus_harness::metrics::scrape(broker.admin).contains("{result=\"dropped\"} 0\n");
        assert_eq!(has_dropped, !refuses);

        site.client(&broker, "admin")
            .create_topic("by-kafka", 1, 1)
            .unwrap();
        let http = Http::to("http", &broker);
        http.login("admin", PASSWORD)
            .bare(200, "DELETE /topics/by-kafka");
        http.login("admin", "wrong")
            .bare(if refuses { 503 } else { 401 }, "GET /whoami");
        eventually("the writer has failed", || {
            site.logs().contains("the audit log can't be written")
        });
        fs::remove_file(site.path("own")).unwrap();
        let logged = || {
            fs::read_to_string(site.path("own/log"))
                .unwrap_or_default()
                .matches("create_user")
                .count()
        };
        eventually("the waiting events are written", || {
            logged() > 0 && (logged() == made || !refuses)
        });
        site.client(&broker, "root");
        eventually("the repair is logged", || {
            !refuses || first_log().contains("delete_topic")
        });
    }
}

#[test]
fn all_nodes_write_the_audit_topic_and_no_client_does() {
    // Two of the nodes reach the leader through the port between nodes.
    let site = Site::with_certificates(PROGRAM);
    let nodes = site.cluster(&format!("{SECURED} {NODE_TLS} audit.output=topic"));
    let mut admins: Vec<Client> = nodes
        .iter()
        .map(|node| site.client(node, "admin"))
        .collect();
    admins[0].wait_for_topic("_audit").unwrap();
    eventually("each node has logged a login", || {
        let events = consume(&mut admins[0], "_audit").into_iter();
        let events: Vec<Value> = events
            .map(|line| serde_json::from_slice(&line).unwrap())
            .collect();
        (0..3).all(|node| {
            events
                .iter()
                .any(|event| event["node"] == node && event["event"] == "login")
        })
    });
    let error = produce(&mut admins[0], "_audit", b"{}")
        .unwrap_err()
        .to_string();
    assert!(error.contains("TOPIC_AUTHORIZATION_FAILED"), "{error}");
}

#[test]
fn a_large_change_is_logged_or_refused() {
    use streambus_proto::messages::delete_records_request::{
        DeleteRecordsPartition, DeleteRecordsTopic,
    };
    use streambus_proto::messages::write_txn_markers_request::{
        WritableTxnMarker, WritableTxnMarkerTopic,
    };
    use streambus_proto::messages::{DeleteRecordsRequest, WriteTxnMarkersRequest};
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, "audit.output=file");
    let mut wire = Wire::connect(broker.node);
    for (count, code) in [(5_000, 3), (20_000, 42)] {
        let partitions = vec![DeleteRecordsPartition::default(); count].into();
        let topics = vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions,
        }]
        .into();
        let request = DeleteRecordsRequest {
            topics,
            timeout_ms: 1_000,
        };
        let answered = wire.ask(&request, 2, |it| {
            it.topics
                .iter()
                .find_map(|one| one.partitions.iter().next())
                .unwrap()
                .error_code
        });
        assert_eq!(answered, code);
    }
    let topic = WritableTxnMarkerTopic {
        name: "t".into(),
        partition_indexes: vec![0; 5_000].into(),
    };
    let marker = WritableTxnMarker {
        topics: vec![topic].into(),
        ..Default::default()
    };
    wire.ask(
        &WriteTxnMarkersRequest {
            markers: vec![marker].into(),
        },
        1,
        |_| (),
    );
    eventually("both failures are logged", || {
        let log = fs::read_to_string(site.path("data-0/audit/audit.log")).unwrap_or_default();
        log.matches("UNKNOWN_TOPIC_OR_PARTITION").count() == 2
    });
}

#[test]
fn changes_of_the_members_name_their_node() {
    let site = Site::with_certificates(PROGRAM);
    let settings = format!("{SECURED} node.cores=1 audit.output=file");
    let nodes = site.cluster(&settings);
    let fourth = site.member(3, &settings);
    let run = |line: &str| {
        let at = nodes[0].core;
        let line = format!("cluster {line} --profile admin.profile -b {at}");
        eventually(&line, || site.run(&line).code == Some(0));
    };
    run("add-voter 3");
    run("remove-voter 3");
    fourth.stop();
    run("remove 3 --force");

    let changes = || {
        let files = (0..3).map(|node| site.data(node).join("audit/audit.log"));
        let text: String = files.flat_map(fs::read_to_string).collect();
        let changes = text
            .lines()
            .filter(|line| line.contains(r#""event":"change""#));
        changes.map(str::to_owned).collect::<Vec<_>>()
    };
    for action in ["add_voter", "remove_voter", "remove_node"] {
        let expected = format!("change User:admin {action} 3 success");
        eventually(&expected, || {
            changes().iter().any(|it| summary(it) == expected)
        });
    }
    assert!(changes().iter().any(|it| it.contains(r#""force":true"#)));
    assert!(!changes().concat().contains("NodeId"));
}
