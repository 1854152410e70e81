//! Ordinary accidents of operators: a hangup, a missing mount, and a disk without a free byte.

use std::fs;

use streambus_harness::site::{Site, together};

use crate::PROGRAM;
use crate::cli::{client, good};
use crate::cores::{fill, holds_all};
use crate::nodes::{self, consumed};
use crate::process::{eventually, reported, signal};
use crate::volume::{Volume, or_skip};

#[test]
fn sighup_reloads_and_does_not_end_the_node() {
    let site = Site::with_certificates(PROGRAM);
    let write = |text: &str| fs::write(site.path("streambus.toml"), text).unwrap();
    write("[limits]\nconnections_max = 100\n");
    let settings = "node.cores=1 security.reload_interval_ms=86400000 security.admin_user=admin \
        security.admin_password_file=@admin.password listeners.node.sasl=PLAIN";
    let mut command = site.node_command(None, 0, settings);
    command.current_dir(site.path(""));
    let broker = site.launch(0, command);
    fill(&mut client(broker.core), "kept");
    let reloads = |expected: &str| {
        signal(broker.id(), "HUP");
        eventually(expected, || site.logs().contains(expected));
    };
    write("[limits]\nconnections_max = 200\n");
    reloads(r#"apply after a restart","settings":"limits.connections_max""#);
    write("[limits\n");
    reloads("it would not start with them");
    fs::remove_file(site.path("admin.password")).unwrap();
    reloads("admin.password");
    holds_all(&mut client(broker.core), "kept");
    broker.stop();
}

#[test]
fn no_directory_is_created_if_they_must_exist() {
    let site = Site::new(PROGRAM);
    let command = || {
        let settings = "node.cores=1 audit.output=file data.must_exist=true data.dirs=@a/d,@b/d";
        let mut command = site.node_command(None, 0, settings);
        command.env_remove("STREAMBUS_DATA__DIR");
        command
    };
    for disk in ["a", "b"] {
        let (_, said) = reported(&mut command());
        assert!(
            said.contains(&format!("{disk}/d: it does not exist")),
            "{said}"
        );
        assert!(!site.path(disk).exists());
        fs::create_dir_all(site.path(disk).join("d")).unwrap();
    }
    site.launch(0, command()).stop();
    // Nor does a repair put empty lanes on a bare mount point.
    fs::rename(site.path("b"), site.path("away")).unwrap();
    let [a, b] = ["a/d", "b/d"].map(|name| site.path(name).display().to_string());
    let repair = format!("storage repair --set data.must_exist=true --set data.dirs={a},{b} --yes");
    let said = site.run(&repair).errors;
    assert!(said.contains("b/d does not exist"), "{said}");
    assert!(!site.path("b").exists());
    let said = site
        .run(&format!("storage verify --set data.dirs=[\"{a},x\"]"))
        .errors;
    assert!(said.contains("paths without commas"), "{said}");
}

#[test]
fn a_rejoin_that_the_cluster_refuses_is_taken_back() {
    let site = Site::new(PROGRAM);
    let [first, _second, third] = nodes::start_all(&site);
    let run = |line: &str, input: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        good(first.core, &words, input.as_bytes())
    };
    run(
        "topic create lines --partitions=1 --replication-factor=1",
        "",
    );
    run("topic produce lines", "a\nb\nc\n");
    run("partition move lines 0 --to-nodes=2", "");
    let moved = ["cluster", "health", "--watch", "--exit-when-healthy"];
    run(&moved.join(" "), "");
    good(third.core, &moved, b"");
    third.stop();
    let rejoin = format!("storage rejoin --data-dir {}", site.data(2).display());
    let said = site.run(&format!("{rejoin} --yes")).out;
    assert!(said.contains("such as lines-0"), "{said}");
    let settings = format!("node.cores=1 {}", site.membership(2));
    let (_, said) = reported(&mut site.node_command(None, 2, &settings));
    assert!(said.contains("--undo"), "{said}");
    let undo = || site.run(&format!("{rejoin} --undo"));
    assert!(undo().out.contains("starts as it was"));
    assert!(undo().errors.contains("nothing was changed"));
    assert_eq!(consumed(&nodes::start(&site, 2)).len(), 3);
}

