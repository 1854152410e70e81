use std::collections::BTreeSet;

use super::*;
use crate::layers::{ConfigMap, ConfigSource, Layers, map};
use crate::value::{Bound, Kind};
use crate::{Config, Preset, Section};

/// One setting as Kafka 4.4.0 describes it.
struct KafkaSetting {
    name: &'static str,
    kind: &'static str,
    default: Option<&'static str>,
}

/// The settings that Kafka 4.4.0 describes of `owner`: "broker", "topic" or "group".
fn kafka_settings(owner: &str) -> Vec<KafkaSetting> {
    let table = include_str!("../kafka-4.4.0.tsv");
    let lines = table.lines().filter(|line| !line.starts_with('#'));
    let mut settings = Vec::new();
    for line in lines {
        let fields: Vec<&str> = line.split('\t').collect();
        let [of, name, kind, default] = fields[..] else {
            panic!("four fields: {line}");
        };
        if of == owner {
            settings.push(KafkaSetting {
                name,
                kind,
                default: (default != "\\N").then_some(default),
            });
        }
    }
    assert!(settings.len() > 15, "{} {owner} settings", settings.len());
    settings
}

#[test]
fn every_row_is_sound() {
    // Proves that no name appears twice, that each default and both ends of each range fit the
    // setting and its field, and that each Kafka name that stands in for another is a setting.
    let mut names = BTreeSet::new();
    let mut config = Config::default();
    for setting in all() {
        let own = setting.own_name().map(|name| format!("own {name}"));
        let shared = setting.broker_name().map(|name| format!("broker {name}"));
        let file = setting
            .file
            .map(|file| format!("{}.{}", file.section, file.key));
        let all_names: Vec<String> = [own, shared, file].into_iter().flatten().collect();
        assert!(!all_names.is_empty(), "{setting:?}");
        for name in &all_names {
            assert!(names.insert(name.clone()), "{name} stands twice");
        }
        assert!(!setting.documentation().is_empty(), "{all_names:?}");
        for other in setting.broker_names().iter().skip(1) {
            assert!(broker(other).is_some(), "{other}");
        }
        let ends = match setting.bound {
            Bound::Between(least, most) => vec![least.to_string(), most.to_string()],
            Bound::AtLeast(least) => vec![least.to_string()],
            _ => Vec::new(),
        };
        for value in setting
            .default_text()
            .into_iter()
            .chain(ends.into_iter().map(Into::into))
        {
            assert!(setting.accepts(&value), "{all_names:?} = {value}");
            match setting.file {
                Some(file) if file.section == "listeners" => {
                    let listener = config.listeners.get_mut("main").expect("the default one");
                    listener.set(file.key, &value);
                }
                Some(_) => {
                    config.set(setting, &value);
                    let sections = config.sections();
                    let rows = |section: &&(String, &dyn Section)| {
                        let mut rows = section.1.settings().iter();
                        rows.any(|row| row.file == setting.file)
                    };
                    let (_, section) = sections.iter().find(rows).expect("it has a section");
                    let held = section.get(setting.file.expect("some").key);
                    assert_eq!(held.as_deref(), Some(&*value), "{all_names:?}");
                }
                None => assert!(!matches!(setting.preset, Preset::Field(_))),
            }
        }
    }
}

/// Where ours differ from Kafka's, and why.
const DIFFERENT: &[(&str, &str)] = &[
    // Bounds of our own.
    ("max.connections", "10000"),
    ("max.connections.per.ip", "5000"),
    // Rebalances are noticed sooner.
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("consumer.heartbeat.interval.ms", "1000"),
    ("group.consumer.min.heartbeat.interval.ms", "200"),
    // Producers wait this long for a replica that hangs.
    ("replica.lag.time.max.ms", "10000"),
    // Share groups and streams groups are always on.
    ("group.coordinator.rebalance.protocols", "classic,consumer"),
    // Kafka has no default, and shows the first assignor of the broker.
    ("streams.assignor.name", "sticky"),
];

