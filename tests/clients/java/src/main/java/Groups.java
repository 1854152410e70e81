import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Members of a group share a topic, leave, join and come back, as python/groups.py says. */
final class Groups {
    private static final int PARTITIONS = 6;
    private static final int ROUND = 50;
    private static final long DEADLINE_S = 60;
    private static final Map<String, Map<String, Object>> PROTOCOLS = Map.of(
        "range", classic("Range"), "sticky", classic("CooperativeSticky"), "consumer", Map.of("group.protocol", "consumer"));

    private final String topic;
    private final Map<String, Object> config;
    private final KafkaProducer<byte[], byte[]> producer;
    private final List<KafkaConsumer<byte[], byte[]>> members = new ArrayList<>();
    private int rounds;

    private Groups(String bootstrap, String topic, Map<String, Object> protocol, KafkaProducer<byte[], byte[]> producer) {
        this.topic = topic;
        this.producer = producer;
        config = Security.with(protocol);
        config.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", topic, "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
    }

    private static Map<String, Object> classic(String assignor) {
        return Map.of("group.protocol", "classic", "heartbeat.interval.ms", 500, "partition.assignment.strategy",
            "org.apache.kafka.clients.consumer." + assignor + "Assignor");
    }

    private void join() {
        var member = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        member.subscribe(List.of(topic));
        members.add(member);
    }

    private void leave() {
        members.remove(0).close();
    }

    /** Whether each member has partitions and each partition one member. */
    private boolean shared() {
        int count = 0;
        var all = new TreeSet<Integer>();
        for (var member : members) {
            if (member.assignment().isEmpty()) {
                return false;
            }
            count += member.assignment().size();
            member.assignment().forEach(partition -> all.add(partition.partition()));
        }
        return count == PARTITIONS && all.size() == PARTITIONS;
    }

    /** Polls all members until they share the topic and have read this many records; what they read. */
    private List<String> poll(int count) {
        List<String> got = new ArrayList<>();
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(DEADLINE_S);
        while (got.size() < count || !shared()) {
            if (System.nanoTime() > deadline) {
                var shares = members.stream().map(KafkaConsumer::assignment).toList();
                throw new AssertionError("round " + rounds + ": " + got.size() + " of " + count + " records, members have " + shares);
            }
            for (var member : members) {
                for (ConsumerRecord<byte[], byte[]> r : member.poll(Duration.ofMillis(100))) {
                    got.add(r.partition() + "/" + r.offset());
                }
            }
        }
        return got.stream().sorted().toList();
    }

    private void round() throws Exception {
        RoundTrip.equal("records before round " + rounds, List.of(), poll(0));
        List<Future<?>> sent = new ArrayList<>();
        List<String> wanted = new ArrayList<>();
        for (int p = 0; p < PARTITIONS; p++) {
            for (int i = 0; i < ROUND; i++) {
                sent.add(producer.send(new ProducerRecord<>(topic, p, null, new byte[1])));
                wanted.add(p + "/" + (rounds * ROUND + i));
            }
        }
        for (var future : sent) {
            future.get(DEADLINE_S, TimeUnit.SECONDS);
        }
        RoundTrip.equal("records of round " + rounds, wanted.stream().sorted().toList(), poll(wanted.size()));
        members.forEach(KafkaConsumer::commitSync);
        rounds++;
    }

    private void story() throws Exception {
        join();
        if (System.getenv("CLIENT_BRIEF") == null) {
            join();
            round();
            leave();
            round();
            join();
            round();
            leave();
        } else {
            round();
        }
        leave();
        join();
        round();
        leave();
    }

    static void run(String bootstrap, Admin admin) throws Exception {
        Map<String, Object> config = Security.with(Map.of("bootstrap.servers", bootstrap));
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (var protocol : PROTOCOLS.entrySet()) {
                String topic = "clients-java-group-" + protocol.getKey() + "-" + System.nanoTime();
                admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) -1))).all().get(DEADLINE_S, TimeUnit.SECONDS);
                var group = new Groups(bootstrap, topic, protocol.getValue(), producer);
                try {
                    group.story();
                } catch (Throwable error) {
                    throw new AssertionError(protocol.getKey() + ": " + error, error);
                }
            }
        }
    }
}
