import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

/** Nexmark's q1, q5 and q8 in Kafka Streams, with the rows that perf/nexmark's SQL gives. It runs until it is killed. */
final class Nexmark {
    private static final ObjectMapper MAPPER = new ObjectMapper();
    private static final Serde<Long> LONG = Serdes.Long();
    private static final Serde<JsonNode> JSON = Serdes.serdeFrom((topic, node) -> write(node), (topic, bytes) -> read(bytes));
    private static final Duration SIZE = Duration.ofSeconds(10);
    private static final Duration SLIDE = Duration.ofSeconds(2);
    private static final Duration LATENESS = Duration.ofSeconds(5);

    private Nexmark() { }

    /** The arguments are a broker's address, a folder for state, the query and its sink. */
    public static void main(String[] args) {
        var config = new Properties();
        config.putAll(Map.of(
            "application.id", args[3],
            "bootstrap.servers", args[0],
            "state.dir", args[1],
            "processing.guarantee", "exactly_once_v2",
            "commit.interval.ms", 100,
            "dsl.store.suppliers.class", "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers"));
        var builder = new StreamsBuilder();
        var rows = switch (args[2]) {
            case "q1" -> q1(builder);
            case "q5" -> q5(builder);
            default -> q8(builder);
        };
        rows.to(args[3], Produced.with(LONG, JSON));
        new KafkaStreams(builder.build(), config).start();
    }

    private static KStream<Long, JsonNode> source(StreamsBuilder builder, String topic) {
        return builder.stream(topic, Consumed.with(LONG, JSON)
            .withTimestampExtractor((record, before) -> ((JsonNode) record.value()).get("ts").asLong()));
    }

    private static KStream<Long, JsonNode> q1(StreamsBuilder builder) {
        return source(builder, "bid").mapValues(bid -> ((ObjectNode) bid).put("price", 0.908 * bid.get("price").asLong()));
    }

    private static KStream<Long, JsonNode> q5(StreamsBuilder builder) {
        return source(builder, "bid")
            .map((key, bid) -> KeyValue.pair(bid.get("auction").asLong(), 1L))
            .groupByKey(Grouped.with(LONG, LONG))
            .windowedBy(TimeWindows.ofSizeAndGrace(SIZE, LATENESS).advanceBy(SLIDE))
            .count(Materialized.with(LONG, LONG))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream()
            .<Long, JsonNode>map((key, bids) -> KeyValue.pair(key.window().start(), object().put("auction", key.key()).put("bids", bids)))
            .process(AtWindowStart::new)
            .groupByKey(Grouped.with(LONG, JSON))
            .windowedBy(TimeWindows.ofSizeWithNoGrace(SLIDE))
            .aggregate(MAPPER::createArrayNode, Nexmark::keepMost, Materialized.with(LONG, JSON))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream((key, most) -> key.key())
            .flatMapValues(most -> most);
    }

    /** The auctions with the most bids, after one more. */
    private static JsonNode keepMost(Long window, JsonNode next, JsonNode most) {
        long more = next.get("bids").asLong() - most.path(0).path("bids").asLong();
        if (more < 0) {
            return most;
        }
        var kept = MAPPER.createArrayNode().add(next);
        if (more == 0) {
            most.forEach(kept::add);
        }
        return kept;
    }

    private static KStream<Long, JsonNode> q8(StreamsBuilder builder) {
        KStream<Long, JsonNode> people = source(builder, "person")
            .map((key, person) -> KeyValue.pair(person.get("id").asLong(), object().set("name", person.get("name"))));
        KStream<Long, JsonNode> sellers = source(builder, "auction")
            .map((key, auction) -> KeyValue.pair(auction.get("seller").asLong(), object().put("sells", true)));
        return people.merge(sellers)
            .groupByKey(Grouped.with(LONG, JSON))
            .windowedBy(TimeWindows.ofSizeAndGrace(SIZE, LATENESS))
            .reduce((one, other) -> ((ObjectNode) one).setAll((ObjectNode) other), Materialized.with(LONG, JSON))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream()
            .filter((key, both) -> both.size() == 2)
            .map((key, both) -> KeyValue.pair(key.key(),
                object().put("id", key.key()).put("window_start", key.window().start()).set("name", both.get("name"))));
    }

    /** Gives a window's counts the time of that window, so that the next window closes it. */
    private static final class AtWindowStart extends ContextualProcessor<Long, JsonNode, Long, JsonNode> {
        @Override
        public void process(Record<Long, JsonNode> record) {
            context().forward(record.withTimestamp(record.key()));
        }
    }

    private static ObjectNode object() {
        return MAPPER.createObjectNode();
    }

    private static byte[] write(JsonNode node) {
        try {
            return node == null ? null : MAPPER.writeValueAsBytes(node);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static JsonNode read(byte[] bytes) {
        try {
            return bytes == null ? null : MAPPER.readTree(bytes);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