#[test]
fn every_setting_of_kafka_is_there() {
    // Proves that names, types and defaults are those of Kafka 4.4.0, and that no name is made up.
    for owner in ["broker", "topic", "group"] {
        let kafkas = kafka_settings(owner);
        for kafka in &kafkas {
            let setting = match owner {
                "broker" => broker(kafka.name),
                "topic" => topic(kafka.name),
                _ => group(kafka.name),
            };
            let setting = setting.unwrap_or_else(|| panic!("{} is missing", kafka.name));
            let default = match owner {
                "broker" => setting.broker_default(),
                _ => setting.default_text(),
            };
            assert_eq!(setting.kind.name(), kafka.kind, "{}", kafka.name);
            let own = DIFFERENT.iter().find(|(name, _)| *name == kafka.name);
            let expected = own.map_or(kafka.default, |(_, default)| Some(*default));
            assert_eq!(default.as_deref(), expected, "{}", kafka.name);
        }
        let ours = match owner {
            "broker" => brokers(|_| false).count(),
            "topic" => topics().len(),
            _ => groups()
                .filter(|it| !it.own_name().unwrap().starts_with("share.redelivery."))
                .count(),
        };
        assert_eq!(ours, kafkas.len(), "settings of a {owner}");
    }
}

/// The ends of what Kafka 4.4.0 accepts for each setting of a topic, and a value beyond them.
#[rustfmt::skip]
const KAFKA_ACCEPTS: &[(&str, &[&str], &str)] = &[
    ("cleanup.policy", &["", "compact, delete", "delete,delete"], "Delete"),
    ("compression.gzip.level", &["-1", "1", "9"], "0"),
    ("compression.lz4.level", &["1", "12", "17"], "18"),
    ("compression.type", &["uncompressed", "zstd", "lz4", "snappy", "gzip"], "none"),
    ("compression.zstd.level", &["-131072", "22"], "23"),
    ("delete.retention.ms", &["0", LONG_MAX], "-1"),
    ("errors.deadletterqueue.group.enable", &["true"], "1"),
    ("file.delete.delay.ms", &["0", LONG_MAX], "-1"),
    ("flush.messages", &["1", LONG_MAX], "0"),
    ("flush.ms", &["0", LONG_MAX], "-1"),
    ("follower.replication.throttled.replicas", &["*", "0:1,0:1", "0:99999999999,"], "0"),
    ("index.interval.bytes", &["0", INT_MAX], "-1"),
    ("internal.segment.bytes", &["100", INT_MAX], LONG_MAX),
    ("leader.replication.throttled.replicas", &["*", "0:1,0:1", "0:99999999999,"], "*,0:1"),
    ("local.retention.bytes", &["-2", LONG_MAX], "-3"),
    ("local.retention.ms", &["-2", LONG_MAX], "-3"),
    ("max.compaction.lag.ms", &["1", LONG_MAX], "0"),
    ("max.decompressed.message.bytes", &["1", "2147483639"], INT_MAX),
    ("max.message.bytes", &["0", "104857600", INT_MAX], LONG_MAX),
    ("message.timestamp.after.max.ms", &["0", LONG_MAX], "-1"),
    ("message.timestamp.before.max.ms", &["0", LONG_MAX], "-1"),
    ("message.timestamp.type", &["LogAppendTime"], "createtime"),
    ("min.cleanable.dirty.ratio", &["0", "1.0", ".5", "1.0E-4"], "1.1"),
    ("min.compaction.lag.ms", &["0", LONG_MAX], "-1"),
    ("min.insync.replicas", &["1", "+2", INT_MAX], "0"),
    ("preallocate", &["TRUE"], "1"),
    ("remote.copy.lag.bytes", &["-1", LONG_MAX], "-2"),
    ("remote.copy.lag.ms", &["-1", LONG_MAX], "-2"),
    ("remote.log.copy.disable", &["true"], "1"),
    ("remote.log.delete.on.disable", &["true"], "1"),
    ("remote.storage.enable", &["true"], "1"),
    ("retention.bytes", &["-9223372036854775808", LONG_MAX], "1.5"),
    ("retention.ms", &["-1", " 0 ", LONG_MAX], "-2"),
    ("segment.bytes", &["1048576", INT_MAX], "1048575"),
    ("segment.index.bytes", &["4", INT_MAX], "3"),
    ("segment.jitter.ms", &["0", LONG_MAX], "-1"),
    ("segment.ms", &["1", LONG_MAX], "0"),
    ("unclean.leader.election.enable", &["True"], "yes"),
];
const INT_MAX: &str = "2147483647";
const LONG_MAX: &str = "9223372036854775807";

