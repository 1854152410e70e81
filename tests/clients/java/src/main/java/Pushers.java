import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Java's five clients of lib/client_metrics.py. A producer prints its instance id and its own time in the queue. */
public final class Pushers {
    public static void main(String[] args) {
        new Thread(() -> produce(args[0], "java-quick", 0)).start();
        new Thread(() -> produce(args[0], "java-lingers", 500)).start();
        new Thread(() -> consume(args[0], "java-idle", 0)).start();
        new Thread(() -> share(args[0], "java-busy-share", 500)).start();
        consume(args[0], "java-busy", 500);
    }

    private static void share(String bootstrap, String name, int workMs) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "client.id", name, "group.id", name);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("pushed"));
        for (;; pause(workMs)) {
            consumer.poll(Duration.ofMillis(10));
        }
    }

    private static void produce(String bootstrap, String name, int lingerMs) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "client.id", name, "linger.ms", lingerMs);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        var id = producer.clientInstanceId(Duration.ofMinutes(1));
        for (;; pause(100)) {
            producer.send(new ProducerRecord<>("pushed", 0, null, "record"));
            producer.metrics().forEach((key, metric) -> {
                if (key.name().equals("record-queue-time-avg")) {
                    System.out.println(name + " " + id + " " + metric.metricValue());
                }
            });
        }
    }

    private static void consume(String bootstrap, String name, int workMs) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "client.id", name, "group.id", name,
            "group.protocol", "consumer", "enable.auto.commit", false);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("pushed"));
        for (;; pause(workMs)) {
            consumer.poll(Duration.ofMillis(100));
        }
    }

    private static void pause(int ms) {
        java.util.concurrent.locks.LockSupport.parkNanos(ms * 1_000_000L);
    }
}
