import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Tries what users may do, and prints a line for each attempt. Takes topics with commas, and a file for each user. */
public class Rights {
    static void attempt(String what, Callable<Object> call) {
        String result;
        try {
            result = "may " + call.call();
        } catch (Exception failure) {
            Throwable cause = failure;
            while (cause.getCause() != null) cause = cause.getCause();
            result = cause.getClass().getSimpleName();
        }
        System.out.println("> " + what + ": " + result);
    }

    static void ofTopic(String user, Properties settings, Admin admin, String topic) {
        var options = new DescribeTopicsOptions().includeAuthorizedOperations(true);
        attempt(user + " describes " + topic, () -> new TreeSet<>(
            admin.describeTopics(List.of(topic), options).allTopicNames().get().get(topic).authorizedOperations()));
        attempt(user + " reads " + topic, () -> {
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.assign(List.of(new TopicPartition(topic, 0)));
                return consumer.poll(Duration.ofMinutes(1)).iterator().next().value();
            }
        });
        attempt(user + " writes " + topic, () -> {
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                return producer.send(new ProducerRecord<>(topic, user)).get().topic();
            }
        });
    }

    public static void main(String[] words) throws Exception {
        for (String file : Arrays.copyOfRange(words, 1, words.length)) {
            var settings = new Properties();
            settings.load(new FileReader(file));
            settings.put("auto.offset.reset", "earliest");
            settings.put("enable.idempotence", "false");
            String user = settings.getProperty("client.id");
            try (var admin = Admin.create(settings)) {
                for (String topic : words[0].split(",")) ofTopic(user, settings, admin, topic);
                for (String group : List.of("readers", "others")) {
                    attempt(user + " sees " + group,
                        () -> admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().size());
                }
                attempt(user + " creates", () -> admin.createTopics(List.of(new NewTopic("pay-new", 1, (short) 1)),
                    new CreateTopicsOptions().validateOnly(true)).all().get());
                var options = new DescribeClusterOptions().includeAuthorizedOperations(true);
                attempt(user + " on the cluster", () -> new TreeSet<>(admin.describeCluster(options).authorizedOperations().get()));
            }
        }
    }
}
