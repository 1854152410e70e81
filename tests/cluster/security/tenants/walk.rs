//! Sends every API that the broker serves as another tenant. The requests are made from the message
//! tables, so a new API is tested as soon as it is served.

use streambus_client::blocking::TransactionFilter;
use streambus_harness::metrics::{counter, scrape};
use streambus_proto::ids::TopicId;
use streambus_proto::in_process::OWN_SOFTWARE;
use streambus_proto::messages::ApiVersionsRequest;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, MARK};

use super::*;
use crate::entries::requests::api;
use crate::entries::table::{Api, Field, Struct, Versions};

/// What a tenant may use. Each other API must count a denial.
const OPEN: &str = "Produce Fetch ListOffsets Metadata OffsetCommit OffsetFetch FindCoordinator \
    JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups ListGroups ApiVersions CreateTopics \
    DeleteTopics DeleteRecords InitProducerId OffsetForLeaderEpoch AddPartitionsToTxn \
    AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs \
    AlterConfigs DescribeLogDirs CreatePartitions DeleteGroups IncrementalAlterConfigs \
    OffsetDelete DescribeUserScramCredentials AlterUserScramCredentials DescribeCluster \
    CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken \
    DescribeProducers DescribeTransactions ListTransactions ConsumerGroupHeartbeat \
    ConsumerGroupDescribe ListConfigResources DescribeTopicPartitions LookupKey CheckRights \
    PayCall LogEvent AppendAt CatchUp AuthorizeSubjects LogSubjectChange CallQueries \
    ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareAcknowledge DescribeShareGroupOffsets \
    AlterShareGroupOffsets DeleteShareGroupOffsets ExportShareProgress ImportShareProgress \
    DescribeTiers StreamsGroupHeartbeat StreamsGroupDescribe GetTelemetrySubscriptions \
    PushTelemetry DescribeClients TakeCut FetchLatest";

/// Gives a tenant one of everything by this name, and one by a name that no request has.
pub(super) fn furnish(client: &mut Client, known: &str) {
    for name in [known, "secret-topic"] {
        client.create_topic(name, 1, 1).unwrap();
        let partition = TopicPartition::new(name, 0);
        let config = ProducerConfig::default();
        let mut producer = client
            .transactional_producer(name, PATIENCE, config)
            .unwrap();
        producer.begin().unwrap();
        producer.send(&partition, None, b"secret-value").unwrap();
        producer.commit().unwrap();
        commit(client, name, name, 1);
        client
            .set_password(name, PASSWORD, &Hash::ALL, 4_096)
            .unwrap();
        let rule = acl(&format!("allow {name} read topic {name}"));
        client.create_acls(&[rule]).unwrap();
    }
}

fn transactions(client: &mut Client) -> Vec<String> {
    let mut all = None;
    eventually("the transactions are loaded", || {
        all = client
            .gather_transactions(&TransactionFilter::default())
            .ok()
            .and_then(|found| found.whole().ok());
        all.is_some()
    });
    let mut ids: Vec<_> = all.into_iter().flatten().map(|it| it.id).collect();
    ids.sort();
    ids
}

/// All that a tenant has.
pub(super) fn state(client: &mut Client) -> Vec<String> {
    let mut all = vec![
        format!("{:?}", client.describe_users().unwrap()),
        format!("{:?}", client.describe_acls(&AclFilter::default()).unwrap()),
    ];
    for topic in client.list_topics().unwrap() {
        let records = (!topic.is_internal).then(|| consume(client, &topic.name));
        let count = topic.partitions.len();
        all.push(format!("{} {} {count} {records:?}", topic.name, topic.id));
    }
    for group in groups(client) {
        all.push(format!(
            "{group} {:?}",
            client.committed_offsets(&group).unwrap()
        ));
    }
    for id in transactions(client) {
        let found = client.describe_transaction(&id).unwrap();
        all.push(format!("{id} {:?} {:?}", found.producer, found.epoch));
    }
    all
}

/// What a request is about: each text in it is the name, and each id the id.
#[derive(Clone, Copy, Debug)]
pub(in crate::security) struct Subject<'a> {
    /// `None` leaves out all that may be null, which asks for everything.
    pub(in crate::security) name: Option<&'a str>,
    pub(in crate::security) id: TopicId,
    /// Chooses between topics and groups, and between groups and transactional ids.
    pub(in crate::security) is_second_kind: bool,
}

