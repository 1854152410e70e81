//! A node that uses its whole machine: named CPUs, several disks, and topics that cache.

use std::fs;

use streambus_harness::site::Site;
use streambus_harness::skips::skip;
use streambus_proto::ids::BrokerId;
use streambus_shards::online_cpus;

use crate::PROGRAM;
use crate::cli::client;
use crate::cores::{fill, holds_all};
use crate::process::{eventually, reported};

#[test]
fn cores_raft_and_services_keep_to_their_cpus() {
    let site = Site::new(PROGRAM);
    for (settings, expected) in [
        ("node.cores=0 node.cpus=1023", "names CPU 1023"),
        ("node.cpus=3-1", "such as 2-7,10"),
        (
            "node.cpus=[0,1] node.control_cpu=1",
            "contradicts node.control_cpu",
        ),
        ("node.cpus=0 node.cores=2", "contradicts node.cores"),
    ] {
        let (_, said) = reported(&mut site.node_command(None, 0, settings));
        assert!(said.contains(expected), "{said}");
    }
    let [data, control, ..] = online_cpus()[..] else {
        return skip("pinning needs two CPUs");
    };
    let own = site.addresses(0).peers;
    let cluster = format!("cluster.address={own} cluster.seeds={own} node.cores=1");
    let broker = site.start(
        0,
        &format!("{cluster} node.cpus={data} node.control_cpu={control}"),
    );
    let mut names = Vec::new();
    let mut core_thread = String::new();
    for thread in fs::read_dir(format!("/proc/{}/task", broker.id())).unwrap() {
        let Ok(status) = fs::read_to_string(thread.unwrap().path().join("status")) else {
            continue;
        };
        let field = |name| {
            status
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
                .trim()
        };
        let cpus = streambus::config::parse_cpus(field("Cpus_allowed_list:")).unwrap();
        if field("Name:") == "core-0" {
            field("Pid:").clone_into(&mut core_thread);
        }
        names.push((field("Name:").to_owned(), cpus));
    }
    assert!(
        names.contains(&("core-0".to_owned(), vec![data])),
        "{names:?}"
    );
    assert!(
        names.contains(&("control".to_owned(), vec![control])),
        "{names:?}"
    );
    // Threads that do the I/O of an executor may be beside it.
    let does_io = |name: &str| {
        ["core", "control", "iou", "file"]
            .iter()
            .any(|one| name.starts_with(one))
    };
    assert!(
        names
            .iter()
            .all(|(name, cpus)| does_io(name) || !cpus.contains(&data)),
        "{names:?}"
    );
    // The kernel names a worker of `io_uring` after the thread that it works for.
    let worker = format!("iou-wrk-{core_thread}");
    let mut workers = names.iter().filter(|(name, _)| *name == worker);
    assert!(
        workers.all(|(_, cpus)| cpus.contains(&data) && !cpus.contains(&control)),
        "{names:?}"
    );
    broker.stop();
    assert!(!site.logs().contains("do not spin"));
    site.start(0, &cluster).stop();
    let has_quota = streambus_shards::resources().quota_millicpus.is_some();
    assert!(has_quota || site.logs().contains("do not spin"));
}

#[test]
fn disks_are_added_missed_and_replaced() {
    let site = Site::new(PROGRAM);
    let command = |dirs: &str| {
        let mut command = site.node_command(None, 0, &format!("node.cores=1 data.dirs={dirs}"));
        command
            .env_remove("STREAMBUS_DATA__DIR")
            .current_dir(site.path(""));
        command
    };
    let refuses = |dirs: &str, expected: &str| {
        let (_, said) = reported(&mut command(dirs));
        assert!(said.contains(expected), "{said}");
    };
    let rename = |from, to| fs::rename(site.path(from), site.path(to)).unwrap();
    let held = |dirs: &str, topic: &str, is_new: bool| -> Vec<usize> {
        let broker = site.launch(0, command(dirs));
        let mut client = client(broker.core);
        if is_new {
            fill(&mut client, topic);
        }
        holds_all(&mut client, topic);
        let found = client
            .describe_log_dirs(BrokerId(0), topic, &[0, 1, 2, 3])
            .unwrap();
        assert!(found.iter().map(|dir| &*dir.path).eq(dirs.split(',')));
        broker.stop();
        found.iter().map(|dir| dir.replicas.len()).collect()
    };
    assert_eq!(held("a", "old", true), [4]);
    assert_eq!(held("a,b", "new", true), [2, 2]);
    let owner = fs::read_to_string(site.path("b/OWNER")).unwrap();
    assert!(owner.starts_with("node 0 of cluster "), "{owner}");
    std::os::unix::fs::symlink("b", site.path("link")).unwrap();
    for twice in ["a,a/", "a,b,./b", "a,b,link", "a,b,new,./new"] {
        refuses(twice, "different directories");
    }
    refuses("b,a", "first in data.dirs");
    refuses("a", "lanes [1] are in none");
    refuses("unmounted,b", "mount that disk");
    rename("b", "c");
    let without = site.launch(0, command("a,b"));
    let listed = || site.good(&format!("disk list --format=json -b {}", without.core));
    crate::process::eventually("the disk has failed", || {
        format!("{:?}", listed()).contains("failed")
    });
    without.stop();
    assert!(!site.path("b").exists());
    // Disks may be mounted elsewhere, and lanes may change their disks.
    rename("a/lane-0", "c/lane-0");
    rename("c/lane-1", "a/lane-1");
    assert_eq!(held("a,c", "old", false), [0, 4]);
    fs::write(site.path("c/OWNER"), "node 7 of cluster other\n").unwrap();
    refuses("a,c", "mount the right disk");

    let alone = site.run(&format!(
        "storage repair --yes --data-dir {}",
        site.path("a").display()
    ));
    assert!(alone.errors.contains("one of several"), "{alone:?}");
    let mut repair = site.command("storage repair --yes");
    let (output, said) = reported(
        repair
            .env("STREAMBUS_DATA__DIRS", "a,b")
            .current_dir(site.path("")),
    );
    assert!(
        output.status.success() && site.path("b/lane-0").exists(),
        "{said}"
    );
    assert_eq!(held("a,b", "later", true), [2, 2]);
}

#[test]
fn a_topic_that_caches_says_when_it_does_not_and_reports_a_crash_of_all_nodes() {
    let site = Site::new(PROGRAM);
    let settings = "node.cores=1 node.pin=false cluster.session_timeout_ms=5000";
    let nodes = site.cluster(settings);
    let at = nodes[0].core;
    let say = |line: &str| site.good(&format!("{line} -b {at}")).out;
    for (replicas, has_note) in [(1, true), (2, true), (3, false)] {
        say(&format!(
            "topic create t{replicas} -r {replicas} --set write.caching=true"
        ));
        let text = say(&format!("topic describe t{replicas}"));
        assert_eq!(text.contains("synced as usual"), has_note, "{text}");
    }
    let is_marked =
        |node| fs::read_dir(site.data(node).join("caching")).is_ok_and(|marks| marks.count() == 1);
    eventually("each node has one mark", || (0..3).all(is_marked));
    let perf = "perf run request-latency --duration 200ms --topic-config write.caching";
    say(&format!("{perf}=true"));
    let wrong = site.run(&format!("{perf}=maybe -b {at}"));
    assert!(wrong.errors.contains("write.caching"), "{wrong:?}");
    for node in nodes {
        node.kill();
    }
    let _nodes = site.cluster(settings);
    eventually("the new leader reports it", || {
        site.logs().contains("may have lost acknowledged records")
    });
}
