//! Kafka's settings that the broker does not use. Kafka's tools ask for them and fail if one is
//! missing.

use crate::topics::SEGMENTS;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

const CLEANER: &str = "the compaction works within the memory of each lane";
const COMMITTED: &str = "every acknowledged record is on disk already";
const COORDINATORS: &str = "coordinators run on the cores that lead their partitions";
const METRICS: &str = "metrics are at /metrics of the admin address";
const PLUGINS: &str = "no Java class can be loaded";
const QUORUM: &str = "the settings of [cluster] describe the quorum";
const QUOTAS: &str = "quotas are token buckets for the whole cluster, and addresses have none";
const REPLICATION: &str =
    "leaders send records as they come, and the settings of [cluster] do the rest";
const SECURITY: &str =
    "TLS, SASL and ACLs are set in streambus.toml, for each listener and in its section security";
const DIRECTORIES: &str =
    "a data directory has logs and sorted tables, no segments, and a scheduler of its own";
const SHARE: &str =
    "share groups have one assignor, and keep their state with the offsets of groups";
const STREAMS: &str = "streams groups always use the sticky assignor, ignore tags, and store no description of the topology";
const THREADS: &str = "each core serves its connections with one thread";
const TIERED: &str = "tiered storage is built in, and the settings of [tiering] describe it";

/// Broker settings that describe the node. Their values come from the listener of the request, or
/// from another setting with another unit.
#[rustfmt::skip]
pub(crate) const SHOWN: &[Setting] = &[
    shown(&["advertised.listeners"], Kind::List, Preset::Unset, "a_broker_shows_its_own_number_and_addresses",
        "Where clients of the listener that was asked connect to this broker."),
    shown(&["broker.id"], Kind::Int, Preset::Text("-1"), "a_broker_shows_its_own_number_and_addresses",
        "This broker's number, as clients of the listener that was asked see it, by its old name."),
    shown(&["listeners"], Kind::List, Preset::Text("PLAINTEXT://:9092"), "a_broker_shows_its_own_number_and_addresses",
        "Where this broker listens for clients of the listener that was asked, besides the bootstrap port that the cores share."),
    shown(&["log.dir"], Kind::List, Preset::Text("/tmp/kafka-logs"), "defaults_of_the_file_are_not_shown_as_given",
        "The data directory."),
    shown(&["log.dirs", "log.dir"], Kind::List, Preset::Unset, "defaults_of_the_file_are_not_shown_as_given",
        "The data directory."),
    shown(&["log.retention.hours"], Kind::Int, Preset::Text("168"), "a_default_under_another_name_keeps_its_unit",
        "The default of the topic setting retention.ms, in hours. Set log.retention.ms instead."),
    shown(&["log.retention.minutes", "log.retention.hours"], Kind::Int, Preset::Unset, "a_default_under_another_name_keeps_its_unit",
        "The default of the topic setting retention.ms, in minutes. Set log.retention.ms instead."),
    shown(&["max.request.partition.size.limit"], Kind::Int, Preset::Text("2000"), "pages_follow_each_other_without_gap_or_overlap",
        "The most partitions that one DescribeTopicPartitions answer describes."),
    shown(&["node.id"], Kind::Int, Preset::Unset, "a_broker_shows_its_own_number_and_addresses",
        "This broker's number, as clients of the listener that was asked see it."),
    shown(&["node.lanes"], Kind::Int, Preset::Unset, "an_operator_spreads_the_load_and_empties_a_node",
        "The lanes of this node, if it has fewer than cores. The further cores hold no replicas."),
    shown(&["process.roles"], Kind::List, Preset::Unset, "defaults_of_the_file_are_not_shown_as_given",
        "What this node does."),
];

