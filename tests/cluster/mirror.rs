//! Links between two clusters of real processes.

mod crashes;
mod cuts;
mod failbacks;
mod fronts;
mod guards;
mod nodes;
mod reports;
mod schemas;
mod share_groups;
mod stops;
mod switches;
mod views;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use streambus_client::blocking::{Client, ConfigResource, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::metrics::scrape;
use streambus_harness::site::Site;
use streambus_proto::ids::Offset;

use crate::api::Http;
use crate::cli::{CommandOutput, client, good, run};
use crate::nodes::free_ports;
use crate::process::{Broker, eventually};
use crate::registry::exchange;

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// A cluster of one node. It keeps its address over restarts, so that a link to it never reaches
/// the broker of another test.
struct Side {
    node: Option<Broker>,
    port: u16,
    site: Site,
    settings: &'static str,
}

impl Side {
    fn new() -> Side {
        Side::with("")
    }

    fn with(settings: &'static str) -> Side {
        let site = Site::new(PROGRAM);
        Side {
            node: Some(site.start(0, settings)),
            settings,
            port: site.addresses(0).node.port(),
            site,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.site.path(name)
    }

    fn start(&mut self) {
        self.node = Some(self.site.start(0, self.settings));
    }

    fn kill(&mut self) {
        self.node.take().unwrap().kill();
    }

    fn broker(&self) -> &Broker {
        self.node.as_ref().unwrap()
    }

    fn client(&self) -> Client {
        client(self.broker().core)
    }

    fn run(&self, line: &str, input: &str) -> CommandOutput {
        let words: Vec<&str> = line.split(' ').collect();
        run(self.broker().core, &words, input.as_bytes())
    }

    #[track_caller]
    fn good(&self, line: &str) -> CommandOutput {
        let ran = self.run(line, "");
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran
    }

    /// Runs a command that must fail with these words.
    #[track_caller]
    fn refuses(&self, line: &str, words: &str) {
        let ran = self.run(line, "");
        let said = format!("{}{}", ran.out, ran.errors);
        assert!(
            ran.code == Some(1) && said.contains(words),
            "{line}: {ran:?}"
        );
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.good(&format!("{line} --format=json")).out).unwrap()
    }

    fn link(&self, name: &str, source: &Side, flags: &str) {
        let port = source.port;
        self.good(format!("mirror create {name} --source 127.0.0.1:{port} {flags}").trim());
    }

    /// The command that makes this side a mirror of the one that took over.
    fn failback(&self, other: &Side) -> String {
        format!(
            "mirror failback back --source 127.0.0.1:{} --save-to {}",
            other.port,
            self.path("tail").display()
        )
    }

    fn await_note(&self, words: &str) {
        eventually(words, || {
            self.good("mirror describe dr").out.contains(words)
        });
    }

    fn delete_before(&self, topic: &str, offset: i64) {
        self.client()
            .delete_records(&TopicPartition::new(topic, 0), Offset(offset))
            .unwrap();
    }

    /// Writes one record for each word.
    #[track_caller]
    fn write(&self, topic: &str, words: &str) {
        let ran = self.run(&format!("topic produce {topic}"), &words.replace(' ', "\n"));
        assert_eq!(ran.code, Some(0), "{ran:?}");
    }

    /// Writes batches of which a link with `--bandwidth 100kB` copies five a second.
    fn write_bulk(&self, topic: &str, batches: usize) {
        let mut client = self.client();
        let partition = TopicPartition::new(topic, 0);
        let mut producer = client.producer(ProducerConfig::default());
        for number in 0..batches {
            producer
                .send(
                    &partition,
                    Some(number.to_string().as_bytes()),
                    &vec![b'x'; 20_000],
                )
                .unwrap();
            producer.flush().unwrap();
        }
    }

    fn is_writable(&self, topic: &str) -> bool {
        self.run(&format!("topic produce {topic}"), "probe").code == Some(0)
    }

    fn end(&self, topic: &str) -> Option<i64> {
        let mut client = self.client();
        let partition = TopicPartition::new(topic, 0);
        client.metadata(Some(&[topic])).ok()?.topics.pop()?;
        let found = client.list_offsets(
            &[(partition.clone(), OffsetSpec::Latest)],
            Isolation::ReadUncommitted,
        );
        Some(found.ok()?[&partition].offset?.0)
    }