pub(in crate::security) struct FrameMaker<'a> {
    api: &'a Api,
    version: i16,
    subject: Subject<'a>,
    out: Vec<u8>,
}

impl FrameMaker<'_> {
    pub(in crate::security) fn frame(api: &Api, version: i16, subject: Subject<'_>) -> Vec<u8> {
        let mut maker = FrameMaker {
            api,
            version,
            subject,
            out: [api.key, version, 0, 1].map(i16::to_be_bytes).concat(),
        };
        // A client's id does not make it an operator.
        let length = i16::try_from(ALL_TENANTS_CLIENT.len()).unwrap();
        maker.out.extend(length.to_be_bytes());
        maker.out.extend(ALL_TENANTS_CLIENT.as_bytes());
        maker.tags();
        maker.structure(&api.request.structs[0]);
        let length = i32::try_from(maker.out.len()).unwrap();
        [&length.to_be_bytes()[..], &maker.out].concat()
    }

    fn has(&self, versions: Versions) -> bool {
        (versions.first..=versions.last).contains(&self.version)
    }

    fn tags(&mut self) {
        if self.has(self.api.request.flexible) {
            self.out.push(0);
        }
    }

    /// A length below 127, or -1 for null. `width` is that of the versions with fixed lengths.
    fn length(&mut self, length: i32, width: usize) {
        if self.has(self.api.request.flexible) {
            self.out.push(u8::try_from(length + 1).unwrap());
        } else {
            self.out.extend(&length.to_be_bytes()[4 - width..]);
        }
    }

    fn structure(&mut self, item: &Struct) {
        for field in &item.fields {
            if !self.has(field.versions) || field.tag.is_some() {
                continue;
            }
            let is_null = self.has(field.null) && self.subject.name.is_none();
            let inner = self
                .api
                .request
                .structs
                .iter()
                .find(|it| it.name == field.kind);
            if field.is_array {
                self.length(if is_null { -1 } else { 1 }, 4);
            } else if inner.is_some() && self.has(field.null) {
                self.out.push(if is_null { 0xff } else { 1 });
            }
            match inner {
                _ if is_null && field.kind == "string" && !field.is_array => self.length(-1, 2),
                _ if is_null && (field.is_array || inner.is_some()) => {}
                Some(inner) => self.structure(inner),
                None => self.value(field),
            }
        }
        self.tags();
    }

    fn value(&mut self, field: &Field) {
        let width = match field.kind.as_str() {
            "string" => {
                let name = self.subject.name.unwrap_or_default();
                self.length(i32::try_from(name.len()).unwrap(), 2);
                return self.out.extend(name.as_bytes());
            }
            "bytes" | "records" => return self.length(0, 4),
            "uuid" => return self.out.extend(self.subject.id.0),
            "bool" | "int8" => 1,
            "int16" | "uint16" => 2,
            "int32" | "uint32" => 4,
            _ => 8,
        };
        let second = i64::from(self.subject.is_second_kind);
        let value: i64 = match field.name.as_str() {
            "acks" | "replica_id" | "timestamp" | "offset" => -1,
            "key_type" => second,
            "resource_type" | "resource_types" => 2 + 30 * second,
            "resource_type_filter"
            | "pattern_type_filter"
            | "operation"
            | "permission_type"
            | "mechanism"
            | "num_partitions"
            | "replication_factor" => 1,
            "count" => 2,
            "partition_max_bytes" | "transaction_timeout_ms" | "response_partition_limit" => 9_999,
            _ => { field.default.as_deref() }.map_or(0, |it| it.parse().unwrap_or(0)),
        };
        self.out.extend(&value.to_be_bytes()[8 - width..]);
    }
}

