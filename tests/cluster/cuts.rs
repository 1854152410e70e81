//! Cuts that no transaction crosses, as the cluster takes them. `backup` and `mirror` use them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Cut, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::benchmark::assert_below;
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use crate::bank;
use crate::cli::{client, run};
use crate::process::{Broker, eventually};

/// The offsets of the markers in a partition. The tellers abort nothing.
fn commits(client: &mut Client, partition: &TopicPartition) -> Vec<Offset> {
    let range = client.log_range(partition, Isolation::ReadUncommitted);
    let mut cursor = RangeCursor::new(
        partition.clone(),
        range.unwrap(),
        Isolation::ReadUncommitted,
    );
    let mut offsets = Vec::new();
    while let Some(fetched) = client.read_next(&mut cursor).unwrap() {
        let markers = fetched.batches().filter(|it| it.attributes().is_control());
        offsets.extend(markers.map(|marker| marker.base_offset()));
    }
    offsets
}

/// Checks that each account has as many commits before each cut as the groups' offsets count.
fn check(client: &mut Client, cuts: &[Cut]) {
    let markers = bank::accounts().map(|account| (commits(client, &account), account));
    for cut in cuts {
        let positions = cut.groups.values().flat_map(BTreeMap::values);
        let transfers: i64 = positions.map(|it| it.commit.offset.0).sum();
        assert_eq!(cut.groups.len(), 4, "{cut:?}");
        for (markers, account) in &markers {
            let ends = &cut.topics[&*account.topic].ends;
            let end = ends[usize::try_from(account.index).unwrap()].high_watermark;
            let count = markers.partition_point(|marker| *marker < end);
            assert_eq!(
                i64::try_from(count).unwrap(),
                transfers,
                "{account}: {cut:?}"
            );
        }
    }
}

/// The median, the 99th percentile and the maximum.
fn spread(mut times: Vec<Duration>) -> [Duration; 3] {
    times.sort_unstable();
    [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100])
}

fn healthy_cluster(site: &Site) -> Vec<Broker> {
    let nodes = site.cluster("node.cores=2");
    eventually("all nodes run", || {
        run(nodes[0].core, &["cluster", "health"], b"").code == Some(0)
    });
    nodes
}

/// Does the work beside a producer without transactions, which writes to a topic of the cuts. Also
/// returns the time of each of its requests.
fn beside_a_plain_producer<T: Send>(
    broker: SocketAddr,
    work: impl FnOnce() -> T + Send,
) -> (T, Vec<Duration>) {
    let mut client = client(broker);
    let mut producer = client.producer(ProducerConfig::default());
    let partition = TopicPartition::new("debits", 0);
    let mut produce = || {
        let began = Instant::now();
        producer.send(&partition, None, b"plain").unwrap();
        producer.flush().unwrap();
        began.elapsed()
    };
    // The first request waits for a connection and a producer id.
    produce();
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        let mut times = vec![produce()];
        while !worker.is_finished() {
            times.push(produce());
        }
        (worker.join().unwrap(), times)
    })
}

/// With `--nocapture` it prints how long cuts hold commits, and what that adds to a commit and to a
/// produce request without a transaction.
#[test]
fn no_transaction_crosses_a_cut_of_a_busy_cluster_and_none_waits_long() {
    const ROUNDS: usize = 100;
    const PAUSE: Duration = Duration::from_millis(20);
    let site = Site::without_services();
    let nodes = healthy_cluster(&site);
    let client = &mut client(nodes[1].core);
    let other = nodes[2].core;
    bank::open(client);
    let quiet = client.take_cut(&bank::TOPICS).unwrap();
    assert_eq!(quiet.held, Duration::ZERO, "there are no transactions yet");
    assert_eq!(
        quiet.topics["orders"].ends[0].high_watermark,
        Offset(20_000)
    );

    let ((cuts, plain), commits) = bank::while_busy(nodes[0].core, || {
        let take = |_| {
            std::thread::sleep(PAUSE);
            client.take_cut(&bank::TOPICS).unwrap()
        };
        beside_a_plain_producer(other, || (0..ROUNDS).map(take).collect::<Vec<_>>())
    });
    check(client, &cuts);
    let held = spread(cuts.iter().map(|cut| cut.held).collect());
    println!("p50, p99 and maximum of a hold: {held:.1?}");
    println!("of a commit beside cuts: {:.1?}", spread(commits));
    println!("of a plain produce beside cuts: {:.1?}", spread(plain));

    let (((), plain), commits) = bank::while_busy(other, || {
        beside_a_plain_producer(other, || std::thread::sleep(PAUSE * 100))
    });
    println!("of a commit without cuts: {:.1?}", spread(commits));
    println!("of a plain produce without cuts: {:.1?}", spread(plain));
    assert_below(held[1], Duration::from_millis(20));
}

#[test]
fn a_cut_is_refused_while_a_node_is_gone_and_whole_afterwards() {
    let site = Site::without_services();
    let mut nodes = healthy_cluster(&site);
    let address = nodes[0].core;
    let client = &mut client(nodes[1].core);
    bank::open(client);
    let (cuts, _) = bank::while_busy(address, || {
        let mut cuts = vec![client.take_cut(&bank::TOPICS).unwrap()];
        nodes.pop().unwrap().kill();
        eventually("the others give cuts", || {
            match client.impatiently(|client| client.take_cut(&bank::TOPICS)) {
                Ok(cut) => cuts.push(cut),
                Err(error) => assert!(error.may_pass(), "{error}"),
            }
            cuts.len() > 10
        });
        cuts
    });
    check(client, &cuts);
    let internal = client.take_cut(&["__consumer_offsets"]).unwrap_err();
    assert_eq!(internal.code(), Some(ErrorCode::InvalidTopicException));
}
