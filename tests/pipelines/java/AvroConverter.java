import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/**
 * Writes Avro behind a schema id, as Confluent's converter does, which Maven Central lacks. Apicurio's code makes the
 * schemas and the values. The command line registers the schemas, because it has the login.
 */
public final class AvroConverter implements Converter {
    private final AvroData avro = new AvroData(16);
    private final Map<Schema, Integer> ids = new HashMap<>();
    private String binary;
    private String profile;
    private String suffix;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        binary = (String) settings.get("binary");
        profile = (String) settings.get("profile");
        suffix = isKey ? "-key" : "-value";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        try {
            if (!ids.containsKey(schema)) {
                ids.put(schema, register(topic + suffix, schema));
            }
            ByteArrayOutputStream bytes = new ByteArrayOutputStream();
            bytes.write(ByteBuffer.allocate(5).putInt(1, ids.get(schema)).array());
            new GenericDatumWriter<>(avro.fromConnectSchema(schema))
                .write(avro.fromConnectData(schema, value), EncoderFactory.get().directBinaryEncoder(bytes, null));
            return bytes.toByteArray();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private int register(String subject, Schema schema) throws IOException {
        Path file = Files.writeString(Files.createTempFile(subject, ".avsc"), avro.fromConnectSchema(schema).toString());
        Process command = new ProcessBuilder(binary, "schema", "create", subject, file.toString(), "--format=json",
            "--profile", profile).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        return new ObjectMapper().readTree(command.getInputStream()).required("id").asInt();
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("only sources use this converter");
    }
}
