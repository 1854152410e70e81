//! Three processes as one cluster.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use streambus_harness::site::{Site, together};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{DescribeLogDirsRequest, FindCoordinatorRequest};

use crate::cli::good;
use crate::groups::assert_row;
use crate::process::{Broker, eventually, refused};
use crate::records::{honest, list_offset, send};
use crate::scrub::{damage, tables};
use crate::wire::Wire;
use streambus_harness::metrics::{counter, scrape};
pub(crate) use streambus_harness::ports::free_ports;

/// Starts a member with small files.
pub(crate) fn start(site: &Site, node: usize) -> Broker {
    start_with(site, node, "")
}

pub(crate) fn start_with(site: &Site, node: usize, settings: &str) -> Broker {
    let small = "node.cores=1 storage.memtable_bytes=1048576 storage.wal_file_bytes=4194304";
    // Seeds count at the first start only.
    let seeds = if site.data(node).exists() {
        "cluster.seeds=gone.invalid:1"
    } else {
        ""
    };
    site.member(node, &format!("{small} {seeds} {settings}"))
}

pub(crate) fn start_all(site: &Site) -> [Broker; 3] {
    together(|node| start(site, node))
}

/// The lines that a consumer reads from the beginning.
pub(crate) fn consumed(broker: &Broker) -> BTreeSet<String> {
    let read = good(broker.core, &["topic", "consume", "lines"], b"");
    read.out.lines().map(str::to_owned).collect()
}

#[test]
pub(crate) fn a_cluster_survives_each_of_its_nodes() {
    // Proves that three processes make one cluster by their host names, that records are written
    // and read while any one of them is dead, and that the broker's own topics have replicas too.
    let site = Site::without_services();
    let mut nodes = start_all(&site).map(Some);
    let create = ["topic", "create", "lines", "-p", "6", "-r", "3"];
    good(nodes[0].as_ref().unwrap().core, &create, b"");
    let mut written = BTreeSet::new();
    for dead in 0..3 {
        let one = nodes[(dead + 1) % 3].as_ref().unwrap().core;
        nodes[dead].take().unwrap().kill();
        let lines: Vec<String> = (0..500).map(|line| format!("{dead}-{line}")).collect();
        good(
            one,
            &["topic", "produce", "lines"],
            lines.join("\n").as_bytes(),
        );
        written.extend(lines);
        assert_eq!(consumed(nodes[(dead + 2) % 3].as_ref().unwrap()), written);
        nodes[dead] = Some(start(&site, dead));
    }
    let one = nodes[0].as_ref().unwrap();
    let in_a_group = ["topic", "consume", "lines", "--group", "readers"];
    let read = good(one.core, &in_a_group, b"");
    assert_eq!(read.out.lines().count(), written.len());
    let find = FindCoordinatorRequest {
        key: "payments".into(),
        key_type: 1,
        ..Default::default()
    };
    eventually("transactions have a coordinator", || {
        Wire::connect(one.core).ask(&find, 3, |answer| answer.error_code == 0)
    });
    let topics = good(one.core, &["topic", "list", "--internal"], b"").out;
    for topic in ["__consumer_offsets", "__transaction_state"] {
        let line = topics.lines().find(|line| line.starts_with(topic));
        let copies = line.and_then(|line| line.split_whitespace().last());
        assert_eq!(copies, Some("3"), "{topic}");
    }
}

