//! Conditional appends through `SoleWriter`, and the manual's trading pipeline.

use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use streambus_client::app::{ClaimError, Cluster, ConsumerOptions, OutgoingRecord, SoleWriter};
use streambus_client::driver::{ConfigChange, ConfigOperation, ConfigOwner};
use streambus_client::partition::TopicPartition;
use streambus_client::produce::Acks;
use streambus_client::producer::ProducerConfig;
use streambus_harness::command::CommandOutput;
use streambus_harness::site::Site;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use tokio::time::{sleep, timeout};

use super::{PATIENCE, SMALL, on_a_node, run, runtime, trading};
use crate::PROGRAM;
use crate::cli::good;
use crate::process::Broker;

async fn set(cluster: &Cluster, topic: &str, (name, value): (&str, &str)) {
    let change = ConfigChange {
        name: name.to_owned(),
        operation: ConfigOperation::Set(value.to_owned()),
    };
    let mut client = cluster.client();
    let changes = [change];
    let altering = client.alter_configs_of(ConfigOwner::Topic, topic, &changes, false);
    altering.await.unwrap();
}

async fn writer(cluster: &Cluster, topic: &str) -> Result<SoleWriter, ClaimError> {
    let config = ProducerConfig {
        batch_bytes_max: 1,
        ..ProducerConfig::default()
    };
    let partition = TopicPartition::new(topic, 1);
    cluster.sole_writer(partition, config).await
}

fn record(text: &str) -> OutgoingRecord<'_> {
    OutgoingRecord::default().value(text)
}

#[test]
fn a_claim_of_one_offset_fences_a_pipeline() {
    on_a_node("claimed", async |cluster, topic| {
        let unchecked = writer(&cluster, topic).await;
        assert!(matches!(unchecked, Err(ClaimError::Unchecked(_))));
        set(&cluster, topic, ("append.conditions", "required")).await;
        let mut one = writer(&cluster, topic).await.unwrap();
        let mut two = writer(&cluster, topic).await.unwrap();
        let early = one.send(record("early")).await;
        assert!(matches!(early, Err(ClaimError::Unclaimed(_))));
        one.claim(Offset(0), record("a0")).await.unwrap();
        let late = two.claim(Offset(0), record("late")).await.unwrap_err();
        assert!(late.to_string().contains("would get 1"), "{late}");

        two.claim(Offset(1), record("b1")).await.unwrap();
        let mut fenced = Vec::new();
        for text in ["a1", "a2", "a3"] {
            fenced.push(one.send(record(text)).await.unwrap());
        }
        for delivery in fenced {
            assert!(matches!(delivery.await, Err(ClaimError::Fenced(_))));
        }
        let learnt = one.send(record("a4")).await;
        assert!(matches!(learnt, Err(ClaimError::Fenced(_))));
        assert_eq!(one.next_offset(), None);

        // A record that is not taken takes no offset.
        assert!(two.send(record(&"x".repeat(2 << 20))).await.is_err());
        let stored = two.send(record("b2")).await.unwrap().await;
        assert_eq!(stored.unwrap(), Offset(2));
        one.claim(Offset(3), record("a3")).await.unwrap();
        two.send(record("b3")).await.unwrap();
        assert!(matches!(two.flush().await, Err(ClaimError::Fenced(_))));
        let mut log = cluster
            .consumer(ConsumerOptions::of_topics(&[topic]))
            .unwrap();
        for text in ["a0", "b1", "b2", "a3"] {
            assert_eq!(log.recv().await.unwrap().value(), Some(text.as_bytes()));
        }

        set(&cluster, topic, ("append.conditions", "off")).await;
        let misplaced = two.claim(Offset(0), record("b0")).await;
        assert!(matches!(misplaced, Err(ClaimError::Unchecked(_))));
    });
}

