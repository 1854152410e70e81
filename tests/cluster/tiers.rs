//! Tiered storage in a folder, as operators see it. `tests/backup/run` has S3.

mod copies;
mod readers;
mod recovery;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::blocking::{Acks, Client, TierState, TierStatus};
use streambus_client::partition::TopicPartition;
use streambus_harness::bed::Bed;
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;

use crate::PROGRAM;
use crate::api::Http;
use crate::cli::{CommandOutput, client};
use crate::full_disk::batch;
use crate::process::{Broker, eventually, reported, within};

/// The flags of a topic whose disks keep as little as they can.
const TIERED: &str = "-c remote.storage.enable=true -c local.retention.bytes=1";
const PATIENCE: Duration = Duration::from_mins(1);

/// The settings of a cluster whose store is this folder of the site.
fn store(folder: &str) -> String {
    format!("tiering.url=file://@{folder} tiering.upload_age_ms=100")
}

/// A cluster of one node, whose commands run in the site's directory.
struct TierNode<'a> {
    broker: Broker,
    site: &'a Site,
}

impl<'a> TierNode<'a> {
    fn start(site: &'a Site, node: usize, settings: &str) -> Self {
        TierNode {
            broker: site.start(node, settings),
            site,
        }
    }

    /// Node 0, with the store `old`. Its topic `t` has 100 records there.
    fn filled(site: &'a Site, settings: &str) -> Self {
        let node = TierNode::start(site, 0, &format!("{} {settings}", store("old")));
        node.good(&format!("topic create t -p 1 {TIERED}"));
        node.upload("t", 0..50);
        node.upload("t", 50..100);
        await_remote(&mut node.client(), "t");
        node
    }

    fn client(&self) -> Client {
        client(self.broker.core)
    }

    fn run(&self, line: &str, input: &str) -> CommandOutput {
        CommandOutput::of(
            self.site
                .command(&format!("{line} -b {}", self.broker.core)),
            input,
        )
    }

    #[track_caller]
    fn good(&self, line: &str) -> CommandOutput {
        let ran = self.run(line, "");
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran
    }

    #[track_caller]
    fn refuses(&self, line: &str, words: &str) {
        let ran = self.run(line, "");
        assert!(
            ran.code == Some(1) && ran.errors.contains(words),
            "{line}: {ran:?}"
        );
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        self.good(&format!("{line} --format=json"))
            .out
            .parse()
            .unwrap()
    }

    /// Writes to partition 0, and waits until the store has the records.
    fn upload(&self, topic: &str, numbers: Range<u32>) {
        let ran = self.run(&format!("topic produce {topic} -p 0"), &lines(numbers));
        assert_eq!(ran.code, Some(0), "{ran:?}");
        await_status(&mut self.client(), topic, is_uploaded);
    }

    fn read(&self, topic: &str) -> String {
        self.good(&format!("topic consume {topic}")).out
    }
}

fn lines(numbers: Range<u32>) -> String {
    numbers
        .map(|number| json!({ "number": number }).to_string() + "\n")
        .collect()
}

fn first(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn is_uploaded(status: &TierStatus) -> bool {
    status.tiered_end == Some(status.high_watermark)
}

fn await_status(
    client: &mut Client,
    topic: &str,
    holds: impl Fn(&TierStatus) -> bool,
) -> TierStatus {
    within(PATIENCE, || {
        let found = client.describe_tiers(&[first(topic)]).whole();
        let (_, status) = found
            .map_err(|error| error.to_string())?
            .pop_first()
            .unwrap();
        if holds(&status) {
            Ok(status)
        } else {
            Err(format!("{topic}: {status:?}"))
        }
    })
}

/// Waits until all is uploaded, and only the store has the first records.
fn await_remote(client: &mut Client, topic: &str) -> TierStatus {
    await_status(client, topic, |it| {
        is_uploaded(it) && it.local_start > it.log_start
    })
}

/// All files below a folder. A node may remove some meanwhile.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|it| it.unwrap().path())
    {
        match fs::read(&path) {
            Ok(bytes) => drop(found.insert(path, bytes)),
            Err(_) => found.extend(files(&path)),
        }
    }
    found
}

/// The `data` or the `manifests` of the store `old`, the oldest of a partition first.
fn stored(site: &Site, kind: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let all = files(&site.path("old")).into_iter();
    all.filter(|(path, _)| {
        path.extension().is_none() && path.ancestors().nth(3).unwrap().ends_with(kind)
    })
    .collect()
}

