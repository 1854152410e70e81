import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client in the part `group-failures`. lib/group_failures.py describes the arguments and the output. */
public final class Members {
    public static void main(String[] args) {
        String action = args[1], server = args[2], topic = args[3], group = args[4], protocol = args[5], instance = args[6];
        int amount = Integer.parseInt(args[7]);
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", server, "group.id", group,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class,
            "auto.offset.reset", "earliest", "auto.commit.interval.ms", 200));
        if (!instance.isEmpty()) config.put("group.instance.id", instance);
        try {
            switch (action) {
                case "delete" -> Admin.create(config).deleteConsumerGroups(List.of(group)).all().get();
                case "commit" -> new KafkaConsumer<>(config).commitSync(
                    Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(0, "m".repeat(amount))));
                case "transact" -> {
                    config.putAll(Map.of("transactional.id", group, "transaction.timeout.ms", amount));
                    new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()).initTransactions();
                }
                default -> {
                    Class<?> assignor = protocol.equals("eager") ? RangeAssignor.class : CooperativeStickyAssignor.class;
                    config.putAll(protocol.equals("consumer") ? Map.of("group.protocol", protocol) : Map.of(
                        "session.timeout.ms", amount, "heartbeat.interval.ms", 300,
                        "partition.assignment.strategy", assignor.getName()));
                    if (action.equals("show")) config.put("isolation.level", "read_committed");
                    consume(config, topic, action.equals("show"));
                }
            }
        } catch (Exception error) {
            System.out.println("error " + error + ", cause: " + error.getCause());
        }
    }

    private static void consume(Map<String, Object> config, String topic, boolean shows) throws Exception {
        try (var consumer = new KafkaConsumer<>(config)) {
            consumer.subscribe(List.of(topic));
            while (System.in.available() == 0) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    String content = shows ? " " + record.key() + " " + record.value() : "";
                    System.out.println("read " + record.partition() + " " + record.offset() + content);
                }
            }
        }
    }
}
