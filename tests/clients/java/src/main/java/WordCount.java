import java.util.Arrays;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * Counts the words of one topic into another with Kafka Streams, each exactly once, until it is killed.
 * Further arguments are settings as NAME=VALUE. It prints the time and its tasks whenever they change.
 */
final class WordCount {
    private WordCount() { }

    public static void main(String[] args) throws InterruptedException {
        var config = new Properties();
        config.putAll(Map.of(
            "application.id", "word-count",
            "bootstrap.servers", args[0],
            "state.dir", args[1],
            "processing.guarantee", "exactly_once_v2",
            // Each count is written, so that a word that is counted twice can be seen.
            "statestore.cache.max.bytes", 0,
            // What a killed application leaves behind holds the next one up for so long.
            "producer.transaction.timeout.ms", 3000,
            "consumer.session.timeout.ms", 3000,
            "consumer.heartbeat.interval.ms", 500));
        Arrays.stream(args).skip(2).map(word -> word.split("=", 2)).forEach(pair -> config.put(pair[0], pair[1]));
        if ("streams".equals(config.get("group.protocol"))) {
            // The broker decides these.
            config.remove("consumer.session.timeout.ms");
            config.remove("consumer.heartbeat.interval.ms");
        }
        var builder = new StreamsBuilder();
        builder.stream("text", Consumed.with(Serdes.ByteArray(), Serdes.String()))
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts"))
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream().to("counts", Produced.with(Serdes.String(), Serdes.Long()));
        var streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
        for (String last = ""; ; Thread.sleep(20)) {
            String now = streams.state() == KafkaStreams.State.RUNNING ? tasks(streams) : last;
            if (!now.equals(last)) {
                System.out.println(System.currentTimeMillis() + " " + now);
                last = now;
            }
        }
    }

    /** Its active tasks, its standbys, and the ports where an interactive query would find the counts. */
    private static String tasks(KafkaStreams streams) {
        try {
            var threads = streams.metadataForLocalThreads();
            var ports = streams.streamsMetadataForStore("counts").stream().map(one -> one.port()).distinct().sorted();
            return "active=" + threads.stream().mapToInt(one -> one.activeTasks().size()).sum()
                + " standby=" + threads.stream().mapToInt(one -> one.standbyTasks().size()).sum() + " ports=" + ports.toList();
        } catch (RuntimeException changing) {
            return "changing";
        }
    }
}