/// Settings without effect. Each has the default of Kafka 4.4.0. Values that are set for a topic, a
/// group or the cluster are stored and shown.
#[rustfmt::skip]
pub(crate) const ABSENT: &[Setting] = &[
    kept(Scope::Cluster(&["replica.alter.log.dirs.io.max.bytes.per.second"]), Kind::Long, Bound::AtLeast(0), "9223372036854775807", DIRECTORIES),
    kept(Scope::Topic("compression.lz4.level", &["compression.lz4.level"]), Kind::Int, Bound::Between(1, 17), "9",
        "LZ4 compresses at one level here; compression.type=zstd makes smaller batches"),
    kept(Scope::Topic("file.delete.delay.ms", &["log.segment.delete.delay.ms"]), Kind::Long, Bound::AtLeast(0), "60000",
        "space is freed as soon as nobody reads it"),
    kept(Scope::Topic("flush.messages", &["log.flush.interval.messages"]), Kind::Long, Bound::AtLeast(1), "9223372036854775807", COMMITTED),
    kept(Scope::Topic("flush.ms", &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"]), Kind::Long, Bound::AtLeast(0), "9223372036854775807", COMMITTED),
    kept(Scope::Topic("index.interval.bytes", &["log.index.interval.bytes"]), Kind::Int, Bound::AtLeast(0), "4096", "the index has one entry a block"),
    kept(Scope::Topic("preallocate", &["log.preallocate"]), Kind::Boolean, Bound::Any, "false", "log files are always written in advance"),
    kept(Scope::Topic("segment.index.bytes", &["log.index.size.max.bytes"]), Kind::Int, Bound::AtLeast(4), "10485760", SEGMENTS),
    kept(Scope::Topic("segment.jitter.ms", &["log.roll.jitter.ms", "log.roll.jitter.hours"]), Kind::Long, Bound::AtLeast(0), "0", SEGMENTS),

    absent(&["add.partitions.to.txn.retry.backoff.max.ms"], Kind::Int, Preset::Text("100"), COORDINATORS),
    absent(&["add.partitions.to.txn.retry.backoff.ms"], Kind::Int, Preset::Text("20"), COORDINATORS),
    absent(&["alter.config.policy.class.name"], Kind::Class, Preset::Unset, PLUGINS),
    absent(&["alter.log.dirs.replication.quota.window.num"], Kind::Int, Preset::Text("11"), QUOTAS),
    absent(&["alter.log.dirs.replication.quota.window.size.seconds"], Kind::Int, Preset::Text("1"), QUOTAS),
    absent(&["authorizer.class.name"], Kind::String, Preset::Text(""), SECURITY),
    absent(&["auto.leader.rebalance.enable"], Kind::Boolean, Preset::Text("true"), REPLICATION),
    absent(&["background.threads"], Kind::Int, Preset::Text("10"), THREADS),
    absent(&["broker.heartbeat.interval.ms"], Kind::Int, Preset::Text("2000"), QUORUM),
    absent(&["broker.session.timeout.ms"], Kind::Int, Preset::Text("9000"), QUORUM),
    absent(&["client.quota.callback.class"], Kind::Class, Preset::Unset, QUOTAS),
    absent(&["config.providers"], Kind::List, Preset::Text(""), PLUGINS),
    absent(&["controlled.shutdown.enable"], Kind::Boolean, Preset::Text("true"), QUORUM),
    absent(&["controller.listener.names"], Kind::List, Preset::Unset, QUORUM),
    absent(&["controller.quorum.append.linger.ms"], Kind::Int, Preset::Text("25"), QUORUM),
    absent(&["controller.quorum.auto.join.enable"], Kind::Boolean, Preset::Text("false"), QUORUM),
    absent(&["controller.quorum.bootstrap.servers"], Kind::List, Preset::Text(""), QUORUM),
    absent(&["controller.quorum.election.backoff.max.ms"], Kind::Int, Preset::Text("1000"), QUORUM),
    absent(&["controller.quorum.election.timeout.ms"], Kind::Int, Preset::Text("1000"), QUORUM),
    absent(&["controller.quorum.fetch.max.bytes"], Kind::Int, Preset::Text("1048576"), QUORUM),
    absent(&["controller.quorum.fetch.snapshot.max.bytes"], Kind::Int, Preset::Text("1048576"), QUORUM),
    absent(&["controller.quorum.fetch.timeout.ms"], Kind::Int, Preset::Text("2000"), QUORUM),
    absent(&["controller.quorum.request.timeout.ms"], Kind::Int, Preset::Text("2000"), QUORUM),
    absent(&["controller.quorum.retry.backoff.ms"], Kind::Int, Preset::Text("20"), QUORUM),
    absent(&["controller.quorum.voters"], Kind::List, Preset::Text(""), QUORUM),
    absent(&["controller.quota.window.num"], Kind::Int, Preset::Text("11"), QUOTAS),
    absent(&["controller.quota.window.size.seconds"], Kind::Int, Preset::Text("1"), QUOTAS),
    absent(&["controller.socket.timeout.ms"], Kind::Int, Preset::Text("30000"), QUORUM),
    absent(&["create.topic.policy.class.name"], Kind::Class, Preset::Unset, PLUGINS),
    absent(&["delegation.token.expiry.check.interval.ms"], Kind::Long, Preset::Text("3600000"), SECURITY),
    absent(&["delegation.token.expiry.time.ms"], Kind::Long, Preset::Text("86400000"), SECURITY),
    absent(&["delegation.token.max.lifetime.ms"], Kind::Long, Preset::Text("604800000"), SECURITY),
    absent(&["delegation.token.secret.key"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["delete.records.purgatory.purge.interval.requests"], Kind::Int, Preset::Text("1"), THREADS),
    absent(&["early.start.listeners"], Kind::List, Preset::Unset, SECURITY),
    absent(&["fetch.purgatory.purge.interval.requests"], Kind::Int, Preset::Text("1000"), THREADS),
    absent(&["follower.fetch.last.tiered.offset.enable"], Kind::Boolean, Preset::Text("false"), TIERED),
    absent(&["group.coordinator.append.linger.ms"], Kind::Int, Preset::Text("-1"), COORDINATORS),
    absent(&["group.coordinator.background.threads"], Kind::Int, Preset::Text("2"), COORDINATORS),
    absent(&["group.coordinator.cached.buffer.max.bytes"], Kind::Int, Preset::Text("1048588"), COORDINATORS),
    absent(&["group.coordinator.threads"], Kind::Int, Preset::Text("4"), COORDINATORS),
    absent(&["group.share.assignors"], Kind::List, Preset::Text("simple"), SHARE),
    absent(&["initial.broker.registration.timeout.ms"], Kind::Int, Preset::Text("60000"), QUORUM),
    absent(&["inter.broker.listener.name"], Kind::String, Preset::Unset, QUORUM),
    absent(&["kafka.metrics.polling.interval.secs"], Kind::Int, Preset::Text("10"), METRICS),
    absent(&["kafka.metrics.reporters"], Kind::List, Preset::Text(""), METRICS),
    absent(&["leader.imbalance.check.interval.seconds"], Kind::Long, Preset::Text("300"), REPLICATION),
    absent(&["listener.security.protocol.map"], Kind::String, Preset::Text("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), QUORUM),
    absent(&["log.cleaner.backoff.ms"], Kind::Long, Preset::Text("15000"), CLEANER),
    absent(&["log.cleaner.dedupe.buffer.size"], Kind::Long, Preset::Text("134217728"), CLEANER),
    absent(&["log.cleaner.enable"], Kind::Boolean, Preset::Text("true"), CLEANER),
    absent(&["log.cleaner.io.buffer.load.factor"], Kind::Double, Preset::Text("0.9"), CLEANER),
    absent(&["log.cleaner.io.buffer.size"], Kind::Int, Preset::Text("524288"), CLEANER),
    absent(&["log.cleaner.io.max.bytes.per.second"], Kind::Double, Preset::Text("1.7976931348623157E308"), CLEANER),
    absent(&["log.cleaner.threads"], Kind::Int, Preset::Text("1"), CLEANER),
    absent(&["log.dir.failure.timeout.ms"], Kind::Long, Preset::Text("30000"), DIRECTORIES),
    absent(&["log.flush.offset.checkpoint.interval.ms"], Kind::Int, Preset::Text("60000"), DIRECTORIES),
    absent(&["log.flush.scheduler.interval.ms"], Kind::Long, Preset::Text("9223372036854775807"), COMMITTED),
    absent(&["log.flush.start.offset.checkpoint.interval.ms"], Kind::Int, Preset::Text("60000"), DIRECTORIES),
    absent(&["log.roll.hours"], Kind::Int, Preset::Text("168"), SEGMENTS),
    absent(&["log.roll.jitter.hours"], Kind::Int, Preset::Text("0"), SEGMENTS),
    absent(&["max.connection.creation.rate"], Kind::Int, Preset::Text("2147483647"), QUOTAS),
    absent(&["max.connections.per.ip.overrides"], Kind::String, Preset::Text(""), QUOTAS),
    absent(&["metadata.log.dir"], Kind::String, Preset::Unset, QUORUM),
    absent(&["metadata.log.max.record.bytes.between.snapshots"], Kind::Long, Preset::Text("20971520"), QUORUM),
    absent(&["metadata.log.max.snapshot.interval.ms"], Kind::Long, Preset::Text("3600000"), QUORUM),
    absent(&["metadata.log.segment.bytes"], Kind::Int, Preset::Text("1073741824"), QUORUM),
    absent(&["metadata.log.segment.ms"], Kind::Long, Preset::Text("604800000"), QUORUM),
    absent(&["metadata.max.idle.interval.ms"], Kind::Int, Preset::Text("500"), QUORUM),
    absent(&["metadata.max.retention.bytes"], Kind::Long, Preset::Text("104857600"), QUORUM),
    absent(&["metadata.max.retention.ms"], Kind::Long, Preset::Text("604800000"), QUORUM),
    absent(&["metric.reporters"], Kind::List, Preset::Text("org.apache.kafka.common.metrics.JmxReporter"), METRICS),
    absent(&["metrics.num.samples"], Kind::Int, Preset::Text("2"), METRICS),
    absent(&["metrics.recording.level"], Kind::String, Preset::Text("INFO"), METRICS),
    absent(&["metrics.sample.window.ms"], Kind::Long, Preset::Text("30000"), METRICS),
    absent(&["num.io.threads"], Kind::Int, Preset::Text("8"), THREADS),
    absent(&["num.network.threads"], Kind::Int, Preset::Text("3"), THREADS),
    absent(&["num.recovery.threads.per.data.dir"], Kind::Int, Preset::Text("2"), THREADS),
    absent(&["num.replica.alter.log.dirs.threads"], Kind::Int, Preset::Unset, REPLICATION),
    absent(&["num.replica.fetchers"], Kind::Int, Preset::Text("1"), REPLICATION),
    absent(&["offsets.load.buffer.size"], Kind::Int, Preset::Text("5242880"), COORDINATORS),
    absent(&["offsets.topic.compression.codec"], Kind::Int, Preset::Text("0"), COORDINATORS),
    absent(&["offsets.topic.segment.bytes"], Kind::Int, Preset::Text("104857600"), COORDINATORS),
    absent(&["principal.builder.class"], Kind::Class, Preset::Text("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"), SECURITY),
    absent(&["producer.purgatory.purge.interval.requests"], Kind::Int, Preset::Text("1000"), THREADS),
    absent(&["queued.max.request.bytes"], Kind::Long, Preset::Text("-1"), THREADS),
    absent(&["queued.max.requests"], Kind::Int, Preset::Text("500"), THREADS),
    absent(&["quota.window.num"], Kind::Int, Preset::Text("11"), QUOTAS),
    absent(&["quota.window.size.seconds"], Kind::Int, Preset::Text("1"), QUOTAS),
    absent(&["remote.log.index.file.cache.total.size.bytes"], Kind::Long, Preset::Text("1073741824"), TIERED),
    absent(&["remote.log.manager.copier.thread.pool.size"], Kind::Int, Preset::Text("10"), TIERED),
    absent(&["remote.log.manager.copy.quota.window.num"], Kind::Int, Preset::Text("11"), TIERED),
    absent(&["remote.log.manager.copy.quota.window.size.seconds"], Kind::Int, Preset::Text("1"), TIERED),
    absent(&["remote.log.manager.expiration.thread.pool.size"], Kind::Int, Preset::Text("10"), TIERED),
    absent(&["remote.log.manager.fetch.quota.window.num"], Kind::Int, Preset::Text("11"), TIERED),
    absent(&["remote.log.manager.fetch.quota.window.size.seconds"], Kind::Int, Preset::Text("1"), TIERED),
    absent(&["remote.log.manager.follower.thread.pool.size"], Kind::Int, Preset::Text("2"), TIERED),
    absent(&["remote.log.manager.task.interval.ms"], Kind::Long, Preset::Text("30000"), TIERED),
    absent(&["remote.log.manager.thread.pool.size"], Kind::Int, Preset::Text("2"), TIERED),
    absent(&["remote.log.metadata.custom.metadata.max.bytes"], Kind::Int, Preset::Text("128"), TIERED),
    absent(&["remote.log.metadata.manager.class.name"], Kind::String, Preset::Text("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"), TIERED),
    absent(&["remote.log.metadata.manager.class.path"], Kind::String, Preset::Unset, TIERED),
    absent(&["remote.log.metadata.manager.impl.prefix"], Kind::String, Preset::Text("rlmm.config."), TIERED),
    absent(&["remote.log.metadata.manager.listener.name"], Kind::String, Preset::Unset, TIERED),
    absent(&["remote.log.reader.max.pending.tasks"], Kind::Int, Preset::Text("100"), TIERED),
    absent(&["remote.log.reader.threads"], Kind::Int, Preset::Text("10"), TIERED),
    absent(&["remote.log.storage.manager.class.name"], Kind::String, Preset::Unset, TIERED),
    absent(&["remote.log.storage.manager.class.path"], Kind::String, Preset::Unset, TIERED),
    absent(&["remote.log.storage.manager.impl.prefix"], Kind::String, Preset::Text("rsm.config."), TIERED),
    absent(&["replica.fetch.backoff.ms"], Kind::Int, Preset::Text("1000"), REPLICATION),
    absent(&["replica.fetch.max.bytes"], Kind::Int, Preset::Text("1048576"), REPLICATION),
    absent(&["replica.fetch.min.bytes"], Kind::Int, Preset::Text("1"), REPLICATION),
    absent(&["replica.fetch.response.max.bytes"], Kind::Int, Preset::Text("10485760"), REPLICATION),
    absent(&["replica.fetch.wait.max.ms"], Kind::Int, Preset::Text("500"), REPLICATION),
    absent(&["replica.high.watermark.checkpoint.interval.ms"], Kind::Long, Preset::Text("5000"), REPLICATION),
    absent(&["replica.selector.class"], Kind::String, Preset::Unset, REPLICATION),
    absent(&["replica.socket.receive.buffer.bytes"], Kind::Int, Preset::Text("65536"), REPLICATION),
    absent(&["replica.socket.timeout.ms"], Kind::Int, Preset::Text("30000"), REPLICATION),
    absent(&["replication.quota.window.num"], Kind::Int, Preset::Text("11"), QUOTAS),
    absent(&["replication.quota.window.size.seconds"], Kind::Int, Preset::Text("1"), QUOTAS),
    absent(&["request.timeout.ms"], Kind::Int, Preset::Text("30000"), QUORUM),
    absent(&["sasl.client.callback.handler.class"], Kind::Class, Preset::Unset, SECURITY),
    absent(&["sasl.enabled.mechanisms"], Kind::List, Preset::Text("GSSAPI"), SECURITY),
    absent(&["sasl.jaas.config"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["sasl.kerberos.kinit.cmd"], Kind::String, Preset::Text("/usr/bin/kinit"), SECURITY),
    absent(&["sasl.kerberos.min.time.before.relogin"], Kind::Long, Preset::Text("60000"), SECURITY),
    absent(&["sasl.kerberos.principal.to.local.rules"], Kind::List, Preset::Text("DEFAULT"), SECURITY),
    absent(&["sasl.kerberos.service.name"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.kerberos.ticket.renew.jitter"], Kind::Double, Preset::Text("0.05"), SECURITY),
    absent(&["sasl.kerberos.ticket.renew.window.factor"], Kind::Double, Preset::Text("0.8"), SECURITY),
    absent(&["sasl.login.callback.handler.class"], Kind::Class, Preset::Unset, SECURITY),
    absent(&["sasl.login.class"], Kind::Class, Preset::Unset, SECURITY),
    absent(&["sasl.login.connect.timeout.ms"], Kind::Int, Preset::Unset, SECURITY),
    absent(&["sasl.login.read.timeout.ms"], Kind::Int, Preset::Unset, SECURITY),
    absent(&["sasl.login.refresh.buffer.seconds"], Kind::Short, Preset::Text("300"), SECURITY),
    absent(&["sasl.login.refresh.min.period.seconds"], Kind::Short, Preset::Text("60"), SECURITY),
    absent(&["sasl.login.refresh.window.factor"], Kind::Double, Preset::Text("0.8"), SECURITY),
    absent(&["sasl.login.refresh.window.jitter"], Kind::Double, Preset::Text("0.05"), SECURITY),
    absent(&["sasl.login.retry.backoff.max.ms"], Kind::Long, Preset::Text("10000"), SECURITY),
    absent(&["sasl.login.retry.backoff.ms"], Kind::Long, Preset::Text("100"), SECURITY),
    absent(&["sasl.mechanism.controller.protocol"], Kind::String, Preset::Text("GSSAPI"), SECURITY),
    absent(&["sasl.mechanism.inter.broker.protocol"], Kind::String, Preset::Text("GSSAPI"), SECURITY),
    absent(&["sasl.oauthbearer.assertion.algorithm"], Kind::String, Preset::Text("RS256"), SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.aud"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.exp.seconds"], Kind::Int, Preset::Text("300"), SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.iss"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.jti.include"], Kind::Boolean, Preset::Text("false"), SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.nbf.seconds"], Kind::Int, Preset::Text("60"), SECURITY),
    absent(&["sasl.oauthbearer.assertion.claim.sub"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.file"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.private.key.file"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.private.key.passphrase"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.assertion.template.file"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.client.credentials.client.id"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.client.credentials.client.secret"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.clock.skew.seconds"], Kind::Int, Preset::Text("30"), SECURITY),
    absent(&["sasl.oauthbearer.expected.audience"], Kind::List, Preset::Text(""), SECURITY),
    absent(&["sasl.oauthbearer.expected.issuer"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.jwks.endpoint.refresh.ms"], Kind::Long, Preset::Text("3600000"), SECURITY),
    absent(&["sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"], Kind::Long, Preset::Text("10000"), SECURITY),
    absent(&["sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"], Kind::Long, Preset::Text("100"), SECURITY),
    absent(&["sasl.oauthbearer.jwks.endpoint.url"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.jwt.retriever.class"], Kind::Class, Preset::Text("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"), SECURITY),
    absent(&["sasl.oauthbearer.jwt.validator.class"], Kind::Class, Preset::Text("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"), SECURITY),
    absent(&["sasl.oauthbearer.scope"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.oauthbearer.scope.claim.name"], Kind::String, Preset::Text("scope"), SECURITY),
    absent(&["sasl.oauthbearer.sub.claim.name"], Kind::String, Preset::Text("sub"), SECURITY),
    absent(&["sasl.oauthbearer.token.endpoint.url"], Kind::String, Preset::Unset, SECURITY),
    absent(&["sasl.server.callback.handler.class"], Kind::Class, Preset::Unset, SECURITY),
    absent(&["sasl.server.max.receive.size"], Kind::Int, Preset::Text("524288"), SECURITY),
    absent(&["security.inter.broker.protocol"], Kind::String, Preset::Text("PLAINTEXT"), SECURITY),
    absent(&["security.providers"], Kind::String, Preset::Unset, SECURITY),
    absent(&["share.coordinator.append.linger.ms"], Kind::Int, Preset::Text("-1"), SHARE),
    absent(&["share.coordinator.cached.buffer.max.bytes"], Kind::Int, Preset::Text("1048588"), SHARE),
    absent(&["share.coordinator.load.buffer.size"], Kind::Int, Preset::Text("5242880"), SHARE),
    absent(&["share.coordinator.snapshot.update.records.per.snapshot"], Kind::Int, Preset::Text("500"), SHARE),
    absent(&["share.coordinator.state.topic.compression.codec"], Kind::Int, Preset::Text("0"), SHARE),
    absent(&["share.coordinator.state.topic.min.isr"], Kind::Short, Preset::Text("2"), SHARE),
    absent(&["share.coordinator.state.topic.num.partitions"], Kind::Int, Preset::Text("50"), SHARE),
    absent(&["share.coordinator.state.topic.replication.factor"], Kind::Short, Preset::Text("3"), SHARE),
    absent(&["share.coordinator.state.topic.segment.bytes"], Kind::Int, Preset::Text("104857600"), SHARE),
    absent(&["share.coordinator.threads"], Kind::Int, Preset::Text("1"), SHARE),
    absent(&["share.coordinator.write.timeout.ms"], Kind::Int, Preset::Text("5000"), SHARE),
    absent(&["share.fetch.purgatory.purge.interval.requests"], Kind::Int, Preset::Text("1000"), SHARE),
    absent(&["socket.connection.setup.timeout.max.ms"], Kind::Long, Preset::Text("30000"), QUORUM),
    absent(&["socket.connection.setup.timeout.ms"], Kind::Long, Preset::Text("10000"), QUORUM),
    absent(&["socket.listen.backlog.size"], Kind::Int, Preset::Text("50"), THREADS),
    absent(&["socket.receive.buffer.bytes"], Kind::Int, Preset::Text("102400"), THREADS),
    absent(&["socket.send.buffer.bytes"], Kind::Int, Preset::Text("102400"), THREADS),
    absent(&["ssl.allow.dn.changes"], Kind::Boolean, Preset::Text("false"), SECURITY),
    absent(&["ssl.allow.san.changes"], Kind::Boolean, Preset::Text("false"), SECURITY),
    absent(&["ssl.cipher.suites"], Kind::List, Preset::Text(""), SECURITY),
    absent(&["ssl.client.auth"], Kind::String, Preset::Text("none"), SECURITY),
    absent(&["ssl.enabled.protocols"], Kind::List, Preset::Text("TLSv1.2,TLSv1.3"), SECURITY),
    absent(&["ssl.endpoint.identification.algorithm"], Kind::String, Preset::Text("https"), SECURITY),
    absent(&["ssl.engine.factory.class"], Kind::Class, Preset::Unset, SECURITY),
    absent(&["ssl.key.password"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.keymanager.algorithm"], Kind::String, Preset::Text("SunX509"), SECURITY),
    absent(&["ssl.keystore.certificate.chain"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.keystore.key"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.keystore.location"], Kind::String, Preset::Unset, SECURITY),
    absent(&["ssl.keystore.password"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.keystore.type"], Kind::String, Preset::Text("JKS"), SECURITY),
    absent(&["ssl.protocol"], Kind::String, Preset::Text("TLSv1.3"), SECURITY),
    absent(&["ssl.provider"], Kind::String, Preset::Unset, SECURITY),
    absent(&["ssl.secure.random.implementation"], Kind::String, Preset::Unset, SECURITY),
    absent(&["ssl.trustmanager.algorithm"], Kind::String, Preset::Text("PKIX"), SECURITY),
    absent(&["ssl.truststore.certificates"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.truststore.location"], Kind::String, Preset::Unset, SECURITY),
    absent(&["ssl.truststore.password"], Kind::Password, Preset::Unset, SECURITY),
    absent(&["ssl.truststore.type"], Kind::String, Preset::Text("JKS"), SECURITY),
    absent(&["transaction.abort.timed.out.transaction.cleanup.interval.ms"], Kind::Int, Preset::Text("10000"), COORDINATORS),
    absent(&["transaction.remove.expired.transaction.cleanup.interval.ms"], Kind::Int, Preset::Text("3600000"), COORDINATORS),
    absent(&["transaction.state.log.load.buffer.size"], Kind::Int, Preset::Text("5242880"), COORDINATORS),
    absent(&["transaction.state.log.segment.bytes"], Kind::Int, Preset::Text("104857600"), COORDINATORS),
    absent(&["transaction.two.phase.commit.enable"], Kind::Boolean, Preset::Text("false"), COORDINATORS),
];

/// More such settings, which nodes before cluster version 4 do not know.
#[rustfmt::skip]
pub(crate) const FROM_FOURTH_VERSION: &[Setting] = &[
    kept(Scope::Group("streams.rack.aware.assignment.tags", &["group.streams.rack.aware.assignment.tags"]), Kind::List, Bound::Any, "", STREAMS),
    kept(Scope::Group("streams.assignor.name", &[]), Kind::String, Bound::Any, "sticky", STREAMS),
    absent(&["group.streams.assignors"], Kind::List, Preset::Text("sticky"), STREAMS),
    absent(&["group.streams.topology.description.plugin.class"], Kind::Class, Preset::Unset, STREAMS),
    absent(&["sasl.oauthbearer.allow.unverified.audience"], Kind::Boolean, Preset::Text("false"), SECURITY),
    absent(&["sasl.oauthbearer.allow.unverified.issuer"], Kind::Boolean, Preset::Text("false"), SECURITY),
];

/// Kafka accepts this setting of a topic, but does not list it among the others.
pub(crate) const INTERNAL_SEGMENT_BYTES: &Setting = &Setting {
    scope: Scope::Topic("internal.segment.bytes", &[]),
    ..absent(&[], Kind::Int, Preset::Unset, SEGMENTS)
};

const fn shown(
    names: &'static [&'static str],
    kind: Kind,
    preset: Preset,
    test: &'static str,
    description: &'static str,
) -> Setting {
    Setting {
        effect: Effect::Tested(test),
        description,
        ..absent(names, kind, preset, "")
    }
}

/// A setting that can be set but has no effect.
const fn kept(
    scope: Scope,
    kind: Kind,
    bound: Bound,
    default: &'static str,
    reason: &'static str,
) -> Setting {
    Setting {
        scope,
        bound,
        ..absent(&[], kind, Preset::Text(default), reason)
    }
}

/// A setting that cannot be set.
const fn absent(
    names: &'static [&'static str],
    kind: Kind,
    preset: Preset,
    reason: &'static str,
) -> Setting {
    Setting {
        file: None,
        scope: Scope::Node(names),
        kind,
        bound: Bound::Any,
        preset,
        effect: Effect::Absent(reason),
        description: "",
    }
}
