//! Turns the `server.properties` of a Kafka broker into our settings.
//!
//! Each line gets a [`Fate`]. Nothing here copies a secret. A line whose effect cannot be carried
//! is refused, so the result is never more open than the broker was.

mod directories;
mod dropped;
mod listeners;
mod logins;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::java::{JavaError, properties};
use crate::security::{ALLOW_EVERYONE, SUPER_USERS};
use crate::value::list_items;
use crate::{Effect, Setting, table};
pub use directories::Directories;

/// Kafka's names whose rows do not name our setting. `*` stands for the name of a listener.
#[rustfmt::skip]
const OTHER_NAMES: &[(&str, &str)] = &[
    ("advertised.host.name", "listeners.*.advertised_host"),
    ("advertised.listeners", "listeners.*.advertised_host"),
    ("advertised.port", "listeners.*.advertised_port"),
    ("authorizer.class.name", "security.authorize"),
    ("broker.id", "node.id"),
    ("controller.quorum.bootstrap.servers", "cluster.seeds"),
    ("controller.quorum.voters", "cluster.seeds"),
    ("delegation.token.expiry.time.ms", "security.delegation_token_expiry_ms"),
    ("delegation.token.master.key", "security.delegation_token_key_file"),
    ("delegation.token.max.lifetime.ms", "security.delegation_token_lifetime_ms"),
    ("delegation.token.secret.key", "security.delegation_token_key_file"),
    ("host.name", "listeners.*.host"),
    ("listener.security.protocol.map", "listeners.*.sasl and listeners.*.tls_cert_file"),
    ("listeners", "listeners.*.host and listeners.*.port"),
    ("log.dir", "data.dir"),
    ("log.dirs", "data.dirs"),
    ("log.message.timestamp.difference.max.ms", "topics.message_timestamp_before_max_ms and topics.message_timestamp_after_max_ms"),
    ("log.retention.hours", "topics.retention_ms"),
    ("log.retention.minutes", "topics.retention_ms"),
    ("port", "listeners.*.port"),
    ("remote.log.storage.system.enable", "tiering.url"),
    ("sasl.enabled.mechanisms", "listeners.*.sasl"),
    ("sasl.jaas.config", "security.kerberos_keytab_file, and users in the cluster"),
    ("sasl.kerberos.principal.to.local.rules", "security.kerberos_principal_rules"),
    ("sasl.kerberos.service.name", "security.kerberos_service_name"),
    ("sasl.oauthbearer.clock.skew.seconds", "security.oauth_clock_skew_ms"),
    ("sasl.oauthbearer.expected.audience", "security.oauth_audience"),
    ("sasl.oauthbearer.expected.issuer", "security.oauth_issuer"),
    ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "security.oauth_refresh_ms"),
    ("sasl.oauthbearer.jwks.endpoint.url", "security.oauth_jwks_url"),
    ("sasl.oauthbearer.sub.claim.name", "security.oauth_user_claim"),
    ("ssl.cipher.suites", "security.tls_cipher_suites"),
    ("ssl.client.auth", "listeners.*.tls_client_auth"),
    ("ssl.enabled.protocols", "security.tls_versions"),
    ("ssl.key.password", "listeners.*.tls_key_password_file"),
    ("ssl.keystore.certificate.chain", "listeners.*.tls_cert_file"),
    ("ssl.keystore.key", "listeners.*.tls_key_file"),
    ("ssl.keystore.location", "listeners.*.tls_cert_file and listeners.*.tls_key_file"),
    ("ssl.keystore.password", "listeners.*.tls_key_password_file"),
    ("ssl.truststore.certificates", "listeners.*.tls_ca_file"),
    ("ssl.truststore.location", "listeners.*.tls_ca_file"),
    ("ssl.truststore.password", "listeners.*.tls_ca_password_file"),
];

/// Why names are not needed, by their beginnings, if no row says it well.
#[rustfmt::skip]
const NEEDLESS: &[(&str, &str)] = &[
    ("inter.broker.", "nodes talk to each other at cluster.address"),
    ("log.message.format.", "only the batch format of Kafka 0.11 and later is stored"),
    ("max.request.partition.size.limit", "a page of DescribeTopicPartitions has 2,000 partitions"),
    ("process.roles", "each node is a broker, and some are voters too"),
    ("sasl.kerberos.", "a node reads its keytab, and needs no ticket"),
    ("sasl.login.", "a node logs in nowhere; nodes know each other by cluster.tls_cert_file or cluster.secret_file"),
    ("sasl.mechanism.", "nodes know each other by cluster.tls_cert_file or cluster.secret_file"),
    ("security.inter.broker.", "nodes know each other by cluster.tls_cert_file or cluster.secret_file"),
    ("ssl.endpoint.identification.", "nodes always check each other's host names"),
    ("ssl.keystore.type", "a file's content shows its type"),
    ("ssl.truststore.type", "a file's content shows its type"),
    ("zookeeper.", "the nodes keep the metadata themselves"),
];

