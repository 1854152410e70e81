//! Quiet, frozen and cut leaders, for both APIs and for the commands and services that use them.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use streambus_client::blocking::{Client, ClientConfig, FetchBounds};
use streambus_client::consumer::{ConsumerConfig, Isolation};
use streambus_client::security::Security;
use streambus_harness::metrics::{counter, scrape};
use streambus_proto::ids::{BrokerId, LeaderEpoch};

use super::*;
use crate::process::{Broker, signal, within};

const NODES: &str = "node.cores=1 cluster.session_timeout_ms=4000 cluster.auto_rebalance=false";
/// Well below one request's timeout of 30 s, and far above a failover.
const PAUSE_MAX: Duration = Duration::from_secs(25);

pub(super) fn connect(node: &Broker) -> Client {
    Client::connect(&node.core.to_string(), ClientConfig::default()).unwrap()
}

pub(super) fn create(client: &mut Client, name: &str, places: &[&[i32]], configs: &[(&str, &str)]) {
    let brokers = |ids: &&[i32]| ids.iter().copied().map(BrokerId).collect();
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: None,
        replication_factor: None,
        assignments: (0..).zip(places.iter().map(brokers)).collect(),
        configs: configs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    };
    within(PATIENCE, || {
        client
            .add_topic(&topic, false)
            .map_err(|error| error.to_string())
    });
    client.wait_for_topic(name).unwrap();
}

/// A command that prints records until it is dropped.
struct Follower(Child, Receiver<String>);

impl Follower {
    fn start(site: &Site, line: &str) -> Follower {
        let mut child = site.command(line).stdout(Stdio::piped()).spawn().unwrap();
        let output = child.stdout.take().unwrap();
        let (sender, lines) = channel();
        let mut read = BufReader::new(output).lines().map_while(Result::ok);
        std::thread::spawn(move || read.try_for_each(|line| sender.send(line)));
        Follower(child, lines)
    }

    /// The lines up to and with this one.
    fn until(&self, last: &str) -> Vec<String> {
        let mut lines = Vec::new();
        while lines.last().is_none_or(|line| line != last) {
            lines.push(self.1.recv_timeout(PATIENCE).unwrap());
        }
        lines
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_quiet_leader_delays_no_poll() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, &format!("{SMALL} node.cores=2"));
    let mut client = connect(&node);
    let mut writer = connect(&node);
    create(&mut client, "t", &[&[0], &[1]], &[]);
    let bounds = FetchBounds {
        wait_ms_max: 25_000,
        ..FetchBounds::default()
    };
    let mut consumer = client
        .consumer(ConsumerConfig::default())
        .with_bounds(bounds);
    let mut producer = writer.producer(ProducerConfig::default());
    let partitions = [0, 1].map(|index| TopicPartition::new("t", index));
    for partition in &partitions {
        consumer.assign(partition.clone(), Start::Earliest);
    }
    let began = Instant::now();
    for index in [0, 0, 1, 0, 1, 1] {
        producer.send(&partitions[index], None, b"1").unwrap();
        producer.flush().unwrap();
        let count = consumer.poll(&mut |partition, _, _| assert_eq!(*partition, partitions[index]));
        assert_eq!(count.unwrap(), 1);
    }
    assert!(began.elapsed() < PAUSE_MAX);
    // The other leader answers for the position before the seek, and that must not count.
    producer.send(&partitions[0], None, b"1").unwrap();
    producer.flush().unwrap();
    consumer.assign(partitions[0].clone(), Start::Offset(Offset(1)));
    let mut offsets = Vec::new();
    consumer
        .poll(&mut |_, _, record| offsets.push(record.offset.0))
        .unwrap();
    assert_eq!(offsets, [1, 2, 3]);
    // This leader's fetch still waits.
    consumer.assign(partitions[1].clone(), Start::Offset(Offset(0)));
    assert_eq!(consumer.poll(&mut |_, _, _| ()).unwrap(), 3);
    assert!(began.elapsed() < PAUSE_MAX);
}

