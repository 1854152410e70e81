use super::*;

const SECURED: &str = r#"
process.roles=broker,controller
node.id=7
listeners=OUT://:9093,APPS://10.0.0.7:9094,CONTROLLER://:9095
advertised.listeners=OUT://kafka-7.example.com:443
controller.listener.names=CONTROLLER
listener.security.protocol.map=OUT:SASL_SSL, APPS:SSL,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=GSSAPI, PLAIN
listener.name.out.gssapi.sasl.jaas.config=K required keyTab="/k" principal="bus/h@R";
listener.name.out.plain.sasl.jaas.config=P required user_ann="hush";
ssl.keystore.location=/s.jks
ssl.keystore.password=hush
ssl.truststore.location=/t.p12
ssl.client.auth=requested
ssl.enabled.protocols=TLSv1.1,TLSv1.3
ssl.principal.mapping.rules=RULE:^CN=(\\w+)$/$1/,\
  DEFAULT
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ann; bob;Group:ops
log.dirs=/a/,/b
log.retention.hours=1
log.retention.minutes=2
num.partitions=1
num.partitions=6
num.io.threads=8
hush
"#;

fn import(text: &str) -> Result<ImportedSettings, JavaError> {
    super::import(text, Directories::UNCHECKED)
}

/// The settings as `section.key=value`.
fn shown(done: &ImportedSettings) -> Vec<String> {
    let all = done.settings.iter();
    all.map(|((section, key), (_, value))| format!("{section}.{key}={value}"))
        .collect()
}

fn with_fate(done: &ImportedSettings, is_refused: bool) -> Vec<String> {
    let show = |it: &KafkaLine| match &it.fate {
        Fate::Refused(_) if is_refused => Some(it.key.clone()),
        Fate::Dropped(_) if !is_refused => Some(format!("{} {}", it.line, it.key)),
        _ => None,
    };
    done.lines.iter().filter_map(show).collect()
}

#[test]
fn a_secured_broker_keeps_its_listeners_and_rights_and_shows_no_secret() {
    let done = import(SECURED).unwrap();
    let expected = r"data.dirs=/a-streambus,/b-streambus
listeners.apps.advertise=node
listeners.apps.advertised_host=10.0.0.7
listeners.apps.host=10.0.0.7
listeners.apps.port=9094
listeners.apps.tls_ca_file=/t.p12
listeners.apps.tls_cert_file=/s.p12
listeners.apps.tls_client_auth=optional
listeners.apps.tls_key_file=/s.p12
listeners.apps.tls_key_password_file=ssl.keystore.password
listeners.out.advertise=node
listeners.out.advertised_host=kafka-7.example.com
listeners.out.advertised_port=443
listeners.out.host=0.0.0.0
listeners.out.port=9093
listeners.out.sasl=GSSAPI,PLAIN
listeners.out.tls_cert_file=/s.p12
listeners.out.tls_key_file=/s.p12
listeners.out.tls_key_password_file=ssl.keystore.password
node.id=7
security.authorize=true
security.kerberos_keytab_file=/k
security.kerberos_principal_rules=DEFAULT
security.kerberos_service_name=bus
security.super_users=User:ann
security.tls_principal_rules=RULE:^CN=(\w+)$/$1/,DEFAULT
security.tls_versions=TLSv1.3
topics.num_partitions=6
topics.retention_ms=120000
";
    assert_eq!(shown(&done), expected.lines().collect::<Vec<_>>());
    let dropped = "2 process.roles,6 controller.listener.names,21 log.retention.hours,23 num.partitions,25 num.io.threads,26 ";
    assert_eq!(with_fate(&done, false).join(","), dropped);
    assert!(with_fate(&done, true).is_empty());
    let all = format!("{done:?}");
    assert!(all.contains("ann") && !all.contains("hush"));
}