#[test]
fn a_cluster_grows_and_shrinks() {
    // Proves that a broker which was alone takes others in, that a partition moves, and that a node
    // leaves after its partitions have left it, all by the command line.
    let home = tempfile::tempdir().unwrap();
    let address = |port: u16| format!("127.0.0.1:{port}");
    let ports = free_ports();
    let start = |node: usize, is_alone: bool| {
        let own = if is_alone {
            String::new()
        } else {
            address(ports[node])
        };
        let seed = address(ports[0]);
        let settings = [
            ("STREAMBUS_NODE__CORES", "1"),
            ("STREAMBUS_CLUSTER__ADDRESS", &*own),
            ("STREAMBUS_CLUSTER__SEEDS", &*seed),
        ];
        let given = if is_alone { &settings[..1] } else { &settings };
        Broker::start(&home.path().join(node.to_string()), given)
    };
    let alone = start(0, true);
    good(alone.core, &["topic", "create", "lines", "-p", "2"], b"");
    good(alone.core, &["topic", "produce", "lines"], b"a\nb\nc");
    alone.stop();
    let first = start(0, false);
    let second = start(1, false);
    let third = start(2, false);
    // It has no `node.id`, and keeps the number that it was given.
    third.stop();
    let third = start(2, false);
    let run = |arguments: &[&str]| good(second.core, arguments, b"").out;
    // A node may learn later than others that a third one is there.
    eventually("three nodes are in service", || {
        let brokers = run(&["cluster", "info", "--format=json"]);
        let ids = ["\"id\":0", "\"id\":1000", "\"id\":2000"];
        ids.iter().all(|id| brokers.contains(id))
    });
    run(&["partition", "move", "lines", "0", "--to=1000,2000"]);
    let wait = ["cluster", "health", "--watch", "--exit-when-healthy"];
    run(&wait);
    run(&["partition", "transfer-leader", "lines", "0", "--to=2000"]);
    eventually("the partition is led by the third node", || {
        let places = run(&["partition", "list", "lines"]);
        let place = places.lines().nth(1).unwrap();
        let place: Vec<&str> = place.split_whitespace().collect();
        place[..4] == ["lines", "0", "2000", "2000,1000"]
    });
    run(&["cluster", "decommission", "0"]);
    first.stop();
    run(&["cluster", "remove", "0"]);
    run(&wait);
    assert_eq!(consumed(&third), ["a", "b", "c"].map(str::to_owned).into());
    eventually("the first node is forgotten", || {
        let brokers = run(&["cluster", "info", "--format=json"]);
        !brokers.contains("\"id\":0,")
    });
}

#[test]
fn a_replica_returns_while_another_node_is_dead() {
    // Proves that a restarted node gets into the ISRs again though nothing new is written,
    // and though another node had everything when it died.
    let site = Site::without_services();
    let [one, two, dead] = start_all(&site);
    good(one.core, &["topic", "create", "lines", "-r", "3"], b"");
    good(one.core, &["topic", "produce", "lines"], b"a\nb\nc");
    dead.kill();
    two.kill();
    let _two = start(&site, 1);
    eventually("two replicas are in sync", || {
        let places = good(one.core, &["partition", "list", "lines"], b"").out;
        let in_sync = places.lines().nth(1).unwrap().split_whitespace().nth(4);
        let mut in_sync: Vec<&str> = in_sync.unwrap().split(',').collect();
        in_sync.sort_unstable();
        in_sync == ["0", "1000"]
    });
}

/// One column of `node list`.
pub(crate) fn listed(broker: &Broker, column: usize) -> Vec<String> {
    let list = good(broker.core, &["node", "list"], b"").out;
    let cell = |line: &str| line.split_whitespace().nth(column).unwrap().to_owned();
    list.lines().skip(1).map(cell).collect()
}