/// Writes `1` to each partition of `t` until the flag is set, and then `0`.
fn keep_writing(mut client: Client, is_done: &AtomicBool) {
    let mut producer = client.producer(ProducerConfig::default());
    loop {
        let is_last = is_done.load(Relaxed);
        for index in 0..3 {
            let value = if is_last { b"0" } else { b"1" };
            producer
                .send(&TopicPartition::new("t", index), None, value)
                .unwrap();
        }
        producer.flush().unwrap();
        if is_last {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Three nodes, of which a test freezes the first. Dropping it thaws that node.
struct Trio {
    address: String,
    process: u32,
    _nodes: Vec<Broker>,
}

impl Trio {
    /// Each node leads one partition of each topic. The client knows only the first node.
    fn with_topics(site: &Site, topics: &[&str]) -> (Trio, Client) {
        let (address, process, nodes) =
            if let Ok(process) = std::env::var("STREAMBUS_TEST_KAFKA_PID") {
                let address = std::env::var("STREAMBUS_TEST_KAFKA").unwrap();
                (address, process.parse().unwrap(), Vec::new())
            } else {
                let nodes = site.cluster(&format!("{SMALL} {NODES}"));
                (nodes[0].core.to_string(), nodes[0].id(), nodes)
            };
        let mut client = Client::connect(&address, ClientConfig::default()).unwrap();
        let places: [&[i32]; 3] = [&[0, 1000, 2000], &[1000, 2000, 0], &[2000, 0, 1000]];
        for topic in topics {
            create(&mut client, topic, &places, &[]);
        }
        (
            Trio {
                address,
                process,
                _nodes: nodes,
            },
            client,
        )
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        signal(self.process, "CONT");
    }
}

#[test]
fn transactions_and_jobs_leave_a_frozen_node() {
    /// The frozen node coordinates some of these ids.
    const IDS: [&str; 4] = ["k", "l", "m", "n"];
    let site = Site::new(PROGRAM);
    let (trio, _) = Trio::with_topics(&site, &IDS);
    run(async {
        let cluster = Cluster::connect(&trio.address).await.unwrap();
        let mut pairs = Vec::new();
        for id in IDS {
            share_from_the_start(&cluster, id).await;
            let producer = cluster.exactly_once_producer(id, PATIENCE, ProducerConfig::default());
            pairs.push((
                id,
                producer.await.unwrap(),
                cluster.jobs(id, &[id], ShareConfig::default()),
            ));
        }
        for round in 0..2 {
            if round == 1 {
                signal(trio.process, "STOP");
            }
            let began = Instant::now();
            let mut tasks = tokio::task::JoinSet::new();
            for (id, mut producer, mut jobs) in pairs {
                tasks.spawn(async move {
                    let value = round.to_string();
                    producer.begin().await.unwrap();
                    for partition in 0..3 {
                        let record = OutgoingRecord::to(id).partition(partition).value(&value);
                        producer.send(record).await.unwrap();
                    }
                    producer.commit().await.unwrap();
                    println!("{id} has committed after {:?}", began.elapsed());
                    for _ in 0..3 {
                        let job = jobs.recv().await.unwrap();
                        assert_eq!(number(job.record()), round);
                        job.accept();
                    }
                    jobs.commit().await.unwrap();
                    println!("{id} has done its jobs after {:?}", began.elapsed());
                    (id, producer, jobs)
                });
            }
            pairs = tasks.join_all().await;
            assert!(round == 0 || began.elapsed() < PAUSE_MAX);
        }
        let mut consumer = cluster.consumer(ConsumerOptions::of_topics(&IDS)).unwrap();
        assert_eq!(read(&mut consumer, 24).await, [[0; 12], [1; 12]].concat());
    });
}

#[test]
fn all_clients_leave_a_frozen_node() {
    let site = Site::new(PROGRAM);
    let (trio, client) = Trio::with_topics(&site, &["t", "own"]);
    let address = trio.address.clone();
    // Everybody knows only the node that freezes, and it coordinates some of the groups.
    let flags = [
        "--follow",
        "--group a",
        "--group b",
        "--group c",
        "--group d",
    ];
    let follow = |flag| {
        Follower::start(
            &site,
            &format!("topic consume t --count 1000000 {flag} -b {address}"),
        )
    };
    let followers = flags.map(follow);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| keep_writing(client, &is_done));
        let _ends = Finally(|| is_done.store(true, Relaxed));
        run(async {
            let cluster = Cluster::connect(&address).await.unwrap();
            let producer = cluster.producer(ProducerConfig::default());
            let mut consumer = cluster
                .consumer(ConsumerOptions::in_group("e", &["own"]))
                .unwrap();
            let mut pass = async |partition| {
                let began = Instant::now();
                let record = OutgoingRecord::to("own").partition(partition).value("1");
                let receipt = producer.send(record).await.unwrap().await.unwrap();
                assert_eq!(
                    consumer.recv().await.unwrap().partition(),
                    &receipt.partition
                );
                began.elapsed()
            };
            for partition in 0..3 {
                pass(partition).await;
            }
            for follower in &followers {
                follower.until("1");
            }
            signal(trio.process, "STOP");
            let began = Instant::now();
            println!("the frozen leader's partition took {:?}", pass(0).await);
            pass(1).await;
            consumer.close().await.unwrap();
            is_done.store(true, Relaxed);
            writer.join().unwrap();
            for (flag, follower) in flags.iter().zip(&followers) {
                (0..3).for_each(|_| drop(follower.until("0")));
                println!("{flag} has all after {:?}", began.elapsed());
            }
            assert!(began.elapsed() < PAUSE_MAX);
        });
    });
}

