import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer and a member of a group log in again on their connections (KIP-368), and lose no record. */
final class Reauthentication {
    private static final int RENEWALS = 3;
    private static final long DEADLINE_S = 60;

    private Reauthentication() { }

    private static int total(Map<MetricName, ? extends Metric> metrics, String result) {
        return metrics.values().stream().filter(metric -> metric.metricName().name().equals(result + "-reauthentication-total"))
            .mapToInt(metric -> ((Number) metric.metricValue()).intValue()).max().orElseThrow();
    }

    static void run(String bootstrap, Admin admin) throws Exception {
        String topic = "clients-java-reauthentication-" + System.nanoTime();
        admin.createTopics(List.of(new NewTopic(topic, 1, (short) -1))).all().get(DEADLINE_S, TimeUnit.SECONDS);
        var member = Map.of("bootstrap.servers", bootstrap, "group.id", topic, "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(Security.with(Map.of("bootstrap.servers", bootstrap)),
                new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(Security.with(member), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            List<String> written = new ArrayList<>();
            List<String> read = new ArrayList<>();
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(DEADLINE_S);
            int renewals = 0;
            while (renewals < RENEWALS || read.size() < written.size()) {
                if (System.nanoTime() > deadline) {
                    throw new AssertionError(renewals + " renewals, " + read.size() + " of " + written.size() + " records");
                }
                if (renewals < RENEWALS) {
                    String value = "" + written.size();
                    producer.send(new ProducerRecord<>(topic, value)).get(DEADLINE_S, TimeUnit.SECONDS);
                    written.add(value);
                }
                consumer.poll(Duration.ofMillis(100)).forEach(record -> read.add(record.value()));
                renewals = Math.min(total(producer.metrics(), "successful"), total(consumer.metrics(), "successful"));
            }
            RoundTrip.equal("records", written, read);
            RoundTrip.equal("failed renewals", 0, total(producer.metrics(), "failed") + total(consumer.metrics(), "failed"));
        }
    }
}
