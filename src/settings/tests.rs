//! What the sections derive from their values, and the words that errors use.

use streambus_proto::records::Codec;

use crate::layers::{ConfigMap, Layers};
use crate::node::ListenerConfig;
use crate::security::SecurityConfig;
use crate::topics::{self, TopicSettings};
use crate::{Config, NodeSettings, TextList, table};

fn map(pairs: &[(&str, &str)]) -> ConfigMap {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

#[test]
fn a_topic_names_its_codec_and_the_level_of_that_codec() {
    let file = map(&[("compression.gzip.level", "7")]);
    for (name, codec, level) in [
        ("producer", None, None),
        ("uncompressed", Some(Codec::None), None),
        ("gzip", Some(Codec::Gzip), Some(7)),
        ("snappy", Some(Codec::Snappy), None),
        ("lz4", Some(Codec::Lz4), None),
        ("zstd", Some(Codec::Zstd), Some(9)),
    ] {
        let own = map(&[("compression.type", name), ("compression.zstd.level", "9")]);
        let topic = TopicSettings::resolve(&Layers::of_file(&file), &own);
        let found = (topic.stored_codec(), topic.compression_level());
        assert_eq!(found, (codec, level), "{name}");
    }
}

#[test]
fn the_lags_of_compaction_may_be_equal_but_not_crossed() {
    let check = |least, most| {
        let lags = [
            ("min.compaction.lag.ms", least),
            ("max.compaction.lag.ms", most),
        ];
        topics::check_together(&map(&lags))
    };
    assert_eq!(check("5", "5"), Ok(()));
    let error = check("6", "5").unwrap_err().to_string();
    assert!(error.contains("(6) > max.compaction.lag.ms (5)"), "{error}");
}

#[test]
fn a_cleanup_policy_is_shown_in_one_order() {
    for (given, shown) in [
        ("delete, compact", "compact,delete"),
        ("compact", "compact"),
        ("", ""),
    ] {
        let own = map(&[("cleanup.policy", given)]);
        let topic = TopicSettings::resolve(&Layers::of_file(&map(&[])), &own);
        assert_eq!(
            crate::Field::to_text(&topic.cleanup_policy).as_deref(),
            Some(shown)
        );
    }
}

#[test]
fn the_ports_of_cores_follow_the_listener_and_never_wrap() {
    for (port, core_port_first, core, expected) in [
        (9_092, 0, 2, Some(10_094)),
        (9_092, 7_000, 2, Some(7_002)),
        (0, 0, 2, Some(0)),
        (0, 7_000, 2, Some(7_002)),
        (64_535, 0, 0, Some(65_535)),
        (64_535, 0, 1, None),
        (64_536, 0, 0, None),
    ] {
        let listener = ListenerConfig {
            port,
            core_port_first,
            ..ListenerConfig::default()
        };
        assert_eq!(listener.core_port(core), expected, "{listener:?}");
    }
    for (advertised_port, expected) in [(None, None), (Some(80), Some(1_083)), (Some(64_533), None)]
    {
        let listener = ListenerConfig {
            advertised_port,
            ..ListenerConfig::default()
        };
        assert_eq!(listener.advertised_core_port(3), expected);
    }
}

#[test]
fn the_protocol_of_a_listener_follows_its_certificate_and_its_logins() {
    for (has_tls, has_sasl, protocol) in [
        (false, false, "PLAINTEXT"),
        (true, false, "SSL"),
        (false, true, "SASL_PLAINTEXT"),
        (true, true, "SASL_SSL"),
    ] {
        let listener = ListenerConfig {
            tls_cert_file: has_tls.then(|| "node.pem".to_owned()),
            sasl: TextList(has_sasl.then(|| "PLAIN".to_owned()).into_iter().collect()),
            ..ListenerConfig::default()
        };
        assert_eq!(listener.protocol(), protocol);
    }
}

#[test]
fn super_users_are_split_at_semicolons_and_include_the_first_admin() {
    // An empty entry must not make the user without a name a super user.
    let security = SecurityConfig {
        super_users: Some(" User:CN=ops,O=Acme ;bob;;User:".to_owned()),
        admin_user: Some("admin".to_owned()),
        ..SecurityConfig::default()
    };
    let names: Vec<&str> = security.super_user_names().collect();
    assert_eq!(names, ["CN=ops,O=Acme", "bob", "admin"]);
    assert_eq!(SecurityConfig::default().super_user_names().count(), 0);
}

#[test]
fn the_values_of_a_file_come_back_under_kafkas_names() {
    let mut config = Config::default();
    config.topics.num_partitions = 12;
    config.cluster.replica_lag_max_ms = 4_000;
    let given = config.by_kafkas_names();
    assert!(
        !given.contains_key("min.insync.replicas"),
        "a default is left out"
    );
    let resolved = NodeSettings::resolve(&Layers::of_file(&given));
    assert_eq!(
        (resolved.topics, resolved.cluster),
        (config.topics, config.cluster)
    );
}

#[test]
fn an_error_says_which_values_a_setting_takes() {
    for (section, key, wanted) in [
        ("node", "cores", "a whole number from 0 to 256"),
        (
            "node",
            "rack",
            "a text of 1 to 128 bytes without control characters",
        ),
        ("admin", "enabled", "true or false"),
        ("admin", "tls_client_auth", "one of none optional required"),
        ("cluster", "seeds", "a list with commas"),
        (
            "security",
            "tls_versions",
            "a list, with commas, of TLSv1.2 TLSv1.3",
        ),
        (
            "topics",
            "min_insync_replicas",
            "a whole number of at least 1",
        ),
        (
            "topics",
            "compression_gzip_level",
            "a whole number from 1 to 9, or -1",
        ),
        (
            "topics",
            "min_cleanable_dirty_ratio",
            "a number from 0 to 1",
        ),
    ] {
        assert_eq!(table::in_file(section, key).unwrap().wanted(), wanted);
    }
    let of_time = table::in_file("cluster", "heartbeat_ms").unwrap().wanted();
    assert!(of_time.contains("; it may be written as "), "{of_time}");
}

#[test]
fn a_broker_setting_says_whose_default_it_is() {
    let documentation = |name| table::broker(name).unwrap().broker_documentation();
    assert_eq!(
        documentation("log.retention.bytes"),
        "The default of the topic setting retention.bytes."
    );
    let without_effect = documentation("log.segment.bytes");
    assert!(without_effect.contains("no effect") && without_effect.ends_with("segment.bytes."));
    assert!(!documentation("num.partitions").contains("The default of"));
}
