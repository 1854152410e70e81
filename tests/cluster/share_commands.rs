//! `topic consume --share-group` wastes no delivery.

use std::process::Stdio;
use std::time::Duration;

use streambus_harness::site::Site;

use crate::PROGRAM;
use crate::cli::good;
use crate::process::eventually;

#[test]
fn a_release_a_short_run_and_a_slow_reader_get_each_record_once() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "node.cores=2");
    let command = |line: &str| format!("{line} -b {}", broker.core);
    let run = |line: &str| site.good(&command(line)).out;
    run("topic create t -p 2");
    let lines = format!("{}\n", "x".repeat(1_000)).repeat(150);
    for partition in ["0", "1"] {
        good(
            broker.core,
            &["topic", "produce", "t", "-p", partition],
            lines.as_bytes(),
        );
    }
    run("group seek half --share --topic t -p 0 --to end");
    let half = run("group describe half");
    assert!(half.contains("no start for 150 records"), "{half}");
    run("group seek g --share --topic t --to start");
    let consume = "topic consume t --share-group g";
    assert_eq!(
        run(&format!("{consume} --ack release -n 999"))
            .lines()
            .count(),
        300
    );

    let mut seen = String::new();
    eventually("short runs reach both leaders", || {
        seen += run(&format!("{consume} -n 1 -f %p")).trim();
        assert!(seen.len() < 40, "{seen}");
        seen.contains('0') && seen.contains('1')
    });

    run("cluster config set group.share.min.record.lock.duration.ms=1000");
    run("group config set g share.record.lock.duration.ms=5000");
    let slow = site
        .command(&command(consume))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // The pipe is full for longer than a lock lasts.
    std::thread::sleep(Duration::from_secs(7));
    let printed = slow.wait_with_output().unwrap().stdout;
    assert_eq!(printed.len() / 1_001, 300 - seen.len());
}
