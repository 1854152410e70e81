use streambus_broker_kafka::routing::Routing;
use streambus_broker_kafka::testing::{TestHost, answered};
use streambus_proto::messages::alter_partition_reassignments_request::ReassignableTopic;
use streambus_proto::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use streambus_proto::messages::elect_leaders_request::TopicPartitions;

use super::*;

#[test]
fn no_election_is_needed() {
    // Proves the outcome for each kind of partition and election, and the top-level error code. The
    // response to a request for all partitions names no partition.
    let host = TestHost::new(&[("a", 2)]);
    let elect = |election_type, topics: Option<Vec<(&'static str, Vec<i32>)>>, version| {
        let topics = topics.map(|topics| {
            let topics = topics
                .into_iter()
                .map(|(topic, partitions)| TopicPartitions {
                    topic: topic.into(),
                    partitions: partitions.into(),
                });
            topics.collect()
        });
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions: topics,
            ..ElectLeadersRequest::default()
        };
        let answer = answered(elect_leaders(&host.call(version), &request));
        let results = answer.replica_election_results.iter();
        let results: Vec<(String, Vec<i16>)> = results
            .map(|topic| {
                let codes = topic.partition_result.iter().map(|one| one.error_code);
                (topic.topic.to_string(), codes.collect())
            })
            .collect();
        (answer.error_code, results)
    };
    let named = |name: &str, codes: &[i16]| vec![(name.to_owned(), codes.to_vec())];
    let some = |name, partitions: &[i32]| Some(vec![(name, partitions.to_vec())]);
    for (election_type, topics, version, code, results) in [
        (0, some("a", &[0, 9]), 2, 0, named("a", &[84, 3])),
        (1, some("a", &[1]), 1, 0, named("a", &[84])),
        (0, some("no", &[0]), 0, 0, named("no", &[3])),
        (7, some("a", &[0]), 2, 42, named("a", &[42])),
        (7, some("a", &[0]), 0, 0, named("a", &[84])),
        (0, None, 2, 0, named("a", &[])),
        (7, None, 2, 42, vec![]),
        (7, Some(vec![]), 2, 0, vec![]),
    ] {
        let case = format!("{election_type} {topics:?} {version}");
        let answer = elect(election_type, topics, version);
        assert_eq!(answer, (code, results), "{case}");
    }
}

#[test]
fn a_move_between_cores_is_listed_until_it_is_cancelled() {
    let host = TestHost::new(&[("a", 1)]);
    host.finalize();
    let call = host.call(1);
    for (to, expected) in [(Some(vec![1]), "[1, 0] + [1] - [0]"), (None, "")] {
        let asked = ReassignablePartition {
            partition_index: 0,
            replicas: to.map(Into::into),
        };
        let repeated = RepeatedNodes::default();
        let done = async { Ok(reassign(&call, "a", &asked, true, &repeated).await) };
        assert_eq!(answered(done), Ok(()));
        let request = ListPartitionReassignmentsRequest {
            topics: None,
            ..ListPartitionReassignmentsRequest::default()
        };
        let answer = answered(list_partition_reassignments(&call, &request));
        let first = answer.topics.iter().next().and_then(|topic| {
            let one = topic.partitions.iter().next()?;
            let lists = [one.replicas, one.adding_replicas, one.removing_replicas];
            let [all, added, removed] = lists.map(|ids| ids.iter().collect::<Vec<i32>>());
            Some(format!("{all:?} + {added:?} - {removed:?}"))
        });
        assert_eq!(first.unwrap_or_default(), expected);
    }
}

#[test]
fn a_partition_of_the_only_node_stays_where_it_is() {
    // Proves each refusal with its sentence, and that the present place is accepted.
    let host = TestHost::new(&[("a", 2)]);
    let call = host.call(1);
    let here = host.image(|image| {
        let place = image.topic("a").and_then(|topic| topic.partition(0));
        let view = call.conn.view.of(image);
        view.leader_of(place.expect("it is there")).0
    });
    for (topic, index, replicas, code, part) in [
        ("a", 0, Some(vec![here]), 0, ""),
        ("a", 0, None, 85, ""),
        ("a", 0, Some(vec![]), 39, "an empty replica list"),
        ("a", 0, Some(vec![here, here]), 39, "more than once"),
        ("a", 0, Some(vec![5]), 39, "broker 5, but no such broker"),
        ("a", 9, Some(vec![here]), 3, "Unable to find partition a:9."),
        ("a", 9, None, 3, "Unable to find partition a:9."),
        ("no", 0, None, 3, "Unable to find a topic named no."),
    ] {
        let asked = ReassignablePartition {
            partition_index: index,
            replicas: replicas.clone().map(Into::into),
        };
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: topic.into(),
                partitions: vec![asked].into(),
            }]
            .into(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        let answer = answered(alter_partition_reassignments(&call, &request));
        let topics: Vec<_> = answer.responses.iter().collect();
        let partitions: Vec<_> = topics[0].partitions.iter().collect();
        let message = partitions[0].error_message.clone().unwrap_or_default();
        assert_eq!(
            partitions[0].error_code, code,
            "{topic}-{index} {replicas:?}"
        );
        assert!(message.contains(part), "{message}");
        assert_eq!(message.is_empty(), part.is_empty(), "{message}");
        assert_eq!((answer.error_code, answer.error_message), (0, None));
    }
    let request = ListPartitionReassignmentsRequest::default();
    let answer = answered(list_partition_reassignments(&call, &request));
    assert_eq!(answer.topics.len(), 0);
}

#[test]
fn replicas_stay_in_the_data_directory() {
    // Proves that the data directory takes what it has, and that no other directory is known.
    let call = TestHost::new(&[("a", 1)]).call(2);
    let data_dir = call.config().data.dir.as_str();
    for (path, codes) in [(data_dir, [0, 3]), ("/other", [57, 57])] {
        let topic = AlterReplicaLogDirTopic {
            name: "a".into(),
            partitions: vec![0, 9].into(),
        };
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: path.into(),
                topics: vec![topic].into(),
            }]
            .into(),
        };
        let answer = answered(alter_replica_log_dirs(&call, &request));
        let topics: Vec<_> = answer.results.iter().collect();
        let found: Vec<i16> = topics[0]
            .partitions
            .iter()
            .map(|one| one.error_code)
            .collect();
        assert_eq!(found, codes, "{path}");
    }
}