#[test]
fn a_protection_that_cannot_be_carried_is_refused() {
    for (line, refused) in [
        ("authorizer.class.name=com.acme.Ranger", ""),
        ("create.topic.policy.class.name=com.acme.Policy", ""),
        (
            "listener.name.apps.principal.builder.class=com.acme.Names",
            "",
        ),
        (
            "listener.name.out.plain.sasl.server.callback.handler.class=com.acme.Ldap",
            "",
        ),
        ("max.connections.per.ip.overrides=10.0.0.9:0", ""),
        ("acme.authorizer.url=x", ""),
        ("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", ""),
        ("ssl.client.auth=always", ""),
        ("listener.name.apps.ssl.enabled.protocols=TLSv1.2", ""),
        ("process.roles=controller", ""),
        ("broker.rack=a\\\nssl.key.password=hush", ""),
        ("sasl.enabled.mechanisms=,", ""),
        ("sasl.enabled.mechanisms=AWS_MSK_IAM", ""),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url",
        ),
        ("ssl.truststore.location=", "ssl.client.auth"),
        ("ssl.keystore.location=", "ssl.keystore.location"),
        ("listeners=OTHER://:1", "listener.security.protocol.map"),
        ("config.providers=e\nsuper.users=User:${e:A}", "super.users"),
    ] {
        let key = Some(refused)
            .filter(|it| !it.is_empty())
            .or(line.split('=').next());
        let found = with_fate(&import(&format!("{SECURED}{line}")).unwrap(), true);
        assert!(
            found.iter().any(|it| Some(&**it) == key),
            "{line}: {found:?}"
        );
    }
}

#[test]
fn a_mistyped_secret_is_not_shown() {
    let done = import("ssl.key.password-hush").unwrap();
    assert_eq!(with_fate(&done, true), [""]);
}

#[test]
fn one_run_names_each_line_whose_loss_has_an_effect() {
    let lines = [
        ("auto.leader.rebalance.enable", "false", "TRUE"),
        ("log.cleaner.enable", "false", "true"),
        ("max.connection.creation.rate", "50", "2147483647"),
        ("listener.name.plaintext.max.connections", "9", "2147483647"),
        ("quota.producer.default", "1000", "9223372036854775807"),
        ("remote.log.storage.system.enable", "true", "false"),
    ];
    let changed = lines.map(|(key, value, _)| format!("{key}={value}\n"));
    let done = import(&changed.concat()).unwrap();
    assert_eq!(with_fate(&done, true), lines.map(|line| line.0));
    let defaults = lines.map(|(key, _, default)| format!("{key}={default}\n"));
    assert!(with_fate(&import(&defaults.concat()).unwrap(), true).is_empty());
    let done = import("listeners=A://:1,B,SSL://:2").unwrap();
    assert_eq!(with_fate(&done, true).len(), 3, "{done:?}");
}

#[test]
fn lines_of_older_releases_are_carried() {
    let listener = "listeners.plaintext";
    let limit = "topics.message_timestamp";
    for (text, expected) in [
        (
            "host.name=10.0.0.7\nport=9",
            format!("{listener}.host=10.0.0.7"),
        ),
        ("host.name=10.0.0.7\nport=9", format!("{listener}.port=9")),
        (
            "listeners=PLAINTEXT://:9092\nadvertised.host.name=k",
            format!("{listener}.advertised_host=k"),
        ),
        (
            "host.name=10.0.0.7\nadvertised.port=443",
            format!("{listener}.advertised_port=443"),
        ),
        (
            "log.message.timestamp.difference.max.ms=5",
            format!("{limit}_before_max_ms=5"),
        ),
        (
            "log.message.timestamp.difference.max.ms=5\nlog.message.timestamp.after.max.ms=7",
            format!("{limit}_after_max_ms=7"),
        ),
        (
            "zookeeper.connect=z:1",
            format!("{limit}_after_max_ms={}", i64::MAX),
        ),
        (
            "fetch.max.bytes=1024",
            "limits.fetch_response_bytes_max=1024".to_owned(),
        ),
    ] {
        let done = import(text).unwrap();
        assert!(with_fate(&done, true).is_empty(), "{done:?}");
        assert!(
            shown(&done).contains(&expected),
            "{text}: {:?}",
            shown(&done)
        );
    }
}

