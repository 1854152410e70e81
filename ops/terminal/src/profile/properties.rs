//! Reads the settings of a client of Java or librdkafka, such as `client.properties`, as a profile.

use std::collections::BTreeMap;

use streambus_auth::text::{self, Charset};
use streambus_settings::java::{self, JaasLogin};
use toml::Table;

use super::providers::resolved;
use crate::files::read_text;

/// Their names, and ours. Others tune a client, and say nothing about how it connects.
const KEYS: [(&str, &str); 21] = [
    ("bootstrap.servers", "bootstrap"),
    ("schema.registry.url", "registry"),
    ("ssl.truststore.location", "ca_file"),
    ("ssl.ca.location", "ca_file"),
    ("ssl.keystore.location", "cert_file"),
    ("ssl.keystore.location", "key_file"),
    ("ssl.key.password", "key_password"),
    ("ssl.keystore.password", "key_password"),
    ("ssl.truststore.password", "ca_password"),
    ("ssl.certificate.location", "cert_file"),
    ("ssl.key.location", "key_file"),
    ("ssl.truststore.certificates", "ca_pem"),
    ("ssl.keystore.certificate.chain", "cert_pem"),
    ("ssl.keystore.key", "key_pem"),
    ("ssl.ca.pem", "ca_pem"),
    ("ssl.certificate.pem", "cert_pem"),
    ("ssl.key.pem", "key_pem"),
    ("sasl.mechanism", "mechanism"),
    ("sasl.mechanisms", "mechanism"),
    ("sasl.username", "user"),
    ("sasl.password", "password"),
];
/// Keys that librdkafka has and Java lacks.
const LIBRDKAFKA_KEYS: [&str; 11] = [
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.mechanisms",
    "sasl.password",
    "sasl.username",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
];
const PROTOCOL: &str = "security.protocol";
const JAAS: &str = "sasl.jaas.config";
const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";
const JAAS_FLAG: &str = "-Djava.security.auth.login.config=";

type Properties = BTreeMap<String, String>;

/// The keys of a profile. `None` if the file has none of these clients' settings. `java_options` is
/// the value of `KAFKA_OPTS`. An error never shows a password.
pub(super) fn translate(bytes: &[u8], java_options: &str) -> Option<Result<Table, String>> {
    let read = |charset| text::decode(bytes, charset).map(|text| java::properties(&text));
    // The caller reports malformed bytes when it tries the file as TOML.
    let as_java = read(Charset::Latin1).ok()?;
    let has = |key: &str| as_java.iter().any(|it| it.key == key);
    if !has(PROTOCOL) && !KEYS.iter().any(|(theirs, _)| has(theirs)) {
        return None;
    }
    // librdkafka sends the bytes of its file unchanged, and brokers read a login as UTF-8.
    let is_for_librdkafka = !has(JAAS) && LIBRDKAFKA_KEYS.into_iter().any(has);
    let all = if is_for_librdkafka {
        read(Charset::Utf8).map_err(|error| error.to_string())
    } else {
        Ok(as_java)
    };
    let given = all.and_then(used);
    Some(given.and_then(|given| profile(&given, java_options)))
}

/// The values that say how to connect, trimmed and without placeholders.
fn used(all: Vec<java::Property>) -> Result<Properties, String> {
    let prefixes = [
        "bootstrap.",
        "config.providers",
        "sasl.",
        "schema.registry.url",
        "security.",
        "ssl.",
    ];
    let mut given = Properties::new();
    for one in all
        .into_iter()
        .filter(|it| it.has_broken_key || prefixes.iter().any(|start| it.key.starts_with(start)))
    {
        // Only librdkafka has this key, and it knows no escapes.
        let value = match &*one.key {
            "sasl.password" => one.written,
            _ => one.value().map_err(|error| error.to_string())?,
        };
        given.insert(one.key, value.trim().to_owned());
    }
    let resolve = |(key, value): (&String, &String)| {
        Ok((key.clone(), resolved(value, &given)?.trim().to_owned()))
    };
    given.iter().map(resolve).collect()
}

