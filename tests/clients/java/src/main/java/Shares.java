import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Java's share consumer. lib/shares.py describes the arguments and the output. */
public final class Shares {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1], "max.poll.records", 7,
            "share.acquire.mode", args[2], "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 50);
        var renewed = new HashSet<String>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error != null) {
                    System.out.println(error);
                }
            });
            for (int left = Integer.parseInt(args[3]); left > 0; ) {
                int renewals = renewed.size();
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    int count = record.deliveryCount().orElseThrow();
                    String line = record.partition() + " " + record.offset() + " " + count + " " + record.value();
                    AcknowledgeType type = switch (record.value()) {
                        case "reject" -> AcknowledgeType.REJECT;
                        case "poison" -> AcknowledgeType.RELEASE;
                        case "retry" -> count == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                        // A later poll returns a renewed record again.
                        case "slow" -> renewed.add(line) ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    consumer.acknowledge(record, type);
                    if (type != AcknowledgeType.RENEW) {
                        System.out.println(line);
                        left--;
                    }
                }
                // commitSync forgets renewals if the broker that answers last had none, and polls then stay empty.
                if (renewed.size() > renewals) {
                    consumer.commitAsync();
                } else {
                    consumer.commitSync().values().forEach(result -> result.ifPresent(System.out::println));
                }
            }
        }
    }
}
