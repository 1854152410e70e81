//! A mirror of three nodes.

use streambus_harness::site::together;

use super::*;

#[test]
fn the_other_nodes_take_over_the_partitions_and_the_status_of_a_dead_one() {
    let (source, site) = (Side::new(), Site::new(PROGRAM));
    let mut nodes = together(|node| Some(site.member(node, "node.cores=1")));
    source.good("topic create t -p 6");
    let write = |word: &str| (0..6).for_each(|index| source.write(&format!("t -p {index}"), word));
    write("a");
    let first = nodes[0].as_ref().unwrap();
    eventually("all nodes run", || {
        run(first.core, &["cluster", "health"], b"").code == Some(0)
    });
    good(
        first.core,
        &[
            "mirror",
            "create",
            "dr",
            "--source",
            &format!("127.0.0.1:{}", source.port),
        ],
        b"",
    );
    let wanted = records(source.broker(), "t");
    eventually("all partitions are copied", || {
        records(first, "t") == wanted
    });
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
    let (other, wanted) = (
        nodes[(dead + 1) % 3].as_ref().unwrap(),
        records(source.broker(), "t"),
    );
    eventually("the others go on", || records(other, "t") == wanted);
    eventually("the promotion succeeds", || {
        run(other.core, &["mirror", "promote", "dr"], b"").code == Some(0)
    });
    good(other.core, &["topic", "produce", "t"], b"c");
}
