//! `FindCoordinator`, and ids for idempotent producers.

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::coordinators::{GROUP, StatePartitions};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::{BrokerAddress, Routing};
use streambus_metadata::Refusal;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::Message;
use streambus_proto::messages::find_coordinator_request::FindCoordinatorRequest;
use streambus_proto::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use streambus_proto::messages::init_producer_id_response::InitProducerIdResponse;
use streambus_proto::wire::ArrayBuilder;

use super::topics::code_and_message;

/// The cost of finding one coordinator, in entries of a request (see
/// [`Steps`](streambus_broker_kafka::request_memory::Steps)).
const STEPS_OF_A_KEY: usize = 4;

/// The first version that asks for several keys at once.
const BATCHED_VERSION: i16 = 4;

/// `FindCoordinator`.
pub(crate) async fn find_coordinator(
    call: &Call<impl Host>,
    request: &FindCoordinatorRequest<'_>,
) -> Result<FindCoordinatorResponse<'static>, CloseReason> {
    if call.hides_metadata() {
        return Err(CloseReason::CutOff);
    }
    // Version 0 always asks for a group.
    let key_type = if call.version == 0 {
        GROUP
    } else {
        request.key_type
    };
    let partitions = if call.is_cut_off() {
        // The connection stays, because its client may fetch on it.
        let message = "the cluster has no controller; start more than half of its voters";
        Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message))
    } else {
        call.state_partitions(key_type).await
    };
    let find = |key: &str| {
        let resource = match key_type {
            GROUP => ResourceName::Group(key),
            _ => ResourceName::TransactionalId(key),
        };
        let allowed = call.authorize(Operation::Describe, resource);
        let allowed = allowed.map_err(|code| call.denial(code));
        Lookup::new(match allowed.as_ref().and(partitions.as_ref()) {
            Ok(partitions) => coordinator(call, partitions, key),
            Err(refusal) => Err(refusal.clone()),
        })
    };
    if call.version >= BATCHED_VERSION {
        let mut steps = Steps::default();
        let flexible_from = FindCoordinatorResponse::FLEXIBLE_FROM;
        let mut coordinators = ArrayBuilder::new(call.version, flexible_from);
        for key in &request.coordinator_keys {
            steps.take(STEPS_OF_A_KEY).await;
            let Lookup {
                node_id,
                host,
                port,
                outcome,
            } = find(&key);
            let (error_code, error_message) = code_and_message(outcome);
            coordinators.push(Coordinator {
                key: key.into_owned().into(),
                node_id,
                host: host.into(),
                port,
                error_code,
                // Kafka sends an empty message if there is no error. Clients do not expect null.
                error_message: Some(error_message.unwrap_or_default().into()),
            })?;
        }
        return Ok(FindCoordinatorResponse {
            coordinators: coordinators.finish(),
            ..FindCoordinatorResponse::default()
        });
    }
    let Lookup {
        node_id,
        host,
        port,
        outcome,
    } = find(&request.key);
    let (error_code, error_message) = code_and_message(outcome);
    Ok(FindCoordinatorResponse {
        error_code,
        // Kafka sends "NONE" too.
        error_message: Some(error_message.map_or("NONE".into(), Into::into)),
        node_id,
        host: host.into(),
        port,
        ..FindCoordinatorResponse::default()
    })
}

/// The broker that leads the partition with the state of `key`.
fn coordinator<H: Host>(
    call: &Call<H>,
    partitions: &StatePartitions<'_, H>,
    key: &str,
) -> Result<BrokerAddress, Refusal> {
    let found = partitions.of(Operation::Describe, key);
    let (_, place) = found.map_err(|code| Refusal::new(code, code.name()))?;
    let broker = call.routing(|routing| {
        let leader = routing.leader_of(place);
        { routing.brokers().into_iter() }.find(|broker| broker.id == leader)
    });
    broker.ok_or_else(|| {
        let message = "the partition that keeps its state has no leader now; try again";
        Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
    })
}