    fn await_records(&self, topic: &str, source: &Side) {
        let wanted = records(source.broker(), topic);
        eventually("the mirror has the source's records", || {
            records(self.broker(), topic) == wanted
        });
    }

    /// Waits until a topic of the link `dr` has stopped, and returns the reason.
    fn await_stop(&self, topic: &str) -> String {
        let mut reason = None;
        eventually("the topic stops", || {
            let link = self.json("mirror describe dr");
            let mut topics = link["topics"].as_array().unwrap().iter();
            let found = topics.find(|one| one["name"] == topic && one["state"] == "stopped");
            reason = found.map(|one| one["reason"].as_str().unwrap().to_owned());
            reason.is_some()
        });
        reason.unwrap()
    }

    /// Waits until the link `dr` has heard that a topic ends here at its source.
    fn await_source_end(&self, topic: &str, end: i64) {
        eventually("the source's end is known", || {
            let report = self.json(&format!("mirror failover dr --topics {topic} --dry-run"));
            report["partitions"][0]["source_end"] == end
        });
    }

    fn committed(&self, group: &str, topic: &str) -> Option<i64> {
        let all = self.client().committed_offsets(group).ok()?;
        Some(all.get(&TopicPartition::new(topic, 0))?.0)
    }

    fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), Offset(offset))]);
        self.client()
            .set_committed_offsets(group, &offsets)
            .unwrap();
    }

    fn metric(&self, name: &str) -> f64 {
        let text = scrape(self.broker().admin);
        let series = format!("streambus_mirror_{name}{{link=\"dr\"}} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&series));
        value.map_or(-1.0, |value| value.parse().unwrap())
    }
}

/// All records of a topic with their offsets and timestamps. `None` if there is no such topic.
fn records(broker: &Broker, topic: &str) -> Option<Vec<String>> {
    let read = run(
        broker.core,
        &["topic", "consume", topic, "--format=json"],
        b"",
    );
    let mut lines: Vec<String> = read.out.lines().map(str::to_owned).collect();
    lines.sort();
    (read.code == Some(0)).then_some(lines)
}

fn setting(side: &Side, topic: &str, name: &str) -> Option<String> {
    let all = side
        .client()
        .describe_configs(&ConfigResource::Topic(topic.to_owned()), false);
    all.ok()?.into_iter().find(|one| one.name == name)?.value
}

#[test]
fn a_dry_run_says_what_needs_a_hand_and_quotas_are_copied_times_a_factor() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create orders -p 2 -c flush.ms=5");
    source.write("orders", "a b c");
    assert_eq!(
        source.run("user create ann", "a long password\n").code,
        Some(0)
    );
    source.good("quota set --user=ann --producer-byte-rate=1000 --controller-mutation-rate=5");
    source.good("quota set --user=bob --producer-byte-rate=1000");
    mirror.good("quota set --user=bob --producer-byte-rate=7");
    let create = format!(
        "mirror create dr --source 127.0.0.1:{} --quota-factor 3",
        source.port
    );
    let said = mirror.good(&format!("{create} --dry-run")).errors;
    for words in [
        "1 topic with 2 partitions",
        "passwords: ann\n",
        "cluster: user ann\n",
        "flush.ms has no effect",
    ] {
        assert!(
            said.contains(words) && !said.contains("not assessed"),
            "{words}: {said}"
        );
    }
    let rates = || -> Vec<f64> {
        let all = mirror.client().client_quotas().unwrap();
        all.into_values()
            .flat_map(std::collections::BTreeMap::into_values)
            .collect()
    };
    assert_eq!(rates(), [7.0]);
    mirror.good(&create);
    assert_eq!(rates(), [5.0, 3_000.0, 7.0]);
}

