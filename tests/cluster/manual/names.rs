//! Checks the names on a page against the real parser, the table of settings and the metrics.

use std::collections::BTreeSet;
use std::process::Command;

use streambus::config::{self, FlagSetting, SettingsFile, Sources};
use streambus_settings::{LISTENERS, table};
use streambus_telemetry::metric_names;

use super::page::Page;

/// Dotted names that are no settings of the broker: settings of clients or the chart, and features.
const OTHER_NAMES: &[&str] = &[
    "inter.broker.protocol.version",
    "zookeeper.connect",
    "max.poll.records",
    "retry.backoff.ms",
    "interval.ms",
    "metadata.recovery.strategy",
    "share.acquire.mode",
    "share.version",
    "sasl.username",
    "allow.everyone.if.no.acl.found",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "client.id",
    "client.rack",
    "config.properties.exclude",
    "delivery.timeout.ms",
    "enable.idempotence",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "isolation.level",
    "linger.ms",
    "max.partition.fetch.bytes",
    "max.request.size",
    "metadata.max.age.ms",
    "krb5.conf",
    "sasl.kerberos.keytab",
    "security.protocol",
    "ssl.ca.location",
    "streambus.replication.factor",
    "streambus.unbuffered.replicas",
    "streambus.unbuffered.reason",
    "logind.conf",
    "streambus.version",
    "tls.enabled",
    "topic.retention.ms",
    "transaction.timeout.ms",
    "transaction.version",
    "transactional.id",
];
/// A dotted name with such an end is a file or a host.
const OTHER_ENDS: &[&str] = &[
    "com",
    "csv",
    "gz",
    "json",
    "key",
    "log",
    "md",
    "new",
    "password",
    "crt",
    "pem",
    "profile",
    "properties",
    "rs",
    "service",
    "sh",
    "tbl",
    "toml",
    "txt",
    "yaml",
];

