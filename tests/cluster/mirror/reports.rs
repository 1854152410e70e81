//! What a mirror lacks stands in the reports of its commands.

use super::*;

#[test]
fn verify_and_failover_name_all_that_is_missing() {
    let source = Side::new();
    let mut mirror = Side::new();
    for topic in ["input", "empty", "again", "__named", "__other"] {
        source.good(&format!("topic create {topic} -p 1"));
    }
    source.write("input", "a b c");
    source.write("again", "a b");
    source.commit("early", "input", 1);
    mirror.link("dr", &source, "--topics .*,__named");
    mirror.await_records("again", &source);
    eventually("a group is no risk once all has arrived", || {
        mirror.committed("early", "input") == Some(1)
            && mirror.json("mirror failover dr --dry-run")["groups_at_risk"] == json!([])
    });
    assert_eq!(mirror.end("__named"), Some(0));

    mirror.good("mirror pause dr");
    source.write("empty", "a b c");
    mirror.refuses("mirror verify dr", "the mirror lacks offsets 0 to 2");
    mirror.kill();
    source.delete_before("empty", 2);
    source.good("topic delete again --yes");
    source.good("topic create again -p 1");
    source.commit("job", "input", 3);
    mirror.start();
    mirror.good("mirror resume dr");
    assert!(
        mirror
            .await_stop("empty")
            .contains("offsets 0 to 1 are missing")
    );
    mirror.await_stop("again");
    eventually("the offset follows", || {
        mirror.committed("job", "input") == Some(3)
    });

    mirror.good("mirror pause dr");
    source.good("topic alter input --partitions 2");
    source.good("topic create late");
    mirror.await_note("topic late is not mirrored");
    mirror.refuses("mirror verify dr", "has no copy");
    for line in ["failover dr --dry-run", "failover dr", "describe dr"] {
        let report = mirror.json(&format!("mirror {line}"));
        for words in [
            "topic late",
            "topic __other",
            "topic again had stopped",
            "input-1 is not",
            "job",
        ] {
            assert!(
                report["notes"].to_string().contains(words),
                "{words}: {report}"
            );
        }
    }
    let report = mirror.json("mirror failover dr --topics again");
    assert_eq!(
        (
            &report["partitions"][0]["source_end"],
            &report["groups_at_risk"]
        ),
        (&Value::Null, &json!(["job"]))
    );
}

#[test]
fn verify_after_a_promotion_finds_what_a_slow_producer_left_at_the_source() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1 -c cleanup.policy=compact");
    source.write("t -K:", "a:1 b:1");
    mirror.link("dr", &source, "");
    mirror.good("mirror promote dr");
    mirror.write("t -K:", "a:2");
    assert_eq!(mirror.json("mirror verify dr")["topics"][0]["compared"], 1);
    source.good("mirror unfreeze t");
    source.write("t -K:", "late:1");
    mirror.refuses(
        "mirror verify dr",
        "offsets 2 to 2, which the source has beyond the switch",
    );
}

#[test]
fn what_the_source_hides_from_a_link_is_named() {
    let mut source = Side::with("security.authorize=true security.super_users=User:ANONYMOUS");
    for topic in ["input", "output"] {
        source.good(&format!("topic create {topic} -p 1"));
    }
    source.write("input", "a b");
    source.good("acl create --user=* --operation=all --topic=* --group=job");
    let mirror = Side::new();
    mirror.link("dr", &source, "--topics input,output,typo");
    mirror.await_records("input", &source);
    source.good("acl create --user=* --operation=all --topic=output --deny");
    source.kill();
    source.settings = "security.authorize=true security.super_users=User:other";
    source.start();
    source.commit("job", "input", 2);
    eventually("the offset follows", || {
        mirror.committed("job", "input") == Some(2)
    });
    mirror.await_stop("output");
    mirror.await_note("may not describe are missing unnoticed");
    let report = mirror.json("mirror failover dr --topics input,output,other");
    assert_eq!(report["groups_at_risk"], json!(["job"]));
    for words in ["the source has no topic typo", "link dr has no topic other"] {
        assert!(report["notes"].to_string().contains(words), "{report}");
    }
}

