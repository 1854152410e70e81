//! Partitions without new records cost a consumer nothing, and are read once they have some.

use allocation_counter::measure;
use streambus_client::consumer::ConsumerConfig;
use streambus_client::driver::AsyncConsumer;

use super::*;

const QUIET: i32 = 400;
const ROUNDS: u64 = 41;

/// A node with the topics `busy` of one partition and `quiet` of many. The writer has a runtime of
/// its own, so that no reader runs or counts while it writes.
struct Topics {
    writer: (Runtime, Cluster),
    reader: (Runtime, Cluster),
}

impl Topics {
    fn with(test: impl FnOnce(&Topics)) {
        let site = Site::new(PROGRAM);
        let node = site.start(0, &format!("{SMALL} node.cores=1"));
        let [writer, reader] = [runtime(), runtime()].map(|runtime| {
            let cluster = runtime.block_on(Cluster::connect(&node.core.to_string()));
            (runtime, cluster.unwrap())
        });
        writer.0.block_on(async {
            for (name, partitions) in [("busy", 1), ("quiet", QUIET)] {
                let mut client = writer.1.client();
                client.create_topic(name, partitions, 1).await.unwrap();
            }
        });
        test(&Topics { writer, reader });
    }

    fn write(&self, topic: &str, numbers: std::ops::Range<u64>) {
        let (runtime, cluster) = &self.writer;
        runtime.block_on(write(cluster, topic, numbers));
    }

    fn read<T>(&self, work: impl Future<Output = T>) -> T {
        let work = async { timeout(PATIENCE, Box::pin(work)).await.unwrap() };
        self.reader.0.block_on(work)
    }

    /// The fewest bytes that `read_one` allocates for a record of `busy`. A heartbeat adds to up to
    /// three rounds, and on a busy machine most rounds are near one.
    fn bytes_for_a_record(&self, mut read_one: impl AsyncFnMut()) -> u64 {
        let rounds = (0..ROUNDS).map(|number| {
            self.write("busy", number..number + 1);
            measure(|| self.read(read_one())).bytes_total
        });
        rounds.min().unwrap()
    }
}

/// Any list of the quiet partitions takes more than 8 bytes for each.
fn assert_same_cost([alone, beside]: [u64; 2]) {
    let more_max = 8 * u64::try_from(QUIET).unwrap();
    assert!(
        beside < alone + more_max,
        "{beside} bytes, and {alone} alone"
    );
}

#[test]
fn quiet_partitions_cost_a_consumer_in_the_background_nothing() {
    assert_same_cost([&["busy"][..], &["busy", "quiet"]].map(|names| {
        let mut bytes = 0;
        Topics::with(|topics| {
            let options = ConsumerOptions::in_group("group", names);
            let mut consumer = topics.read(async { topics.reader.1.consumer(options).unwrap() });
            bytes = topics.bytes_for_a_record(async || drop(consumer.recv().await.unwrap()));
            if names.contains(&"quiet") {
                topics.write("quiet", 0..1_000);
                let numbers = topics.read(read(&mut consumer, 1_000));
                assert_eq!(numbers, Vec::from_iter(0..1_000));
            }
        });
        bytes
    }));
}

#[test]
fn quiet_partitions_cost_a_consumer_that_polls_nothing() {
    assert_same_cost([0, QUIET].map(|count| {
        let mut bytes = 0;
        Topics::with(|topics| {
            let mut client = topics.reader.1.client();
            let mut consumer = client.consumer(ConsumerConfig::default());
            let quiet = (0..count).map(|index| TopicPartition::new("quiet", index));
            for partition in quiet.clone().chain([TopicPartition::new("busy", 0)]) {
                consumer.assign(partition, Start::Earliest);
            }
            bytes = topics.bytes_for_a_record(async || poll(&mut consumer, 1).await);
            if count == 0 {
                return;
            }
            // The broker has nothing new to say about a position that is set again.
            consumer.assign(TopicPartition::new("quiet", 1), Start::Offset(Offset(0)));
            topics.read(until(async || {
                assert_eq!(consumer.poll(&mut |_, _, _| {}).await.unwrap(), 0);
                consumer.at_end()
            }));
            quiet.clone().for_each(|it| consumer.pause(&it));
            topics.write("quiet", 0..1_000);
            topics.write("busy", 0..1);
            topics.read(poll(&mut consumer, 1));
            quiet.for_each(|it| consumer.resume(&it));
            topics.read(poll(&mut consumer, 1_000));
        });
        bytes
    }));
}

/// Polls exactly this many records.
async fn poll(consumer: &mut AsyncConsumer<'_>, count: u64) {
    let mut polled = 0;
    while polled < count {
        polled += consumer.poll(&mut |_, _, _| {}).await.unwrap();
    }
    assert_eq!(polled, count);
}