#[test]
fn an_operator_takes_work_from_nodes() {
    // Proves maintenance and its end, that a node which is dead for good can be removed, and what
    // `node list` and the metrics show meanwhile.
    let role = 1;
    let state = 2;
    let leader_count = 5;
    let site = Site::without_services();
    let [one, two, dead] = start_all(&site);
    let run = |line: &str| good(one.core, &line.split(' ').collect::<Vec<_>>(), b"").out;
    let shows = |name: &str| {
        let name = format!("streambus_cluster_{name}");
        eventually(&name, || counter(&scrape(one.admin), &name) > 0);
    };
    eventually("all run", || listed(&one, state) == ["running"; 3]);
    run("topic create lines -p 6 -r 2 --config min.insync.replicas=2");
    good(one.core, &["topic", "produce", "lines"], b"a\nb\nc");
    run("cluster maintenance 1");
    eventually("another node is the controller", || {
        let roles = listed(&one, role);
        roles[1] == "voter" && roles.iter().any(|role| role == "controller")
    });
    eventually("it is shown", || listed(&one, state)[1] == "maintenance");
    eventually("it keeps its replicas", || {
        run("node describe 1").contains("in-sync")
    });
    run("cluster recommission 1");
    eventually("it leads again", || listed(&one, leader_count)[1] != "0");
    run("cluster health --watch --exit-when-healthy");
    dead.kill();
    shows("sends_total");
    shows("under_replicated_partitions");
    shows("under_min_in_sync_partitions");
    eventually("it is down", || {
        listed(&one, state) == ["running", "running", "down"]
    });
    run("cluster decommission 2");
    run("cluster remove 2");
    assert_eq!(consumed(&two), ["a", "b", "c"].map(str::to_owned).into());
    two.kill();
    shows("cut_off");
    let health = crate::cli::run(one.core, &["cluster", "health"], b"");
    assert!(
        health.out.starts_with("not healthy: no controller"),
        "{health:?}"
    );
}

#[test]
fn a_lane_of_another_node_is_refused() {
    // Proves that a disk which is mounted at the wrong node does not count as that node's replicas.
    let site = Site::without_services();
    for node in start_all(&site) {
        node.kill();
    }
    std::fs::remove_dir_all(site.data(0).join("lane-0")).unwrap();
    std::fs::rename(site.data(1).join("lane-0"), site.data(0).join("lane-0")).unwrap();
    let own = format!("localhost:{}", site.addresses(0).peers.port());
    let settings = [
        ("STREAMBUS_CLUSTER__ADDRESS", &*own),
        ("STREAMBUS_CLUSTER__SEEDS", &*own),
    ];
    let (ended, said) = refused(&site.data(0), &settings);
    assert_eq!(ended.status.code(), Some(1));
    assert!(said.contains("mount the right disk"), "{said}");
}

#[test]
fn a_node_that_was_replaced_ends() {
    // Proves that the old directory of a node does not wait for a cluster that has a new one in its
    // place.
    let site = Site::without_services();
    let [_one, _two, old] = start_all(&site);
    old.kill();
    let address = |port: u16| format!("localhost:{port}");
    let [new, ..] = free_ports();
    let own = address(new);
    let seed = address(site.addresses(0).peers.port());
    let settings = [
        ("STREAMBUS_NODE__ID", "2"),
        ("STREAMBUS_CLUSTER__ADDRESS", &*own),
        ("STREAMBUS_CLUSTER__SEEDS", &*seed),
    ];
    let _new = Broker::start(&site.path("new"), &settings);
    let own = address(site.addresses(2).peers.port());
    let settings = [
        ("STREAMBUS_NODE__ID", "2"),
        ("STREAMBUS_CLUSTER__ADDRESS", &*own),
        ("STREAMBUS_CLUSTER__SEEDS", &*seed),
    ];
    let (ended, said) = refused(&site.data(2), &settings);
    assert_eq!(ended.status.code(), Some(1));
    assert!(said.contains("choose an empty directory"), "{said}");
}