#[test]
fn a_takeover_fences_a_writer_that_never_pauses() {
    on_a_node("taken", async |cluster, topic| {
        set(&cluster, topic, ("append.conditions", "required")).await;
        let mut primary = writer(&cluster, topic).await.unwrap();
        let mut standby = writer(&cluster, topic).await.unwrap();
        primary.claim(Offset(0), record("a")).await.unwrap();
        let valued = standby.take_over(record("trade")).await.unwrap_err();
        assert!(valued.to_string().contains("a null value"), "{valued}");

        let runaway = async {
            loop {
                for _ in 0..3 {
                    primary.send(record("a")).await?;
                }
                primary.flush().await?;
            }
        };
        let taking = async {
            sleep(Duration::from_millis(50)).await;
            standby.take_over(OutgoingRecord::default()).await
        };
        let (fenced, taken): (Result<(), ClaimError>, _) = tokio::join!(runaway, taking);
        assert!(matches!(fenced, Err(ClaimError::Fenced(_))), "{fenced:?}");
        let taken = taken.unwrap();
        let stored = standby.send(record("b")).await.unwrap().await;
        assert_eq!(stored.unwrap(), taken.next());
        let mut log = cluster
            .consumer(ConsumerOptions::of_topics(&[topic]))
            .unwrap();
        for _ in 0..taken.0 {
            assert_eq!(log.recv().await.unwrap().value(), Some(&b"a"[..]));
        }
        assert_eq!(log.recv().await.unwrap().value(), None);
        assert_eq!(log.recv().await.unwrap().value(), Some(&b"b"[..]));
    });
}

#[test]
fn a_repeated_batch_gets_the_time_of_its_original() {
    on_a_node("stamped", async |cluster, topic| {
        set(&cluster, topic, ("message.timestamp.type", "LogAppendTime")).await;
        let mut client = cluster.client();
        let partition = TopicPartition::new(topic, 0);
        let (id, epoch) = client.init_producer_id().await.unwrap();
        let mut receipts = Vec::new();
        for sequence in [0, 1, 0, 1] {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&NewRecord::default());
            batch.set_producer(id, epoch, sequence);
            let sent = client
                .produce_batch(&partition, &batch.build(), Acks::All)
                .await;
            receipts.push(sent.unwrap().unwrap());
            sleep(Duration::from_millis(20)).await;
        }
        assert!(receipts[0].log_append_time_ms < receipts[1].log_append_time_ms);
        assert_eq!(receipts[..2], receipts[2..]);
    });
}

/// Runs the block of the page that has these words.
fn run_block(address: &str, words: &str) -> String {
    let page = include_str!("../../../ops/manual/trading.md");
    let mut blocks = page
        .split("```sh\n")
        .skip(1)
        .filter_map(|it| it.split("```").next());
    let block = blocks.find(|block| block.contains(words)).unwrap();
    let script = format!(r#"streambus() {{ "$0" "$@" -b {address}; }}; {block}"#);
    let ran = Command::new("bash")
        .args(["-ec", &script, PROGRAM])
        .output();
    let ran = CommandOutput::from(ran.unwrap());
    assert_eq!(ran.code, Some(0), "{block}: {ran:?}");
    ran.out
}

async fn await_trades(address: &str, count: i32) {
    let cluster = Cluster::connect(address).await.unwrap();
    let mut log = cluster
        .consumer(ConsumerOptions::of_topics(&["trades"]))
        .unwrap();
    for _ in 0..count {
        // A takeover has no value.
        while log.recv().await.unwrap().value().is_none() {}
    }
}

/// Checks that `trades` has each trade of the feed once, in the order of its gateway.
fn assert_each_trade_once(site: &Site, address: &str) {
    let sources = site.good(&format!(
        "topic consume trades -b {address} -f %h{{source}}\\n"
    ));
    let mut sources: Vec<_> = sources.out.lines().filter(|it| !it.is_empty()).collect();
    sources.sort_by_key(|it| it.starts_with('1'));
    let all = (0..2)
        .flat_map(|gateway| (0..trading::TRADES / 2).map(move |it| format!("{gateway}:{it}")));
    assert_eq!(sources, all.collect::<Vec<_>>());
}

/// Checks that the manual's bars have the volume of the feed.
fn assert_bars_have_all_trades(address: &str) {
    let bars = run_block(address, "TUMBLE");
    let volume = |bar: &str| bar.parse::<Value>().unwrap()["volume"].as_i64().unwrap();
    let sizes = (0..trading::TRADES).map(|number| i64::from(1 + number % 7));
    assert_eq!(bars.lines().map(volume).sum::<i64>(), sizes.sum::<i64>());
}

#[test]
fn the_trading_pipeline_survives_a_takeover_from_a_busy_primary() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, SMALL);
    let address = node.core.to_string();
    run_block(&address, "topic create");
    run(async {
        let cluster = Cluster::connect(&address).await.unwrap();
        let taking = async {
            await_trades(&address, trading::TRADES / 4).await;
            trading::takeover(&cluster).await
        };
        let feeding = async {
            trading::feed(&cluster).await.unwrap();
            let mut log = cluster
                .consumer(ConsumerOptions::of_topics(&["trades"]))
                .unwrap();
            while log.recv().await.unwrap().value().is_some() {}
            await_trades(&address, trading::TRADES).await;
        };
        tokio::select! {
            ended = Box::pin(trading::sequencer(&cluster)) => panic!("{ended:?}"),
            ended = Box::pin(taking) => panic!("{ended:?}"),
            () = Box::pin(feeding) => {}
        }
    });
    assert_each_trade_once(&site, &address);
    assert_bars_have_all_trades(&address);
}