pub(in crate::security) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Sends each API in its first and last version about each subject. Returns the answers' sizes.
fn walk(broker: &Broker, user: &str, subjects: &[Subject<'_>], ids: &[TopicId]) -> Vec<String> {
    let wire = &mut wire_of(broker, user);
    let mut sizes = Vec::new();
    let versions = ApiVersionsRequest {
        client_software_name: OWN_SOFTWARE.into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let served: Vec<_> = wire.ask(&versions, 3, |it| it.api_keys.iter().collect());
    let denials = || counter(&scrape(broker.admin), "streambus_denials_total");
    let is_tenant = user.contains('/');
    let stored = format!("{}/", &user[..4]);
    for row in served {
        let api = api(row.api_key);
        let is_open = OPEN.split(' ').any(|name| name == api.name);
        // Another login ends the connection. The default tenant does see the cluster.
        if api.name.starts_with("Sasl") || !is_open && !is_tenant {
            continue;
        }
        let denied_before = denials();
        let first = row.min_version.max(api.request.versions.first);
        let all = subjects
            .iter()
            .flat_map(|it| [(first, it), (row.max_version, it)]);
        for (version, subject) in all {
            let what = format!("{} v{version} {:?}", api.name, subject.name);
            let frame = FrameMaker::frame(&api, version, *subject);
            wire.raw(&frame).unwrap();
            let answer = wire
                .receive()
                .unwrap_or_else(|| panic!("{what} was not answered"));
            let leaks = [&b"secret"[..], b"\x1fbet", stored.as_bytes()].into_iter();
            for leak in leaks.chain(ids.iter().map(|id| &id.0[..])) {
                let is_leaked = contains(&answer, leak) && !contains(&frame, leak);
                assert!(!is_leaked, "{what}: {}", answer.escape_ascii());
            }
            sizes.push(format!("{what} {}", answer.len()));
        }
        if !is_open {
            eventually(&format!("{} is denied", api.name), || {
                denials() > denied_before
            });
        }
    }
    sizes
}

#[test]
fn no_api_shows_or_changes_anything_of_another_tenant() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, &format!("{SECURED} clients.metrics=true"));
    let [mut alpha, ..] = ["alpha", "bet1", "bet2"].map(|id| tenant(&site, &broker, id));
    // A user of the default tenant who may do all but alter the cluster.
    let mut operator = site.admin(&broker, &["wide"]);
    let rights = [
        "all topic *",
        "all group *",
        "all transactional-id *",
        "describe cluster kafka-cluster",
        "describe-configs cluster kafka-cluster",
    ];
    let rights = rights.map(|right| acl(&format!("allow wide {right}")));
    operator.create_acls(&rights).unwrap();
    operator.create_topic("own", 1, 1).unwrap();
    commit(&mut operator, "own", "own", 0);
    let config = ProducerConfig::default();
    drop(alpha.transactional_producer("x", PATIENCE, config).unwrap());
    let config = ClientConfig {
        client_id: ALL_TENANTS_CLIENT.to_owned(),
        ..ClientConfig::default()
    };
    let address = broker.core.to_string();
    let security = site.tls().with_login(scram("admin"));
    let mut all = Client::connect_securely(&address, config, security).unwrap();
    let marked = transactions(&mut all).remove(0).replace("/x", "/orders");
    assert!(marked.starts_with(MARK) && groups(&mut all) == ["own"]);
    let subjects = |id| {
        let names = [
            "orders",
            "alpha/orders",
            "alpha",
            &marked,
            "__consumer_offsets",
        ];
        let names = names.map(Some).into_iter().chain([None]);
        let kinds = names.flat_map(|name| [(name, false), (name, true)]);
        let subject = |(name, is_second_kind)| Subject {
            name,
            id,
            is_second_kind,
        };
        kinds.map(subject).collect::<Vec<_>>()
    };

    // A tenant gets answers of the same size whether or not the other one has what it names.
    let without = walk(&broker, "bet1/boss", &subjects(TopicId([7; 16])), &[]);
    furnish(&mut alpha, "orders");
    let before = state(&mut alpha);
    let ids: Vec<_> = alpha
        .list_topics()
        .unwrap()
        .iter()
        .map(|it| it.id)
        .collect();
    let with = walk(&broker, "bet2/boss", &subjects(ids[0]), &ids);
    let differs = without.iter().zip(&with).find(|(one, other)| one != other);
    assert_eq!((differs, with.len()), (None, without.len()));
    assert!(with.len() > 1_000, "{}", with.len());
    walk(&broker, "wide", &subjects(ids[0]), &ids);
    assert_eq!(state(&mut alpha), before);
}
