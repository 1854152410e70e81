import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/** Runs the statements of its argument on a Flink inside this process. */
public final class Statements {
    public static void main(String[] args) throws Exception {
        var tables = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
        for (var statement : args[0].strip().split(";\\s*")) {
            // Only Flink's own shell knows SET.
            if (statement.startsWith("SET ")) {
                var parts = statement.split("'");
                tables.getConfig().set(parts[1], parts[3]);
            } else {
                tables.executeSql(statement).await();
            }
        }
    }
}
