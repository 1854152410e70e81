//! A mirror of three nodes.

use streambus_harness::site::together;

use super::*;

#[test]
fn the_other_nodes_take_over_the_partitions_and_the_status_of_a_dead_one() {
    let source = Side::new();
    let site = Site::new(PROGRAM);
    let mut nodes = together(|node| Some(site.member(node, "node.cores=1")));
    source.good("topic create t -p 6");
    let write = |word: &str| (0..6).for_each(|index| source.write(&format!("t -p {index}"), word));
    write("a");
    source.good("topic create expiring -p 1");
    source.write_bulk("expiring", 300);
    let first = nodes[0].as_ref().unwrap();
    eventually("all nodes run", || {
        run(first.core, &["cluster", "health"], b"").code == Some(0)
    });
    let from = format!("--source=127.0.0.1:{}", source.port);
    good(
        first.core,
        &["mirror", "create", "dr", &from, "--bandwidth=200kB"],
        b"",
    );
    let wanted = records(source.broker(), "t");
    eventually("all partitions are copied", || {
        records(first, "t") == wanted
    });
    overtake_the_first_copy(&source, first);
    let mut follower = None;
    eventually("each partition has three replicas in sync", || {
        let topics = client(first.core)
            .metadata(Some(&["_mirrors", "t"]))
            .unwrap()
            .topics;
        let status = topics.iter().find(|topic| &*topic.name == "_mirrors");
        follower = status.and_then(|topic| topic.partitions[&0].leader);
        follower.is_some()
            && topics
                .iter()
                .flat_map(|it| it.partitions.values())
                .all(|it| it.in_sync.len() == 3)
    });
    let dead = usize::try_from(follower.unwrap().0 / 1_000).unwrap();
    nodes[dead].take().unwrap().kill();
    write("b");
    let other = nodes[(dead + 1) % 3].as_ref().unwrap();
    let wanted = records(source.broker(), "t");
    eventually("the others go on", || records(other, "t") == wanted);
    eventually("the promotion succeeds", || {
        run(other.core, &["mirror", "promote", "dr"], b"").code == Some(0)
    });
    good(other.core, &["topic", "produce", "t"], b"c");
    assert_eq!(
        records(other, "expiring"),
        records(source.broker(), "expiring")
    );
}

/// The replicas must follow a log that begins again, within a batch.
fn overtake_the_first_copy(source: &Side, mirror: &Broker) {
    eventually("the copy has begun", || {
        records(mirror, "expiring").is_some_and(|all| !all.is_empty())
    });
    source.write("expiring", "expired kept");
    source.delete_before("expiring", 301);
    let wanted = records(source.broker(), "expiring");
    eventually("it begins again", || records(mirror, "expiring") == wanted);
}

#[test]
fn a_failover_that_cannot_read_its_cut_switches_nothing_unless_it_may_tear() {
    let source = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a");
    let site = Site::new(PROGRAM);
    let mut nodes = site.cluster("node.cores=1");
    let line = |broker: &Broker, words: &str| format!("{words} -b {}", broker.core);
    eventually("all nodes run", || {
        site.run(&line(&nodes[0], "cluster health")).code == Some(0)
    });
    let create_status = "topic create _mirrors -p 1 -r 1 -c cleanup.policy=compact";
    site.good(&line(&nodes[0], create_status));
    let create_link = format!("mirror create dr --source=127.0.0.1:{}", source.port);
    site.good(&line(&nodes[0], &create_link));
    let wanted = records(source.broker(), "t");
    eventually("the topic is copied", || records(&nodes[0], "t") == wanted);
    let view = client(nodes[0].core).metadata(Some(&["_mirrors"])).unwrap();
    let leader = view.topics[0].partitions[&0].leader.unwrap();
    nodes
        .remove(usize::try_from(leader.0 / 1_000).unwrap())
        .stop();

    let refused = site.run(&line(&nodes[0], "mirror failover dr"));
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.errors.contains("--allow-torn"), "{refused:?}");
    let produce = || run(nodes[0].core, &["topic", "produce", "t"], b"b\n").code;
    assert_eq!(produce(), Some(1), "the topic is still a mirror");
    site.good(&line(&nodes[0], "mirror failover dr --allow-torn"));
    assert_eq!(produce(), Some(0));
}
