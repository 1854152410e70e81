//! Reads the settings of a client of Java or librdkafka, such as `client.properties`, as a profile.

use std::collections::BTreeMap;

use toml::Table;

/// Their names, and ours. Others tune a client, and say nothing about how it connects.
const KEYS: [(&str, &str); 20] = [
    ("bootstrap.servers", "bootstrap"),
    ("schema.registry.url", "registry"),
    ("ssl.truststore.location", "ca_file"),
    ("ssl.ca.location", "ca_file"),
    ("ssl.keystore.location", "cert_file"),
    ("ssl.keystore.location", "key_file"),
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
const PROTOCOL: &str = "security.protocol";

type Properties = BTreeMap<String, String>;

/// The keys of a profile. `None` if the text has none of these clients' settings.
/// An error never shows a password.
pub(super) fn translate(text: &str) -> Option<Result<Table, String>> {
    let given = parse(text);
    let is_theirs =
        given.contains_key(PROTOCOL) || KEYS.iter().any(|(key, _)| given.contains_key(*key));
    is_theirs.then(|| profile(&given))
}

fn profile(given: &Properties) -> Result<Table, String> {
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
    let jaas = given.get("sasl.jaas.config").map_or("", String::as_str);
    let options = jaas_options(jaas);
    // GSSAPI is the default of these clients.
    let is_kerberos = match values.get("mechanism").and_then(toml::Value::as_str) {
        Some(name) => name.eq_ignore_ascii_case("GSSAPI"),
        None => {
            jaas.contains("Krb5LoginModule")
                || given.keys().any(|it| it.starts_with("sasl.kerberos."))
        }
    };
    if has_login && is_kerberos {
        add_kerberos(&mut values, given, options);
    } else if has_login {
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
    Ok(values)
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

/// Reads Java's format. Kafka trims each value.
fn parse(text: &str) -> Properties {
    let (mut lines, mut all) = (text.lines().map(str::trim_start), Properties::new());
    while let Some(first) = lines.next() {
        if first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        while (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            line.pop();
            line.push_str(lines.next().unwrap_or_default());
        }
        let (key, rest) = line.split_at(line.find(['=', ':', ' ', '\t']).unwrap_or(line.len()));
        let value = rest
            .trim_start()
            .strip_prefix(['=', ':'])
            .unwrap_or(rest)
            .trim();
        // Only librdkafka has this key, and it knows no escapes.
        let value = if key == "sasl.password" {
            value.to_owned()
        } else {
            unescaped(value)
        };
        all.insert(key.to_owned(), value);
    }
    all
}

fn unescaped(text: &str) -> String {
    let (mut letters, mut units) = (text.chars(), Vec::new());
    while let Some(letter) = letters.next() {
        let letter = match (letter == '\\').then(|| letters.next()).flatten() {
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\x0c',
            Some('u') => {
                let digits: String = letters.by_ref().take(4).collect();
                units.push(u16::from_str_radix(&digits, 16).unwrap_or(0xfffd));
                continue;
            }
            other => other.unwrap_or(letter),
        };
        units.extend_from_slice(letter.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

/// The options in `Module required username="a" password='b';`.
fn jaas_options(mut text: &str) -> Properties {
    let mut options = Properties::new();
    while let Some((before, rest)) = text.split_once('=') {
        let rest = rest.trim_start();
        let quote = rest
            .chars()
            .next()
            .filter(|first| ['"', '\''].contains(first));
        let (rest, mut is_escaped) = (&rest[usize::from(quote.is_some())..], false);
        let is_end = |letter: char| {
            let ends = !is_escaped
                && quote.map_or(letter == ';' || letter.is_whitespace(), |it| it == letter);
            is_escaped = !is_escaped && letter == '\\';
            ends
        };
        let value;
        (value, text) = rest.split_once(is_end).unwrap_or((rest, ""));
        let name = before.split_whitespace().next_back().unwrap_or_default();
        options.insert(name.to_owned(), unescaped(value));
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Table, String> {
        translate(text).unwrap()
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
        let token = format!("{text}security.protocol=sasl_ssl\nsasl.jaas.config=M tokenauth=true;");
        assert!(read(&token).unwrap_err().contains("delegation token"));
        assert_eq!(located("file:/no/keytab"), "/no/keytab");
        assert!(translate("bootstrap = \"a:1\"").is_none());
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
        for seed in 0_usize..3_000 {
            let pick =
                |at: usize| letters[((seed * at).wrapping_mul(0x9e37_79b9) >> 9) % letters.len()];
            let password: String = (1..2 + seed % 9).map(pick).collect();
            let quoted = password
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\\', r"\\");
            let head = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required \\\n ";
            let found = read(&format!("{head}password=\"{quoted}\" username = ann;")).unwrap();
            let login = ["user", "password"].map(|key| found[key].as_str().unwrap());
            assert_eq!(login, ["ann", &password], "seed {seed}");
            assert!(read(&format!("{head}{password}")).is_err(), "seed {seed}");
        }
    }
}
