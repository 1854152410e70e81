import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes "java" to each partition of the topic t. Takes a file of settings, and a number of rounds. */
public class Writer {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int round = 0; round < Integer.parseInt(arguments[1]); round++) {
                Thread.sleep(round == 0 ? 0 : 1_000);
                for (var partition : producer.partitionsFor("t")) {
                    producer.send(new ProducerRecord<>("t", partition.partition(), null, "java")).get();
                }
            }
        }
    }
}
