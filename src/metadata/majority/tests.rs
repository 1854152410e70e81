use super::*;
use crate::test_cluster::{KEY, TestCluster, assigned, map};
use crate::{Alteration, Command, Election, snapshot};

const MAJORITY: (&str, &str) = (COMMIT_QUORUM, "majority");

impl TestCluster {
    fn set_slack(&mut self, replicas: u8) {
        let place = self.place().clone();
        let changes = vec![SlackChange {
            key: KEY,
            leader_epoch: place.leader_epoch,
            partition_epoch: place.partition_epoch,
            replicas,
        }];
        let leader = place.leader;
        self.decide(&SetSlack { leader, changes }.into()).unwrap();
    }

    fn with_slack() -> TestCluster {
        let mut cluster = TestCluster::new(5, 3, &[]);
        let layout = assigned(&[0, 1_000, 2_000]);
        cluster.create(layout, &[MAJORITY]).unwrap();
        cluster.set_slack(1);
        cluster
    }
}

#[test]
fn the_setting_is_refused_where_it_cannot_hold() {
    let three = &[0, 1_000, 2_000][..];
    for (brokers, other, words) in [
        (&[0, 1_000][..], "false", "not 2"),
        (&[0, 1, 1_000], "false", "needs 3 replicas"),
        (three, "true", "can't be combined"),
    ] {
        let mut cluster = TestCluster::new(5, 2 + u16::from(brokers == three), &[]);
        let created = cluster.create(assigned(brokers), &[MAJORITY, (WRITE_CACHING, other)]);
        let message = created.unwrap_err().message;
        assert!(message.contains(words), "{message}");
    }
    let mut cluster = TestCluster::with_slack();
    let message = cluster.reassign(&[0, 1_000]).unwrap_err().message;
    assert!(message.contains("needs 3 replicas"), "{message}");
    let internal = map(&[(INTERNAL_COMMIT_QUORUM, "majority")]);
    assert!(check_brokers(ConfigScope::Node(NodeId(0)), &internal).is_err());
    assert!(check_brokers(ConfigScope::Cluster, &internal).is_ok());
}

#[test]
fn a_topic_that_is_left_with_two_replicas_takes_other_settings() {
    let mut cluster = TestCluster::with_slack();
    let id = KEY.topic;
    let index = KEY.index;
    let mut place = cluster.place().in_next_partition_epoch();
    place.replicas.truncate(2);
    place.in_sync.truncate(2);
    cluster.absorb(Change::PartitionChanged { id, index, place });
    let alter = |pairs| Command::AlterTopicConfig {
        topic: "t".to_owned(),
        alteration: Alteration::Replace(
            map(pairs)
                .into_iter()
                .map(|(name, it)| (name, Some(it)))
                .collect(),
        ),
    };
    cluster
        .decide(&alter(&[MAJORITY, ("retention.ms", "5")]))
        .unwrap();
    cluster.decide(&alter(&[])).unwrap();
    assert!(cluster.decide(&alter(&[MAJORITY])).is_err());
}

#[test]
fn only_the_leader_ends_the_membership_of_a_fenced_replica() {
    let mut cluster = TestCluster::with_slack();
    cluster.fence(2, true);
    assert_eq!(cluster.place().eligible_leaders, [NodeId(2)]);
    cluster.set_slack(2);
    assert_eq!(cluster.place().slack(), 1, "one replica must have a record");
    cluster.set_slack(0);
    assert_eq!(cluster.place().members().count(), 2);
}

#[test]
#[should_panic(expected = "can_spare")]
fn a_repair_of_a_needed_member_is_found() {
    planted::plant(Some("spare-a-needed-member"));
    a_partition_with_too_few_members_needs_them_or_an_unclean_election();
}

#[test]
fn a_partition_with_too_few_members_needs_them_or_an_unclean_election() {
    let mut cluster = TestCluster::with_slack();
    cluster.fence(0, true);
    assert!(cluster.0.is_led(cluster.place()) && cluster.0.can_spare(cluster.place(), NodeId(0)));
    cluster.fence(2, true);
    assert!(!cluster.0.is_led(cluster.place()));
    assert!(!cluster.0.can_spare(cluster.place(), NodeId(0)));
    let id = KEY.topic;
    let index = KEY.index;
    let election = Election::Unclean;
    cluster
        .decide(&Command::ElectLeader {
            id,
            index,
            election,
        })
        .unwrap();
    assert_eq!(
        (cluster.place().slack, cluster.place().members().count()),
        (None, 0)
    );
    assert!(crate::tables::LogPoll::of(&cluster.0, KEY).is_some());
}

#[test]
fn a_place_with_slack_keeps_its_golden_bytes() {
    let cluster = TestCluster::with_slack();
    let id = KEY.topic;
    let index = KEY.index;
    let place = cluster.place().clone();
    let partitions = vec![place.clone()];
    let configs = ConfigMap::new();
    let changes = [
        Change::PartitionChanged { id, index, place },
        Change::PartitionsAdded {
            id,
            first: 1,
            partitions: partitions.clone(),
        },
        Change::TopicCreated {
            name: "t".to_owned(),
            id,
            partitions,
            configs,
        },
    ];
    let mut bytes = Vec::new();
    for change in &changes {
        change.encode(&mut bytes);
    }
    assert_eq!(
        crate::derived::golden_line(&"Changes", &bytes),
        "Changes \
         1700390000000101010101010101010101010101010100000000030000000001000000020000000000000000\
         0001000000030000010002000001010000000016003d00000001010101010101010101010101010101010000\
         0001000000030000000001000000020000000000000000000100000003000001000200000101000000001500\
         4200000001000000740101010101010101010101010101010101000000030000000001000000020000000000\
         0000000001000000030000010002000001010000000000000000"
    );
    let mut rest = &*bytes;
    assert_eq!(changes, [(); 3].map(|()| Change::take(&mut rest).unwrap()));
    let pieces: Vec<u8> = snapshot::pieces(&cluster.0).flatten().collect();
    assert!(pieces.windows(6).any(|six| six == [1, 1, 0, 0, 0, 0]));
}
