import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.StringReader;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/** Prints generated texts in Java's formats as lines of JSON, each with what Kafka's classes make of it. */
public class Formats {
    static final ObjectMapper JSON = new ObjectMapper();
    static Random random;

    static String one(String... all) {
        return all[random.nextInt(all.length)];
    }

    static String some(int most, String... all) {
        StringBuilder text = new StringBuilder();
        for (int left = random.nextInt(most + 1); left > 0; left--) text.append(one(all));
        return text.toString();
    }

    static String pattern() {
        return some(4, ".*", "(.*)", "(.*?)", "([^,]*)", "(\\w+)", "[a-z]+", "(?<n>.+)", "CN=", ",", "@", "a", "\\.", "^", "$",
            "\\d*", "(a|b)?", "(?i)", "\\s*", "[\\w&&[^a]]", "\\b", ".{1,3}", "\\QA.\\E", "(?:.*)", "|", "x*", "\\p{L}+");
    }

    static String replacement() {
        return some(3, "$1", "$1", "$2", "$0", "u", "-", "${n}", "${user}", "\\$", "$10", "\\\\", "$", "É");
    }

    static String subjectRule() {
        return random.nextInt(5) == 0 ? "DEFAULT"
            : "RULE:" + one("", "CN=", "^CN=") + pattern() + "/" + replacement() + "/" + one("", "", "L", "U");
    }

    static String ticketRule() {
        if (random.nextInt(5) == 0) return "DEFAULT";
        String format = one("1", "1", "2") + ":" + one("$1", "$1", "$2") + some(2, "@$0", "-", "$2", "$3");
        String substitution = one("", "s/@.*//", "s/" + pattern() + "/" + replacement() + "/" + one("", "g"));
        return "RULE:[" + format + "]" + one("", "(.*)", "(" + pattern() + ")") + substitution + one("", "", "/L", "/U");
    }

    static String option() {
        return one("username", "password", "\"a b\"", "k_1") + one("=", "=", " = ")
            + one("\"ann\"", "bob", "'x;y'", "\"a\\\"b\\\\\"", "\"\\t\\101\"", "\"/*\"", "true", "1", "a-b$c", "\"é", "\"\"")
            + one(" ", " ", "\n", " /* username=\"eve\" */ ", " // password=no\n", " / x\n", "\t");
    }

    static void print(String kind, String text, String name, Callable<Object> read) throws Exception {
        Object result = null;
        try {
            result = read.call();
        } catch (Exception refused) {
            // Null stands for each kind of refusal.
        }
        System.out.write(JSON.writeValueAsBytes(Arrays.asList(kind, text, name, result)));
        System.out.write('\n');
    }

    @SuppressWarnings("unchecked")
    static void printEachKind() throws Exception {
        String lines = some(12, "a", "key", "=", ":", " ", "\t", "\f", "\n", "\r", "\r\n", "\\", "\\\n", "#", "!", "é", "\\u00e9",
            "\\u0", "\\n", "b=c\n");
        print("properties", lines, "", () -> {
            Properties all = new Properties();
            all.load(new StringReader(lines));
            return all;
        });
        String login = some(1, " ", "/* a required; */") + "a.Module " + one("required ", "REQUIRED ", "optional\n", "")
            + option() + some(2, option(), option()) + one(";", ";", "; // end", "");
        print("jaas", login, "", () -> JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(login)))
            .configurationEntries().get(0).getOptions());
        String rules = subjectRule() + some(2, one(",", ", ", ",\n") + subjectRule());
        String subject = "CN=" + one("a", "Ann", "a.b", "b 1", "Émile", "İ") + some(2, ",OU=x", ",O=A.", ",C=de");
        print("subjects", rules, subject, () -> SslPrincipalMapper.fromRules(rules).getName(subject));
        String names = ticketRule() + some(2, one(",", ", ", ",\n") + ticketRule());
        String principal = one("a", "Ann", "a.b", "b1", "Émile") + some(1, "/host") + one("@HOME", "@HOME", "@FAR");
        print("tickets", names, principal, () -> {
            List<String> list = (List<String>) ConfigDef.parseType("rules", names, ConfigDef.Type.LIST);
            return KerberosShortNamer.fromUnparsedRules("HOME", list).shortName(KerberosName.parse(principal));
        });
    }

    public static void main(String[] words) throws Exception {
        random = new Random(Long.parseLong(words[0]));
        for (int left = Integer.parseInt(words[1]); left > 0; left--) printEachKind();
        System.out.flush();
    }
}
