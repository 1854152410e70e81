//! A client that polls does not sleep while it waits, and any other client does.

use std::time::Instant;

use streambus_client::blocking::{Client, ClientConfig, FetchBounds};
use streambus_client::consumer::ConsumerConfig;
use streambus_client::security::Security;
use streambus_proto::messages::MetadataRequest;

use super::*;

const WAITS: u32 = 20;
const WAIT: Duration = Duration::from_millis(10);

/// Checks how often this thread goes to sleep in [`WAITS`] calls of `wait`.
fn assert_sleeps(polls: bool, what: &str, mut wait: impl FnMut()) {
    let sleeps = || -> u32 {
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let mut lines = status.lines();
        let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        count.unwrap().trim().parse().unwrap()
    };
    // The first call connects.
    wait();
    let before = sleeps();
    (0..WAITS).for_each(|_| wait());
    let slept = sleeps() - before;
    // A page fault or a lock of the kernel may count too.
    assert_eq!(slept < WAITS / 4, polls, "{what} slept {slept} times");
}

#[test]
fn only_a_client_that_polls_stays_awake() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, &format!("{SMALL} node.cores=1"));
    let address = node.core.to_string();
    for poll in [false, true] {
        let config = ClientConfig {
            poll,
            ..ClientConfig::default()
        };
        let topic = format!("polls-{poll}");
        let mut client = Client::connect(&address, config.clone()).unwrap();
        client.create_topic(&topic, 1, 1).unwrap();
        // Without polling, an answer may still come before the client sleeps.
        if poll {
            assert_sleeps(poll, "a call", || {
                client.call(None, &MetadataRequest::default()).unwrap();
            });
        }
        let bounds = FetchBounds {
            wait_ms_max: 10,
            ..FetchBounds::default()
        };
        let mut consumer = client
            .consumer(ConsumerConfig::default())
            .with_bounds(bounds);
        consumer.assign(TopicPartition::new(&*topic, 0), Start::Offset(Offset(0)));
        assert_sleeps(poll, "a consumer that blocks", || {
            let began = Instant::now();
            while began.elapsed() < WAIT {
                consumer.poll_batches(&mut Vec::new()).unwrap();
            }
        });

        let runtime = runtime();
        let cluster = Cluster::connect_with(&address, config, Security::default());
        let cluster = runtime.block_on(cluster).unwrap();
        let idle = || runtime.block_on(async { sleep(WAIT).await });
        let options = ConsumerOptions::in_group(&topic, &[&topic]);
        let mut consumer = cluster.consumer(options).unwrap();
        runtime.block_on(write(&cluster, &topic, 0..1));
        runtime.block_on(consumer.recv()).unwrap();
        assert_sleeps(poll, "a consumer with tokio", idle);
        runtime.block_on(consumer.close()).unwrap();
        let _producer = cluster.producer(ProducerConfig::default());
        assert_sleeps(poll, "an idle producer", idle);
    }
}