#[test]
fn the_trading_pipeline_shows_the_latest_prices_and_then_each_later_one() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, SMALL);
    let address = node.core.to_string();
    run_block(&address, "topic create");
    run_block(&address, "view.of");
    let shown = std::cell::RefCell::new(Vec::new());
    let mut all = Vec::new();
    run(async {
        let cluster = Cluster::connect(&address).await.unwrap();
        let watching = async {
            await_trades(&address, trading::TRADES / 4).await;
            trading::prices(&cluster, |line| shown.borrow_mut().push(line)).await
        };
        let feeding = async {
            trading::feed(&cluster).await.unwrap();
            await_trades(&address, trading::TRADES).await;
            let read = site.good(&format!(
                "topic consume my-trades -b {address} -f `%o %k %v\\n`"
            ));
            all.extend(read.out.lines().map(str::to_owned));
            super::until(async || shown.borrow().contains(all.last().unwrap())).await;
        };
        tokio::select! {
            ended = Box::pin(trading::sequencer(&cluster)) => panic!("{ended:?}"),
            ended = Box::pin(watching) => panic!("{ended:?}"),
            () = Box::pin(feeding) => {}
        }
    });
    // Each symbol has the end of its trades, from the middle of the feed on.
    for symbol in ["ACME", "INIT"] {
        let of = |lines: &[String]| -> Vec<String> {
            let own = lines.iter().filter(|line| line.contains(symbol));
            own.cloned().collect()
        };
        let shown = of(&shown.borrow());
        assert!(of(&all).ends_with(&shown) && (1..600).contains(&shown.len()));
    }
    assert!(!all.concat().contains("BOLT"));
}