/// The coordinator of a key, or the reason why there is none.
struct Lookup {
    node_id: i32,
    host: String,
    port: i32,
    outcome: Result<(), Refusal>,
}

impl Lookup {
    fn new(found: Result<BrokerAddress, Refusal>) -> Lookup {
        match found {
            Ok(BrokerAddress { id, host, port, .. }) => Lookup {
                node_id: id.0,
                host,
                port: i32::from(port),
                outcome: Ok(()),
            },
            Err(refusal) => Lookup {
                node_id: -1,
                host: String::new(),
                port: -1,
                outcome: Err(refusal),
            },
        }
    }
}

/// `InitProducerId` of a producer without transactions. A producer that sends its id and has lost
/// its epoch gets a new id, as in Kafka.
pub(super) async fn idempotent_producer_id(
    call: &Call<impl Host>,
) -> Result<InitProducerIdResponse, CloseReason> {
    let drawn = call.draw_producer_id().await;
    Ok(match drawn {
        Ok(producer_id) => InitProducerIdResponse {
            producer_id: producer_id.0,
            producer_epoch: 0,
            ..InitProducerIdResponse::default()
        },
        Err(refusal) => {
            tracing::debug!(%refusal, "no producer id");
            InitProducerIdResponse {
                error_code: refusal.code.into(),
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdResponse::default()
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use streambus_broker_coordinators::producer_ids::ProducerIds;
    use streambus_broker_kafka::testing::{TestHost, answered};
    use streambus_shards::run_alone;

    #[test]
    fn a_coordinator_is_found_in_every_version() {
        // Proves the single and the batched form, and that both name the same broker.
        let host = TestHost::new(&[]);
        for version in 0..=6_i16 {
            let request = FindCoordinatorRequest {
                key: "a".into(),
                coordinator_keys: vec!["a".into(), "b".into()].into(),
                ..FindCoordinatorRequest::default()
            };
            let answer = answered(find_coordinator(&host.call(version), &request));
            if version < BATCHED_VERSION {
                // Partition 47 is on lane 1 of 2, which core 1 drives.
                assert_eq!(
                    (answer.error_code, answer.node_id, answer.port),
                    (0, 1, 10_093)
                );
                continue;
            }
            let found: Vec<(String, i32)> = answer
                .coordinators
                .iter()
                .map(|coordinator| (coordinator.key.to_string(), coordinator.node_id))
                .collect();
            assert_eq!(found, [("a".to_owned(), 1), ("b".to_owned(), 0)]);
        }
    }

    #[test]
    fn unknown_kinds_of_keys_are_refused() {
        // Proves the error in both forms, and that nobody is named.
        let host = TestHost::new(&[]);
        for version in [1, 5] {
            let request = FindCoordinatorRequest {
                key: "a".into(),
                key_type: 7,
                coordinator_keys: vec!["a".into()].into(),
            };
            let answer = answered(find_coordinator(&host.call(version), &request));
            let (code, node) = match answer.coordinators.iter().next() {
                Some(coordinator) => (coordinator.error_code, coordinator.node_id),
                None => (answer.error_code, answer.node_id),
            };
            assert_eq!((code, node), (42, -1));
        }
    }

    #[test]
    fn producer_ids_are_unique_over_cores() {
        // Proves that each core takes blocks of its own and that no id is given twice.
        run_alone(async {
            let host = TestHost::new(&[]);
            let cores = [ProducerIds::default(), ProducerIds::default()];
            let mut seen = std::collections::BTreeSet::new();
            for _ in 0..1_500 {
                for ids in &cores {
                    let id = ids.draw(&*host).await.expect("an id");
                    assert!(seen.insert(id), "{id} again");
                }
            }
            assert_eq!(host.submitted(), 4);
        })
        .expect("an executor");
    }
}
