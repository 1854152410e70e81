//! A failover and a failback that are killed, and what a cut means for groups and schemas.

use std::process::{Child, Stdio};

use super::switches::committed;
use super::*;
use crate::cli::command;

fn spawn(side: &Side, line: &str) -> Child {
    let words: Vec<&str> = line.split(' ').collect();
    command(side.broker().core, &words)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

fn kill(mut child: Child) {
    child.kill().unwrap();
    child.wait().unwrap();
}

fn failback(old: &Side, new: &Side) -> String {
    let port = new.port;
    let folder = old.path("tail");
    format!(
        "mirror failback back --source 127.0.0.1:{port} --save-to {}",
        folder.display()
    )
}

/// Two clusters that both have `a b` in topic `t`.
fn linked() -> (Side, Side) {
    let old = Side::new();
    let new = Side::new();
    old.good("topic create t -p 1");
    old.write("t", "a b");
    new.link("dr", &old, "");
    new.await_records("t", &old);
    (old, new)
}

#[test]
fn a_failover_and_a_failback_outlast_their_commands_and_their_nodes() {
    let (mut old, mut new) = linked();
    let running = spawn(&new, "mirror failover dr");
    eventually("the failover has begun", || {
        new.json("mirror describe dr")["state"] == "failed_over"
    });
    kill(running);
    new.kill();
    new.start();
    assert_eq!(new.json("mirror failover dr")["partitions"][0]["offset"], 2);
    new.write("t", "c");

    // The open transaction holds the failback between its steps.
    let mut client = old.client();
    let config = ProducerConfig::default();
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(10), config)
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"late")
        .unwrap();
    producer.flush().unwrap();
    let back = failback(&old, &new);
    let running = spawn(&old, &format!("{back} --timeout 10m"));
    eventually("the topic is read-only", || {
        old.good("mirror unfreeze t --dry-run")
            .errors
            .contains("would unfreeze")
    });
    kill(running);
    producer.commit().unwrap();
    old.kill();
    old.start();
    assert!(!old.is_writable("t"));
    let report = old.json(&back);
    let saved = std::fs::read_to_string(report["partitions"][0]["file"].as_str().unwrap());
    assert_eq!(
        serde_json::from_str::<Value>(&saved.unwrap()).unwrap()["value"],
        "late"
    );
    old.kill();
    old.start();
    assert!(
        old.good(&back)
            .errors
            .contains("an earlier run has cut 1 topic")
    );
    old.await_records("t", &new);
    assert_eq!(committed(&old, "t"), "a b c");
}

#[test]
fn a_failback_moves_groups_back_to_the_cut_and_names_topics_that_it_leaves() {
    let (old, new) = linked();
    new.good("mirror failover dr");
    new.write("t", "c d e");
    old.write("t", "x y");
    old.good("topic create later -p 1");
    old.commit("ahead", "t", 4);
    old.commit("behind", "t", 1);
    let member = spawn(&old, "topic consume t --group busy --follow");
    eventually("the member has read all", || {
        old.committed("busy", "t") == Some(4)
    });

    let back = failback(&old, &new);
    let notes = old.good(&format!("{back} --dry-run")).errors;
    assert!(notes.contains("group \"ahead\" has read beyond"), "{notes}");
    assert!(notes.contains("topic later stays as it is"), "{notes}");
    assert!(
        !notes.contains("behind") && !notes.contains("topic t "),
        "{notes}"
    );
    assert_eq!(old.committed("ahead", "t"), Some(4));

    let refused = old.run(&format!("{back} --timeout 0"), "");
    // After an interrupt the member leaves its group at once.
    crate::process::signal(member.id(), "INT");
    member.wait_with_output().unwrap();
    assert!(
        refused.code == Some(1) && refused.errors.contains("it has members here"),
        "{refused:?}"
    );
    assert_eq!(committed(&old, "t"), "a b x y");

    old.good(&back);
    old.await_records("t", &new);
    let offsets = ["ahead", "behind", "busy"].map(|group| old.committed(group, "t"));
    assert_eq!(offsets, [Some(2), Some(1), Some(2)]);
}

#[test]
fn after_a_failback_an_id_names_the_schema_of_the_cluster_that_took_over() {
    let register = |side: &Side, name: &str| {
        let ran = side.run(
            &format!(
                "schema create {name} --registry http://{}/registry",
                side.broker().admin
            ),
            &format!("\"{name}\""),
        );
        assert_eq!(ran.code, Some(0), "{ran:?}");
    };
    let (old, new) = linked();
    register(&old, "int");
    new.await_records("_schemas", &old);
    new.good("mirror failover dr");
    register(&old, "long");
    register(&new, "string");
    old.good(&failback(&old, &new));
    old.await_records("_schemas", &new);
    let get = |side: &Side, path: &str| {
        exchange(
            side.broker().admin,
            &format!("GET /registry/{path}"),
            "",
            &Value::Null,
        )
    };
    let id = get(&new, "subjects/string/versions/1").unwrap().1["id"].take();
    eventually("the registry answers", || {
        get(&old, &format!("schemas/ids/{id}"))
            .is_some_and(|(_, body)| body["schema"] == "\"string\"")
    });
    assert_eq!(get(&old, "schemas/ids/2").unwrap().0, 404);
}