#[test]
fn the_status_shows_both_tiers_and_what_waits() {
    let site = Site::new(PROGRAM);
    let node = TierNode::filled(&site, "");
    node.good("topic create plain -p 1");
    let all = node.json("tier status");
    let [shown] = &all["partitions"].as_array().unwrap()[..] else {
        panic!("{all}")
    };
    let fields = [
        "topic",
        "state",
        "problem",
        "log_start",
        "tiered_end",
        "waiting_bytes",
    ];
    assert_eq!(
        json!(fields.map(|name| &shown[name])),
        json!(["t", "ok", null, 0, 100, 0])
    );
    assert!(
        shown["remote_bytes"].as_u64() > shown["local_bytes"].as_u64(),
        "{shown}"
    );
    let page = Http::to("http", &node.broker).get("/topics/t/tiers");
    assert_eq!(page["items"][0]["remote_bytes"], shown["remote_bytes"]);
    assert_eq!(
        node.json("tier status plain")["partitions"][0]["state"],
        "off"
    );
    node.refuses("tier status absent", "does not exist");
    assert!(node.good("topic describe t").out.contains("LOCAL SIZE"));
    assert!(!node.good("topic describe plain").out.contains("LOCAL"));

    node.good("topic alter t -c remote.log.copy.disable=true -c local.retention.bytes=-2");
    await_status(&mut node.client(), "t", |it| it.state == TierState::Paused);
    node.run("topic produce t", "late");
    await_status(&mut node.client(), "t", |it| it.waiting_bytes > 0);
    let text = node.good("tier status").out;
    assert!(
        text.contains("paused") && text.contains(" B for "),
        "{text}"
    );
    node.read("t");
    let names = "local_bytes remote_bytes waiting_bytes cache_bytes uploaded_bytes_total \
        downloaded_bytes_total requests_total";
    for name in names.split(' ').map(|it| format!("streambus_tier_{it}{{")) {
        eventually(&name, || counter(&scrape(node.broker.admin), &name) > 0);
    }
}

#[test]
fn objects_are_encrypted_and_keys_rotate() {
    let site = Site::new(PROGRAM);
    let keyed = "tiering.key_file=@keys";
    let [old, new] = ["1a", "2b"].map(|digits| digits.repeat(32));
    for (name, key) in [("keys", &old), ("old.key", &old), ("new.key", &new)] {
        fs::write(site.path(name), key).unwrap();
    }
    let node = TierNode::filled(&site, keyed);
    let mut end = 100;
    fs::write(site.path("keys"), format!("{new}\n{old}\n")).unwrap();
    eventually("new files have the new key", || {
        node.upload("t", end..end + 1);
        end += 1;
        node.run("tier recover --from old --dry-run --key-file new.key", "")
            .code
            == Some(0)
    });
    for (path, bytes) in files(&site.path("old")) {
        let text = String::from_utf8_lossy(&bytes);
        assert!(
            !text.contains("number") && !text.contains("retention"),
            "{path:?}"
        );
    }
    assert_eq!(node.read("t"), lines(0..end));
    let uses = site.good("tier keys --from old --key-file keys --format=json");
    let uses: Value = uses.out.parse().unwrap();
    let last = uses["keys"].as_array().unwrap().last().unwrap();
    assert_eq!([&last["place"], &last["topic"]], [&json!(2), &json!("t")]);
    node.broker.stop();

    let other = TierNode::start(&site, 1, "");
    other.refuses("tier recover --from old", "give the key file");
    other.refuses("tier recover --from old --key-file old.key", "wrong key");
    other.good("tier recover --from old --key-file keys");
    assert_eq!(other.read("t"), lines(0..end));

    fs::write(site.path("keys"), &new).unwrap();
    let node = TierNode::start(&site, 0, &format!("{} {keyed}", store("old")));
    node.refuses("topic consume t", "offset 0 cannot be read");
    eventually("the status names the cause", || {
        node.good("tier status").out.contains("wrong key")
    });
    fs::write(site.path("keys"), format!("{new}\n{old}\n")).unwrap();
    eventually("the key is back", || {
        node.run("topic consume t", "").out == lines(0..end)
    });
    assert!(!site.logs().contains(&old) && !site.logs().contains(&new));
}

