import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What is committed is seen, with the offsets of its group; what is aborted is not; and one producer has the id. */
final class Transactions {
    private static final int COUNT = 20;
    private static final Duration DEADLINE = Duration.ofSeconds(60);

    private Transactions() { }

    private static KafkaProducer<String, String> producer(String bootstrap, String id) {
        var producer = new KafkaProducer<>(Security.with(Map.of("bootstrap.servers", bootstrap, "transactional.id", id)),
            new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static List<String> read(String bootstrap, TopicPartition partition, String isolation) {
        var config = Security.with(Map.of("bootstrap.servers", bootstrap, "isolation.level", isolation, "fetch.max.wait.ms", 100));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            // The last stable offset where only committed records are read.
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            var values = new ArrayList<String>();
            long deadline = System.nanoTime() + DEADLINE.toNanos();
            while (consumer.position(partition) < end) {
                if (System.nanoTime() > deadline) {
                    throw new AssertionError(isolation + ": at " + consumer.position(partition) + " of " + end);
                }
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            }
            return values;
        }
    }

    private static void equal(String what, Object wanted, Object got) {
        if (!wanted.equals(got)) {
            throw new AssertionError(what + ": expected " + wanted + ", got " + got);
        }
    }

    static void run(String bootstrap, Admin admin) throws Exception {
        String topic = "clients-java-transactions-" + System.nanoTime();
        var partition = new TopicPartition(topic, 0);
        admin.createTopics(List.of(new NewTopic(topic, 1, (short) -1))).all().get(30, TimeUnit.SECONDS);
        var expected = new ArrayList<String>();
        try (var producer = producer(bootstrap, topic)) {
            for (int number = 0; number < COUNT; number++) {
                boolean commits = number % 3 != 1;
                producer.beginTransaction();
                for (int each = 0; each < 5; each++) {
                    String value = number + "-" + each;
                    producer.send(new ProducerRecord<>(topic, value));
                    if (commits) {
                        expected.add(value);
                    }
                }
                producer.flush();
                producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(number)), new ConsumerGroupMetadata(topic));
                if (commits) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
            equal("committed values", expected, read(bootstrap, partition, "read_committed"));
            equal("number of all values", 5 * COUNT, read(bootstrap, partition, "read_uncommitted").size());
            var offsets = admin.listConsumerGroupOffsets(topic).partitionsToOffsetAndMetadata().get(30, TimeUnit.SECONDS);
            equal("offset of the last committed transaction", 18L, offsets.get(partition).offset());

            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, "fenced"));
            producer.flush();
            try (var next = producer(bootstrap, topic)) {
                next.beginTransaction();
                next.send(new ProducerRecord<>(topic, "last"));
                next.flush();
                next.commitTransaction();
            }
            try {
                producer.commitTransaction();
                throw new AssertionError("two producers have one transactional id");
            } catch (ProducerFencedException | InvalidProducerEpochException fenced) {
                // The second producer has the id.
            }
        }
        // A commit is answered before its marker is written. Until then, readers see the old values.
        List<String> seen = List.copyOf(expected);
        long deadline = System.nanoTime() + DEADLINE.toNanos();
        while (seen.equals(expected) && System.nanoTime() < deadline) {
            seen = read(bootstrap, partition, "read_committed");
        }
        expected.add("last");
        equal("committed values", expected, seen);
    }
}