#[test]
fn a_topic_accepts_what_kafka_accepts() {
    // `MirrorMaker` drops all settings of a topic if one is refused.
    for kafka in kafka_settings("topic") {
        let has_row = KAFKA_ACCEPTS.iter().any(|row| row.0 == kafka.name);
        assert!(has_row, "{}", kafka.name);
        let default = kafka.default.expect("each has one");
        assert_eq!(crate::topics::check(kafka.name, default), Ok(()));
    }
    for (name, accepted, refused) in KAFKA_ACCEPTS {
        for value in *accepted {
            assert_eq!(crate::topics::check(name, value), Ok(()), "{name}={value}");
        }
        assert!(crate::topics::check(name, refused).is_err(), "{name}");
    }
}

/// A value of the setting that is not its default.
fn other_value(setting: &Setting) -> &'static str {
    let values = [
        "7",
        "2097152",
        "0.25",
        "true",
        "compact",
        "LogAppendTime",
        "gzip",
    ];
    let is_other =
        |value: &&str| setting.accepts(value) && setting.default_text().as_deref() != Some(value);
    let accepted = values.into_iter().find(is_other);
    accepted.unwrap_or_else(|| panic!("no other value of {setting:?}"))
}

#[test]
fn broker_settings_are_the_defaults_of_topics() {
    // Proves that a broker setting changes the value for topics, and that a topic's own value takes
    // precedence.
    let none = ConfigMap::new();
    for setting in topics() {
        let Some(name) = setting.broker_name() else {
            continue;
        };
        let value = other_value(setting);
        let cluster = map(&[(name, value)]);
        let layers = Layers {
            cluster: Some(&cluster),
            ..Layers::of_file(&none)
        };
        let expected = (value.to_owned(), ConfigSource::Cluster);
        assert_eq!(layers.effective(setting, None), expected, "{name}");
        let own_name = setting.own_name().expect("a topic's");
        let default = setting.default_text().expect("each has one");
        let own = map(&[(own_name, &default)]);
        let (found, source) = layers.effective(setting, Some(&own));
        assert_eq!((found, source), (default.into_owned(), ConfigSource::Topic));
    }
}

#[test]
fn a_default_under_another_name_keeps_its_unit() {
    // Proves that a default which Kafka has in hours shows so, and holds in the topic's unit.
    let none = ConfigMap::new();
    let layers = Layers::of_file(&none);
    let setting = topic("retention.ms").expect("it is in the table");
    let found = layers.candidates(setting, None);
    let found: Vec<_> = found.iter().map(|one| (one.name, &*one.value)).collect();
    assert_eq!(found, [("log.retention.hours", "168")]);
    let expected = ("604800000".to_owned(), ConfigSource::Default);
    assert_eq!(layers.effective(setting, None), expected);
}

#[test]
fn values_come_in_the_order_in_which_they_hold() {
    // Proves node before cluster before file before default, over all names of a setting.
    let node = map(&[("log.retention.ms", "1")]);
    let cluster = map(&[("log.retention.ms", "2")]);
    let file = map(&[("log.retention.ms", "3")]);
    let layers = Layers {
        node: Some(&node),
        cluster: Some(&cluster),
        file: &file,
    };
    let setting = broker("log.retention.ms").expect("it is in the table");
    let found: Vec<(String, ConfigSource)> = layers
        .of_broker(setting)
        .into_iter()
        .map(|found| (found.value, found.source))
        .collect();
    let expected = [
        ("1", ConfigSource::Broker),
        ("2", ConfigSource::Cluster),
        ("3", ConfigSource::Static),
        ("168", ConfigSource::Default),
    ];
    assert_eq!(
        found,
        expected.map(|(value, source)| (value.to_owned(), source))
    );
}