#[test]
fn the_trading_pipeline_survives_a_frozen_primary() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, SMALL);
    let address = node.core.to_string();
    run_block(&address, "topic create");
    // Each has a runtime, and is frozen while that does not run.
    let [primary, standby] = [(); 2].map(|()| runtime());
    let sequence = async || trading::sequencer(&Cluster::connect(&address).await?).await;
    let mut first = pin!(sequence());
    let mut second = pin!(sequence());
    let feed = async || trading::feed(&Cluster::connect(&address).await.unwrap()).await;
    std::thread::scope(|scope| {
        scope.spawn(|| run(async { feed().await.unwrap() }));
        for eighth in 1..=8 {
            let (runtime, sequencer) = match eighth % 2 {
                1 => (&primary, first.as_mut()),
                _ => (&standby, second.as_mut()),
            };
            runtime.block_on(async {
                let awaited = await_trades(&address, trading::TRADES * eighth / 8);
                tokio::select! {
                    ended = sequencer => panic!("{ended:?}"),
                    waited = timeout(PATIENCE, awaited) => waited.unwrap(),
                }
            });
        }
    });
    assert_each_trade_once(&site, &address);
    assert_bars_have_all_trades(&address);

    run_block(&address, "topic replay");
    let values = |topic| {
        site.good(&format!(
            "topic consume {topic} -b {address} -f %v%h{{streambus-next}}\\n"
        ))
        .out
    };
    assert!(values("trades").lines().any(|it| !it.ends_with('}')));
    assert!(values("test-trades").lines().all(|it| it.ends_with('}')));
    let prices = site.good(&format!("topic consume test-trades -b {address} -K ="));
    let prices: Vec<_> = { prices.out.lines() }
        .filter_map(|it| it.strip_prefix("ACME="))
        .map(|it| it.parse::<Value>().unwrap()["cents"].as_i64().unwrap())
        .collect();
    let held = prices.windows(3).filter(|it| it[1] > it[0]);
    let profit: i64 = held.map(|it| it[2] - it[1]).sum();
    run(async {
        let cluster = Cluster::connect(&address).await.unwrap();
        assert_eq!(trading::strategy(&cluster).await.unwrap(), profit);
    });
}

#[test]
fn a_restore_into_a_new_cluster_ends_all_claims() {
    let site = Site::without_services();
    let [old, new] = [0, 1].map(|node| site.start(node, SMALL));
    let folder = site.path("backup");
    let on = |node: &Broker, line: &str| {
        good(node.core, &line.split(' ').collect::<Vec<_>>(), b"first");
    };
    on(&old, "topic create t -p 1 --set append.conditions=required");
    on(&old, "topic produce t --at 0");
    on(&old, &format!("backup create --to {}", folder.display()));
    on(&new, &format!("backup restore --from {}", folder.display()));
    // A marker has offset 1.
    on(&new, "topic produce t --at 2");
}

#[test]
fn a_promotion_ends_the_claims_on_its_source() {
    let site = Site::new(PROGRAM);
    let [east, west] = [0, 1].map(|node| site.start(node, SMALL));
    let on = |node: &Broker, line: &str| site.good(&format!("{line} -b {}", node.core));
    on(
        &east,
        "topic create t -p 2 --set append.conditions=required",
    );
    on(&west, &format!("mirror create dr --source {}", east.core));
    run(async {
        let cluster = Cluster::connect(&east.core.to_string()).await.unwrap();
        let mut primary = writer(&cluster, "t").await.unwrap();
        primary.claim(Offset(0), record("first")).await.unwrap();
        on(&west, "mirror promote dr");
        on(&east, "mirror unfreeze t");
        let late = primary.send(record("second history")).await.unwrap().await;
        assert!(matches!(late, Err(ClaimError::Fenced(_))), "{late:?}");
        primary.claim(Offset(1), record("anew")).await.unwrap();
        let next = primary.send(record("next")).await.unwrap().await;
        assert_eq!(next.unwrap(), Offset(2));
    });
}

#[test]
fn the_sequencer_of_the_guide_leads_after_a_restore() {
    let site = Site::new(PROGRAM);
    let [old, new] = [0, 1].map(|node| site.start(node, SMALL));
    let sequence_until = |node: &Broker, count| {
        let address = node.core.to_string();
        let words = ["topic", "produce", "feed", "-p", "0"];
        good(node.core, &words, b"a trade");
        run(async {
            let cluster = Cluster::connect(&address).await.unwrap();
            tokio::select! {
                ended = trading::sequencer(&cluster) => panic!("{ended:?}"),
                waited = timeout(PATIENCE, await_trades(&address, count)) => waited.unwrap(),
            }
        });
    };
    run_block(&old.core.to_string(), "topic create");
    sequence_until(&old, 1);
    site.good(&format!("backup create --to b -b {}", old.core));
    site.good(&format!("backup restore --from b -b {}", new.core));
    sequence_until(&new, 2);
}