#[test]
fn a_default_in_the_file_compacts_no_tiered_topic_and_is_named() {
    let site = Site::new(PROGRAM);
    TierNode::filled(&site, "").broker.stop();
    let settings = format!("{} topics.cleanup_policy=compact", store("old"));
    let node = TierNode::start(&site, 0, &settings);
    let is_named = |it: &TierStatus| it.problem.iter().any(|it| it.contains("nothing expires"));
    await_status(&mut node.client(), "t", is_named);
    assert_eq!(node.read("t"), lines(0..100));
    node.good("topic alter t -c cleanup.policy=delete");
    await_status(&mut node.client(), "t", |it| it.problem.is_none());
}

#[test]
fn a_store_that_cannot_be_used_ends_the_start() {
    let site = Site::new(PROGRAM);
    for (settings, words) in [
        ("tiering.url=ftp://old", "ftp:// is not supported"),
        ("tiering.url=file://old", "an absolute path"),
        (
            "tiering.url=s3://bucket/prefix",
            "tiering.instance_credentials",
        ),
        (
            "tiering.url=file://@old tiering.key_file=@absent",
            "cannot use the key file",
        ),
    ] {
        let mut command = site.node_command(None, 0, settings);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("AWS_")) {
            command.env_remove(name);
        }
        // A node that starts by mistake then reaches only a port of this test.
        command.env(
            "AWS_ENDPOINT_URL",
            format!("http://{}", site.addresses(1).admin),
        );
        let (output, said) = reported(&mut command);
        assert!(
            !output.status.success() && said.contains(words),
            "{settings}: {said}"
        );
    }
}

#[test]
fn the_status_needs_only_describe_and_names_partitions_without_a_leader() {
    let bed = Bed::start(PROGRAM, &store("old"));
    let admin = bed.admin();
    let ann = bed.add_user("ann");
    admin.good(&format!(
        "topic create open -p 6 --replication-factor 1 {TIERED}"
    ));
    admin.good(&format!("topic create secret -p 1 {TIERED}"));
    admin.good("acl create --user ann --operation describe --topic open");
    eventually("ann sees her topic", || {
        ann.run("tier status open").code == Some(0)
    });
    let all = ann.good("tier status");
    assert!(
        all.out.contains("open-5")
            && !all.out.contains("secret")
            && all.errors.contains("leaves out"),
        "{all:?}"
    );
    assert_eq!(ann.http().get("/topics/open/tiers")["total"], 6);
    ann.http().bare(403, "GET /topics/secret/tiers");
    assert!(ann.run("tier status secret").errors.contains("may not see"));

    bed.stop(2);
    let ran = ann.on(0).run("tier status open --format=json");
    let shown: Value = ran.out.parse().unwrap();
    let length = |list: &Value| list.as_array().unwrap().len();
    let gaps = shown["missing"].as_array().unwrap().iter();
    let missing: usize = gaps.map(|gap| length(&gap["parts"])).sum();
    assert_eq!(
        (ran.code, length(&shown["partitions"]) + missing),
        (Some(1), 6),
        "{ran:?}"
    );
}

#[test]
fn a_tenant_pays_for_both_tiers_and_learns_no_name_of_a_file() {
    let site = Site::new(PROGRAM);
    let start = |folder| {
        TierNode::start(
            &site,
            0,
            &format!("{} listeners.core.tenant=a", store(folder)),
        )
    };
    let node = start("old");
    let operator = |line: &str| site.good(&format!("{line} -b {}", node.broker.node)).out;
    operator("tenant create a");
    node.good(&format!("topic create t -p 1 {TIERED}"));
    let mut own = node.client();
    own.wait_for_topic("t").unwrap();
    for number in 0..16 {
        own.produce_batch(&first("t"), &batch(number), Acks::All)
            .unwrap();
        await_status(&mut own, "t", is_uploaded);
    }
    operator("tenant update a --stored-bytes 3MiB");
    await_status(&mut own, "t", |it| it.local_bytes < 1 << 20);
    node.broker.stop();

    // After a restart, no count is left from when the disk had the records.
    let node = start("old");
    let mut own = node.client();
    eventually("the quota refuses records", || {
        await_status(&mut own, "t", |it| it.local_bytes < 1 << 20);
        let produced = own.produce_batch(&first("t"), &batch(0), Acks::All);
        produced.is_err_and(|error| error.code() == Some(ErrorCode::PolicyViolation))
    });
    node.broker.stop();

    let node = start("elsewhere");
    let mut own = node.client();
    assert_eq!(
        await_status(&mut own, "t", |it| it.state == TierState::Failing).problem,
        None
    );
    let shown = site
        .good(&format!("tier status -b {}", node.broker.node))
        .out;
    assert!(
        shown.contains("a/t-0: ") && shown.contains("clusters/"),
        "{shown}"
    );
}