#[test]
fn a_link_neither_locks_out_the_users_of_a_moved_topic_nor_opens_a_mirror() {
    let source = Side::with("security.authorize=true security.super_users=ANONYMOUS");
    let mirror = Side::with(
        "security.authorize=true security.super_users=ANONYMOUS security.allow_everyone_if_no_acl_found=true",
    );
    for (topic, user) in [("moved", "ann"), ("kept", "bob"), ("shared", "eve")] {
        source.good(&format!("topic create {topic} -p 1"));
        source.good(&format!(
            "acl create --user={user} --producer --topic={topic}"
        ));
    }
    source.good("acl create --user=dan --consumer --topic=moved --topic=shared");
    let plan = format!(
        "mirror create dr --source 127.0.0.1:{} --dry-run",
        source.port
    );
    assert!(mirror.good(&plan).errors.contains("the link copies no ACL"));
    source.good("topic create bare -p 1");
    let said = mirror.good(&format!("{plan} --all-acls")).errors;
    assert!(said.contains("give them ACLs first: bare\n"), "{said}");
    mirror.link("dr", &source, "--all-acls");
    source.write("moved", "a");
    mirror.await_records("moved", &source);
    mirror.good("mirror promote dr --topics moved");
    source.good("acl delete --user=ann --user=bob --user=eve --yes");
    mirror.await_note("topic kept would be open");
    let left = mirror.good("acl list").out;
    assert!(
        left.contains("ann") && left.contains("bob") && !left.contains("eve"),
        "{left}"
    );
}

#[test]
fn an_open_cluster_mirrors_no_topic_whose_acls_the_link_cannot_read() {
    let source = Side::with("security.authorize=true security.allow_everyone_if_no_acl_found=true");
    let mirror = Side::with(
        "security.authorize=true security.super_users=ANONYMOUS security.allow_everyone_if_no_acl_found=true",
    );
    source.good("topic create orders -p 1");
    source.good("acl create --user=ANONYMOUS --operation=all --topic=orders");
    source.good("acl create --user=ann --operation=all --cluster");
    mirror.link("dr", &source, "--all-acls --no-check");
    mirror.await_note("topic orders is not mirrored yet: without its ACLs");
    assert!(!mirror.good("topic list").out.contains("orders"));
    mirror.await_note("new topics wait for their ACLs");
    let report = mirror.json("mirror describe dr");
    assert!(report["error"].is_string() && report["lag_seconds"].is_null());
    let said = mirror
        .good("mirror update dr --acls false --dry-run")
        .errors;
    assert!(said.contains("open to everybody"), "{said}");
}

#[test]
fn records_topics_partitions_settings_groups_and_schemas_follow() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create orders -p 1 -c retention.ms=-1 -c segment.ms=7200000");
    source.good("topic create other");
    source.write("orders", "a b c");
    source
        .client()
        .delete_records(&TopicPartition::new("orders", 0), Offset(1))
        .unwrap();
    let planned = mirror.good(&format!(
        "mirror create dr --source 127.0.0.1:{} --topics ord.* --dry-run",
        source.port
    ));
    assert_eq!(
        (&*planned.out, mirror.json("mirror list")),
        ("orders\n", json!([]))
    );
    mirror.link("dr", &source, "--topics ord.*");
    mirror.link("dr", &source, "--topics ord.*");
    mirror.await_records("orders", &source);
    assert!(!mirror.is_writable("orders"));

    source.good("topic create ordinals -p 1 -c cleanup.policy=compact");
    assert_eq!(
        source
            .run("topic produce ordinals -K:", "k:1\nl:2\nk:3")
            .code,
        Some(0)
    );
    source.good("topic alter orders --partitions 3 -c retention.ms=86400000");
    source.write("orders -p 2", "d e");
    source.commit("billing", "orders", 2);
    source.commit("eager", "orders", 99);
    let schema = json!({"schema": "\"int\""});
    let registered = exchange(
        source.broker().admin,
        "POST /registry/subjects/s/versions",
        "",
        &schema,
    );
    assert_eq!(registered.unwrap().1["id"], 1);
    for topic in ["orders", "ordinals"] {
        mirror.await_records(topic, &source);
    }
    eventually("settings follow", || {
        let found =
            ["retention.ms", "segment.ms"].map(|name| setting(&mirror, "orders", name).unwrap());
        found == ["86400000", "7200000"]
    });
    eventually("offsets follow, up to the end of the log", || {
        ["billing", "eager"].map(|group| mirror.committed(group, "orders")) == [Some(2), Some(3)]
    });
    eventually("schemas follow", || {
        let found = exchange(
            mirror.broker().admin,
            "GET /registry/schemas/ids/1",
            "",
            &Value::Null,
        );
        found.is_some_and(|(_, body)| body["schema"] == schema["schema"])
    });
    assert_eq!(records(mirror.broker(), "other"), None);
    check_the_verification(&mirror);
}