/// Parses the arguments and returns the help of their command. The command does not run.
fn help(arguments: &[&str]) -> Result<String, String> {
    // The first `--help` may become the value of a flag. After `--`, neither would count.
    let arguments = arguments.iter().take_while(|argument| **argument != "--");
    let mut command = Command::new(env!("CARGO_BIN_EXE_streambus"));
    let output = command.args(arguments).args(["--help"; 2]).output();
    let output = output.unwrap();
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

/// The flag in a word such as `--to=1`.
fn flag(word: &str) -> Option<&str> {
    let name = word.split('=').next()?;
    let bare = name.trim_start_matches('-');
    (bare != name && bare.starts_with(char::is_alphabetic)).then_some(name)
}

fn flags_in(help: &str) -> impl Iterator<Item = &str> {
    let words = help.split([' ', '\n', ',', ';', '[', ']', '(', ')', '`']);
    words.filter_map(flag).chain(["-h", "--version"])
}

/// The flags of all commands.
pub(super) fn all_flags() -> BTreeSet<String> {
    let all = crate::every_command::HELP.values();
    all.flat_map(|help| flags_in(help))
        .map(str::to_owned)
        .collect()
}

/// What the page names although it does not exist. `flags` are those of all commands.
pub(super) fn unknown(page: &Page, flags: &BTreeSet<String>) -> Vec<String> {
    let mut results = Vec::new();
    let commands = page.commands();
    // A flag on its own may belong to another program that the page shows.
    let mut shown = BTreeSet::new();
    for words in &commands {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        results.extend(words.iter().map(|word| check_variable(word)));
        let is_prefix = |word: &&str| *word == "sudo" || word.contains('=');
        match &words[words.iter().copied().take_while(is_prefix).count()..] {
            [program, arguments @ ..] if program.rsplit('/').next() == Some("streambus") => {
                let checked = check_command(arguments);
                results.push(checked.map_err(|why| format!("`{}`: {why}", words.join(" "))));
            }
            [program, arguments @ ..] if flag(program).is_none() => {
                shown.extend(arguments.iter().copied().filter_map(flag));
            }
            _ => {}
        }
    }
    for span in &page.spans {
        if span.starts_with("--") {
            let named = span.split(' ').filter_map(flag);
            let wrong = named.filter(|name| !flags.contains(*name) && !shown.contains(name));
            results.extend(wrong.map(|name| Err(format!("no command has the flag {name}"))));
        } else {
            let name = span.split('=').next().unwrap_or_default().trim();
            results.extend([check_setting(name), check_metric(span)]);
        }
    }
    for text in page.blocks(&["toml"]) {
        let path = "a toml block".to_owned();
        let text = text.to_owned();
        results.push(load(Some(SettingsFile { path, text }), Vec::new()));
    }
    results.into_iter().filter_map(Result::err).collect()
}

/// Whether a word stands for a value of the reader, as NODE, HOST:PORT and $DIR do.
fn is_placeholder(word: &str) -> bool {
    let is_capitals = word.contains(char::is_uppercase) && !word.contains(char::is_lowercase);
    (is_capitals && flag(word).is_none()) || word.contains(['$', '…']) || word == "..."
}

fn check_command(arguments: &[&str]) -> Result<(), String> {
    let mut words = Vec::new();
    for argument in arguments {
        match argument.split_once('=') {
            Some((name, value)) if flag(name).is_some() => words.extend([name, value]),
            _ => words.push(*argument),
        }
    }
    // The parser cannot judge a placeholder, or a flag without its value. The help lists the flag.
    let mut parsed = Vec::new();
    for (at, word) in words.iter().copied().enumerate() {
        let lacks_value = words.get(at + 1).is_none_or(|next| is_placeholder(next));
        if !(is_placeholder(word) || (flag(word).is_some() && lacks_value)) {
            parsed.push(word);
        }
    }
    let help = help(&parsed)?;
    let mut named = words.iter().copied().filter_map(flag);
    if let Some(name) = named.find(|name| flags_in(&help).all(|known| known != *name)) {
        return Err(format!("it has no flag {name}"));
    }
    let sets = parsed.windows(2).filter(|pair| pair[0] == "--set");
    let mut flags = Vec::new();
    for (path, value) in sets.filter_map(|pair| pair[1].split_once('=')) {
        check_setting(path)?;
        if is_in_file(path) && !is_placeholder(value) {
            flags.push(FlagSetting {
                flag: "--set".to_owned(),
                path: path.to_owned(),
                value: value.to_owned(),
            });
        }
    }
    load(None, flags)
}

/// Judges the values of settings as a start does.
fn load(file: Option<SettingsFile>, flags: Vec<FlagSetting>) -> Result<(), String> {
    let sources = Sources {
        file,
        flags,
        ..Sources::default()
    };
    let loaded = config::load(&sources);
    loaded.map(drop).map_err(|error| error.to_string())
}

fn is_in_file(path: &str) -> bool {
    match path.split('.').collect::<Vec<_>>()[..] {
        [LISTENERS, _, key] => table::in_file(LISTENERS, key).is_some(),
        [section, key] => table::in_file(section, key).is_some(),
        _ => false,
    }
}

/// Whether the code gives this name to a span or to an attribute.
fn is_of_a_span(name: &str) -> bool {
    const SOURCES: [&str; 12] = [
        include_str!("../../../ops/debug/src/export.rs"),
        include_str!("../../../ops/debug/src/http_spans.rs"),
        include_str!("../../../src/broker/control/controller.rs"),
        include_str!("../../../src/broker/control/quorum.rs"),
        include_str!("../../../src/broker/handlers/attributes.rs"),
        include_str!("../../../src/broker/kafka/api/attributes.rs"),
        include_str!("../../../src/broker/kafka/api/fetch.rs"),
        include_str!("../../../src/broker/kafka/api/produce.rs"),
        include_str!("../../../src/broker/kafka/call/spans.rs"),
        include_str!("../../../src/broker/kafka/trace.rs"),
        include_str!("../../../src/broker/shard/lane_owner.rs"),
        include_str!("../../../storage/src/lane/keep.rs"),
    ];
    // The shard puts this in front of the names of a lane's work.
    let forms = [name, name.strip_prefix("storage.").unwrap_or(name)];
    let mut quoted = forms.iter().map(|form| format!("\"{form}\""));
    quoted.any(|quoted| SOURCES.iter().any(|source| source.contains(&quoted)))
}

/// Accepts all text that does not look like a setting.
fn check_setting(name: &str) -> Result<(), String> {
    let is_plain = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '_' | '.');
    let is_name = name.starts_with(char::is_lowercase) && name.chars().all(is_plain);
    let Some((_, end)) = name.rsplit_once('.').filter(|_| is_name) else {
        return Ok(());
    };
    let is_kafkas = table::all()
        .any(|setting| setting.own_name() == Some(name) || setting.broker_names().contains(&name));
    if is_in_file(name)
        || is_kafkas
        || is_of_a_span(name)
        || OTHER_NAMES.contains(&name)
        || OTHER_ENDS.contains(&end)
    {
        return Ok(());
    }
    Err(format!(
        "there is no setting {name}; if it is a client's, add it to OTHER_NAMES in {}",
        file!()
    ))
}

/// Accepts all text that does not look like the variable of a setting.
fn check_variable(word: &str) -> Result<(), String> {
    let name = word.split('=').next().unwrap_or_default();
    let path = name.strip_prefix("STREAMBUS_").unwrap_or_default();
    let path = path.to_lowercase().replace("__", ".");
    if !path.contains('.') || path == "section.key" || is_in_file(&path) {
        return Ok(());
    }
    Err(format!("the variable {name} names no setting"))
}

/// Accepts all text that does not look like a metric.
fn check_metric(name: &str) -> Result<(), String> {
    let is_plain = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '_');
    let is_name = name.starts_with("streambus_") && name.chars().all(is_plain);
    let mut names = metric_names();
    // A histogram has these three series.
    let ends = ["", "_bucket", "_count", "_sum"];
    if !is_name
        || names.any(|known| {
            name.strip_prefix(known)
                .is_some_and(|end| ends.contains(&end))
        })
    {
        return Ok(());
    }
    Err(format!("there is no metric {name}"))
}
