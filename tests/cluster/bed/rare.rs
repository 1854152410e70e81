//! Refusals, and paths that everyday use does not take. The folder `rare` has most checks as rows.

use streambus_client::partition::TopicPartition;
use streambus_client::share::ShareConfig;
use streambus_harness::bed::{Bed, TENANT};
use streambus_harness::process::eventually;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use streambus_proto::messages::{
    AddPartitionsToTxnRequest, HeartbeatRequest, InitProducerIdRequest, LeaveGroupRequest,
    SyncGroupRequest,
};

use super::player::play;
use super::row::source;
use crate::PROGRAM;

/// A bed of one node, so that each call sees the change before it.
fn small_bed() -> Bed {
    let bed = Bed::stopped(
        PROGRAM,
        "transactions.partition_verification_enable=false groups.initial_rebalance_delay_ms=0",
    );
    let seeds = format!(
        "cluster.seeds=localhost:{}",
        bed.site().addresses(0).peers.port()
    );
    bed.launch(0, bed.node_command(None, 0, &seeds));
    bed.await_health();
    bed.add_tenant(TENANT, "");
    bed.add_user("ann");
    bed
}

fn play_file(name: &str) {
    play(
        &small_bed(),
        &[source(&format!("tests/cluster/bed/rare/{name}.txt"))],
    );
}

#[test]
fn bad_input_is_refused_with_its_remedy() {
    play_file("input");
}

#[test]
#[ignore = "slow"]
fn a_restore_names_what_differs_and_replaces_nothing() {
    play_file("backups");
}

#[test]
#[ignore = "slow"]
fn a_link_refuses_steps_out_of_order() {
    play_file("mirrors");
}

#[test]
#[ignore = "slow"]
fn rare_types_keep_their_values() {
    play_file("schemas");
}

#[test]
#[ignore = "slow"]
fn rare_sql_is_answered_or_refused() {
    play_file("sql");
}

#[test]
fn commands_routes_and_sql_know_views() {
    play_file("views");
}

#[test]
fn a_share_group_changes_and_shows_only_the_topics_of_its_caller() {
    let bed = small_bed();
    let admin = bed.admin();
    let topics = ["open", "secret"];
    for topic in topics {
        admin.good(&format!("topic create {topic} -p 1"));
        admin.feed(&format!("topic produce {topic}"), "a\nb");
    }
    admin.good("acl create --user ann --operation all --topic open --group crew");
    admin.good("group seek crew --share --to=1 -t open -t secret");
    let mut client = admin.client();
    let mut ann = bed.user("ann").client();
    let earlier = client.export_share_progress("crew").unwrap();
    admin.good("group seek crew --to=2");
    let mut starts = || {
        let all = client.share_positions("crew").unwrap();
        topics.map(|topic| all.get(&TopicPartition::new(topic, 0))?.start)
    };
    let denied = Some(ErrorCode::TopicAuthorizationFailed);
    assert_eq!(
        ann.import_share_progress("crew", &earlier)
            .unwrap_err()
            .code(),
        denied
    );
    assert_eq!(starts(), [Some(Offset(1)), Some(Offset(2))]);
    assert_eq!(
        ann.delete_share_offsets("crew", &topics)
            .unwrap_err()
            .code(),
        denied
    );
    assert_eq!(starts(), [None, Some(Offset(2))]);
    assert!(ann.export_share_progress("crew").unwrap().is_empty());

    let mut member = client.share_consumer("crew", &["secret"], ShareConfig::default());
    eventually("the member has its partition", || {
        member.heartbeat().unwrap();
        !member.partitions().is_empty()
    });
    let hidden = bed.user("ann").run("group describe crew");
    assert!(
        hidden.errors.contains("TOPIC_AUTHORIZATION_FAILED") && hidden.out.is_empty(),
        "{hidden:?}"
    );
    let shown = admin.http().get("/groups/crew");
    assert_eq!(
        shown["members"][0]["assignment"][0]["topic"], "secret",
        "{shown}"
    );
    classic_members_are_unknown(&bed, "crew");
}

fn classic_members_are_unknown(bed: &Bed, group: &str) {
    let mut wire = bed.admin().wire();
    let sync = SyncGroupRequest {
        group_id: group.into(),
        member_id: "m".into(),
        ..SyncGroupRequest::default()
    };
    let heartbeat = HeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        ..HeartbeatRequest::default()
    };
    let leave = LeaveGroupRequest {
        group_id: group.into(),
        member_id: "m".into(),
        ..LeaveGroupRequest::default()
    };
    let codes = [
        wire.ask(&sync, 2, |it| it.error_code),
        wire.ask(&heartbeat, 2, |it| it.error_code),
        wire.ask(&leave, 2, |it| it.error_code),
    ];
    assert_eq!(codes, [ErrorCode::UnknownMemberId.code(); 3]);
}

#[test]
fn a_transaction_takes_all_partitions_of_a_request_or_none() {
    use ErrorCode::{
        None as Fine, OperationNotAttempted, TransactionAbortable, UnknownTopicOrPartition,
    };

    let bed = small_bed();
    bed.admin().good("topic create t -p 2");
    // This makes the coordinator's topic.
    bed.admin().run("transaction describe payer");
    let init = InitProducerIdRequest {
        transactional_id: Some("payer".into()),
        transaction_timeout_ms: 600_000,
        ..InitProducerIdRequest::default()
    };
    let mut wire = bed.admin().wire();
    let mut producer = (-1, -1);
    eventually("the coordinator serves", || {
        wire.ask(&init, 2, |it| {
            producer = (it.producer_id, it.producer_epoch);
            it.error_code == 0
        })
    });
    for (verify_only, partitions, expected) in [
        (
            false,
            vec![0, 2],
            vec![OperationNotAttempted, UnknownTopicOrPartition],
        ),
        (false, vec![1], vec![Fine]),
        (true, vec![0, 1], vec![TransactionAbortable, Fine]),
        (true, vec![0], vec![TransactionAbortable]),
    ] {
        let topic = AddPartitionsToTxnTopic {
            name: "t".into(),
            partitions: partitions.into(),
        };
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: "payer".into(),
            producer_id: producer.0,
            producer_epoch: producer.1,
            verify_only,
            topics: vec![topic].into(),
        };
        let request = AddPartitionsToTxnRequest {
            transactions: vec![transaction].into(),
            ..AddPartitionsToTxnRequest::default()
        };
        let codes: Vec<_> = wire.ask(&request, 5, |answer| {
            let result = answer.results_by_transaction.iter().next().unwrap();
            let topic = result.topic_results.iter().next().unwrap();
            let results = topic.results_by_partition.iter();
            results
                .map(|it| ErrorCode::from_i16(it.partition_error_code))
                .collect()
        });
        assert_eq!(codes, expected);
    }
}
