import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Messages of 50 MiB with the Java client. The topic has one setting, max.message.bytes, and the consumer none.
 * `Large produce HOST:PORT` writes them, `Large check HOST:PORT` reads them.
 */
public final class Large {
    private static final String TOPIC = "clients-java-large";
    private static final int MESSAGE_BYTES = 50 << 20;
    private static final int COUNT = 3;
    private static final long DEADLINE_S = 180;

    /** Each message has a pattern of its own, whose period is no power of two. */
    private static byte[] message(int number) {
        byte[] all = new byte[MESSAGE_BYTES];
        for (int i = 0; i < all.length; i++) {
            all[i] = (byte) (i / 7 % 251 + number);
        }
        return all;
    }

    private static void produce(String bootstrap) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            NewTopic topic = new NewTopic(TOPIC, 1, (short) -1).configs(Map.of("max.message.bytes", "60000000"));
            admin.createTopics(List.of(topic)).all().get(DEADLINE_S, TimeUnit.SECONDS);
        }
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "acks", "all", "enable.idempotence", true,
            "max.request.size", 60_000_000, "buffer.memory", 200_000_000L);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int i = 0; i < COUNT; i++) {
                long offset = producer.send(new ProducerRecord<>(TOPIC, 0, null, message(i))).get(DEADLINE_S, TimeUnit.SECONDS).offset();
                if (offset != i) {
                    throw new AssertionError("message " + i + " is at offset " + offset);
                }
            }
        }
    }

    private static void check(String bootstrap) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "enable.auto.commit", false, "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            TopicPartition partition = new TopicPartition(TOPIC, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            int found = 0;
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(DEADLINE_S);
            while (found < COUNT) {
                if (System.nanoTime() > deadline) {
                    throw new AssertionError(found + " of " + COUNT + " messages came");
                }
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(500))) {
                    if (record.offset() != found || !Arrays.equals(record.value(), message(found))) {
                        throw new AssertionError("message " + found + " differs, at offset " + record.offset());
                    }
                    found++;
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("produce")) {
            produce(arguments[1]);
        } else {
            check(arguments[1]);
        }
        System.out.println(arguments[0] + ": " + COUNT + " messages of " + MESSAGE_BYTES + " bytes");
    }
}