struct Finally<F: Fn()>(F);

impl<F: Fn()> Drop for Finally<F> {
    fn drop(&mut self) {
        self.0();
    }
}

#[test]
fn a_consumer_reads_from_the_replica_in_its_rack() {
    let site = Site::new(PROGRAM);
    let nodes = streambus_harness::site::together(|node| {
        site.member(node, &format!("{SMALL} {NODES} node.rack=r{node}"))
    });
    create(&mut connect(&nodes[0]), "t", &[&[0, 1000, 2000]], &[]);
    let sent = |node: usize| counter(&scrape(nodes[node].admin), "streambus_fetch_bytes_total");
    run(async {
        let cluster = Cluster::connect(&nodes[0].core.to_string()).await.unwrap();
        write(&cluster, "t", 0..100).await;
        let mut options = ConsumerOptions::of_topics(&["t"]);
        options.rack = Some("r2".to_owned());
        let mut consumer = cluster.consumer(options).unwrap();
        assert!(read(&mut consumer, 100).await.into_iter().eq(0..100));
        until(async || sent(2) > 1_000).await;
        signal(nodes[2].id(), "STOP");
        write(&cluster, "t", 100..200).await;
        assert!(read(&mut consumer, 100).await.into_iter().eq(100..200));
    });
}

fn write_values(client: &mut Client, values: std::ops::Range<u64>) {
    let mut producer = client.producer(ProducerConfig::default());
    for value in values {
        let text = format!("{{\"v\":{value}}}");
        producer
            .send(&TopicPartition::new("t", 0), None, text.as_bytes())
            .unwrap();
    }
    producer.flush().unwrap();
}

fn await_text(site: &Site, line: &str, wanted: &str) -> String {
    within(PATIENCE, || {
        let text = site.run(line).out;
        if text.contains(wanted) {
            Ok(text)
        } else {
            Err(format!("{line}: {text}"))
        }
    })
}

/// Runs a consumer until it has returned this many records. Returns their offsets.
fn offsets(runtime: &Runtime, consumer: &mut StreamConsumer, count: usize) -> Vec<i64> {
    let next = |_| runtime.block_on(async { timeout(PATIENCE, consumer.recv()).await });
    let records = (0..count).map(next);
    records.map(|it| it.unwrap().unwrap().offset().0).collect()
}

/// The group `g` is at offset 150 of a log that was cut at 100, and has grown to 180 since.
fn copies_of_the_groups_go_back_too(source: &mut Client, address: &str) {
    let site = Site::new(PROGRAM);
    let partition = TopicPartition::new("t", 0);
    let position = |client: &mut Client, group| {
        within(PATIENCE, || {
            let mut all = client
                .group_positions(group, false)
                .map_err(|error| error.to_string())?;
            all.remove(&partition)
                .ok_or(format!("{group} has no position"))
        })
    };
    let end = [(partition.clone(), Offset(180))].into();
    source.seek_group("last", &end).unwrap();
    source.set_committed_offsets("bare", &end).unwrap();
    let (last, mut ahead) = (position(source, "last"), position(source, "last"));
    (ahead.commit.offset, ahead.leader_epoch) = (Offset(999), Some(LeaderEpoch(999)));
    source
        .set_group_positions("ahead", &[(partition.clone(), ahead)].into())
        .unwrap();
    site.good(&format!("backup create --to b --topics t -b {address}"));
    let lines = [
        "backup restore --from b --replication-factor 1".to_owned(),
        format!("mirror create east --source {address} --topics t"),
    ];
    for (number, line) in lines.iter().enumerate() {
        let node = site.start(number, &format!("{SMALL} node.cores=1"));
        let good = |line: &str| site.good(&format!("{line} -b {}", node.core));
        good(line);
        let mut copy = connect(&node);
        for (group, wanted) in [
            ("g", &position(source, "g")),
            ("bare", &last),
            ("ahead", &last),
        ] {
            within(PATIENCE, || {
                let offset = position(&mut copy, group).commit.offset;
                (offset == wanted.commit.offset)
                    .then_some(())
                    .ok_or(format!("{group} is at {offset}"))
            });
            assert!(wanted.leader_epoch.is_some());
            assert_eq!(position(&mut copy, group), *wanted, "{group}: {line}");
        }
        assert_eq!(good("topic consume t --group g").out.lines().count(), 80);
    }
}