const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];
const OF_LISTENER: &str = "listener.name.";

/// What becomes of a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// It is carried, or the operator must carry its secret.
    Taken,
    /// It is not carried, for this reason.
    Dropped(String),
    /// The import fails, for this reason.
    Refused(String),
}

/// A line of the file. It has no value, because that may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaLine {
    /// Its number.
    pub line: usize,
    /// Its key. Empty if that is no name, as in a part of a secret that lacks its backslash.
    pub key: String,
    /// What becomes of it.
    pub fate: Fate,
}

/// What a file gives.
#[derive(Debug, Default)]
pub struct ImportedSettings {
    /// Our settings with their values, by their sections and keys.
    pub settings: BTreeMap<(String, &'static str), (&'static Setting, String)>,
    /// What the operator must do before the first start.
    pub chores: Vec<String>,
    /// All lines, in order.
    pub lines: Vec<KafkaLine>,
}

/// The name without a listener and a mechanism before it.
fn bare(key: &str) -> &str {
    let Some((_, name)) = key
        .strip_prefix(OF_LISTENER)
        .and_then(|it| it.split_once('.'))
    else {
        return key;
    };
    let mechanisms = [
        "plain.",
        "scram-sha-256.",
        "scram-sha-512.",
        "gssapi.",
        "oauthbearer.",
    ];
    mechanisms
        .iter()
        .find_map(|it| name.strip_prefix(it))
        .unwrap_or(name)
}

fn our_name(name: &str) -> Option<String> {
    let other = OTHER_NAMES.iter().find(|(theirs, _)| *theirs == name);
    let own = table::broker(name).and_then(|setting| setting.file);
    let own = own.map(|file| format!("{}.{}", file.section, file.key));
    other.map(|(_, ours)| ours.replace('*', "NAME")).or(own)
}

/// Our name for a setting of Kafka's brokers, or why it is not needed. `None` for any other name.
pub fn answer(key: &str) -> Option<String> {
    let name = bare(key);
    if let Some(ours) = our_name(name) {
        return Some(format!("use {ours}"));
    }
    if let Some((_, reason)) = NEEDLESS.iter().find(|(start, _)| name.starts_with(start)) {
        return Some(format!("it is not needed: {reason}"));
    }
    let Some(setting) = table::broker(name) else {
        let is_internal = dropped::INTERNALS.iter().any(|it| name.starts_with(it));
        return is_internal.then(|| "it is not needed: it tunes Kafka's internals".to_owned());
    };
    Some(match setting.effect {
        Effect::Absent(reason) => format!("it is not needed: {reason}"),
        Effect::Tested(_) if setting.changes_while_running() => {
            "set it in the running cluster, as with kafka-configs".to_owned()
        }
        Effect::Tested(_) => "it is not needed: the node finds it by itself".to_owned(),
    })
}

/// The state of an import.
#[derive(Default)]
struct Importer {
    /// The last value of each key, trimmed.
    given: BTreeMap<String, String>,
    fates: BTreeMap<String, Fate>,
    done: ImportedSettings,
}

impl Importer {
    /// The first of these keys that has a value, with that value. The line counts as taken.
    fn take<K: AsRef<str>>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Option<(String, String)> {
        let mut found = keys
            .into_iter()
            .filter_map(|key| self.given.get_key_value(key.as_ref()));
        let (key, value) = found.next().filter(|(_, value)| !value.is_empty())?;
        self.fates.entry(key.clone()).or_insert(Fate::Taken);
        Some((key.clone(), value.clone()))
    }

    fn refuse(&mut self, key: &str, reason: impl Into<String>) {
        self.fates
            .insert(key.to_owned(), Fate::Refused(reason.into()));
    }

    fn drop_line(&mut self, key: &str, reason: impl Into<String>) {
        self.fates
            .insert(key.to_owned(), Fate::Dropped(reason.into()));
    }

