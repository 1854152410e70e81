//! Views as Kafka's APIs show them: their settings, who may create and read them, and tenants.

mod groups;
mod walk;

use serde_json::json;
use streambus_client::driver::{ConfigChange, ConfigOperation, ConfigOwner, NewTopic};
use streambus_proto::error_code::ErrorCode::{
    self, ClusterAuthorizationFailed, InvalidConfig, PolicyViolation, TopicAuthorizationFailed,
    UnknownTopicOrPartition,
};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::{FetchRequest, MetadataRequest};
use streambus_proto::tenant::ALL_TENANTS_CLIENT;

use super::*;
use crate::api::Http;
use crate::cli::RunningCommand;

/// The code with which the broker has refused a call.
type Decided = Result<(), ErrorCode>;

fn decided<T>(result: Result<T, ClientError>) -> Decided {
    let code = |error: ClientError| error.code().unwrap_or_else(|| panic!("{error}"));
    result.map(drop).map_err(code)
}

/// Creates a topic or a view from words such as `mine view.of=ticks view.keys=A`.
fn create(client: &mut Client, words: &str) -> Decided {
    let mut words = words.split(' ');
    let name = words.next().unwrap().to_owned();
    let pairs = words.map(|word| word.split_once('=').unwrap());
    let topic = NewTopic {
        name,
        configs: pairs
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
        ..NewTopic::default()
    };
    decided(client.add_topic(&topic, false))
}

/// Changes a setting by words such as `mine view.keys=A`. `+=` appends and `-=` subtracts.
fn alter(client: &mut Client, words: &str) -> Decided {
    let mut words = words.split(' ');
    let topic = words.next().unwrap();
    let change = |word: &str| {
        let (name, value) = word.split_once('=').unwrap();
        let operation = match name.chars().last() {
            Some('+') => ConfigOperation::Append(value.to_owned()),
            Some('-') => ConfigOperation::Subtract(value.to_owned()),
            _ => ConfigOperation::Set(value.to_owned()),
        };
        let name = name.trim_end_matches(['+', '-']).to_owned();
        ConfigChange { name, operation }
    };
    let changes: Vec<_> = words.map(change).collect();
    decided(client.alter_configs_of(ConfigOwner::Topic, topic, &changes, false))
}

/// The value and the source of a setting, which is asked for by its name.
fn setting(client: &mut Client, topic: &str, name: &str) -> (String, i8) {
    let found = client.gather_configs(ConfigOwner::Topic, &[topic], Some(&[name]));
    let found = found.unwrap().whole().unwrap();
    let entry = &found[topic].entries()[0];
    (entry.value.clone().unwrap(), entry.source)
}

/// Creates the topic `ticks`, with the keys `A` and `B`. Each value names its key.
fn create_ticks(client: &mut Client) {
    client.create_topic("ticks", 1, -1).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    let partition = TopicPartition::new("ticks", 0);
    producer.send(&partition, Some(b"A"), b"shown-A").unwrap();
    producer.send(&partition, Some(b"B"), b"other-B").unwrap();
    producer.flush().unwrap();
}

/// Whether the first partition of a topic is served to this connection.
fn fetch(wire: &mut Wire, topic: &'static str) -> Decided {
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: topic.into(),
        partitions: vec![partition].into(),
        ..Default::default()
    };
    let request = FetchRequest {
        topics: vec![topic].into(),
        ..Default::default()
    };
    let code = wire.ask(&request, 12, |answer| {
        let topic = answer.responses.iter().next().unwrap();
        topic.partitions.iter().next().unwrap().error_code
    });
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

#[test]
fn a_view_is_created_described_and_changed_by_its_settings() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let mut client = crate::cli::client(broker.core);
    create_ticks(&mut client);
    alter(&mut client, "ticks retention.ms=777777777").unwrap();
    create(&mut client, "mine view.of=ticks view.keys=A").unwrap();
    assert_eq!(consume(&mut client, "mine"), [b"shown-A"]);
    for (name, value, source) in [
        ("view.of", "ticks", 1),
        ("view.keys", "A", 1),
        ("view.owner", "User:ANONYMOUS", 5),
        ("view.owner.address", "127.0.0.1", 5),
        ("retention.ms", "777777777", 5),
    ] {
        let shown = setting(&mut client, "mine", name);
        assert_eq!(shown, (value.to_owned(), source), "{name}");
    }
    for refused in [
        "mine view.of=other",
        "mine view.keys-=A",
        "mine retention.ms=1",
        "mine view.owner.address=10.0.0.1",
        "ticks view.keys=A",
    ] {
        assert_eq!(alter(&mut client, refused), Err(InvalidConfig), "{refused}");
    }
    alter(&mut client, "mine view.of=ticks view.keys-=A view.keys+=B").unwrap();
    drop(client);
    broker.stop();

    let broker = site.start(0, "");
    let mut client = crate::cli::client(broker.core);
    assert_eq!(consume(&mut client, "mine"), [b"other-B"]);
    client.create_partitions("ticks", 3, &[], false).unwrap();
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    Wire::connect(broker.core).ask(&all, 12, |answer| {
        let [view, base] = &answer.topics.iter().collect::<Vec<_>>()[..] else {
            panic!("{answer:?}");
        };
        assert_eq!(view.view_of.as_deref(), Some("ticks"));
        assert_eq!(base.view_of, None);
        assert_ne!(view.topic_id, base.topic_id);
        assert_eq!(view.partitions.len(), 3);
        assert_eq!(view.partitions, base.partitions);
    });
    let deleted = client.delete_topics(&["ticks", "mine"]).unwrap();
    assert!(
        deleted.iter().all(|(_, outcome)| outcome.is_ok()),
        "{deleted:?}"
    );
    assert!(topics(&mut client).is_empty());
}