#[test]
fn an_operator_chooses_the_voters() {
    // Proves both commands with their refusals, and that no command leaves the voters without a
    // majority. Also the commands of an upgrade.
    let site = Site::without_services();
    let [one, _two, dead] = start_all(&site);
    let run = |line: &str| crate::cli::run(one.core, &line.split(' ').collect::<Vec<_>>(), b"");
    let says = |line: &str, part: &str| eventually(line, || run(line).errors.contains(part));
    says("cluster upgrade finalize", "the cluster has version 6");
    says("cluster maintenance 1", "leads no partitions");
    eventually("another node is the controller", || {
        let roles = listed(&one, 1);
        roles[0] == "controller" || roles[2] == "controller"
    });
    says("cluster remove-voter 1", "is an observer");
    says("cluster remove-voter 1", "is not a voter");
    assert_eq!(listed(&one, 1)[1], "observer");
    says("cluster add-voter 1", "is a voter");
    says("cluster add-voter 1", "a voter already");
    dead.kill();
    eventually(
        "the first node is the controller, and the last is down",
        || listed(&one, 1)[0] == "controller" && listed(&one, 2)[2] == "down",
    );
    says("cluster remove-voter 0", "is the controller");
    says("cluster remove-voter 1", "only 1 of 2 voters would run");
    assert_eq!(run("cluster remove-voter 1").code, Some(1));
    says("cluster remove-voter 2", "is an observer");
    says("cluster add-voter 2", "start it first");
    let status = run("cluster upgrade status").out;
    assert_row(&status, &["0", "6", "5", "6"]);
    assert_row(&status, &["2", "-", "-", "-"]);
}

#[test]
fn the_lag_of_a_group_includes_partitions_on_other_nodes() {
    let site = Site::without_services();
    let nodes = start_all(&site);
    let run = |line: &str, input| good(nodes[0].core, &line.split(' ').collect::<Vec<_>>(), input);
    eventually("all run", || listed(&nodes[0], 2) == ["running"; 3]);
    run("topic create lines -p 3 -r 1", b"" as &[u8]);
    for partition in 0..3 {
        run(
            &format!("topic produce lines --partition {partition}"),
            b"a",
        );
    }
    run("group seek readers --to=earliest --topic=lines", b"");
    eventually("the coordinator shows all three records", || {
        nodes
            .iter()
            .any(|node| counter(&scrape(node.admin), "streambus_group_lag_sum") == 3)
    });
}

/// Runs a command that must succeed. Spaces separate its words.
pub(crate) fn operate(broker: &Broker, line: &str) {
    good(broker.core, &line.split(' ').collect::<Vec<_>>(), b"");
}

/// The bytes of all replicas that `DescribeLogDirs` reports.
fn log_bytes(broker: &Broker) -> i64 {
    let request = DescribeLogDirsRequest { topics: None };
    Wire::connect(broker.node).ask(&request, 2, |answer| {
        let directory = answer.results.iter().next().unwrap();
        let topics = directory.topics.iter();
        topics
            .map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|one| one.partition_size)
                    .sum::<i64>()
            })
            .sum()
    })
}

#[test]
fn a_node_gets_damaged_and_lost_records_from_the_others() {
    // Proves that damage is healed on a real disk, and the same after `storage repair`.
    let site = Site::without_services();
    let [mut own, other, _third] = start_all(&site);
    let directory = site.data(0);
    let lines: Vec<String> = (0..6_000).map(|line| format!("{line:01000}")).collect();
    operate(&other, "topic create lines -p 1 -r 3");
    good(
        other.core,
        &["topic", "produce", "lines"],
        lines.join("\n").as_bytes(),
    );
    for how in ["restore", "repair at start", "repair by command"] {
        eventually("it has all, and a table", || {
            log_bytes(&own) == log_bytes(&other) && !tables(&directory).is_empty()
        });
        own.stop();
        for table in tables(&directory) {
            if how == "repair at start" {
                std::fs::remove_file(table).unwrap();
            } else {
                damage(&table).unwrap();
            }
        }
        if how == "repair by command" {
            let mut repair = std::process::Command::new(env!("CARGO_BIN_EXE_streambus"));
            repair
                .args(["storage", "repair", "--yes", "--data-dir"])
                .arg(&directory);
            assert!(repair.output().unwrap().status.success());
        }
        own = start(&site, 0);
        if how == "restore" {
            eventually(how, || {
                counter(&scrape(own.admin), "streambus_damage_restored_total") > 0
            });
        }
    }
    operate(&other, "partition move lines 0 --to=0");
    eventually("only the damaged node has a replica", || {
        log_bytes(&other) == 0
    });
    assert_eq!(consumed(&own), lines.into_iter().collect());
}

