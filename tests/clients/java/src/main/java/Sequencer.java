import java.io.IOException;
import java.util.Map;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.OffsetOutOfRangeException;
import org.apache.kafka.common.serialization.StringSerializer;

/** Java's sequencer. lib/sequencers.py describes the arguments and the output. */
public final class Sequencer {
    private static volatile boolean hasFailed;

    public static void main(String[] args) throws IOException {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "batch.size", 0, "linger.ms", 0,
            "retry.backoff.ms", 1);
        long first = Long.parseLong(args[2]);
        var room = new Semaphore(20);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (long next = first; next < first + Long.parseLong(args[3]) && !hasFailed; next++) {
                long offset = next;
                var record = new ProducerRecord<String, String>(args[1], 0, null, "order");
                record.headers().add(offset == first ? "streambus-at" : "streambus-next", ("" + offset).getBytes());
                room.acquireUninterruptibly();
                producer.send(record, (stored, error) -> {
                    hasFailed |= error != null;
                    Object failure = error instanceof OffsetOutOfRangeException ? "fenced" : error;
                    System.out.println(offset + " " + (error == null ? stored.offset() : failure));
                    room.release();
                });
                if (offset == first) {
                    producer.flush();
                    System.in.read();
                }
            }
        }
    }
}