#[test]
fn only_who_may_read_the_base_creates_or_changes_a_view() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["ann", "bob", "eve"]);
    create_ticks(&mut admin);
    let rules = [
        "allow ann read topic ticks",
        "allow ann all topic v-+",
        "allow bob read topic ticks",
        "allow bob alter-configs topic v-1",
        "allow eve create cluster kafka-cluster",
        "allow eve all topic v-+",
    ];
    admin.create_acls(&rules.map(acl)).unwrap();
    let [mut ann, mut bob, mut eve] = ["ann", "bob", "eve"].map(|user| site.client(&broker, user));
    let denied = Err(TopicAuthorizationFailed);
    assert_eq!(create(&mut eve, "v-1 view.of=ticks view.keys=A"), denied);
    assert_eq!(create(&mut eve, "v-1 view.of=absent view.keys=A"), denied);
    assert_eq!(create(&mut bob, "v-1 view.of=ticks view.keys=A"), denied);
    let lent = create(&mut ann, "v-1 view.of=ticks view.keys=A view.owner=admin");
    assert_eq!(lent, Err(ClusterAuthorizationFailed));
    create(&mut ann, "v-1 view.of=ticks view.keys=A").unwrap();
    assert_eq!(alter(&mut eve, "v-1 view.keys+=B"), denied);
    assert_eq!(alter(&mut bob, "v-1 view.keys+=B"), denied);
    assert_eq!(consume(&mut eve, "v-1"), [b"shown-A"]);
    assert_eq!(fetch(&mut wire_of(&broker, "eve"), "ticks"), denied);
    // A view of a view would outlive a change of the first filter.
    let nested = create(&mut eve, "v-2 view.of=v-1 view.keys=B");
    assert_eq!(nested, Err(InvalidConfig));
    let of_audit = create(&mut admin, "v-2 view.of=_audit view.keys=B");
    assert_eq!(of_audit, Err(InvalidConfig));
}

#[test]
fn a_view_serves_nothing_while_its_owner_may_not_read_the_base() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["ann", "bob"]);
    create_ticks(&mut admin);
    let owners = acl("allow ann read topic ticks 127.0.0.0/8");
    let others = ["allow ann create topic mine", "allow bob read topic mine"].map(acl);
    admin.create_acls(&others).unwrap();
    admin.create_acls(std::slice::from_ref(&owners)).unwrap();
    let mut ann = site.client(&broker, "ann");
    create(&mut ann, "mine view.of=ticks view.keys=A").unwrap();
    // One connection, which keeps the topic that it has resolved.
    let mut bob = wire_of(&broker, "bob");
    let mut expect = |admin: &mut Client, is_served: bool| {
        let expected = if is_served {
            Ok(())
        } else {
            Err(TopicAuthorizationFailed)
        };
        assert_eq!(fetch(&mut bob, "mine"), expected);
        assert_eq!(fetch(&mut wire_of(&broker, "admin"), "mine"), expected);
        let (shown, _) = setting(admin, "mine", "streambus.view.owner.may.read");
        assert_eq!(shown, is_served.to_string());
    };
    expect(&mut admin, true);
    admin.delete_acls(&[owners.clone().into()]).unwrap();
    expect(&mut admin, false);
    // A change of the filter does not lend the view the rights of whoever made it.
    alter(&mut admin, "mine view.keys+=B").unwrap();
    expect(&mut admin, false);
    admin.create_acls(&[owners]).unwrap();
    expect(&mut admin, true);
    alter(
        &mut admin,
        "mine view.owner=ann view.owner.address=10.0.0.1",
    )
    .unwrap();
    expect(&mut admin, false);
    alter(&mut admin, "mine view.owner=User:admin").unwrap();
    expect(&mut admin, true);
}