#[test]
fn no_reader_skips_the_records_that_replace_lost_ones() {
    let site = Site::new(PROGRAM);
    let settings = format!("{SMALL} {NODES}");
    let mut nodes = site.cluster(&settings);
    let fourth = site.member(3, &settings);
    let address = nodes[0].core.to_string();
    let good = |line: &str| site.good(&format!("{line} -b {address}"));
    let shows = |line: &str, text| await_text(&site, &format!("{line} -b {address}"), text);
    let follow = |line: &str| Follower::start(&site, &format!("{line} --follow -b {address}"));
    let sink = |name| format!("topic consume {name} --isolation=committed");
    let mut client = connect(&nodes[0]);
    let unclean = ("unclean.leader.election.enable", "true");
    let configs = [unclean, ("min.insync.replicas", "1")];
    create(&mut client, "t", &[&[3000, 1000]], &configs);
    write_values(&mut client, 0..100);
    good("query create copy --sql `INSERT INTO copy SELECT v FROM t`");
    good("query create sum --sql `INSERT INTO sums SELECT v, COUNT(*) AS n FROM t GROUP BY v`");
    let follower = follow("topic consume t");
    let runtime = runtime();
    let cluster = runtime.block_on(Cluster::connect(&address)).unwrap();
    let options = ConsumerOptions::of_topics(&["t"]);
    let mut consumer = cluster.consumer(options).unwrap();

    nodes.remove(1).stop();
    write_values(&mut client, 100..150);
    assert_eq!(offsets(&runtime, &mut consumer, 150)[149], 149);
    follower.until("{\"v\":149}");
    shows(&sink("copy"), "149");
    shows(&sink("sums"), "149");
    // The group and this query will know only what they have stored.
    assert_eq!(good("topic consume t --group g").out.lines().count(), 150);
    good("group seek moved --topic t --to end");
    good("query pause copy");
    shows("query describe copy", "paused");
    fourth.kill();
    nodes.push(site.member(1, &settings));
    let partition = TopicPartition::new("t", 0);
    within(PATIENCE, || {
        let end = client.end_offset(&partition, Isolation::ReadUncommitted);
        let is_cut = matches!(end, Ok(Offset(100)));
        is_cut.then_some(()).ok_or(format!("{end:?}"))
    });
    write_values(&mut client, 1_000..1_080);

    assert!(
        offsets(&runtime, &mut consumer, 80)
            .into_iter()
            .eq(100..180)
    );
    let [ConsumerEvent::Truncated(cut)] = &consumer.take_events()[..] else {
        panic!("it names the cut, and nothing else");
    };
    assert_eq!(cut.offsets, Offset(100)..Offset(150));
    copies_of_the_groups_go_back_too(&mut client, &address);
    let member = |group| follow(&format!("topic consume t --group {group}"));
    for reader in [follower, member("g"), member("moved")] {
        assert_eq!(reader.until("{\"v\":1079}").len(), 80);
    }
    good("query resume copy");
    assert_eq!(shows(&sink("copy"), "1079").lines().count(), 230);
    shows(&sink("_query.copy.rejected"), "lost offsets 100 to 149");
    shows("query describe sum", "so its state counts them");
    good("query resume sum");
    shows(&sink("sums"), "1000");
}

