//! A cluster that is not finalized takes topics from one that knows later settings.

use streambus_client::partition::TopicPartition;
use streambus_client::produce::Acks;
use streambus_harness::process::signal;
use streambus_harness::site::Site;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use super::*;

#[test]
fn a_later_setting_costs_a_cluster_of_the_third_release_no_restored_or_mirrored_topic() {
    let Some(released) = std::env::var_os("STREAMBUS_THIRD_RELEASED_BINARY") else {
        return skip("STREAMBUS_THIRD_RELEASED_BINARY is not set");
    };
    let released = std::fs::canonicalize(released).unwrap();
    let site = Site::new(PROGRAM);
    let address = site.addresses(0).peers;
    let member = format!("cluster.address={address} cluster.seeds={address}");
    let founder = site.node_command(Some(&released), 0, &member);
    site.launch(0, founder).stop();
    let nodes = [site.start(0, &member), site.start(1, "")];
    let target = nodes[0].core;
    let source = nodes[1].core;
    let backups = site.path("backups").display().to_string();

    let create = "topic create t --set max.decompressed.message.bytes=5000000";
    let refused = site.run(&format!("{create} -b {target}"));
    assert!(refused.errors.contains("cluster version 4"), "{refused:?}");
    site.good(&format!("{create} -b {source}"));
    assert_eq!(
        run(source, &["topic", "produce", "t"], b"a\n").code,
        Some(0)
    );
    site.good(&format!("backup create --to {backups} -b {source}"));

    site.good(&format!("mirror create dr --source {source} -b {target}"));
    let read = |topic| run(target, &["topic", "consume", topic], b"").out;
    eventually("the mirror has the record", || read("t") == "a\n");
    let restore = format!("backup restore --from {backups} --topic t --as copy -b {target}");
    let restored = site.good(&restore);
    assert!(restored.errors.contains("max.decompressed"), "{restored:?}");
    assert_eq!(read("copy"), "a\n");
}

#[test]
fn values_that_the_fourth_release_has_stored_are_named_and_count_after_finalize() {
    let Some(released) = std::env::var_os("STREAMBUS_FOURTH_RELEASED_BINARY") else {
        return skip("STREAMBUS_FOURTH_RELEASED_BINARY is not set");
    };
    let released = std::fs::canonicalize(released).unwrap();
    let site = Site::new(PROGRAM);
    let address = site.addresses(0).peers;
    let member =
        format!("cluster.address={address} cluster.seeds={address} listeners.node.tenant=a");
    let old = site.launch(0, site.node_command(Some(&released), 0, &member));
    let operator = old.core;
    let tenant = old.node;
    let command = |line: &str| site.run(&format!("{line} -b {operator}"));
    for line in [
        "topic create t -p 1 --set max.decompressed.message.bytes=100 --set segment.ms=5",
        "group config set g streams.num.standby.replicas=1 streams.assignor.name=sticky",
        "cluster config set log.remote.copy.lag.ms=5",
        "tenant create a",
    ] {
        assert_eq!(command(line).code, Some(0), "{line}");
    }
    site.good(&format!(
        "group config set own streams.num.standby.replicas=2 -b {tenant}"
    ));
    old.stop();
    let _new = site.start(0, &format!("{member} clients.metrics=true"));
    let is_taken = || {
        let mut batch = BatchBuilder::new(Codec::Zstd);
        batch.push(&NewRecord {
            value: Some(&[0; 200]),
            ..NewRecord::default()
        });
        let partition = TopicPartition::new("t", 0);
        crate::cli::client(operator)
            .produce_batch(&partition, &batch.build(), Acks::All)
            .is_ok()
    };
    assert!(is_taken());
    assert!(
        command("client subscribe all")
            .errors
            .contains("cluster version 5")
    );
    let notes = command("cluster upgrade status").errors;
    let expected = [
        "log.remote.copy.lag.ms=5 of the cluster",
        "max.decompressed.message.bytes=100 of topic t",
        "streams.num.standby.replicas=1 of group \"g\"",
        "streams.num.standby.replicas=2 of group \"own\" of tenant a",
    ];
    let expected =
        expected.map(|it| format!("note: {it} begins to count with cluster version 5\n"));
    assert_eq!(notes, expected.concat());

    // A node that has just frozen still counts as running, and hides none of these.
    let own = site.addresses(1).peers;
    let joiner = format!("node.id=1 cluster.address={own} cluster.seeds={address}");
    let joiner = site.start(1, &joiner);
    signal(joiner.id(), "STOP");
    let notes = command("cluster upgrade status").errors;
    assert!(expected.iter().all(|it| notes.contains(it)), "{notes}");
    assert!(notes.contains("node 1 does not answer"), "{notes}");
    signal(joiner.id(), "CONT");
    eventually("it answers again", || {
        command("cluster upgrade status").errors == expected.concat()
    });
    assert_eq!(command("cluster upgrade finalize").code, Some(0));
    assert!(!is_taken());
    assert_eq!(command("cluster upgrade status").errors, "");
}