    fn chore(&mut self, chore: String) {
        if !self.done.chores.contains(&chore) {
            self.done.chores.push(chore);
        }
    }

    /// Sets one of our settings because of Kafka's `key`. Each listener may have its own value of
    /// what a node has once, so a second value is refused.
    fn set(&mut self, key: &str, path: &str, value: &str) {
        let (section, name) = path.rsplit_once('.').expect("a path has its section");
        let in_table = section.split('.').next().unwrap_or(section);
        let setting = table::in_file(in_table, name).expect("the file has this setting");
        let place = (section.to_owned(), setting.file.expect("as above").key);
        let has_provider = |name: &&str| value.contains(&format!("${{{name}:"));
        let providers = self
            .given
            .get("config.providers")
            .map_or("", String::as_str);
        if list_items(providers).iter().any(has_provider) {
            self.refuse(
                key,
                "it has a placeholder of config.providers; write the value out",
            );
        } else if ["password=", "secret.key=", "jaas.config="]
            .iter()
            .any(|it| value.contains(it))
        {
            self.refuse(
                key,
                "it has swallowed a secret; remove the backslash at its end",
            );
        } else if !setting.accepts(value) {
            self.refuse(key, format!("{path} must be {}", setting.wanted()));
        } else if self
            .done
            .settings
            .entry(place)
            .or_insert((setting, value.to_owned()))
            .1
            != value
        {
            self.refuse(
                key,
                format!("it differs between listeners, and a node has one {path}; make them alike"),
            );
        }
    }

    /// The same for a time in a unit of this many milliseconds. A negative one means no limit.
    fn set_time(&mut self, (key, value): &(String, String), path: &str, unit_ms: i64) {
        let time = value
            .parse::<i64>()
            .map(|it| it.saturating_mul(unit_ms).max(-1));
        self.set(
            key,
            path,
            &time.map_or_else(|_| value.clone(), |ms| ms.to_string()),
        );
    }

    fn node(&mut self) {
        let roles = self.given.get("process.roles").filter(|it| !it.is_empty());
        if roles.is_some_and(|roles| !list_items(roles).contains(&"broker")) {
            self.refuse(
                "process.roles",
                "this is the file of a controller; give that of a broker",
            );
        }
        if let Some((key, id)) = self.take(["node.id", "broker.id"]) {
            self.set(&key, "node.id", &id);
            if self.fates[&key] != Fate::Taken {
                let reason = "a node's id is 0 to 999; without one, it gets the lowest free one";
                self.drop_line(&key, reason);
            }
        }
        let units = [("ms", 1), ("minutes", 60_000), ("hours", 3_600_000)];
        for (name, path) in [
            ("retention", "topics.retention_ms"),
            ("roll", "topics.segment_ms"),
        ] {
            let given = units
                .iter()
                .find_map(|(unit, ms)| Some((self.take([format!("log.{name}.{unit}")])?, *ms)));
            if let Some((given, unit_ms)) = given {
                self.set_time(&given, path, unit_ms);
            }
        }
        self.chore("For a cluster, set cluster.address and cluster.seeds, and cluster.tls_* for TLS between nodes.".to_owned());
    }

    /// Before Kafka 3.6, one setting limited timestamps in both directions. Before Kafka 4, those
    /// of the future had no limit by default.
    fn timestamps(&mut self) {
        let key = "log.message.timestamp.difference.max.ms";
        let unlimited = (key.to_owned(), i64::MAX.to_string());
        let gone_in_4 = ["zookeeper.connect", "inter.broker.protocol.version"];
        let is_old = gone_in_4.iter().any(|it| self.given.contains_key(*it));
        let Some(both) = self.take([key]).or(is_old.then(|| unlimited.clone())) else {
            return;
        };
        for side in ["before", "after"] {
            let own = self.take([format!("log.message.timestamp.{side}.max.ms")]);
            // Kafka takes the default of the new setting for no value.
            let (key, value) = own.filter(|it| it.1 != unlimited.1).unwrap_or(both.clone());
            self.set(
                &key,
                &format!("topics.message_timestamp_{side}_max_ms"),
                &value,
            );
        }
    }

