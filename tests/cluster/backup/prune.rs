//! What a prune keeps, and how it takes turns with backups.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::SystemTime;

use super::damage::{chunk_with, files};
use super::*;

#[test]
fn a_prune_keeps_the_newest_whole_backup_and_what_a_running_one_may_need() {
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    let ids = ["first", "second", "third"].map(|value| {
        node.good("topic create t -p 1");
        node.write("t", value);
        let id = node.back_up()["id"].clone();
        node.good("topic delete t --yes");
        id
    });
    let prune = |flags: &str| node.json(&format!("backup prune --from b {flags}"));
    assert!(
        node.refused("backup prune --from b")
            .contains("--keep-last")
    );
    assert_eq!(prune("--keep-within 30d")["removed"], json!([]));
    assert_eq!(prune("--keep-last 2 --dry-run")["removed"], json!([ids[0]]));
    assert_eq!(
        prune("--keep-within 0s --grace 0s --dry-run")["kept"],
        json!([ids[2]])
    );

    fs::remove_file(chunk_with(&site, "third")).unwrap();
    fs::write(site.path("b/chunks/notes.txt"), "not ours").unwrap();
    assert_eq!(prune("--keep-last 1")["kept"], json!([ids[2], ids[1]]));
    let lease = File::create(site.path("b/leases/other.backup")).unwrap();
    assert_eq!(
        prune("--keep-last 1 --grace 0s")["running"],
        json!(["leases/other.backup"])
    );
    assert_eq!(files(&site.path("b/chunks")).len(), 3);
    lease
        .set_modified(SystemTime::now() - Duration::from_mins(16))
        .unwrap();
    prune("--keep-last 1 --grace 0s");
    assert_eq!(
        ["b/chunks", "b/leases"].map(|one| files(&site.path(one)).len()),
        [2, 0]
    );
    node.good(&format!(
        "backup verify --from b --id {}",
        ids[1].as_str().unwrap()
    ));

    File::create(site.path("b/leases/other.prune")).unwrap();
    let mut waiting = node
        .command("backup create --to b")
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(waiting.stderr.take().unwrap()).lines();
    assert!(
        lines
            .next()
            .unwrap()
            .unwrap()
            .contains("waiting for the prune")
    );
    assert_eq!(
        prune("--keep-last 1")["running"].as_array().unwrap().len(),
        1
    );
    fs::remove_file(site.path("b/leases/other.prune")).unwrap();
    assert!(waiting.wait().unwrap().success());
}
