use streambus_settings::Config;
use streambus_settings::import::Directories;
use streambus_settings::node::{Advertise, ListenerConfig};
use streambus_settings::topics::CleanupPolicy;

use super::*;

fn file(text: &str) -> Sources {
    Sources {
        file: Some(SettingsFile {
            path: "streambus.toml".to_owned(),
            text: text.to_owned(),
        }),
        ..Sources::default()
    }
}

fn variable(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn flag(flag: &str, path: &str, value: &str) -> FlagSetting {
    FlagSetting {
        flag: flag.to_owned(),
        path: path.to_owned(),
        value: value.to_owned(),
    }
}

fn error_of(sources: &Sources) -> String {
    let error = load(sources)
        .expect_err("the sources are wrong")
        .to_string();
    assert!(!error.contains('\n'), "more than one line: {error}");
    error
}

#[test]
fn an_empty_variable_for_the_rack_counts_as_unset() {
    // Proves that the file's value stays, and that other empty variables are still refused.
    let mut sources = file("[node]\nrack = \"a\"\n");
    sources.variables = vec![variable("STREAMBUS_NODE__RACK", "")];
    let rack = load(&sources).unwrap().config.node.rack;
    assert_eq!(rack.as_deref(), Some("a"));
    sources.variables = vec![variable("STREAMBUS_DATA__DIR", "")];
    assert!(error_of(&sources).contains("STREAMBUS_DATA__DIR"));
}

#[test]
fn the_defaults_of_a_pod_yield_to_the_file_and_may_be_of_a_later_release() {
    let mut sources = file("[node]\nrack = \"a\"\n");
    let defaults = "node.rack=b cluster.secret_file=/s cluster.of_later_release=1";
    sources.variables = vec![variable("POD_DEFAULTS", defaults)];
    let config = load(&sources).unwrap().config;
    assert_eq!(config.node.rack.as_deref(), Some("a"));
    assert_eq!(config.cluster.secret_file.as_deref(), Some("/s"));
    sources.variables = vec![variable("POD_DEFAULTS", "cluster.voters=x")];
    assert!(error_of(&sources).contains("POD_DEFAULTS"));
}

#[test]
fn rules_of_names_may_be_lines_or_an_array() {
    for value in [
        "['RULE:a/b/', 'DEFAULT']",
        "'''\r\n  RULE:a/b/,\\\r\n\r\n  DEFAULT\r\n'''",
    ] {
        let loaded = load(&file(&format!("[security]\ntls_principal_rules = {value}"))).unwrap();
        assert_eq!(
            loaded.config.security.tls_principal_rules,
            "RULE:a/b/,DEFAULT"
        );
    }
}

#[test]
fn kafkas_names_are_answered_with_ours_and_its_file_is_imported() {
    let ours = "use topics.auto_create_topics_enable";
    for section in ["", "[topics]\n"] {
        let wrong = file(&format!("{section}auto.create.topics.enable = false"));
        assert!(load(&wrong).unwrap_err().to_string().contains(ours));
    }
    let text = "node.id=1\nauto.create.topics.enable=FALSE\nnum.io.threads=8\nssl.key.password=hush\n\
        socket.request.max.bytes=104857600\nlog.cleaner.min.cleanable.ratio=.25\nlog.dirs=/kafka";
    let said = load(&file(text)).unwrap_err().to_string();
    assert_eq!(said.lines().count(), 8, "{said}");
    assert!(said.contains(ours) && said.contains("line 3, num.io.threads: it is not needed"));
    let imported = import_kafka_file(&file(text).file.unwrap(), Directories::UNCHECKED).unwrap();
    assert!(!said.contains("hush") && !imported.contains("hush"));
    let config = load(&file(&imported)).unwrap().config;
    assert_eq!(
        (config.node.id, &*config.data.dir),
        (Some(1), "/kafka-streambus")
    );
    assert!(!config.topics.auto_create_topics_enable);
    let policy = file("create.topic.policy.class.name=a.B\nnode.id=1")
        .file
        .unwrap();
    assert!(
        import_kafka_file(&policy, Directories::UNCHECKED)
            .unwrap_err()
            .to_string()
            .contains("line 1, create")
    );
}

#[test]
fn no_source_gives_the_defaults() {
    // Proves: defaults pass every bound and relation, and an empty environment changes nothing.
    let loaded = load(&Sources::default()).unwrap();
    assert_eq!(loaded.config, Config::default());
    assert_eq!(loaded.origin("node.id"), Origin::Default);
}

#[test]
fn a_later_source_wins_and_is_remembered() {
    // Proves: flags come before variables, variables before the file, each with its origin.
    let mut sources = file("[node]\nid = 1\ncores = 3\nrack = \"a\"\n");
    sources.variables = vec![
        variable("STREAMBUS_NODE__ID", "2"),
        variable("STREAMBUS_NODE__CORES", "1_2"),
        variable("STREAMBUS_PORT", "tcp://10.0.0.1:9092"),
        variable("STREAMBUS_CONFIG", "elsewhere.toml"),
    ];
    sources.flags = vec![flag("--node-id", "node.id", "3")];
    let loaded = load(&sources).unwrap();
    assert_eq!(loaded.config.node.id, Some(3));
    assert_eq!(loaded.config.node.cores, 12);
    assert_eq!(loaded.config.node.rack.as_deref(), Some("a"));
    assert_eq!(loaded.origin("node.id").to_string(), "flag --node-id");
    assert_eq!(
        loaded.origin("node.cores").to_string(),
        "variable STREAMBUS_NODE__CORES"
    );
    assert_eq!(loaded.origin("node.rack").to_string(), "streambus.toml:4");
    assert_eq!(loaded.origin("node.pin").to_string(), "default");
}

#[test]
fn wrong_settings_are_refused_in_one_line() {
    // Proves: each kind of mistake names the setting, the value, the place and the remedy.
    let from_variable = Sources {
        variables: vec![variable("STREAMBUS_STORAGE__WAL_FILE_BYTE", "1")],
        ..Sources::default()
    };
    let from_flag = Sources {
        flags: vec![flag("--set", "limits.connections_max", "many")],
        ..Sources::default()
    };
    let cases = [
        (
            file("[storage]\nwal_file_byte = 1\n"),
            "unknown setting storage.wal_file_byte (streambus.toml:2): did you mean \
             storage.wal_file_bytes?",
        ),
        (
            from_variable,
            "unknown setting storage.wal_file_byte (variable STREAMBUS_STORAGE__WAL_FILE_BYTE): \
             did you mean storage.wal_file_bytes?",
        ),
        (
            file("port = 9192\n"),
            "unknown setting port (streambus.toml:1): it is a name of Kafka; use listeners.NAME.port",
        ),
        (
            file("[listeners.public]\nprot = 9192\n"),
            "unknown setting listeners.public.prot (streambus.toml:2): did you mean \
             listeners.public.port?",
        ),
        (
            file("[zebra]\nstripes = 9\n"),
            "unknown setting zebra.stripes (streambus.toml:2): `streambus config show` lists all \
             settings",
        ),
        (
            from_flag,
            "limits.connections_max = many (flag --set) is refused: it must be a whole number \
             from 1 to 1000000",
        ),
        (
            file("\n[node]\nid = 1000\n"),
            "node.id = 1000 (streambus.toml:3) is refused: it must be a whole number from 0 to 999",
        ),
        (
            file("[storage]\nsync = \"never\"\n"),
            "storage.sync = \"never\" (streambus.toml:2) is refused: it must be one of dsync \
             fdatasync",
        ),
        (
            file("[listeners.main]\nport = \"9092\"\n"),
            "listeners.main.port = \"9092\" (streambus.toml:2) is refused: it must be a whole \
             number from 0 to 65535, without quotes",
        ),
        (
            file("[data]\ndir = \"\"\n"),
            "data.dir = \"\" (streambus.toml:2) is refused: it must be a text of 1 to 4096 bytes \
             without control characters",
        ),
        (
            file("[node]\nid = 1.5\n"),
            "node.id = of type float (streambus.toml:2) is refused: it must be a whole number \
             from 0 to 999",
        ),
    ];
    for (sources, wanted) in cases {
        assert_eq!(error_of(&sources), wanted);
    }
}

#[test]
fn a_section_that_sets_nothing_is_refused_if_nothing_knows_it() {
    // Proves that a misspelt section is refused even if it contains no setting.
    let cases = [
        (
            file("[storag]\n"),
            "unknown setting storag (streambus.toml:1): did you mean storage?",
        ),
        (
            file("[node]\n[node.zebra]\n"),
            "unknown setting node.zebra (streambus.toml:2): `streambus config show` lists all \
             settings",
        ),
        (
            file("[data]\ndir = {}\n"),
            "data.dir = of type table (streambus.toml:2) is refused: it must be a text of 1 to 4096 bytes \
             without control characters",
        ),
    ];
    for (sources, wanted) in cases {
        assert_eq!(error_of(&sources), wanted);
    }
}

#[test]
fn units_and_arrays_are_read_from_every_source() {
    let mut sources = file(
        "\u{feff}[cluster]\r\naddress = \"a:1\"\r\nseeds = [\r\n  \"a:1\",\r\n  \"[::1]:2\",\r\n]\r\n\
         [storage]\r\nmin_free_bytes = \"10GiB\"\r\n[topics]\r\nretention_ms = \"7d\"\r\n",
    );
    sources.variables = vec![
        variable("STREAMBUS_GROUPS__OFFSETS_RETENTION_MINUTES", "2 days"),
        variable("STREAMBUS_TOPICS__CLEANUP_POLICY", "[\"compact\"]"),
    ];
    sources.flags = vec![flag("--set", "storage.scrub_bytes_per_second", "1MB/s")];
    let config = load(&sources).unwrap().config;
    assert_eq!(config.cluster.seeds.0, ["a:1", "[::1]:2"]);
    assert_eq!(config.storage.min_free_bytes, 10 << 30);
    assert_eq!(config.storage.scrub_bytes_per_second, 1_000_000);
    assert_eq!(config.topic_defaults.retention_ms, 604_800_000);
    assert!(config.topic_defaults.cleanup_policy.compact);
    assert_eq!(config.groups.offsets_retention_minutes, 2_880);
}

#[test]
fn a_wrong_unit_or_array_is_refused_with_the_remedy() {
    for (text, remedy) in [
        ("[topics]\nretention_bytes = \"10G\"", "512MiB or 10GB"),
        ("[topics]\nretention_ms = \"1GiB\"", "1h30m or 7d"),
        ("[topics]\nretention_ms = 7d # x", "retention_ms = \"7d\""),
        ("[storage]\nblock_bytes = \"1GiB\"", "from 4096 to 1048576"),
        ("[cluster]\nseeds = [1]", "items that are not text"),
        ("[data]\ndir = [\"a\"]", "it must be a text"),
    ] {
        let error = error_of(&file(text));
        assert!(error.contains(remedy), "{error}");
    }
}

#[test]
fn no_bytes_of_a_file_make_the_settings_panic() {
    // Proves that whatever is accepted is shown as a file that means the same.
    let sample = "[cluster]\naddress = \"a:1\"\nseeds = [\"a:1\", \"b:1\"]\n\
                  [topics]\nretention_ms = \"1h30m\"\nretention_bytes = \"1.5GiB\"\n";
    streambus_shards::sim::mutated(&[sample.into()], |bytes| {
        if let Ok(loaded) = load(&file(&String::from_utf8_lossy(bytes))) {
            let again = load(&file(&to_toml(&loaded.config)));
            assert_eq!(again.unwrap().config, loaded.config);
        }
    });
}

#[test]
fn broken_toml_is_refused_with_its_line() {
    // Proves: a syntax error names file and line and stays on one line.
    let error = error_of(&file("[node]\nid = = 1\n"));
    assert!(
        error.starts_with("settings at streambus.toml:2 are not TOML: "),
        "{error}"
    );
}

#[test]
fn settings_that_exclude_one_another_are_refused() {
    // Proves: relations between settings are checked, with both values and both origins.
    let cases = [
        (
            "[limits]\nrequest_bytes_max = 200_000_000\n",
            "limits.request_bytes_max = 200000000 (streambus.toml:2) may not be larger than \
             limits.in_flight_bytes_per_connection_max = 134217728 (default)",
        ),
        (
            "[cluster]\nheartbeat_ms = 400\n",
            "cluster.heartbeat_ms = 400 (streambus.toml:2) is more than a third of \
             cluster.session_timeout_ms = 1000 (default); the node would lose its partitions \
             whenever a heartbeat is late",
        ),
        (
            "[cluster]\nseeds = \"a:1\"\n",
            "cluster.seeds (streambus.toml:2) needs cluster.address; set it to the HOST:PORT at \
             which other nodes find this one",
        ),
        (
            "[storage]\nblock_bytes = 5_000\n",
            "storage.block_bytes = 5000: it must be a multiple of 4096 up to 1 MiB",
        ),
        (
            "[storage]\nwal_file_bytes = 8_388_608\nwal_files_max = 3\n",
            "storage.memtable_bytes = 67108864: it must be from 1 to wal_file_bytes × (wal_files_max − 2), which is 8388608",
        ),
        (
            "[listeners.a]\nport = 9092\n[listeners.b]\nport = 10092\n",
            "core 0 of listeners.a and listeners.b.port both want port 10092",
        ),
        (
            "[listeners.A]\nport = 9092\n",
            "listener name \"A\" must be 1 to 32 of a-z, 0-9, - and _ (streambus.toml:2)",
        ),
        (
            "[listeners.main]\nadvertised_host = \"0.0.0.0\"\n",
            "listeners.main.advertised_host = \"0.0.0.0\" (streambus.toml:2) is refused: it must \
             be an address that clients can connect to; unset, it is the one they connected to",
        ),
        (
            "[node]\ncores = 8\n[listeners.main]\nport = 65000\ncore_port_first = 65530\n",
            "listeners.main.core_port_first = 65530 (streambus.toml:5) is refused: it must be low \
             enough that the last core's port is below 65536",
        ),
        (
            "[admin]\naddress = \"localhost\"\n",
            "admin.address = \"localhost\" (streambus.toml:2) is refused: it must be an IP address \
             and port such as 127.0.0.1:9644 or [::1]:9644",
        ),
    ];
    for (text, wanted) in cases {
        assert_eq!(error_of(&file(text)), wanted);
    }
}

#[test]
fn a_message_must_fit_a_log_file() {
    let error = error_of(&file("[topics]\nmessage_max_bytes = 100_000_000\n"));
    assert!(
        error.starts_with("topics.message_max_bytes = 100000000 (streambus.toml:2) is more than")
            && error.contains("raise storage.wal_file_bytes"),
        "{error}"
    );
}

#[test]
fn a_host_that_no_client_can_use_is_not_advertised() {
    // Proves: names and addresses are taken, and anything else is refused with what is wrong with
    // it.
    let advertised = |host: &str| {
        let text = format!("[listeners.main]\nadvertised_host = {host:?}\n");
        load(&file(&text)).map_err(|error| error.to_string())
    };
    let long = "a".repeat(64);
    for host in [
        "broker-1.example.com",
        "broker_1",
        "localhost",
        "a.",
        "10.0.0.7",
        "2001:db8::1",
        "BROKER",
    ] {
        assert!(advertised(host).is_ok(), "{host}");
    }
    for (host, reason) in [
        ("bad host", "it has ' '"),
        ("broker:9092", "it has ':'"),
        ("http://broker", "it has ':'"),
        ("[2001:db8::1]", "it has '['"),
        ("bröker", "it has 'ö'"),
        ("a..b", "not \"\""),
        (".", "not \"\""),
        ("-a.b", "\"-a\" begins or ends with -"),
        (&long, "between dots are 1 to 63 letters"),
        ("::", "an address that clients can connect to"),
    ] {
        let error = advertised(host).err().unwrap_or_default();
        let start =
            format!("listeners.main.advertised_host = {host:?} (streambus.toml:2) is refused");
        assert!(
            error.starts_with(&start) && error.contains(reason),
            "{host}: {error}"
        );
    }
}

#[test]
fn a_level_that_is_none_is_refused_wherever_it_comes_from() {
    // Proves: the file, the environment and flags are held to the same rule, and the refusal names
    // the source.
    let level = "inof";
    let from_variable = Sources {
        variables: vec![variable("STREAMBUS_LOG__LEVEL", level)],
        ..Sources::default()
    };
    let from_flag = Sources {
        flags: vec![flag("--log-level", "log.level", level)],
        ..Sources::default()
    };
    for (sources, origin) in [
        (file("[log]\nlevel = \"inof\"\n"), "streambus.toml:2"),
        (from_variable, "variable STREAMBUS_LOG__LEVEL"),
        (from_flag, "flag --log-level"),
    ] {
        let expected = format!(
            "log.level = \"inof\" ({origin}) is refused: it must be error, warn, info, debug, trace or off, or a \
             list such as info,streambus_storage=debug; \"inof\" is no level and no part of the program"
        );
        assert_eq!(error_of(&sources), expected);
    }
}

#[test]
fn listeners_replace_the_default_one() {
    // Proves: naming a listener removes the default, and each gets its own ports by the rule.
    let loaded = load(&file(
        "[listeners.inside]\nport = 9192\n[listeners.outside]\nport = 0\nadvertise = \"node\"\n\
         [listeners.fixed]\nport = 9392\ncore_port_first = 9400\nadvertised_port = 19092\n",
    ))
    .unwrap();
    let names: Vec<_> = loaded.config.listeners.keys().map(String::as_str).collect();
    assert_eq!(names, ["fixed", "inside", "outside"]);
    let listeners = &loaded.config.listeners;
    assert_eq!(listeners["inside"].core_port(2), Some(10_194));
    assert_eq!(listeners["outside"].core_port(2), Some(0));
    assert_eq!(listeners["fixed"].core_port(2), Some(9_402));
    assert_eq!(listeners["fixed"].advertised_core_port(2), Some(20_094));
    assert_eq!(listeners["inside"].advertised_core_port(2), None);
    let empty = load(&file("[storage]\n[listeners.inside]\n[listeners]\n")).unwrap();
    let names: Vec<_> = empty.config.listeners.keys().map(String::as_str).collect();
    assert_eq!(names, ["inside"], "one that sets nothing is one, too");
    let high = ListenerConfig {
        port: 65_000,
        ..ListenerConfig::default()
    };
    assert_eq!(high.core_port(0), None);
}

#[test]
fn the_shown_file_reads_back_as_the_same_settings() {
    // Proves: what `config show` prints is a settings file, for odd values too.
    let mut config = Config::default();
    config.node.rack = Some("a \"quoted\" \\ rack".to_owned());
    config.listeners.insert(
        "second".to_owned(),
        ListenerConfig {
            port: 9_999,
            advertise: Advertise::Node,
            ..ListenerConfig::default()
        },
    );
    config.topic_defaults.cleanup_policy = CleanupPolicy {
        compact: true,
        delete: true,
    };
    config.storage.sync = CommitSync::Fdatasync;
    for config in [Config::default(), config] {
        let text = to_toml(&config);
        assert_eq!(load(&file(&text)).unwrap().config, config, "{text}");
    }
}

#[test]
fn one_replica_in_the_file_differs_from_no_value() {
    // Proves that the controller learns of the value 1, and that `config show` does not set it.
    for (key, name) in [
        ("default_replication_factor", "default.replication.factor"),
        ("min_insync_replicas", "min.insync.replicas"),
    ] {
        assert!(to_toml(&Config::default()).contains(&format!("\n# {key} =\n")));
        for value in ["1", "2"] {
            let text = format!("[topics]\n{key} = {value}\n");
            let config = load(&file(&text)).unwrap().config;
            assert_eq!(config.by_kafkas_names()[name], value);
            assert_eq!(load(&file(&to_toml(&config))).unwrap().config, config);
        }
    }
}

#[test]
fn the_shown_file_says_what_each_setting_means() {
    // Proves: documentation, bound and value stand together (golden).
    let text = to_toml(&Config::default());
    let start = "# StreamBus settings. A variable STREAMBUS_SECTION__KEY comes before this file,\n\
         # a flag before both.\n\
         \n[node]\n\
         # This node's number in its cluster. Its cores are the Kafka brokers id x 1000 + core.\n\
         # When unset, a new node gets the lowest free number and keeps it.\n\
         # A value from 0 to 999.\n\
         # id =\n";
    assert_eq!(text.get(..start.len()), Some(start));
    assert!(
        text.contains("\n# rack =\n"),
        "an unset setting is shown too"
    );
}

#[test]
fn origins_are_shown_in_columns() {
    // Proves: `config show --origin` names the place of every value (golden of two lines).
    let loaded = load(&file("[node]\nid = 7\n")).unwrap();
    let text = loaded.to_text_with_origins();
    let mut lines = text.lines();
    let trimmed = |line: Option<&str>| {
        line.unwrap()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(trimmed(lines.next()), "node.id = 7 # streambus.toml:2");
    assert_eq!(trimmed(lines.next()), "node.cluster_id = unset # default");
    assert_eq!(loaded.shown().len(), text.lines().count());
}

#[test]
fn listeners_share_a_port_only_on_different_addresses() {
    for (one, other, is_allowed) in [
        ("127.0.0.1", "::1", true),
        ("0.0.0.0", "::1", true),
        ("127.0.0.1", "127.0.0.2", true),
        ("0.0.0.0", "127.0.0.1", false),
        ("127.0.0.1", "::", false),
        ("localhost", "::1", false),
    ] {
        let text = format!("[listeners.a]\nhost = {one:?}\n[listeners.b]\nhost = {other:?}\n");
        assert_eq!(load(&file(&text)).is_ok(), is_allowed, "{one}, {other}");
    }
}
