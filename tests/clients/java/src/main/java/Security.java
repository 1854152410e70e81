import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;

/** How the Java program connects. lib/secured.py writes the file that CLIENT_PROPERTIES names. */
final class Security {
    private Security() { }

    /** The given settings, and those of that file if there is one. */
    static Map<String, Object> with(Map<String, ?> settings) {
        var all = new HashMap<String, Object>(settings);
        String file = System.getenv("CLIENT_PROPERTIES");
        if (file != null) {
            try (var reader = Files.newBufferedReader(Path.of(file))) {
                var properties = new Properties();
                properties.load(reader);
                properties.forEach((key, value) -> all.put((String) key, value));
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
        return all;
    }
}
