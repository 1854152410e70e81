import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;

/** Lists the payments of each account. In a sum, a repeated payment could hide a lost one. */
public final class Ledger {
    public static void main(String[] arguments) throws Exception {
        Properties settings = Utils.loadProps(arguments[0]);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("shop.payments", Consumed.with(Serdes.String(), Serdes.String()))
            // The account is the last digit of the payment's number.
            .groupBy((key, number) -> number.substring(number.length() - 1),
                Grouped.with("accounts", Serdes.String(), Serdes.String()))
            .reduce((list, number) -> list + " " + number, Materialized.as("lists"))
            .toStream()
            .to("statements");
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        CloseOptions leave = CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(leave)));
        streams.start();
    }
}