#[test]
fn unknown_fixed_and_wrong_settings_are_refused_with_a_remedy() {
    // Proves the sentences, and that what a client sends is shown harmless.
    let refused = |found: Result<&Setting, SettingError>| found.expect_err("refused").to_string();
    assert_eq!(
        refused(known_topic("retention.m")),
        "Unknown topic config name: retention.m; did you mean retention.ms?"
    );
    assert_eq!(
        refused(known_group("\x1b[2J")),
        "Unknown group config name: \\u{1b}[2J"
    );
    let unknown = refused(changeable_broker("log.retenton.ms"));
    assert!(
        unknown.ends_with("did you mean log.retention.ms?"),
        "{unknown}"
    );
    let in_file = refused(changeable_broker("num.partitions"));
    assert!(in_file.contains("streambus.toml"), "{in_file}");
    let nowhere = refused(changeable_broker("num.io.threads"));
    assert!(nowhere.contains("nothing here depends"), "{nowhere}");
    let setting = changeable_broker("message.max.bytes").expect("it can change");
    let wrong = setting
        .check("message.max.bytes", "-5")
        .expect_err("negative")
        .to_string();
    assert_eq!(
        wrong,
        "Invalid value -5 for configuration message.max.bytes: Value must be at least 0"
    );
}

#[test]
fn defaults_of_the_file_are_not_shown_as_given() {
    // Proves that an unchanged setting is shown as a default, and that a setting which differs
    // between nodes is shown as the node's own.
    let own: Vec<String> = Config::default().by_kafkas_names().into_keys().collect();
    assert_eq!(own, ["log.dir", "log.dirs", "process.roles"]);
    let mut config = Config::default();
    config.topic_defaults.retention_ms = 60_000;
    config.topics.num_partitions = 6;
    let given = config.by_kafkas_names();
    assert_eq!(given["log.retention.ms"], "60000");
    assert_eq!(given["num.partitions"], "6");
    assert_eq!(given.len(), 5);
}

#[test]
fn a_type_is_as_wide_as_its_bound() {
    // Proves that sizes beyond 32 bits are no Kafka INT, which would refuse them.
    let kind = |section, key| in_file(section, key).expect(key).kind;
    assert_eq!(kind("storage", "cache_bytes"), Kind::Long);
    assert_eq!(kind("limits", "connections_max"), Kind::Int);
}

#[test]
fn settings_that_cores_read_from_the_metadata_have_a_broker_name() {
    // Without one, a value in the file would not reach `NodeSettings`, and have no effect.
    let is_read =
        |file: crate::FileKey| ["topics", "groups", "transactions"].contains(&file.section);
    for setting in all().filter(|setting| setting.file.is_some_and(is_read)) {
        assert!(setting.broker_name().is_some(), "{:?}", setting.file);
    }
}

/// Adds the names of the tests in the source files below `folder`.
fn find_tests(folder: &std::path::Path, names: &mut Vec<String>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") && !path.ends_with("node_modules") {
            find_tests(&path, names);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(path).unwrap();
            let tests = text.split("#[test]").skip(1);
            let tests = tests.filter_map(|after| after.split_once("fn ")?.1.split_once('('));
            names.extend(tests.map(|(name, _)| name.to_owned()));
        }
    }
}

#[test]
fn every_setting_has_its_effect_or_says_that_it_has_none() {
    // Proves that the tests exist which the table of settings names.
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut tests = Vec::new();
    for folder in ["src", "storage/src", "ops", "shards", "tests"] {
        find_tests(&root.join(folder), &mut tests);
    }
    for setting in all() {
        if let Effect::Tested(test) = setting.effect {
            assert!(
                tests.iter().any(|name| name == test),
                "there is no test {test}"
            );
        }
    }
}
