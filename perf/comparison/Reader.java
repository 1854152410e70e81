import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Java's reader for perf/cores. reader.py describes the arguments and the output. */
public final class Reader {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[1], "group.id", args[2]);
        var topics = List.of(args).subList(3, args.length);
        var bytes = new ByteArrayDeserializer();
        var wait = Duration.ofSeconds(1);
        Supplier<ConsumerRecords<byte[], byte[]>> poll;
        if (args[0].equals("share")) {
            var worker = new KafkaShareConsumer<>(config, bytes, bytes);
            worker.subscribe(topics);
            poll = () -> worker.poll(wait);
        } else {
            var consumer = new KafkaConsumer<>(config, bytes, bytes);
            consumer.subscribe(topics);
            poll = () -> consumer.poll(wait);
        }
        while (true) {
            for (var record : poll.get()) {
                System.out.println(ByteBuffer.wrap(record.value()).getLong() + " " + System.nanoTime());
            }
        }
    }
}