#[test]
fn nothing_is_committed_while_too_few_replicas_are_in_sync() {
    // Proves that too small an ISR commits nothing, and that a new leader names no end of the log
    // before it is sure (KIP-207).
    let site = Site::without_services();
    let [last, dead, other] = start_all(&site);
    operate(
        &other,
        "topic create lines -p 1 -r 2 --config min.insync.replicas=2",
    );
    operate(&other, "partition move lines 0 --to=0,1000");
    operate(&other, "cluster health --watch --exit-when-healthy");
    good(other.core, &["topic", "produce", "lines"], b"a");
    dead.stop();
    let mut wire = Wire::connect(last.node);
    eventually("one replica is in sync", || {
        counter(
            &scrape(last.admin),
            "streambus_cluster_under_min_in_sync_partitions",
        ) == 1
    });
    eventually("acks=all is refused", || {
        send(&mut wire, "lines", &honest(), 9).code == i16::from(ErrorCode::NotEnoughReplicas)
    });
    good(
        last.core,
        &["topic", "produce", "lines", "--acks", "1"],
        b"b",
    );
    let latest = list_offset(&mut wire, "lines", -1, 5);
    // The node may have become the leader before it knew of the commit.
    let unsure = (ErrorCode::OffsetNotAvailable.into(), -1);
    assert!([(0, 1), unsure].contains(&latest), "{latest:?}");
    last.kill();
    let last = start(&site, 0);
    let mut wire = Wire::connect(last.node);
    eventually("it has waited for the other replica, and leads", || {
        list_offset(&mut wire, "lines", -1, 5).0 != i16::from(ErrorCode::NotLeaderOrFollower)
    });
    for (version, code) in [
        (5, ErrorCode::OffsetNotAvailable),
        (4, ErrorCode::LeaderNotAvailable),
    ] {
        assert_eq!(
            list_offset(&mut wire, "lines", -1, version).0,
            i16::from(code)
        );
    }
    let _back = start(&site, 1);
    eventually("it is committed", || {
        list_offset(&mut wire, "lines", -1, 5).1 >= 2
    });
    assert_eq!(consumed(&last), ["a", "b"].map(str::to_owned).into());
}

/// The files below a directory, sorted.
fn files(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            let below = files(&entry.path());
            found.extend(below.iter().map(|file| format!("{name}/{file}")));
        } else {
            found.push(name);
        }
    }
    found.sort();
    found
}

#[test]
fn an_unclean_election_is_logged_as_an_error() {
    let site = Site::without_services();
    let [leader, behind, other] = start_all(&site);
    operate(
        &other,
        "topic create lines -p 1 -r 2 --config unclean.leader.election.enable=true",
    );
    operate(&other, "partition move lines 0 --to=0,1000");
    operate(&other, "cluster health --watch --exit-when-healthy");
    behind.stop();
    good(other.core, &["topic", "produce", "lines"], b"a");
    leader.kill();
    let _behind = start(&site, 1);
    crate::outages::is_logged(
        &site,
        &["ERROR", "unclean election: node", "did not answer"],
    );
}

#[test]
fn a_node_that_does_not_fit_the_cluster_ends_with_the_reason() {
    let home = tempfile::tempdir().unwrap();
    let [seed, own, _] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let first = Broker::start(
        &home.path().join("first"),
        &[("STREAMBUS_CLUSTER__ADDRESS", &seed)],
    );
    let taken = first.node.port().to_string();
    for (setting, reason) in [
        (
            ("STREAMBUS_NODE__CLUSTER_ID", "another"),
            "node.cluster_id is another",
        ),
        (("STREAMBUS_NODE__ID", "0"), "set node.id to a free number"),
        (
            ("STREAMBUS_LISTENERS__NODE__ADVERTISED_PORT", &taken),
            "and so does node 0",
        ),
    ] {
        let directory = home.path().join(setting.0);
        let settings = [
            ("STREAMBUS_CLUSTER__ADDRESS", &*own),
            ("STREAMBUS_CLUSTER__SEEDS", &seed),
            setting,
        ];
        let (ended, said) = refused(&directory, &settings);
        assert_eq!(ended.status.code(), Some(1), "{said}");
        assert!(said.contains(reason), "{said}");
        assert_eq!(files(&directory), ["lock", "metadata/raft-id"], "{reason}");
        assert_eq!(listed(&first, 0), ["0"]);
    }
}