#[test]
fn a_failover_that_keeps_all_records_names_the_transactions_that_it_tears() {
    let mut source = Side::new();
    let mirror = Side::new();
    source.good("topic create positions -p 1 -c cleanup.policy=compact");
    source.good("topic create rows -p 1");
    let mut client = source.client();
    let mut commit = |id: &str, count: usize| {
        let mut producer = client
            .transactional_producer(id, Duration::from_mins(10), ProducerConfig::default())
            .unwrap();
        for _ in 0..count {
            producer.begin().unwrap();
            for topic in ["positions", "rows"] {
                producer
                    .send(&TopicPartition::new(topic, 0), Some(b"k"), b"v")
                    .unwrap();
            }
            producer.commit().unwrap();
        }
    };
    commit("whole", 1);
    mirror.link("dr", &source, "--bandwidth 100kB");
    eventually("both arrive", || {
        ["positions", "rows"].map(|topic| mirror.end(topic)) == [Some(2); 2]
    });
    // The link looks at both sides while it runs a job.
    mirror.good("mirror verify dr");
    assert_eq!(
        mirror.json("mirror failover dr --dry-run")["producers_at_risk"],
        json!([])
    );
    source.write_bulk("rows", 300);
    commit("torn", 3);
    let id = client.describe_transaction("torn").unwrap().producer.0;
    eventually("one partition has the commits", || {
        mirror.end("positions") == Some(8)
    });
    mirror.await_source_end("rows", 308);
    source.kill();
    let committed = json!([{"topic": "positions", "partition": 0, "first_marker": 3, "count": 3}]);
    for report in [
        Http::to("http", mirror.broker()).bare(
            200,
            "POST /mirrors/dr/failover?dry_run=true&allow_torn=true",
        ),
        mirror.json("mirror failover dr --allow-torn"),
        mirror.json("mirror failover dr"),
    ] {
        assert_eq!(
            report["producers_at_risk"],
            json!([{"producer_id": id, "committed": committed}])
        );
        assert_eq!(report["partitions_at_risk"], json!(["rows-0"]));
        for words in ["rows-0 may lack their records", "positions may be ahead"] {
            assert!(report["notes"].to_string().contains(words), "{report}");
        }
    }
}

#[test]
fn a_link_claims_no_more_than_it_knows() {
    let source = Side::new();
    let mirror = Side::new();
    for side in [&source, &mirror] {
        side.good("topic create taken -p 1");
    }
    source.good("topic create long -p 1");
    source.write_bulk("long", 300);
    mirror.link("dr", &source, "--bandwidth 100kB");
    let mut link = Value::Null;
    eventually("the lag is measured", || {
        link = mirror.json("mirror describe dr");
        link["lag_records"].as_i64() > Some(0)
    });
    let seconds = [&link["lag_seconds"], &link["topics"][0]["lag_seconds"]];
    assert_eq!(seconds, [&Value::Null; 2], "{link}");
    mirror.good("mirror update dr --bandwidth 1GB");
    eventually("the first copy is complete", || {
        mirror.json("mirror describe dr")["lag_seconds"] == 0
    });
    mirror.good("mirror promote dr");
    let job = &mirror.json("mirror describe dr")["job"];
    let verdict = job["message"].as_str().unwrap();
    assert!(
        verdict.starts_with("the link has no copy of taken;"),
        "{job}"
    );
}

#[test]
fn a_comparison_after_a_failover_has_its_result_and_its_time() {
    let source = Side::new();
    let mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a");
    mirror.link("dr", &source, "");
    mirror.await_records("t", &source);
    mirror.good("mirror failover dr");
    let before_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    mirror.good("mirror verify dr");
    let job = &Http::to("http", mirror.broker()).bare(200, "GET /mirrors/dr")["job"];
    assert_eq!(job["topics"][0]["compared"], 1, "{job}");
    assert!(u128::from(job["ended_ms"].as_u64().unwrap()) >= before_ms);
    assert!(
        mirror
            .good("mirror describe dr")
            .out
            .contains("s ago: nothing")
    );
}