#[test]
fn a_consumer_begins_beside_a_leader_that_is_frozen_but_not_fenced() {
    let site = Site::new(PROGRAM);
    let nodes = site.cluster(&format!("{SMALL} {NODES} cluster.session_timeout_ms=60000"));
    create(&mut connect(&nodes[1]), "t", &[&[0], &[1000]], &[]);
    run(async {
        let cluster = Cluster::connect(&nodes[1].core.to_string()).await.unwrap();
        write(&cluster, "t", 0..20).await;
        signal(nodes[0].id(), "STOP");
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_topics(&["t"]))
            .unwrap();
        let record = timeout(PAUSE_MAX, consumer.recv()).await.unwrap().unwrap();
        assert_eq!(record.partition().index, 1);
        drop(nodes);
        until(async || {
            consumer
                .trouble()
                .is_some_and(|why| why.contains("cannot connect"))
        })
        .await;
    });
}

#[test]
fn a_mirror_leaves_a_frozen_node_of_its_source() {
    let source = Site::new(PROGRAM);
    let site = Site::new(PROGRAM);
    let nodes = source.cluster(&format!("{SMALL} {NODES}"));
    let target = site.start(0, &format!("{SMALL} node.cores=1"));
    let mut client = connect(&nodes[1]);
    let at = format!("-b {}", target.core);
    create(&mut client, "t", &[&[0, 1000, 2000]], &[]);
    write_values(&mut client, 0..10);
    site.good(&format!(
        "mirror create east --source {} --topics t {at}",
        nodes[0].core
    ));
    await_text(&site, &format!("topic consume t {at}"), "{\"v\":9}");
    signal(nodes[0].id(), "STOP");
    let began = Instant::now();
    write_values(&mut client, 10..20);
    await_text(&site, &format!("topic consume t {at}"), "{\"v\":19}");
    println!("the copy has all after {:?}", began.elapsed());
    assert!(began.elapsed() < PAUSE_MAX);
}

#[test]
fn a_job_stream_tells_an_outage_from_an_empty_queue() {
    let site = Site::new(PROGRAM);
    let settings = format!("{SMALL} node.cores=1");
    let node = site.start(0, &settings);
    create(&mut connect(&node), "t", &[&[0]], &[]);
    run(async {
        let cluster = Cluster::connect(&node.core.to_string()).await.unwrap();
        share_from_the_start(&cluster, "g").await;
        write(&cluster, "t", 0..1).await;
        let mut jobs = cluster.jobs("g", &["t"], ShareConfig::default());
        jobs.recv().await.unwrap().accept();
        jobs.commit().await.unwrap();
        let mut trouble = || {
            assert!(jobs.try_recv().unwrap().is_none());
            jobs.trouble().unwrap_or_default()
        };
        until(async || trouble().is_empty()).await;
        signal(node.id(), "STOP");
        until(async || trouble().contains("does not answer")).await;
        signal(node.id(), "CONT");
        until(async || trouble().is_empty()).await;
        node.kill();
        until(async || trouble().contains("cannot connect")).await;
        let _node = site.start(0, &settings);
        until(async || trouble().is_empty()).await;
    });
}

#[test]
fn calls_end_within_the_patience_while_the_only_node_is_frozen() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, &format!("{SMALL} node.cores=1"));
    create(&mut connect(&node), "t", &[&[0]], &[]);
    run(async {
        let config = ClientConfig {
            patience: Duration::from_secs(2),
            ..ClientConfig::default()
        };
        let address = node.core.to_string();
        let security = Security::default();
        let patient = Cluster::connect(&address).await.unwrap();
        share_from_the_start(&patient, "g").await;
        write(&patient, "t", 0..1).await;
        let cluster = Cluster::connect_with(&address, config, security)
            .await
            .unwrap();
        let mut jobs = cluster.jobs("g", &["t"], ShareConfig::default());
        let mut consumer = cluster
            .consumer(ConsumerOptions::in_group("h", &["t"]))
            .unwrap();
        let (job, _) = (jobs.recv().await.unwrap(), consumer.recv().await.unwrap());
        signal(node.id(), "STOP");
        let _thaws = Finally(|| signal(node.id(), "CONT"));
        job.accept();
        let began = Instant::now();
        let (acknowledged, committed) = tokio::join!(jobs.commit(), consumer.commit());
        assert_eq!(
            acknowledged.unwrap_err().code(),
            Some(ErrorCode::RequestTimedOut)
        );
        let (left, closed) = tokio::join!(jobs.close(), consumer.close());
        assert!(committed.is_err() && left.is_err() && closed.is_err());
        assert!(began.elapsed() < PAUSE_MAX);
    });
}
