import java.lang.reflect.Field;
import org.apache.kafka.common.config.ConfigDef;

/** Prints a server.properties with each setting of the Kafka on the class path, and its default. */
public class Defaults {
    public static void main(String[] arguments) throws ReflectiveOperationException {
        // Kafka 2.7 has no public method that returns its settings.
        Class<?> companion = Class.forName("kafka.server.KafkaConfig$");
        for (Field field : companion.getDeclaredFields()) {
            if (field.getType() == ConfigDef.class) {
                field.setAccessible(true);
                ConfigDef settings = (ConfigDef) field.get(companion.getField("MODULE$").get(null));
                settings.configKeys().values().forEach(Defaults::print);
            }
        }
    }

    private static void print(ConfigDef.ConfigKey key) {
        boolean hasValue = key.hasDefault() && key.defaultValue != null;
        System.out.println(key.name + "=" + (hasValue ? ConfigDef.convertToString(key.defaultValue, key.type) : ""));
    }
}