    /// A connection and a core must have room for the largest request.
    fn make_room_for_requests(&mut self) {
        let key = "socket.request.max.bytes";
        let given = self.given.get(key).and_then(|it| it.parse::<u64>().ok());
        let Some(bytes) = given else {
            return;
        };
        for name in [
            "in_flight_bytes_per_connection_max",
            "in_flight_bytes_per_core_max",
        ] {
            let default = table::in_file("limits", name).and_then(Setting::default_text);
            if default.and_then(|it| it.parse::<u64>().ok()) < Some(bytes) {
                self.set(key, &format!("limits.{name}"), &bytes.to_string());
            }
        }
    }

    fn groups(&mut self) {
        if let Some((key, all)) = self.take(["group.coordinator.rebalance.protocols"]) {
            let mut protocols = list_items(&all);
            // These need no switch here.
            protocols.retain(|it| !["share", "streams"].contains(it));
            let path = "groups.coordinator_rebalance_protocols";
            self.set(&key, path, &protocols.join(","));
        }
        if let Some((key, all)) = self.take(["group.consumer.assignors"]) {
            // Kafka 3 names its own assignors by their classes.
            let class =
                |name| format!("org.apache.kafka.coordinator.group.assignor.{name}Assignor");
            let names = all.replace(&class("Range"), "range");
            let names = names.replace(&class("Uniform"), "uniform");
            self.set(&key, "groups.consumer_assignors", &names);
        }
    }

    fn rights(&mut self) {
        let Some((key, class)) = self.take(["authorizer.class.name"]) else {
            return;
        };
        self.set(&key, "security.authorize", "true");
        if !AUTHORIZERS.contains(&&*class) {
            self.refuse(&key, "only Kafka's own ACLs can be enforced; express its rules as ACLs, and name Kafka's StandardAuthorizer");
        }
        if let Some((key, users)) = self.take([SUPER_USERS]) {
            // To Kafka, an entry of another type is nobody. To us, it would be a user.
            let entries = users.split(';').map(str::trim).filter(|it| !it.is_empty());
            let (users, others): (Vec<_>, Vec<_>) = entries.partition(|it| it.starts_with("User:"));
            self.set(&key, "security.super_users", &users.join(";"));
            if !others.is_empty() {
                self.chore("Check security.super_users. Entries without `User:` are left out, because Kafka ignores them.".to_owned());
            }
        }
        if let Some((key, value)) = self.take([ALLOW_EVERYONE]) {
            if value.eq_ignore_ascii_case("true") {
                self.chore("Give the cluster an ACL before clients can reach the node. Until then, each user can create users and ACLs.".to_owned());
            }
            self.set(
                &key,
                "security.allow_everyone_if_no_acl_found",
                &value.to_lowercase(),
            );
        }
    }
}

/// Reads the text of a `server.properties`.
///
/// # Errors
/// If Java would refuse it.
pub fn import(text: &str, directories: Directories<'_>) -> Result<ImportedSettings, JavaError> {
    let all = properties(text);
    let mut importer = Importer::default();
    for one in &all {
        importer
            .given
            .insert(one.key.clone(), one.value()?.trim().to_owned());
    }
    importer.node();
    importer.directories(directories);
    importer.timestamps();
    importer.groups();
    importer.rights();
    importer.listeners();
    importer.first_admin();
    for (key, value) in importer.given.clone() {
        if !importer.fates.contains_key(&key) {
            importer.import_remaining(&key, &value);
        }
    }
    importer.make_room_for_requests();
    importer.name_clear_text_logins();
    for one in all.into_iter().rev() {
        let fate = importer.fates.remove(&one.key);
        let is_name =
            |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "._-".contains(it);
        // Behind a mistyped `=`, the secret is a part of the key.
        let may_be_secret = ["password", "secret", "passphrase"]
            .iter()
            .any(|it| one.key.contains(it));
        let is_shown = table::broker(bare(&one.key)).is_some()
            || one.key == "port"
            || !may_be_secret && one.key.contains('.') && one.key.chars().all(is_name);
        importer.done.lines.push(KafkaLine {
            line: one.line,
            key: if is_shown { one.key } else { String::new() },
            fate: fate.unwrap_or_else(|| Fate::Dropped("a later line wins".to_owned())),
        });
    }
    // What is left concerns a key that the file lacks.
    let lacking = importer
        .fates
        .into_iter()
        .filter(|(_, fate)| matches!(fate, Fate::Refused(_)));
    importer
        .done
        .lines
        .extend(lacking.map(|(key, fate)| KafkaLine { line: 0, key, fate }));
    importer.done.lines.reverse();
    Ok(importer.done)
}
