//! Backups of other clusters, and of topics that a client could not make here.

use super::damage::chunk_with;
use super::*;

#[test]
fn the_backup_of_a_cluster_that_started_empty_hides_no_other() {
    let site = Site::new(PROGRAM);
    let [real, empty] = [(0, "a"), (1, "x y")].map(|(number, values)| {
        let mut node = Node::start(&site, number);
        node.good("topic create t -p 1");
        node.write("t", values);
        [node.back_up(), node.back_up()]
    });
    let [real_id, empty_id] = [&real, &empty].map(|all| all[0]["cluster_id"].as_str().unwrap());
    let mut new = Node::start(&site, 2);
    for flags in ["", " --dry-run", " --topic t"] {
        let said = new.refused(&format!("backup restore --from b{flags}"));
        assert!(said.contains(&format!("--cluster {real_id}")), "{said}");
    }
    for verb in ["restore", "prune --keep-last 1"] {
        assert!(
            new.refused(&format!("backup {verb} --from b --cluster typo"))
                .contains("of cluster \"typo\"")
        );
    }
    let pruned = new.json(&format!(
        "backup prune --from b --keep-last 1 --cluster {empty_id}"
    ));
    assert_eq!(pruned["removed"], json!([empty[0]["id"]]));
    new.good(&format!("backup restore --from b --cluster {real_id}"));
    assert_eq!(new.read("t"), "0:a");

    // A cluster that continues the other one needs no flag.
    let last = empty[1]["id"].as_str().unwrap();
    std::fs::remove_file(site.path(&format!("b/backups/{last}.manifest"))).unwrap();
    new.write("t", "b");
    new.back_up();
    new.good("backup restore --from b --topic t --as copy");
    assert_eq!(new.read("copy"), "0:a 1:b");
}

#[test]
fn each_command_names_a_topic_that_was_created_anew() {
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create t -p 1");
    node.write("t", "a");
    let id = node.back_up()["id"].as_str().unwrap().to_owned();
    node.good("topic delete t --yes");
    node.good("topic create t -p 1");
    let created = node.good("backup create --to b");
    node.back_up();
    for ran in [
        created,
        node.good("backup restore --from b --topic t --as copy --dry-run"),
        node.good("backup prune --from b --keep-last 1 --dry-run"),
    ] {
        assert!(
            ran.errors.contains("created anew") && ran.errors.contains(&id),
            "{ran:?}"
        );
    }
}

#[test]
fn a_trimmed_compacted_topic_is_restored_and_a_refused_one_blocks_no_other() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    for (topic, values) in [("a.b", "x"), ("lost", "unique"), ("trimmed", "a b c")] {
        old.good(&format!("topic create {topic} -p 1"));
        old.write(topic, values);
    }
    old.client
        .delete_records(&first("trimmed"), Offset(2))
        .unwrap();
    old.good("topic alter trimmed --set cleanup.policy=compact");
    old.back_up();
    let chunk = chunk_with(&site, "unique");
    let aside = site.path("aside");
    std::fs::rename(&chunk, &aside).unwrap();

    let mut new = Node::start(&site, 1);
    assert!(
        new.refused("backup restore --from b --set typo=1")
            .contains("typo")
    );
    assert!(new.client.list_topics().unwrap().is_empty());
    // Metrics could not tell this name from the other.
    new.good("topic create a_b");
    for flag in [" --dry-run", ""] {
        let said = new.refused(&format!("backup restore --from b{flag}"));
        for topic in ["a.b", "lost"] {
            assert!(
                said.contains(&format!("topic {topic} is not restored")),
                "{said}"
            );
        }
    }
    new.write("trimmed", "d");
    assert_eq!(new.read("trimmed"), "2:c 3:d");
    new.good("topic delete a_b --yes");
    std::fs::rename(aside, chunk).unwrap();
    new.good("backup restore --from b");
    assert_eq!(
        ["a.b", "lost"].map(|topic| new.read(topic)),
        ["0:x", "0:unique"]
    );
}
