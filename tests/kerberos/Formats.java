import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.StringReader;
import java.util.*;
import java.util.concurrent.Callable;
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

    static Object options(String login) {
        return JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(login)))
            .configurationEntries().get(0).getOptions();
    }

    static void printEachKind() throws Exception {
        String lines = some(12, "a", "key", "=", ":", " ", "\t", "\f", "\n", "\r", "\r\n", "\\", "\\\n", "#", "!", "é", "\\u00e9",
            "\\u0", "\\n", "b=c\n");
        print("properties", lines, "", () -> {
            Properties all = new Properties();
            all.load(new StringReader(lines));
            // A backslash on a last, empty line gives Java an entry without a key. No setting has that name.
            all.remove("");
            return all;
        });
        String login = some(1, " ", "/* a required; */") + "a.Module " + one("required ", "REQUIRED ", "optional\n", "")
            + option() + some(2, option(), option()) + one(";", ";", "; // end", "");
        print("jaas", login, "", () -> {
            try {
                return options(login);
            } catch (RuntimeException refused) {
                // Our reader needs no last semicolon, so it must read such a text as Java reads the complete one.
                // The ending also closes a comment that is still open.
                return options(login + "\n/* */;");
            }
        });
        String rules = subjectRule() + some(2, one(",", ", ", ",\n") + subjectRule());
        String subject = "CN=" + one("a", "Ann", "a.b", "b 1", "Émile", "İ") + some(2, ",OU=x", ",O=A.", ",C=de");
        print("subjects", rules, subject, () -> SslPrincipalMapper.fromRules(rules).getName(subject));
        // Kafka's settings cannot hold a rule with a comma. Ours can, so its class gets the rules one by one.
        List<String> list = new ArrayList<>();
        for (int left = random.nextInt(3); left >= 0; left--) list.add(ticketRule());
        String names = String.join(one(",", ", ", ",\n"), list);
        String principal = one("a", "Ann", "a.b", "b1", "Émile") + some(1, "/host") + one("@HOME", "@HOME", "@FAR");
        print("tickets", names, principal,
            () -> KerberosShortNamer.fromUnparsedRules("HOME", list).shortName(KerberosName.parse(principal)));
    }

    public static void main(String[] words) throws Exception {
        random = new Random(Long.parseLong(words[0]));
        for (int left = Integer.parseInt(words[1]); left > 0; left--) printEachKind();
        System.out.flush();
    }
}
