//! The state of the services of each release. Every later build must open it, and go on with it.
//!
//! `kept/pack` makes an archive: the three nodes of a bed, the source of its link, backups, and
//! the stores of tiers.

use std::fs::File;
use std::process::{Command, Stdio};

use streambus_harness::bed::Bed;
use streambus_harness::ports::take_turn;
use streambus_harness::site::together;

use crate::bed::player::play;
use crate::bed::row::source;
use crate::cli::good;
use crate::process::{Broker, eventually};
use crate::{PROGRAM, migration};

/// The link sends its stored password only to this address.
const SOURCE: &str = "listeners.node.host=127.31.1.1 listeners.node.port=19540 \
    listeners.node.sasl=SCRAM-SHA-256 node.cores=1";
const DISKS: &str = "data.dirs=@data-3,@disk-3";
const TIERS: &str =
    "tiering.url=file://@tiers tiering.key_file=@files.key tiering.upload_age_ms=100";
/// These tests, also of two runs on one machine, take turns by this address.
const TURN: &str = "127.31.1.2:19540";

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn users_tenants_schemas_links_queries_and_backups_of_release_0_2_go_on() {
    go_on(&["0.2.0"], ["", ""], |_| {});
}

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn services_share_groups_disks_and_backups_of_release_0_3_go_on() {
    go_on(&["0.3.0", "since-0.3.0"], ["", DISKS], check_disks);
}

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn services_tiers_majorities_and_encrypted_backups_of_release_0_4_go_on() {
    go_on_with_tiers("0.4.0");
}

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn conditions_subscriptions_and_services_of_release_0_5_go_on() {
    go_on_with_tiers("0.5.0");
}

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn views_key_indexes_and_services_of_release_0_6_go_on() {
    go_on_with_tiers("0.6.0");
}

#[test]
#[ignore = "slow"]
fn two_nodes_of_each_old_release_migrate_through_kills_and_the_third_follows() {
    // The links of these archives call the source's address.
    let _turn = take_turn(TURN);
    for (version, release, settings) in [(2, "0.2.0", ""), (3, "0.3.0", ""), (4, "0.4.0", TIERS)] {
        let bed = unpack(release, &format!("{settings} cluster.restart_wait_ms=500"));
        let command = |node| bed.node_command(None, node, "");
        migration::interrupt(version, command, |node| bed.site().data(node));
        together(|node| (node < 2).then(|| bed.start_node(node)));
        let admin = bed.admin();
        assert_eq!(admin.http().get("/cluster/upgrade")["version"], 5);
        eventually("two nodes have all records", || {
            admin.run("topic consume sales").out.matches("lamp").count() == 2
        });
        admin.feed("topic produce avro", "written without node 2");
        let early = admin.run("cluster upgrade finalize").errors;
        let refusal = format!("node 2 knows versions 1 to {version}");
        assert!(early.contains(&refusal), "{release}: {early}");
        bed.start_node(2);
        bed.await_health();
        admin.good("cluster upgrade finalize");
    }
}

#[test]
#[ignore = "slow"]
fn views_reach_a_cluster_of_release_0_5_only_after_finalize() {
    let _turn = take_turn(TURN);
    let bed = unpack("0.5.0", TIERS);
    bed.start_all();
    let source = bed.site().start(4, "node.cores=1");
    let place = bed.site().path("with-views").display().to_string();
    for line in [
        "topic create feed -p 1",
        "topic create part -s view.of=feed -s view.keys=a",
        &format!("backup create --to {place}"),
        "topic create live -p 1",
        "topic create live-part -s view.of=live -s view.keys=a",
    ] {
        good(source.core, &Vec::from_iter(line.split(' ')), b"");
    }
    let admin = bed.admin();
    let restore = format!("backup restore --from {place}");
    let refused = admin.run(&restore).errors;
    assert!(
        refused.contains("needs version 6 for the views"),
        "{refused}"
    );
    let address = source.core;
    admin.good(&format!(
        "mirror create west --source {address} --topics live.* --no-schemas"
    ));
    eventually("the link names the view", || {
        let link = admin.run("mirror describe west").out;
        link.contains("view live-part is left out: it needs cluster version 6")
    });
    admin.good("cluster upgrade finalize");
    admin.good(&restore);
    eventually("both views exist", || {
        let is_view = |name| {
            admin
                .run(&format!("topic describe {name}"))
                .out
                .contains("a view of")
        };
        is_view("part") && is_view("live-part")
    });
}

fn go_on_with_tiers(release: &str) {
    let source = format!("{DISKS} tiering.url=file://@plain-tiers");
    let rows = [release, "since-0.4.0", "since-0.3.0", "0.4.0-finalized"];
    go_on(&rows, [TIERS, &source], |far| {
        check_disks(far);
        let read = good(far.core, &["topic", "consume", "history"], b"");
        assert_eq!(read.out, "first\nsecond\nthird of \n");
    });
}

/// Each disk has one partition, partly in log files that have become tables.
fn check_disks(far: &Broker) {
    for partition in ["--partition=0", "--partition=1"] {
        let read = good(far.core, &["topic", "consume", "bulk", partition], b"");
        let numbers = read.out.split_whitespace().flat_map(str::parse::<u32>);
        assert_eq!(numbers.collect::<Vec<_>>(), (0..100).collect::<Vec<u32>>());
    }
}

/// The nodes of a release's archive, stopped.
fn unpack(release: &str, settings: &str) -> Bed {
    let bed = Bed::stopped(PROGRAM, settings);
    let mut tar = Command::new("tar");
    tar.arg("-xf-").current_dir(bed.site().path(""));
    let mut tar = tar.stdin(Stdio::piped()).spawn().unwrap();
    let packed = source(&format!("tests/cluster/kept/services-{release}.tar.zst"));
    let packed = File::open(packed).unwrap();
    zstd::stream::copy_decode(packed, tar.stdin.take().unwrap()).unwrap();
    assert!(tar.wait().unwrap().success());
    bed
}

/// Starts the nodes in an archive, and plays files of rows. The first has the archive's name.
fn go_on(rows: &[&str], [settings, source_settings]: [&str; 2], check_source: fn(&Broker)) {
    let _turn = take_turn(TURN);
    let bed = unpack(rows[0], settings);
    let kept = source("tests/cluster/kept");
    let far = bed.site().start(3, &format!("{SOURCE} {source_settings}"));
    check_source(&far);
    good(far.core, &["topic", "produce", "far"], b"copied after");
    bed.start_all();
    for login in ["ann", "shop/ann"] {
        let http = bed.user(login).http();
        assert_eq!(http.get("/topics/sales")["records"], 2, "{login}");
        http.bare(403, "GET /topics/prices");
    }
    let file = |name| kept.join(format!("services-{name}.txt"));
    play(&bed, &rows.iter().map(file).collect::<Vec<_>>());
}
