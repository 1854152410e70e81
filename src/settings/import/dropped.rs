//! Decides about the lines that no part of the import has taken.
//!
//! A line is dropped only if it has Kafka's default, or tunes Kafka's internals. One that changes
//! which records are taken or kept, access, limits, addresses or leaders is carried or refused.

use super::{Fate, Importer, answer, bare, our_name};
use crate::{FileKey, LISTENERS, table};

const INT_MAX: &str = "2147483647";
const LONG_MAX: &str = "9223372036854775807";
const KEEPS_OUT: &str = "it may keep someone out; replace it by ACLs or quotas";

/// Settings with an effect that a file of ours cannot have: the name, the values with which Kafka
/// does what we do, and what happens instead.
#[rustfmt::skip]
const UNCARRIED: &[(&str, &[&str], &str)] = &[
    ("alter.config.policy.class.name", &[], KEEPS_OUT),
    ("auto.leader.rebalance.enable", &["true"], "a preferred replica always takes the lead back, unless its node is in maintenance"),
    ("client.quota.callback.class", &[], KEEPS_OUT),
    ("create.topic.policy.class.name", &[], KEEPS_OUT),
    ("group.share.max.groups", &["10"], "share groups have no limit of their own"),
    ("log.cleaner.enable", &["true"], "each topic with cleanup.policy=compact is compacted; give those that must keep all values another policy"),
    ("max.connection.creation.rate", &[INT_MAX], "the rate has a limit only for each address: `streambus quota set --default-ip --connection-creation-rate`"),
    ("max.connections.per.ip.overrides", &[], KEEPS_OUT),
    ("principal.builder.class", &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"], KEEPS_OUT),
    ("quota.consumer.default", &[LONG_MAX], "quotas are set in the running cluster: `streambus quota set --default-client-id --consumer-byte-rate`"),
    ("quota.producer.default", &[LONG_MAX], "quotas are set in the running cluster: `streambus quota set --default-client-id --producer-byte-rate`"),
    ("remote.log.storage.system.enable", &["false"], "tiered topics need a store of their own in tiering.url"),
    ("replica.selector.class", &["org.apache.kafka.common.replica.RackAwareReplicaSelector"], "a consumer with client.rack reads from a replica in that rack"),
    ("sasl.oauthbearer.jwt.validator.class", &[
        "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    ], KEEPS_OUT),
    ("sasl.server.callback.handler.class", &[
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    ], KEEPS_OUT),
    ("security.providers", &[], KEEPS_OUT),
    ("ssl.engine.factory.class", &[], KEEPS_OUT),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunX509"], KEEPS_OUT),
    ("transaction.two.phase.commit.enable", &["false"], "there is no two-phase commit"),
];

/// The beginnings of names that are not in our table and tune Kafka's internals. Kafka 4 has
/// removed them, or does not document them.
#[rustfmt::skip]
pub(super) const INTERNALS: &[&str] = &[
    "auto.include.jmx.reporter", "broker.id.generation.enable", "control.plane.listener.name",
    "controlled.shutdown.", "controller.performance.", "eligible.leader.replicas.enable",
    "group.consumer.assignor.offload.", "group.consumer.regex.", "group.coordinator.new.enable",
    "group.share.assignor.offload.", "group.share.dlq.", "group.share.enable", "group.share.initialize.",
    "group.share.persister.", "group.streams.acceptable.recovery.lag", "group.streams.assignor.offload.",
    "group.streams.max.warmup.", "group.streams.min.task.offset.", "group.streams.num.warmup.",
    "group.streams.task.offset.", "internal.metadata.", "leader.imbalance.per.broker.",
    "log.initial.task.delay.ms", "log.message.downconversion.enable", "metadata.log.segment.min.bytes",
    "offsets.commit.required.acks", "password.encoder.", "producer.id.expiration.check.",
    "remote.log.index.file.cache.", "remote.log.manager.task.retry.", "reserved.broker.max.id",
    "server.max.startup.time.ms", "share.coordinator.cold.", "share.coordinator.state.topic.prune.",
    "unclean.leader.election.interval.ms", "unstable.",
];

impl Importer {
    /// Carries, drops or refuses a key that nothing has taken.
    pub(super) fn import_remaining(&mut self, key: &str, value: &str) {
        let name = bare(key);
        if name != key && key.contains(char::is_uppercase) {
            let reason = "Kafka ignores it, because the listener's name is not in lower case";
            return self.drop_line(key, reason);
        }
        if let Some((_, harmless, instead)) = UNCARRIED.iter().find(|row| row.0 == name) {
            if value.is_empty() || harmless.iter().any(|it| it.eq_ignore_ascii_case(value)) {
                return self.drop_line(key, "it is not needed with this value");
            }
            return self.refuse_uncarried(key, instead);
        }
        if name.starts_with("max.connections") && value == INT_MAX {
            return self.drop_line(key, "it is not needed with Kafka's default");
        }
        if name == "max.connections" && name != key {
            return self.refuse_uncarried(key, "limits.connections_max counts all listeners");
        }
        if let Some(file) = self.free_place(key).filter(|_| !value.is_empty()) {
            self.fates.insert(key.to_owned(), Fate::Taken);
            return self.set(key, &format!("{}.{}", file.section, file.key), value);
        }
        let is_of_plugin = |part: &&str| key.contains(part);
        let plugin_parts = ["authoriz", "acl", "ldap", "sasl.", "ssl."];
        match answer(key) {
            Some(answer) if key.starts_with("controller.quorum.") => self.drop_line(key, answer),
            _ if our_name(name).is_some() => {
                self.drop_line(key, "it has no effect for clients, or another line wins");
            }
            Some(answer) => self.drop_line(key, answer),
            None if plugin_parts.iter().any(is_of_plugin) => self.refuse(
                key,
                "Kafka does not know it, so a plugin may keep someone out with it; remove the line if not",
            ),
            None => self.drop_line(key, "Kafka 2.7 to 4.4 does not know it"),
        }
    }

    /// Our setting for a key, unless it has a value, or only a listener can say what it means.
    fn free_place(&self, key: &str) -> Option<FileKey> {
        let file = table::broker(key)?.file?;
        let is_plain = ![LISTENERS, "security"].contains(&file.section);
        let place = (file.section.to_owned(), file.key);
        let is_set = self.done.settings.contains_key(&place);
        ((is_plain || key.starts_with("connection.")) && !is_set).then_some(file)
    }

    fn refuse_uncarried(&mut self, key: &str, instead: &str) {
        let reason = format!("it cannot be carried: {instead}; then remove the line");
        self.refuse(key, reason);
    }
}
