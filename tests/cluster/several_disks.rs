//! A disk on a loop device fails, is drained, is healed, and is too small for a rebalance.

use std::net::SocketAddr;

use streambus_harness::site::{Site, together};

use crate::PROGRAM;
use crate::cli::{good, run};
use crate::process::eventually;
use crate::volume::{Volume, or_skip};

const SMALL: &str = "node.cores=1 storage.wal_file_bytes=4MiB storage.memtable_bytes=1MiB \
    storage.min_free_bytes=16MiB data.metadata_log_bytes=1MiB cluster.auto_rebalance=false";

fn says(broker: SocketAddr, line: &str, input: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let said = good(broker, &words, input.as_bytes());
    let all = said.out + &said.errors;
    all.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn await_listed(broker: SocketAddr, row: &str) {
    eventually(row, || {
        let list = run(broker, &["disk", "list"], b"").out;
        let words: Vec<&str> = list.split_whitespace().collect();
        words.join(" ").contains(row)
    });
}

fn records(broker: SocketAddr, topic: &str) -> usize {
    good(broker, &["topic", "consume", topic], b"")
        .out
        .lines()
        .count()
}

#[test]
fn a_node_outlives_its_disk_which_then_returns_or_is_healed() {
    let Some(volume) = or_skip("a failed disk", Volume::xfs(320 << 20)) else {
        return;
    };
    let site = Site::new(PROGRAM);
    let second = volume.path().join("data").display().to_string();
    let two = format!("{SMALL} data.dirs={},{second}", site.data(0).display());
    let [first, other, _third] =
        together(|node| site.member(node, if node == 0 { &two } else { SMALL }));
    let ask = |line: &str| says(other.core, line, "");
    let write = || {
        for partition in 0..6 {
            says(
                other.core,
                &format!("topic produce lines --partition={partition}"),
                "a\n",
            );
        }
    };
    let shows = |state: &str| await_listed(other.core, &format!("{second} {state}"));
    ask("topic create lines --partitions=6 --replication-factor=3");
    write();
    shows("online 3");
    volume.fail().unwrap();
    write();
    shows("failed 3");
    let verdict = || run(other.core, &["cluster", "health"], b"").out;
    eventually("the verdict names it", || verdict().contains("has failed"));
    first.stop();
    let first = site.member(0, &two);
    write();
    shows("failed 3");
    volume.mount_again(|| first.stop()).unwrap();
    let first = site.member(0, &two);
    ask("cluster health --watch --exit-when-healthy");

    let plan = ask(&format!("disk drain 0 {second} --dry-run"));
    assert!(
        plan.contains("3 partitions would move, which copies"),
        "{plan}"
    );
    ask(&format!("disk drain 0 {second}"));
    shows("online, cordoned 0");
    // Nothing writes to it now.
    volume.fail().unwrap();
    shows("failed, cordoned 0");
    volume.mount_again(|| first.stop()).unwrap();
    let first = site.member(0, &two);
    shows("online, cordoned 0");
    ask(&format!("disk uncordon 0 {second}"));
    ask(&format!("disk drain 0 {}", site.data(0).display()));
    ask(&format!("disk uncordon 0 {}", site.data(0).display()));
    shows("online 6");
    ask("cluster config set cluster.heal.after.ms=1000");
    volume.fail().unwrap();
    write();
    shows("failed 0");
    for partition in 0..6 {
        ask(&format!("partition move lines {partition} --to-nodes=0"));
    }
    eventually("only node 0 has replicas", || {
        ask("disk list").matches(" online 0 ").count() == 2
    });
    assert_eq!(records(first.core, "lines"), 24);
}

#[test]
fn a_drain_fails_if_its_copies_lose_their_source() {
    let site = Site::new(PROGRAM);
    let [own, second] = [site.data(0), site.path("second")].map(|it| it.display().to_string());
    let two = format!("{SMALL} data.dirs={own},{second}");
    let [first, source, third] =
        together(|node| site.member(node, if node == 0 { &two } else { SMALL }));
    let ask = |line: &str| says(third.core, line, "");
    eventually("the third node knows that the first one serves", || {
        run(third.core, &["disk", "drain", "0", &own], b"").code == Some(0)
    });
    ask(
        "topic create lines --partitions=1 --replication-factor=2 --set follower.replication.throttled.replicas=*",
    );
    ask("partition move lines 0 --to-nodes=1,0");
    ask("cluster health --watch --exit-when-healthy");
    ask(&format!("disk uncordon 0 {own}"));
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(50);
    says(third.core, "topic produce lines", &lines);
    ask("cluster config set follower.replication.throttled.rate=1000");
    first.stop();
    std::fs::rename(&second, site.path("unmounted")).unwrap();
    let first = site.member(0, &two);
    await_listed(third.core, &format!("{second} failed 1"));
    let broker = third.core;
    let drained = std::thread::scope(|scope| {
        let draining = scope.spawn(|| run(broker, &["disk", "drain", "0", &second], b""));
        await_listed(broker, &format!("{second} failed, cordoned 0"));
        source.kill();
        draining.join().unwrap()
    });
    assert!(
        drained.errors.contains("the last records of lines (0)"),
        "{drained:?}"
    );
    first.stop();
    std::fs::rename(site.path("unmounted"), &second).unwrap();
    let _first = site.member(0, &two);
    let named = format!("lines-0 in {second}");
    let verdict = ["cluster", "health"];
    eventually("health names it", || {
        run(broker, &verdict, b"").out.contains(&named)
    });
}

#[test]
fn a_rebalance_gives_a_small_disk_only_what_fits() {
    let Some(volume) = or_skip("a small disk", Volume::ext4(80 << 20)) else {
        return;
    };
    let site = Site::new(PROGRAM);
    let small = format!("{SMALL} data.dir={}", volume.path().join("data").display());
    let [first, _second, _third] =
        together(|node| site.member(node, if node == 2 { &small } else { SMALL }));
    let ask = |line: &str| says(first.core, line, "");
    ask("cluster maintenance 2");
    ask("topic create bulk --partitions=6 --replication-factor=1");
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(240);
    for partition in 0..6 {
        says(
            first.core,
            &format!("topic produce bulk --partition={partition}"),
            &lines,
        );
    }
    ask("cluster recommission 2");
    let refused = run(
        first.core,
        &["topic", "alter", "bulk", "--replication-factor=3"],
        b"",
    );
    assert!(
        refused.errors.contains("has room for"),
        "{}",
        refused.errors
    );
    let plan = ask("cluster rebalance");
    assert!(!plan.contains("0 -> 2 0 -> 2"), "{plan}");
    ask("cluster health");
    assert_eq!(records(first.core, "bulk"), 6 * 240);
}