/// The login of Java: that in the properties, or else that in the file which `KAFKA_OPTS` names.
fn jaas_login(given: &Properties, java_options: &str) -> Result<JaasLogin, String> {
    let of_librdkafka = [
        "sasl.username",
        "sasl.kerberos.keytab",
        "sasl.kerberos.principal",
    ];
    let mut words = java_options.split_whitespace().rev();
    let file = words.find_map(|word| word.strip_prefix(JAAS_FLAG));
    let (source, logins) = match (given.get(JAAS), file) {
        (Some(text), _) if !text.is_empty() => (JAAS.to_owned(), java::jaas_logins(text)),
        (_, Some(path)) if !of_librdkafka.iter().any(|key| given.contains_key(*key)) => {
            let path = located(path.trim_start_matches('='));
            let source = format!("the section KafkaClient of {path}, which KAFKA_OPTS names");
            let text = read_text(&path).map_err(|error| format!("{source}: {error}"))?;
            let logins = java::jaas_section(&text, "KafkaClient");
            let mut values = logins.iter().flatten().flat_map(|it| it.options.values());
            if values.any(|value| value.contains("${")) {
                return Err(format!(
                    "{source}: a value has a ${{property}} of Java; write it out"
                ));
            }
            (source, logins)
        }
        _ => return Ok(JaasLogin::default()),
    };
    let logins = logins.map_err(|error| format!("{source}: {error}"))?;
    let only = <[JaasLogin; 1]>::try_from(logins).map(|[only]| only);
    only.map_err(|all| format!("{source}: it has {} logins; leave one", all.len()))
}

