//! The registry on three nodes that are killed in turn.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use streambus_harness::site::together;

use super::*;

/// What the writers share.
struct Workload {
    admins: Mutex<[SocketAddr; 3]>,
    is_over: AtomicBool,
    /// The name of a schema, and the answer to its registration.
    acknowledged: Mutex<Vec<(String, Value)>>,
    /// By node.
    counts: [AtomicUsize; 3],
}

/// Ends the workload, also if the test fails.
struct Ending<'a>(&'a Workload);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Workload {
    /// `None` if the node is dead, or the topic has no leader.
    fn attempt(&self, node: usize, line: &str, body: &Value) -> Option<(u16, Value)> {
        let admin = self.admins.lock().unwrap()[node % 3];
        let answer = exchange(admin, &line.replacen(" /", " /registry/", 1), "", body);
        let answer = answer.filter(|(status, _)| *status < 500);
        if answer.is_none() {
            thread::sleep(Duration::from_millis(20));
        }
        answer
    }

    /// Registers at one node, and reads at once at the two others.
    fn write(&self, writer: usize) {
        let _ending = Ending(self);
        for round in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            let name = format!("w{writer}r{round}");
            let subject = format!("s{}", round / 4);
            let line = format!("POST /subjects/{subject}/versions");
            let Some((status, answer)) = self.attempt(writer, &line, &schema(&name)) else {
                continue;
            };
            assert_eq!(status, 200, "{answer}");
            let by_id = format!("GET /schemas/ids/{}", answer["id"]);
            let by_version = format!("GET /subjects/{subject}/versions/{}", answer["version"]);
            for (node, line) in [(writer + 1, by_id), (writer + 2, by_version)] {
                if let Some((_, found)) = self.attempt(node, &line, &Value::Null) {
                    assert_eq!(found["schema"], schema(&name)["schema"], "{line}: {found}");
                }
            }
            self.acknowledged.lock().unwrap().push((name, answer));
            self.counts[writer % 3].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until each of these nodes has acknowledged some more.
    fn await_progress(&self, nodes: impl Iterator<Item = usize>) {
        let deadline = Instant::now() + Duration::from_mins(2);
        let count = |node: usize| self.counts[node].load(Ordering::Relaxed);
        for (node, before) in nodes.map(|node| (node, count(node))).collect::<Vec<_>>() {
            while count(node) < before + 10 {
                assert!(!self.is_over.load(Ordering::Relaxed), "a writer has failed");
                assert!(
                    Instant::now() < deadline,
                    "node {node} acknowledges nothing"
                );
                thread::sleep(Duration::from_millis(5));
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn writers_on_three_nodes_that_are_killed_in_turn_lose_nothing_and_share_no_id() {
    let site = Site::new(PROGRAM);
    let member = |node| site.member(node, "node.cores=1");
    let mut nodes = together(member).map(Some);
    let admins = nodes.each_ref().map(|node| node.as_ref().unwrap().admin);
    let workload = &Workload {
        admins: Mutex::new(admins),
        is_over: AtomicBool::new(false),
        acknowledged: Mutex::default(),
        counts: Default::default(),
    };
    thread::scope(|scope| {
        let _ending = Ending(workload);
        for writer in 0..6 {
            scope.spawn(move || workload.write(writer));
        }
        for (dead, place) in nodes.iter_mut().enumerate() {
            workload.await_progress(0..3);
            // With fewer replicas in sync, the next kill would stop all changes.
            let core = place.as_ref().unwrap().core;
            good(
                core,
                &["cluster", "health", "--watch", "--exit-when-healthy"],
                b"",
            );
            place.take().unwrap().kill();
            workload.await_progress((0..3).filter(|node| *node != dead));
            let again = member(dead);
            workload.admins.lock().unwrap()[dead] = again.admin;
            *place = Some(again);
        }
        workload.await_progress(0..3);
    });

    // Each record of the log has an id and a version of its own, also those without an answer.
    let stored = records(nodes[0].as_ref().unwrap());
    let stored = stored
        .iter()
        .map(|record| record["value"].as_str().unwrap().parse::<Value>().unwrap());
    let mut counts = BTreeMap::new();
    for (id, value) in (1..).zip(stored) {
        let count = counts.entry(value["subject"].to_string()).or_insert(0);
        *count += 1;
        assert_eq!(
            (&value["id"], &value["version"]),
            (&json!(id), &json!(count))
        );
    }
    let admins = *workload.admins.lock().unwrap();
    for (turn, (name, answer)) in workload.acknowledged.lock().unwrap().iter().enumerate() {
        let path = format!(
            "/subjects/{}/versions/{}",
            answer["subject"].as_str().unwrap(),
            answer["version"]
        );
        let found = get(admins[turn % 3], &path);
        assert_eq!(
            (&found["id"], &found["schema"]),
            (&answer["id"], &schema(name)["schema"])
        );
    }

    a_hard_delete_reaches_all(admins);
}

fn a_hard_delete_reaches_all(admins: [SocketAddr; 3]) {
    // A node whose leader is slow answers from its own copy, so this may take a while.
    let id = register(admins[0], "gone", "x");
    let status = |admin| ask(admin, &format!("GET /schemas/ids/{id}"), &Value::Null).0;
    assert_eq!(admins.map(status), [200; 3]);
    for line in [
        "DELETE /subjects/gone",
        "DELETE /subjects/gone?permanent=true",
    ] {
        // The first of two attempts may have done it.
        assert!([200, 404].contains(&ask(admins[1], line, &Value::Null).0));
    }
    eventually("all nodes forget the id", || admins.map(status) == [404; 3]);
}