fn check_the_verification(mirror: &Side) {
    let verified = mirror.json("mirror verify dr --topics ord.*");
    let compared = |at: usize| {
        (
            &verified["topics"][at]["unit"],
            verified["topics"][at]["compared"].as_u64().unwrap(),
        )
    };
    assert!(
        compared(0).0 == "batches" && compared(0).1 >= 2,
        "{verified}"
    );
    assert_eq!(compared(1), (&json!("keys"), 2));
    assert_eq!(
        verified["topics"][0]["source_hash"],
        verified["topics"][0]["mirror_hash"]
    );
}

#[test]
fn a_link_pauses_keeps_its_limit_and_outlasts_its_source() {
    let mut source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a");
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);
    mirror.good("mirror pause dr");
    source.write_bulk("t", 11);
    eventually("the lag shows", || {
        mirror.json("mirror describe dr")["lag_records"] == 11
    });
    mirror.refuses("mirror promote dr", "is paused");
    assert_eq!(mirror.end("t"), Some(1));
    mirror.good("mirror update dr --bandwidth 100kB");
    let began = Instant::now();
    mirror.good("mirror resume dr");
    eventually("the rest arrives", || mirror.end("t") == Some(12));
    // A busy machine can only make it slower.
    assert!(began.elapsed() > Duration::from_millis(1_500));

    source.kill();
    eventually("the outage shows", || {
        mirror.json("mirror describe dr")["state"] == "source_down"
            && mirror.metric("lag_seconds") > 2.0
            && mirror.metric("source_failures_total") > 0.0
    });
    source.start();
    source.write("t", "b");
    mirror.await_records("t", &source);
    eventually("the lag is gone", || {
        mirror.metric("lag_seconds") < 1.0 && mirror.metric("bytes_total") > 220_000.0
    });
}

#[test]
fn links_in_both_directions_make_no_loop() {
    let east = Side::new();
    let west = Side::new();
    for (side, topic) in [
        (&east, "east"),
        (&west, "west"),
        (&east, "both"),
        (&west, "both"),
    ] {
        side.good(&format!("topic create {topic} -p 1"));
        side.write(topic, &format!("{topic}-{}", side.port));
    }
    east.refuses(
        &format!("mirror create own --source 127.0.0.1:{}", east.port),
        "the source is this cluster",
    );
    west.link("dr", &east, "");
    east.link("dr", &west, "");
    west.await_records("east", &east);
    east.await_records("west", &west);
    // The mirror of a deleted topic must not come back as a new one.
    east.good("topic delete east --yes");
    assert!(west.await_stop("east").contains("was deleted"));
    assert_eq!((east.end("east"), west.end("east")), (None, Some(1)));
    let link = east.json("mirror describe dr");
    assert_eq!(link["topics"].as_array().unwrap().len(), 1, "{link}");
    assert!(
        link["notes"][0]
            .as_str()
            .unwrap()
            .starts_with("topic both is left out"),
        "{link}"
    );
    assert_eq!((east.end("both"), west.end("both")), (Some(1), Some(1)));
}