#[test]
fn data_stays_on_the_disks_of_the_broker_and_outside_its_directories() {
    for (dirs, chosen, expected) in [
        ("/d/a,/d/b/", None, Some("/d/a-streambus,/d/b-streambus")),
        ("/d/a,/mounted", None, None),
        ("/mounted", Some("/other/bus"), Some("/other/bus")),
        ("/mounted", Some("/mounted/bus"), None),
        ("/d,/d/a", None, None),
        ("/mounted", Some("/link/bus"), None),
    ] {
        let chosen: Vec<String> = chosen.into_iter().map(str::to_owned).collect();
        let directories = Directories {
            chosen: &chosen,
            is_on_parents_disk: |dir| dir != "/mounted",
            resolve: |dir| dir.replace("/link", "/mounted").into(),
        };
        let done = super::import(&format!("log.dirs={dirs}"), directories).unwrap();
        let shown = shown(&done);
        let found = shown.iter().find_map(|it| it.strip_prefix("data.dirs="));
        assert_eq!(found, expected, "{dirs}");
        assert_eq!(with_fate(&done, true).is_empty(), expected.is_some());
    }
}

#[test]
fn the_result_has_room_for_its_requests_and_names_secrets_in_clear_text() {
    let done = import("socket.request.max.bytes=209715200").unwrap();
    let raised = shown(&done)
        .into_iter()
        .filter(|it| it.contains("in_flight"));
    assert!(raised.eq(["limits.in_flight_bytes_per_connection_max=209715200"]));
    for (text, is_named) in [
        (
            "listeners=SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms=PLAIN",
            true,
        ),
        (SECURED, false),
    ] {
        let chores = import(text).unwrap().chores.concat();
        assert_eq!(chores.contains("allow_clear_text_sasl"), is_named, "{text}");
    }
}

#[test]
fn somebody_can_log_in_to_create_the_users() {
    let acls = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer";
    let both = "listeners=SASL_PLAINTEXT://:1,PLAINTEXT://:2";
    for (lines, needs_admin) in [
        ("listeners=SASL_PLAINTEXT://:1".to_owned(), true),
        (both.to_owned(), false),
        (format!("{both}\n{acls}\nsuper.users=User:ann"), true),
        (format!("{both}\n{acls}\nsuper.users=User:ANONYMOUS"), false),
    ] {
        let done = import(&format!("sasl.enabled.mechanisms=SCRAM-SHA-512\n{lines}")).unwrap();
        let admin = "security.admin_user=streambus-admin".to_owned();
        assert_eq!(shown(&done).contains(&admin), needs_admin, "{lines}");
    }
}

#[test]
fn each_name_of_kafka_has_an_answer_and_each_answer_names_a_setting() {
    for name in table::brokers(|_| true).filter_map(Setting::broker_name) {
        assert!(answer(name).is_some(), "{name}");
    }
    let words = OTHER_NAMES
        .iter()
        .flat_map(|(_, ours)| ours.split([' ', ',']));
    for (section, key) in words.filter_map(|path| path.rsplit_once('.')) {
        assert!(
            table::in_file(section.trim_end_matches(".*"), key).is_some(),
            "{key}"
        );
    }
    let ours = answer("listener.name.a.ssl.client.auth");
    assert_eq!(ours.as_deref(), Some("use listeners.NAME.tls_client_auth"));
    assert_eq!(answer("node.cores"), None);
}

#[test]
fn no_file_opens_a_listener_that_has_a_login() {
    streambus_shards::sim::mutated(&[SECURED.into()], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Ok(done) = import(&text) else { return };
        let has = |key| {
            done.settings
                .contains_key(&("listeners.out".to_owned(), key))
        };
        let is_secured = text.contains("\nlistener.security.protocol.map=OUT:SASL_SSL,");
        if is_secured && has("port") && with_fate(&done, true).is_empty() {
            assert!(has("sasl") && has("tls_cert_file"));
        }
    });
}