#[test]
fn disks_that_were_not_mounted_join_again_and_lose_nothing() {
    let site = Site::new(PROGRAM);
    let [first, second, third] = nodes::start_all(&site);
    let run = |line: &str, input: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        good(first.core, &words, input.as_bytes())
    };
    run(
        "topic create lines --partitions=3 --replication-factor=3",
        "",
    );
    run("topic produce lines", "a\nb\nc\n");
    third.stop();
    // The node starts on its bare mount point, and refills it.
    fs::rename(site.data(2), site.path("real")).unwrap();
    let bare = nodes::start(&site, 2);
    run("topic produce lines", "d\ne\nf\n");
    run("cluster health --watch --exit-when-healthy", "");
    bare.stop();
    fs::rename(site.data(2), site.path("bare")).unwrap();
    fs::rename(site.path("real"), site.data(2)).unwrap();
    let settings = format!("node.cores=1 {}", site.membership(2));
    let (_, said) = reported(&mut site.node_command(None, 2, &settings));
    assert!(said.contains("streambus storage rejoin"), "{said}");

    let rejoin = format!("storage rejoin --data-dir {}", site.data(2).display());
    assert!(site.run(&rejoin).out.contains("nothing was changed"));
    site.good(&format!("{rejoin} --yes"));
    let lone = "node.cores=1 node.id=2";
    let (_, said) = reported(&mut site.node_command(None, 2, lone));
    assert!(said.contains("but no metadata"), "{said}");
    let own = site.addresses(2).peers;
    let other = site.addresses(3).peers;
    let _other = site.start(
        3,
        &format!("node.cores=1 cluster.address={other} cluster.seeds={other}"),
    );
    let apart = format!("{lone} cluster.address={own} cluster.seeds={other}");
    let (_, said) = reported(&mut site.node_command(None, 2, &apart));
    assert!(said.contains("two histories are never merged"), "{said}");
    let third = site.member(2, "node.cores=1");
    run("cluster health --watch --exit-when-healthy", "");
    for partition in 0..3 {
        run(
            &format!("partition move lines {partition} --to-nodes=2,1,0"),
            "",
        );
    }
    second.stop();
    assert_eq!(consumed(&third).len(), 6);
    assert!(!site.data(2).join("REJOIN").exists());
}

#[test]
fn a_node_starts_on_an_xfs_without_a_free_byte() {
    for is_alone in [true, false] {
        let Some(volume) = or_skip("a full XFS", Volume::xfs(320 << 20)) else {
            return;
        };
        let site = Site::new(PROGRAM);
        let small = "node.cores=1 storage.wal_file_bytes=4MiB storage.memtable_bytes=1MiB \
            storage.min_free_bytes=16MiB data.metadata_log_bytes=1MiB";
        let full = format!("{small} data.dir={}", volume.path().join("data").display());
        let start = |node| match node {
            _ if is_alone => site.start(node, &full),
            0 => site.member(node, &full),
            _ => site.member(node, small),
        };
        let mut nodes = if is_alone {
            vec![start(0)]
        } else {
            together(start).into()
        };
        let mut broker = nodes.remove(0);
        fill(&mut client(broker.core), "kept");
        let mut ballast = Vec::new();
        for is_killed in [true, false, true] {
            ballast.push(volume.fill());
            if is_killed {
                broker.kill();
            } else {
                broker.stop();
            }
            // The next process id then needs a new block.
            drop(fs::File::create(volume.path().join("data/lock")));
            ballast.push(volume.fill());
            assert!(volume.free_bytes() < 1 << 20);
            broker = start(0);
            holds_all(&mut client(broker.core), "kept");
        }
        good(broker.core, &["topic", "delete", "kept", "--yes"], b"");
        drop(ballast);
        fill(&mut client(broker.core), "later");
    }
}

#[test]
fn a_topic_that_commits_on_a_majority_is_restored_on_one_node() {
    let site = Site::new(PROGRAM);
    let nodes = nodes::start_all(&site);
    let home = tempfile::tempdir().unwrap();
    let place = site.path("backups");
    let from = nodes[0].core;
    let place = place.display();
    site.good(&format!(
        "topic create lines --set commit.quorum=majority -b {from}"
    ));
    good(from, &["topic", "produce", "lines"], b"a\nb\nc\n");
    site.good(&format!("backup create --to {place} -b {from}"));
    let alone = crate::process::Broker::start(home.path(), &[]);
    site.good(&format!(
        "backup restore --from {place} --topic lines -b {}",
        alone.core
    ));
    assert_eq!(consumed(&alone).len(), 3);
}