#[test]
fn the_rest_api_runs_a_link_from_creation_to_failover() {
    let source = Side::new();
    let mirror = Side::new();
    for topic in ["a", "b"] {
        source.good(&format!("topic create {topic} -p 1"));
        source.write(topic, "1 2");
    }
    let http = Http::to("http", mirror.broker());
    let new = json!({"source": format!("127.0.0.1:{}", source.port)});
    http.expect(
        400,
        "PUT /mirrors/dr",
        &json!({"source": new["source"], "topics": "*"}),
    );
    http.expect(200, "PUT /mirrors/dr?dry_run=true", &new);
    http.bare(404, "GET /mirrors/dr");
    http.expect(200, "PUT /mirrors/dr", &new);
    mirror.await_records("a", &source);
    mirror.await_records("b", &source);
    http.bare(200, "POST /mirrors/dr/pause");
    http.bare(409, "POST /mirrors/dr/promote");
    http.bare(200, "POST /mirrors/dr/resume");
    for line in [
        "POST /mirrors/dr/verify",
        "POST /mirrors/dr/promote?topics=a",
    ] {
        let id = http.bare(202, line)["job"].clone();
        eventually("the job ends", || {
            let link = http.get("/mirrors/dr");
            link["job"]["id"] == id
                && link["job"]["state"] == "done"
                && link["state"] == "mirroring"
        });
    }
    assert!(mirror.is_writable("a") && !mirror.is_writable("b"));
    let report = http.bare(
        200,
        "POST /mirrors/dr/failover?topics=b&dry_run=true&int64=string",
    );
    assert!(report["partitions"][0]["offset"] == "2" && !mirror.is_writable("b"));
    http.bare(200, "POST /mirrors/dr/failover");
    http.expect(200, "PUT /mirrors/dr", &new);
    assert_eq!(http.get("/mirrors")["items"][0]["state"], "failed_over");
    http.bare(200, "DELETE /mirrors/dr");
    assert!(mirror.is_writable("b"));
}

#[test]
fn a_new_source_or_login_is_tried_before_it_is_saved() {
    let source = Side::new();
    let mirror = Side::new();
    let [unused, ..] = free_ports();
    let http = Http::to("http", mirror.broker());
    let at = |port: u16| json!({"source": format!("127.0.0.1:{port}")});
    let mut with_login = at(source.port);
    with_login["security"] = json!({"user": "nobody", "password": "wrong"});
    let refuses_all = || {
        for (link, why) in [
            (&at(unused), "cannot be used"),
            (&with_login, "cannot be used"),
            (&at(mirror.port), "the source is this cluster"),
        ] {
            let refusal = http.expect(409, "PUT /mirrors/dr", link).to_string();
            assert!(refusal.contains(why), "{refusal}");
        }
    };
    refuses_all();
    http.bare(404, "GET /mirrors/dr");
    http.expect(200, "PUT /mirrors/dr", &at(source.port));
    refuses_all();
    let moving = format!("mirror update dr --source 127.0.0.1:{unused}");
    let moved = run(
        mirror.broker().core,
        &moving.split(' ').collect::<Vec<_>>(),
        b"",
    );
    assert!(moved.errors.contains("cannot be used"), "{moved:?}");
    let link = http.get("/mirrors/dr");
    assert_eq!(link["settings"]["source"], at(source.port)["source"]);

    mirror.good(&format!("{moving} --no-check"));
    // Other settings change while the source is down.
    let mut narrower = at(unused);
    narrower["topics"] = json!("a");
    http.expect(200, "PUT /mirrors/dr", &narrower);
    http.expect(200, "PUT /mirrors/later?check=false", &at(unused));
}

#[test]
fn a_link_copies_the_tenant_that_it_connects_to_and_names_the_others() {
    let [shop, ..] = free_ports();
    let site = Site::new(PROGRAM);
    let mirror = Side::new();
    let listener = "listeners.shop.advertise=node listeners.shop.tenant=shop";
    let source = site.start(0, &format!("{listener} listeners.shop.port={shop}"));
    let own = source.node.port();
    good(source.core, &["tenant", "create", "shop"], b"");
    let of_shop = ([127, 0, 0, 1], shop).into();
    good(of_shop, &["topic", "create", "t", "-p", "1"], b"");
    good(of_shop, &["topic", "produce", "t"], b"a");
    mirror.good(&format!("mirror create all --source 127.0.0.1:{own}"));
    eventually("the link names what it leaves out", || {
        mirror
            .good("mirror describe all")
            .out
            .contains("tenants are left out (1)")
    });
    assert_eq!(mirror.end("t"), None);
    mirror.good(&format!("mirror create dr --source {of_shop}"));
    eventually("the tenant's record arrives", || mirror.end("t") == Some(1));
    mirror.good("mirror promote dr");
}
