//! The state of the services of each release. Every later build must open it, and go on with it.
//!
//! `kept/pack` makes an archive: the three nodes of a bed, the source of its link, backups, and
//! the stores of tiers.

use std::fs::File;
use std::process::{Command, Stdio};

use streambus_harness::bed::Bed;
use streambus_harness::ports::take_turn;

use crate::PROGRAM;
use crate::bed::player::play;
use crate::bed::row::source;
use crate::cli::good;
use crate::process::Broker;

/// The link sends its stored password only to this address.
const SOURCE: &str = "listeners.node.host=127.31.1.1 listeners.node.port=19540 \
    listeners.node.sasl=SCRAM-SHA-256 node.cores=1";
const DISKS: &str = "data.dirs=@data-3,@disk-3";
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

fn go_on_with_tiers(release: &str) {
    let bed = "tiering.url=file://@tiers tiering.key_file=@files.key tiering.upload_age_ms=100";
    let source = format!("{DISKS} tiering.url=file://@plain-tiers");
    let rows = [release, "since-0.4.0", "since-0.3.0", "0.4.0-finalized"];
    go_on(&rows, [bed, &source], |far| {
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

/// Starts the nodes in an archive, and plays files of rows. The first has the archive's name.
fn go_on(rows: &[&str], [settings, source_settings]: [&str; 2], check_source: fn(&Broker)) {
    let _turn = take_turn(TURN);
    let release = rows[0];
    let bed = Bed::stopped(PROGRAM, settings);
    let kept = source("tests/cluster/kept");
    let mut tar = Command::new("tar");
    tar.arg("-xf-").current_dir(bed.site().path(""));
    let mut tar = tar.stdin(Stdio::piped()).spawn().unwrap();
    let packed = File::open(kept.join(format!("services-{release}.tar.zst"))).unwrap();
    zstd::stream::copy_decode(packed, tar.stdin.take().unwrap()).unwrap();
    assert!(tar.wait().unwrap().success());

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