#[test]
fn a_view_serves_nothing_while_its_owner_is_deleted() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["bob"]);
    create_ticks(&mut admin);
    let rules = [
        "allow ann read topic ticks",
        "allow bob read topic ticks",
        "allow bob all topic mine",
    ];
    admin.create_acls(&rules.map(acl)).unwrap();
    // Its owner has no password yet, like one who logs in by certificate.
    create(&mut admin, "mine view.of=ticks view.keys=A view.owner=ann").unwrap();
    let mut reader = wire_of(&broker, "bob");
    assert_eq!(fetch(&mut reader, "mine"), Ok(()));
    let hashes = [Hash::Sha256];
    let denied = Err(TopicAuthorizationFailed);
    for _ in 0..2 {
        admin.set_password("ann", PASSWORD, &hashes, 4_096).unwrap();
        assert_eq!(fetch(&mut reader, "mine"), Ok(()));
        admin.delete_credentials("ann", &hashes).unwrap();
        assert_eq!(fetch(&mut reader, "mine"), denied);
    }
    let mut bob = site.client(&broker, "bob");
    alter(&mut bob, "mine view.keys+=B view.owner=ann").unwrap();
    let revival = "mine view.owner.deleted=false";
    assert_eq!(alter(&mut bob, revival), Err(ClusterAuthorizationFailed));
    let misspelled = alter(&mut admin, "mine view.owner.deleted=ture");
    assert_eq!(misspelled, Err(InvalidConfig));
    assert_eq!(fetch(&mut reader, "mine"), denied);
    alter(&mut admin, revival).unwrap();
    assert_eq!(fetch(&mut reader, "mine"), Ok(()));
}

#[test]
fn a_running_command_names_the_owner_of_a_view_that_stops() {
    let site = Site::new(PROGRAM);
    let secured = "security.authorize=true security.super_users=ANONYMOUS";
    let broker = site.start(0, secured);
    let mut client = crate::cli::client(broker.core);
    create_ticks(&mut client);
    create(&mut client, "mine view.of=ticks view.keys=A").unwrap();
    let commands: [&[&str]; 3] = [
        &["topic", "consume", "mine", "--follow"],
        &["topic", "consume", "mine", "--follow", "--group", "g"],
        &[
            "sql",
            "--follow",
            "--from=start",
            "--format=json",
            "SELECT _offset FROM mine",
        ],
    ];
    let mut running = commands.map(|words| RunningCommand::start(broker.core, words));
    for command in &mut running {
        assert_ne!(command.next_line(), "");
    }
    alter(&mut client, "mine view.owner=nobody").unwrap();
    for command in running {
        let ran = command.end_by_itself();
        let cause = "its owner may not read its base ticks; allow that to User:nobody";
        assert!(ran.code == Some(1) && ran.errors.contains(cause), "{ran:?}");
    }
}

#[test]
fn a_view_stays_within_its_tenant_and_counts_as_a_topic() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let [mut shop, mut bank] = ["shop", "bank"].map(|id| tenants::tenant(&site, &broker, id));
    let http = Http::to("http", &broker).login("admin", PASSWORD);
    http.expect(200, "PUT /tenants/shop", &json!({"quotas": {"topics": 3}}));
    create_ticks(&mut shop);
    create(&mut shop, "mine view.of=ticks view.keys=A").unwrap();
    assert_eq!(consume(&mut shop, "mine"), [b"shown-A"]);
    let absent = create(&mut bank, "mine view.of=ticks view.keys=A");
    assert_eq!(absent, Err(UnknownTopicOrPartition));
    let config = ClientConfig {
        client_id: ALL_TENANTS_CLIENT.to_owned(),
        ..ClientConfig::default()
    };
    let security = site.tls().with_login(scram("admin"));
    let mut all = Client::connect_securely(&broker.core.to_string(), config, security).unwrap();
    for client in [&mut bank, &mut all] {
        let foreign = create(client, "theirs view.of=shop/ticks view.keys=A");
        assert_eq!(foreign, Err(InvalidConfig));
    }
    assert!(topics(&mut bank).is_empty());
    assert!(topics(&mut site.client(&broker, "admin")).is_empty());

    // The cluster's super user is nobody within the tenant.
    let restored = "shop/restored view.of=ticks view.keys=B";
    assert_eq!(create(&mut all, restored), Err(InvalidConfig));
    create(&mut all, &format!("{restored} view.owner=admin")).unwrap();
    let mut boss = wire_of(&broker, "shop/boss");
    assert_eq!(fetch(&mut boss, "restored"), Err(TopicAuthorizationFailed));
    shop.create_acls(&[acl("allow admin read topic ticks")])
        .unwrap();
    assert_eq!(consume(&mut shop, "restored"), [b"other-B"]);
    assert_eq!(topics(&mut shop), ["mine", "restored", "ticks"]);
    for fourth in ["more view.of=ticks view.keys=A", "more"] {
        assert_eq!(create(&mut shop, fourth), Err(PolicyViolation), "{fourth}");
    }
    http.bare(200, "DELETE /tenants/shop?force=true");
    assert!(topics(&mut all).is_empty());
}

#[test]
fn each_node_knows_a_view_and_its_changes() {
    let site = Site::new(PROGRAM);
    let nodes = site.cluster("node.cores=1");
    let mut clients: Vec<_> = nodes
        .iter()
        .map(|node| crate::cli::client(node.core))
        .collect();
    create_ticks(&mut clients[0]);
    create(&mut clients[1], "mine view.of=ticks view.keys=B").unwrap();
    alter(&mut clients[2], "mine view.keys=A").unwrap();
    for client in &mut clients {
        eventually("the node has the new filter", || {
            topics(client) == ["mine", "ticks"] && consume(client, "mine") == [b"shown-A"]
        });
    }
}
