//! Damaged files, and commands that end early or run at the same time.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use super::*;

/// The finished files below a folder.
pub(super) fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let all = entries.flat_map(|path| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    });
    all.filter(|path| path.extension().is_none_or(|end| end != "unfinished"))
        .collect()
}

/// The chunk that has this value.
pub(super) fn chunk_with(site: &Site, value: &str) -> PathBuf {
    let has = |path: &PathBuf| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(value);
    files(&site.path("b/chunks")).into_iter().find(has).unwrap()
}

fn flip_first_byte(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[0] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_restore_stops_at_a_damaged_file_and_continues_once_it_is_mended() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    for (topic, value) in [("t", "first"), ("sound", "whole")] {
        old.good(&format!("topic create {topic} -p 1"));
        old.write(topic, value);
    }
    let earlier = old.back_up();
    old.write("t", "second");
    old.commit("g", "t", 2);
    let id = old.back_up()["id"].as_str().unwrap().to_owned();
    // No batch's own checksum covers its offset.
    let chunk = chunk_with(&site, "second");
    flip_first_byte(&chunk);
    let verified = old.run("backup verify --from b");
    assert_eq!(verified.code, Some(1));
    assert!(verified.out.contains("t-0, offsets 1 to 1"), "{verified:?}");
    old.good(&format!(
        "backup verify --from b --id {}",
        earlier["id"].as_str().unwrap()
    ));

    let mut new = Node::start(&site, 1);
    let errors = new.refused("backup restore --from b");
    assert!(errors.contains("topic t is incomplete"), "{errors}");
    new.write("sound", "more");
    assert_eq!(new.read("t"), "0:first");
    let mut producer = new.client.producer(ProducerConfig::default());
    let sent = producer.send(&first("t"), None, b"early");
    assert!(sent.and_then(|_| producer.flush()).is_err());
    drop(producer);
    let errors = new.refused("backup restore --from b --topic t --until 2099-01-01");
    assert!(errors.contains(&format!("--id {id}")), "{errors}");
    new.broker.kill();

    let mut new = Node::start(&site, 1);
    flip_first_byte(&chunk);
    new.good("backup restore --from b");
    new.write("t", "third");
    assert_eq!(new.read("t"), "0:first 1:second 2:third");
    assert_eq!(new.read("sound"), "0:whole 1:more");
    assert_eq!(new.committed("g"), ["t-0:2"]);
}

#[test]
fn no_backup_builds_on_a_missing_file_or_a_damaged_manifest() {
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create t -p 1");
    node.write("t", "first");
    assert!(
        node.refused("backup restore --from b")
            .contains("no finished backup")
    );
    assert!(
        node.refused("backup create --to b --topics x.*")
            .contains("no topic")
    );
    node.back_up();
    fs::remove_file(chunk_with(&site, "first")).unwrap();
    let errors = node.refused("backup restore --from b --topic t --as copy");
    assert!(errors.contains("nothing was restored"), "{errors}");
    let again = node.back_up();
    assert_eq!(again["new_bytes"], again["bytes"]);
    node.good("backup verify --from b");
    let id = again["id"].as_str().unwrap();
    flip_first_byte(&site.path(&format!("b/backups/{id}.manifest")));
    for line in [
        "backup list --from b",
        "backup restore --from b --topic t --as copy",
    ] {
        assert!(node.refused(line).contains(id), "{line}");
    }
    assert!(node.back_up()["warnings"].to_string().contains(id));
    node.good("backup restore --from b --topic t --as copy");
    assert_eq!(node.read("copy"), "0:first");
}

#[test]
fn killed_and_simultaneous_commands_harm_nothing() {
    // Each kill comes once the command has begun its work. Any point after that must be safe.
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    old.good("topic create t -p 1");
    old.write("t", "a");
    old.back_up();
    streambus_harness::topics::fill(old.broker.node, "large", 2, 18);
    let spawn = |mut command: Command| {
        command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    };
    let mut killed = spawn(old.command("backup create --to b --parallel 1"));
    eventually("a chunk is written", || {
        files(&site.path("b/chunks")).len() > 1
    });
    killed.kill().unwrap();
    killed.wait().unwrap();
    old.good("backup verify --from b");
    for mut running in [(); 2].map(|()| spawn(old.command("backup create --to b"))) {
        assert!(running.wait().unwrap().success());
    }
    old.good("backup verify --from b");

    let mut new = Node::start(&site, 1);
    let mut killed = spawn(new.command("backup restore --from b --parallel 1"));
    eventually("records arrive", || {
        let topics = new.client.list_topics().unwrap();
        topics.iter().any(|topic| &*topic.name == "large") && new.bounds("large")[1] > 0
    });
    killed.kill().unwrap();
    killed.wait().unwrap();
    new.good("backup restore --from b");
    // Chunks are named by their bytes, so equal names prove equal batches.
    let chunks = |node: &Node, place: &str| {
        node.good(&format!("backup create --to {place}"));
        let all = files(&site.path(place).join("chunks")).into_iter();
        all.map(|path| path.file_name().unwrap().to_owned())
            .collect::<std::collections::BTreeSet<_>>()
    };
    let expected = chunks(&old, "of-old");
    assert!(expected.len() > 4, "{expected:?}");
    assert_eq!(chunks(&new, "of-new"), expected);
}