#[test]
fn a_seed_that_is_not_there_ends_the_start() {
    let home = tempfile::tempdir().unwrap();
    let own = format!("127.0.0.1:{}", free_ports()[0]);
    let settings = [
        ("STREAMBUS_CLUSTER__ADDRESS", &*own),
        ("STREAMBUS_CLUSTER__SEEDS", &format!("{own},127.0.0.1:1")),
        ("STREAMBUS_CLUSTER__SEEDS_TIMEOUT_MS", "100"),
    ];
    let (ended, said) = refused(home.path(), &settings);
    assert_eq!(ended.status.code(), Some(1));
    assert!(
        said.contains("127.0.0.1:1") && said.contains("start all seeds"),
        "{said}"
    );
}

#[test]
fn the_directory_of_another_cluster_ends_the_start() {
    let site = Site::without_services();
    for node in start_all(&site) {
        node.kill();
    }
    let seed = format!("127.0.0.1:{}", free_ports()[0]);
    let _other = Broker::start(
        &site.path("other"),
        &[("STREAMBUS_CLUSTER__ADDRESS", &seed)],
    );
    let settings = [
        (
            "STREAMBUS_CLUSTER__ADDRESS",
            &*format!("localhost:{}", site.addresses(0).peers.port()),
        ),
        ("STREAMBUS_CLUSTER__SEEDS", &seed),
        ("STREAMBUS_CLUSTER__COMMAND_TIMEOUT_MS", "1000"),
    ];
    let (ended, said) = refused(&site.data(0), &settings);
    assert_eq!(ended.status.code(), Some(1), "{said}");
    assert!(said.contains(&format!("seed {seed} to cluster")), "{said}");
}

#[test]
fn others_name_a_node_that_listens_on_all_addresses_by_its_cluster_address() {
    let home = tempfile::tempdir().unwrap();
    let [first, second, _] = free_ports();
    let seed = format!("127.0.0.1:{first}");
    let own = format!("127.0.0.2:{second}");
    let first = Broker::start(
        &home.path().join("0"),
        &[("STREAMBUS_CLUSTER__ADDRESS", &seed)],
    );
    let settings = [
        ("STREAMBUS_CLUSTER__ADDRESS", &*own),
        ("STREAMBUS_CLUSTER__SEEDS", &seed),
        ("STREAMBUS_LISTENERS__CORE__HOST", "0.0.0.0"),
    ];
    let _second = Broker::start(&home.path().join("1"), &settings);
    eventually("the second node is named", || {
        good(first.core, &["cluster", "info"], b"")
            .out
            .contains("127.0.0.2")
    });
}

#[test]
fn watching_the_health_waits_for_a_broker_that_starts() {
    let home = tempfile::tempdir().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], free_ports()[0]));
    let mut watch = crate::cli::command(
        address,
        &["cluster", "health", "--watch", "--exit-when-healthy"],
    );
    let mut watch = watch.stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = BufReader::new(watch.stderr.take().unwrap()).lines();
    assert!(errors.next().unwrap().unwrap().ends_with("trying again"));
    let port = address.port().to_string();
    let settings = [("STREAMBUS_LISTENERS__NODE__PORT", &*port)];
    let _broker = Broker::start(home.path(), &settings);
    assert!(watch.wait().unwrap().success());
}
