//! `streambus check` fails exactly where a start does, with the remedy for the cause.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use serde_json::Value;
use streambus_harness::site::Site;

use crate::PROGRAM;
use crate::process::reported;
use crate::volume::{Volume, or_skip};

/// What the check finds with the settings of `node`, as "found -> remedy", for one verdict.
fn findings(site: &Site, node: &Command, verdict: &str) -> Vec<String> {
    let mut check = site.command("check --format json");
    for (name, value) in node.get_envs() {
        check.envs(value.map(|value| (name, value)));
    }
    let output = check.output().unwrap();
    let all: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let found = all.iter().filter(|one| one["verdict"] == verdict);
    found
        .map(|one| format!("{} -> {}", one["found"], one["remedy"]))
        .collect()
}

#[track_caller]
fn assert_both_refuse(site: &Site, mut node: Command, expected: &str) {
    let failures = findings(site, &node, "fail");
    assert!(
        matches!(&failures[..], [line] if line.contains(expected)),
        "{failures:?}"
    );
    let (output, said) = reported(&mut node);
    assert_eq!(output.status.code(), Some(1), "{said}");
}

#[track_caller]
fn assert_both_accept(site: &Site, node: Command) {
    assert_eq!(findings(site, &node, "fail"), [""; 0]);
    site.launch(0, node).stop();
}

fn node_on(site: &Site, volume: &Volume, settings: &str) -> Command {
    let mut node = site.node_command(None, 0, &format!("node.cores=1 {settings}"));
    node.env("STREAMBUS_DATA__DIR", volume.path().join("data"));
    node
}

#[test]
fn directories_that_a_start_refuses_fail() {
    let site = Site::new(PROGRAM);
    let node = |dirs: &str| {
        let settings = format!("node.cores=1 data.must_exist=true data.dirs={dirs}");
        let mut node = site.node_command(None, 0, &settings);
        node.env_remove("STREAMBUS_DATA__DIR");
        node
    };
    fs::create_dir(site.path("a")).unwrap();
    assert_both_refuse(&site, node("@b,@a"), "b: it does not exist");
    std::os::unix::fs::symlink(site.path("nothing"), site.path("link")).unwrap();
    let mut through_link = site.node_command(None, 0, "node.cores=1");
    through_link.env("STREAMBUS_DATA__DIR", site.path("link"));
    assert_both_refuse(&site, through_link, "link to nothing");
    fs::create_dir(site.path("b")).unwrap();
    assert_both_accept(&site, node("@a,@b"));
    assert_both_refuse(&site, node("@b,@a"), "is a further disk");
}

#[test]
fn a_busy_port_fails_unless_the_node_itself_has_it() {
    let site = Site::new(PROGRAM);
    let node = || site.node_command(None, 0, "node.cores=1");
    let addresses = site.addresses(0);
    for (address, expected) in [
        (addresses.node, "uses this port"),
        (addresses.admin, "admin.address"),
    ] {
        let _taken = TcpListener::bind(address).unwrap();
        assert_both_refuse(&site, node(), expected);
    }
    let broker = site.launch(0, node());
    assert_eq!(findings(&site, &node(), "fail"), [""; 0]);
    broker.stop();
}

#[test]
fn two_settings_with_one_port_fail() {
    let site = Site::new(PROGRAM);
    let addresses = site.addresses(0);
    for (settings, expected) in [
        (
            format!("admin.address={}", addresses.node),
            ".port and admin.address",
        ),
        (
            format!("cluster.address={}", addresses.admin),
            "cluster.address and admin.address",
        ),
    ] {
        let node = site.node_command(None, 0, &format!("node.cores=1 {settings}"));
        assert_both_refuse(&site, node, expected);
    }
}

#[test]
fn settings_that_exceed_the_memory_are_named() {
    let site = Site::new(PROGRAM);
    for (settings, is_named) in [
        ("node.memory_bytes=256MiB", false),
        ("node.memory_bytes=256MiB data.lanes=16", true),
        (
            "node.memory_bytes=256MiB limits.in_flight_bytes_per_core_max=1GiB",
            true,
        ),
    ] {
        let node = site.node_command(None, 0, &format!("node.cores=1 {settings}"));
        let warnings = findings(&site, &node, "warn").concat();
        assert_eq!(
            warnings.contains("the settings allow"),
            is_named,
            "{settings}: {warnings}"
        );
    }
}

#[test]
fn a_file_system_without_fallocate_fails() {
    let Some(volume) = or_skip("check of ext3", Volume::ext3(128 << 20)) else {
        return;
    };
    let site = Site::new(PROGRAM);
    assert_both_refuse(&site, node_on(&site, &volume, ""), "with fallocate");
}

#[test]
fn a_disk_with_large_sectors_fails() {
    let volume = Volume::xfs_with_large_sectors(512 << 20);
    let Some(volume) = or_skip("check of sectors", volume) else {
        return;
    };
    let site = Site::new(PROGRAM);
    assert_both_refuse(&site, node_on(&site, &volume, ""), "at most 4 KiB");
}

#[test]
fn only_a_new_node_needs_free_space() {
    let Some(volume) = or_skip("check of space", Volume::ext4(64 << 20)) else {
        return;
    };
    let site = Site::new(PROGRAM);
    let node = |log_bytes: &str| {
        let sizes = format!("storage.wal_file_bytes={log_bytes} storage.memtable_bytes=4MiB");
        node_on(&site, &volume, &sizes)
    };
    assert_both_refuse(&site, node("64MiB"), "take 64 MiB");
    fs::remove_dir_all(volume.path().join("data")).unwrap();
    assert_both_accept(&site, node("4MiB"));
    let _ballast = volume.fill();
    assert_both_accept(&site, node("4MiB"));
}