fn profile(given: &Properties, java_options: &str) -> Result<Table, String> {
    let (has_tls, has_login) = match given.get(PROTOCOL).map(|it| it.to_uppercase()).as_deref() {
        None | Some("PLAINTEXT") => (false, false),
        Some("SSL") => (true, false),
        Some("SASL_PLAINTEXT") => (false, true),
        Some("SASL_SSL") => (true, true),
        Some(_) => {
            return Err(format!(
                "{PROTOCOL} must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            ));
        }
    };
    let mut values = Table::from_iter([("tls".to_owned(), has_tls.into())]);
    for (theirs, ours) in KEYS {
        let is_used =
            (has_login || !theirs.starts_with("sasl.")) && (has_tls || !theirs.starts_with("ssl."));
        if let Some(value) = given.get(theirs).filter(|it| is_used && !it.is_empty()) {
            let value = if ours.ends_with("_file") {
                located(value)
            } else if ours == "bootstrap" {
                addresses(value)
            } else {
                value.clone()
            };
            values.insert(ours.to_owned(), value.into());
        }
    }
    let skips_check = |value: &String| value.is_empty() || value.eq_ignore_ascii_case("none");
    if has_tls && given.get(HOST_CHECK).is_some_and(skips_check) {
        values.insert("any_host".to_owned(), true.into());
    }
    if has_login {
        add_login(&mut values, given, jaas_login(given, java_options)?)?;
    }
    Ok(values)
}

fn add_login(values: &mut Table, given: &Properties, login: JaasLogin) -> Result<(), String> {
    let JaasLogin { module, options } = login;
    // GSSAPI is the default of these clients.
    let is_kerberos = match values.get("mechanism").and_then(toml::Value::as_str) {
        Some(name) => name.eq_ignore_ascii_case("GSSAPI"),
        None => {
            module.ends_with("Krb5LoginModule")
                || given.keys().any(|it| it.starts_with("sasl.kerberos."))
        }
    };
    if is_kerberos {
        add_kerberos(values, given, options);
    } else {
        if options
            .get("tokenauth")
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
        {
            return Err(
                "a profile takes no delegation token (tokenauth); log in as its owner".to_owned(),
            );
        }
        for (theirs, ours) in [("username", "user"), ("password", "password")] {
            values.extend(
                options
                    .get(theirs)
                    .map(|it| (ours.to_owned(), it.as_str().into())),
            );
        }
        if !["mechanism", "user", "password"]
            .iter()
            .all(|key| values.contains_key(*key))
        {
            return Err("a login needs sasl.mechanism, and a username and a password in sasl.jaas.config; for a token, run `streambus profile create --token-file`".to_owned());
        }
    }
    Ok(())
}

fn add_kerberos(values: &mut Table, given: &Properties, mut options: Properties) {
    values.retain(|key, _| !["user", "password"].contains(&key));
    values.insert("mechanism".to_owned(), "GSSAPI".into());
    if options
        .get("useKeyTab")
        .is_some_and(|it| it.eq_ignore_ascii_case("false"))
    {
        options.remove("keyTab");
    }
    for (found, ours) in [
        (given.get("sasl.kerberos.principal"), "user"),
        (given.get("sasl.kerberos.keytab"), "keytab_file"),
        (given.get("sasl.kerberos.service.name"), "service_name"),
        (options.get("principal"), "user"),
        (options.get("keyTab"), "keytab_file"),
        (options.get("serviceName"), "service_name"),
        (options.get("ticketCache"), "ticket_cache"),
    ] {
        if let Some(value) = found.filter(|it| !it.is_empty()) {
            let value = if ours == "keytab_file" {
                located(value)
            } else {
                value.clone()
            };
            values.insert(ours.to_owned(), value.into());
        }
    }
}

/// These clients ignore a protocol in front of an address, as in `SASL_SSL://kafka:9092`.
fn addresses(list: &str) -> String {
    let given = list.split(',').map(str::trim).filter(|one| !one.is_empty());
    let bare = given.map(|one| one.split_once("://").map_or(one, |(_, address)| address));
    bare.collect::<Vec<_>>().join(",")
}

/// These clients look for a relative path in the working directory.
fn located(path: &str) -> String {
    // Java's login module also takes the URL of a keytab.
    let path = path
        .strip_prefix("file:")
        .filter(|it| it.starts_with('/'))
        .unwrap_or(path);
    let here = std::path::absolute(path).ok().filter(|it| it.exists());
    here.map_or_else(|| path.to_owned(), |it| it.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Table, String> {
        translate(text.as_bytes(), "").unwrap()
    }

    #[test]
    fn the_protocol_decides_which_keys_count() {
        let text = "! a note \\\nbootstrap.servers : a:1,\\\n   b\\:2 \nacks=all\nsasl.mechanisms PLAIN\n\
            sasl.username=\\u00fc\nsasl.password=a\\b\nssl.ca.location=/no/ca\n";
        assert_eq!(
            read(text),
            Ok("bootstrap='a:1,b:2'\ntls=false".parse().unwrap())
        );
        let all = "bootstrap='a:1,b:2'\ntls=true\nmechanism='PLAIN'\nuser='ü'\npassword='a\\b'\nca_file='/no/ca'";
        assert_eq!(
            read(&format!("{text}security.protocol=sasl_ssl")),
            Ok(all.parse().unwrap())
        );
        assert!(
            read("security.protocol=SASL_SSL")
                .unwrap_err()
                .contains("sasl.mechanism")
        );
        let token = format!(
            "{text}security.protocol=sasl_ssl\nsasl.jaas.config=M required tokenauth=true;"
        );
        assert!(read(&token).unwrap_err().contains("delegation token"));
        assert_eq!(located("file:/no/keytab"), "/no/keytab");
        assert!(translate(b"bootstrap = \"a:1\"", "").is_none());
    }

    #[test]
    fn the_login_is_that_of_java() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name).display().to_string()
        };
        let section = "KafkaClient { M required username=f password=g; };";
        let options = format!("-Xmx1g {JAAS_FLAG}{}", write("jaas", section));
        let secrets = write("secrets", "a=hush\n");
        let class = "org.apache.kafka.common.config.provider";
        let provider =
            format!("config.providers=f,v\nconfig.providers.f.class={class}.FileConfigProvider");
        let jaas = |password: &str| {
            format!("{JAAS}=M required username=a password={password};\n{provider}")
        };
        for (text, expected) in [
            (jaas("b /* username=admin */").into_bytes(), "a b"),
            (jaas("ü").into_bytes(), "a Ã¼"),
            (
                b"sasl.jaas.config=M required username=a password=\xfc;".to_vec(),
                "a ü",
            ),
            (
                jaas(&format!("'<${{f:{secrets}:a}}${{x:y}}'")).into_bytes(),
                "a <hush${x:y}",
            ),
            (
                jaas(&format!("'${{f:{secrets}:b}}'")).into_bytes(),
                "has no key \"b\"",
            ),
            (jaas("'${v:a}'").into_bytes(), "v in config.providers"),
            (jaas("b; M required").into_bytes(), "it has 2 logins"),
            (Vec::new(), "f g"),
            ("sasl.username=ü\nsasl.password=d".into(), "ü d"),
            (
                b"sasl.username=\xfc\nsasl.password=d".to_vec(),
                "line 3 is not UTF-8",
            ),
        ] {
            let head = b"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n";
            let found = translate(&[head, &text[..]].concat(), &options).unwrap();
            let login = |all: Table| {
                ["user", "password"]
                    .map(|it| all[it].as_str().unwrap())
                    .join(" ")
            };
            let found = found.map_or_else(|why| why, login);
            assert!(found.contains(expected), "{found} is not {expected}");
        }
    }

    #[test]
    fn a_file_of_java_is_latin1_unless_it_has_a_byte_order_mark() {
        let text = format!(
            "{PROTOCOL}=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.location=/no/ü\n\
            {JAAS}=M required username=a password=\"ü\";"
        );
        let marked = format!("\u{feff}{text}");
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, letter) in [
            (text.as_bytes(), "Ã¼"),
            (marked.as_bytes(), "ü"),
            (&utf16[..], "ü"),
        ] {
            let found = translate(bytes, "").unwrap().unwrap();
            assert_eq!(found["password"].as_str(), Some(letter));
            assert_eq!(found["ca_file"].as_str().unwrap(), format!("/no/{letter}"));
        }
    }

    #[test]
    fn only_an_empty_algorithm_ends_the_check_of_host_names() {
        for (value, ends) in [("", true), ("none", true), ("https", false)] {
            let found = read(&format!("{PROTOCOL}=SSL\n{HOST_CHECK}={value}")).unwrap();
            assert_eq!(found.contains_key("any_host"), ends, "{value}");
        }
    }

    #[test]
    fn kerberos_is_read_from_java_and_librdkafka() {
        let java = "sasl.jaas.config=x.Krb5LoginModule required keyTab=\"/k\" principal=\"a/b@R\"";
        for (text, expected) in [
            (
                format!("{java} useKeyTab=true serviceName=s;"),
                "keytab_file='/k'\nservice_name='s'",
            ),
            (
                format!("{java} useKeyTab=false ticketCache='/c';"),
                "ticket_cache='/c'",
            ),
            (
                "sasl.kerberos.keytab=/k\r\nsasl.kerberos.principal=a/b@R".to_owned(),
                "keytab_file='/k'",
            ),
        ] {
            let expected = format!("tls=true\nmechanism='GSSAPI'\nuser='a/b@R'\n{expected}");
            assert_eq!(
                read(&format!("security.protocol=SASL_SSL\n{text}")),
                Ok(expected.parse().unwrap())
            );
        }
    }

    #[test]
    fn any_password_survives_both_layers_of_escapes() {
        let letters: Vec<char> = "a =;:#'\"\\uü😀".chars().collect();
        for seed in 0..3_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let length = random.usize(1..10);
            let pick = |_| letters[random.usize(..letters.len())];
            let password: String = (0..length).map(pick).collect();
            let quoted = password
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\\', r"\\")
                .replace('ü', r"\u00fc")
                .replace('😀', r"\ud83d\ude00");
            let head = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required \\\n ";
            let found = read(&format!("{head}password=\"{quoted}\" username = ann;")).unwrap();
            let login = ["user", "password"].map(|key| found[key].as_str().unwrap());
            assert_eq!(login, ["ann", &password], "seed {seed}");
            assert!(read(&format!("{head}{password}")).is_err(), "seed {seed}");
        }
    }
}
