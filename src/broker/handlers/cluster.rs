//! `DescribeCluster` and `UnregisterBroker`: the brokers that a listener advertises.
//! `DescribeFormerReplicas` and `AbandonBroker` are APIs of our own for the removal of one.

use streambus_broker_kafka::access::ResourceName;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::routing::{BrokerPlace, Routing};
use streambus_metadata::commands::AbandonNode;
use streambus_metadata::{Command, NodeId, Refusal, SIXTH_VERSION};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_cluster_request::DescribeClusterRequest;
use streambus_proto::messages::describe_cluster_response::{
    DescribeClusterBroker, DescribeClusterResponse,
};
use streambus_proto::messages::unregister_broker_request::UnregisterBrokerRequest;
use streambus_proto::messages::unregister_broker_response::UnregisterBrokerResponse;
use streambus_proto::messages::{
    AbandonBrokerRequest, AbandonBrokerResponse, DescribeFormerReplicasRequest,
    DescribeFormerReplicasResponse,
};

use super::topics::code_and_message;

/// The endpoint types that a request may ask for, by Kafka's numbers.
const ENDPOINT_BROKERS: i8 = 1;
const ENDPOINT_CONTROLLERS: i8 = 2;

/// `DescribeCluster`.
pub(crate) async fn describe_cluster(
    call: &Call<impl Host>,
    request: &DescribeClusterRequest,
) -> Result<DescribeClusterResponse<'static>, CloseReason> {
    // Version 0 has no endpoint type.
    let endpoint_type = if call.version == 0 {
        ENDPOINT_BROKERS
    } else {
        request.endpoint_type
    };
    let refused = |code: ErrorCode, message: String| DescribeClusterResponse {
        error_code: code.into(),
        error_message: Some(message.into()),
        endpoint_type: ENDPOINT_BROKERS,
        cluster_authorized_operations: i32::MIN,
        ..DescribeClusterResponse::default()
    };
    match endpoint_type {
        ENDPOINT_BROKERS => {}
        ENDPOINT_CONTROLLERS => {
            let message = "The request was sent to an endpoint of type BROKER, but we wanted an \
                           endpoint of type CONTROLLER";
            return Ok(refused(
                ErrorCode::MismatchedEndpointType,
                message.to_owned(),
            ));
        }
        other => {
            let message = format!("Unsupported endpoint type {other}; 1 asks for brokers");
            return Ok(refused(ErrorCode::UnsupportedEndpointType, message));
        }
    }
    let (serving, fenced, controller) = call.routing(|routing| {
        let fenced = request
            .include_fenced_brokers
            .then(|| routing.fenced_brokers());
        (
            routing.brokers(),
            fenced.unwrap_or_default(),
            routing.controller(),
        )
    });
    let serving = serving.into_iter().map(|broker| (broker, false));
    let fenced = fenced.into_iter().map(|broker| (broker, true));
    let brokers = serving.chain(fenced);
    let brokers = brokers.map(|(broker, is_fenced)| DescribeClusterBroker {
        broker_id: broker.id.0,
        host: broker.host.into(),
        port: i32::from(broker.port),
        rack: broker.rack.map(Into::into),
        is_fenced,
    });
    let wants_operations = request.include_cluster_authorized_operations;
    let cluster_id = call.cluster(|cluster| cluster.cluster_id().to_owned());
    Ok(DescribeClusterResponse {
        error_message: None,
        endpoint_type,
        cluster_id: cluster_id.into(),
        controller_id: controller.0,
        brokers: brokers.collect(),
        cluster_authorized_operations: if wants_operations {
            call.authorized_operations(ResourceName::Cluster)
        } else {
            i32::MIN
        },
        ..DescribeClusterResponse::default()
    })
}

/// The node that a client means by one of its brokers.
pub(super) fn node_of(call: &Call<impl Host>, broker: BrokerId) -> Result<NodeId, Refusal> {
    let place = call.routing(|routing| routing.place_of(broker));
    // A node that has joined and was then refused is a member without a registration.
    let member = call.cluster(|cluster| {
        let mut members = cluster.members().map(|member| member.node);
        members.find(|node| cluster.routing().broker_of(*node, 0) == broker)
    });
    place
        .map(|BrokerPlace { node, .. }| node)
        .or(member)
        .ok_or_else(|| {
            let message = format!("Broker ID {} is not currently registered", broker.0);
            Refusal::new(ErrorCode::BrokerIdNotRegistered, message)
        })
}

/// `UnregisterBroker`: removes a node that has stopped and holds no partitions.
pub(crate) async fn unregister_broker(
    call: &Call<impl Host>,
    request: &UnregisterBrokerRequest,
) -> Result<UnregisterBrokerResponse<'static>, CloseReason> {
    let removed = match node_of(call, BrokerId(request.broker_id)) {
        Ok(node) => call.submit(Command::RemoveNode { node }).await.map(drop),
        Err(unknown) => Err(unknown),
    };
    let (error_code, error_message) = code_and_message(removed);
    Ok(UnregisterBrokerResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..UnregisterBrokerResponse::default()
    })
}

/// `AbandonBroker`: as `UnregisterBroker`, and gives up the former replicas of the node.
pub(crate) async fn abandon_broker(
    call: &Call<impl Host>,
    request: &AbandonBrokerRequest,
) -> Result<AbandonBrokerResponse<'static>, CloseReason> {
    let abandon = async {
        let node = node_of(call, BrokerId(request.broker_id))?;
        // Version 5 records no former replicas, so none keeps a node from its removal.
        let command = if call.cluster(|cluster| cluster.version() < SIXTH_VERSION) {
            Command::RemoveNode { node }
        } else {
            AbandonNode { node }.into()
        };
        call.submit(command).await.map(drop)
    };
    let (error_code, error_message) = code_and_message(abandon.await);
    Ok(AbandonBrokerResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..AbandonBrokerResponse::default()
    })
}

/// `DescribeFormerReplicas`: how many of a node may be last copies. Any broker answers, because the
/// node may be down.
pub(crate) async fn describe_former_replicas(
    call: &Call<impl Host>,
    request: &DescribeFormerReplicasRequest,
) -> Result<DescribeFormerReplicasResponse<'static>, CloseReason> {
    let mut response = DescribeFormerReplicasResponse::default();
    let count = async {
        // The client may discard a disk after this answer, so it must not be outdated.
        let current = call.catch_up().await;
        current.map_err(|code| Refusal::new(code, "no controller answers; try again"))?;
        let node = node_of(call, BrokerId(request.broker_id))?;
        let count = call.cluster(|cluster| cluster.last_copies_on(node));
        response.last_copies = i32::try_from(count).unwrap_or(i32::MAX);
        Ok(())
    };
    let (error_code, error_message) = code_and_message(count.await);
    response.error_code = error_code;
    response.error_message = error_message.map(Into::into);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use streambus_broker_kafka::testing::{TestHost, answered};

    #[test]
    fn a_listener_shows_its_brokers() {
        // Proves ids, addresses and the controller, and that operations come only when asked for.
        let ask = |with| DescribeClusterRequest {
            include_cluster_authorized_operations: with,
            endpoint_type: ENDPOINT_BROKERS,
            ..DescribeClusterRequest::default()
        };
        let call = TestHost::new(&[]).call(2);
        let answer = answered(describe_cluster(&call, &ask(false)));
        assert_eq!(
            (answer.error_code, &*answer.cluster_id, answer.controller_id),
            (0, "test", 0)
        );
        let brokers: Vec<(i32, String, i32)> = answer
            .brokers
            .iter()
            .map(|broker| (broker.broker_id, broker.host.to_string(), broker.port))
            .collect();
        let host = || "localhost".to_owned();
        assert_eq!(brokers, [(0, host(), 10_092), (1, host(), 10_093)]);
        assert_eq!(answer.cluster_authorized_operations, i32::MIN);
        let answer = answered(describe_cluster(&call, &ask(true)));
        let operations = answer.cluster_authorized_operations;
        let bits: Vec<i32> = (0..32).filter(|bit| operations >> bit & 1 == 1).collect();
        assert_eq!(bits, [5, 7, 8, 9, 10, 11, 12]);
    }

    #[test]
    fn a_node_that_runs_is_not_removed() {
        // Proves the refusals for a broker of a running node and for an unknown one.
        let call = TestHost::new(&[]).call(0);
        for (broker_id, code, part) in [(1, 42, "stop it first"), (9, 102, "not currently")] {
            let request = UnregisterBrokerRequest { broker_id };
            let answer = answered(unregister_broker(&call, &request));
            let message = answer.error_message.unwrap_or_default();
            assert_eq!(answer.error_code, code);
            assert!(message.contains(part), "{message}");
        }
    }

    #[test]
    fn controllers_are_not_shown() {
        // Proves the errors for the endpoint types that this is not, from version 1 on.
        let host = TestHost::new(&[]);
        for (endpoint_type, version, code) in [(2, 1, 114), (3, 2, 115), (0, 0, 0), (2, 0, 0)] {
            let request = DescribeClusterRequest {
                endpoint_type,
                ..DescribeClusterRequest::default()
            };
            let answer = answered(describe_cluster(&host.call(version), &request));
            assert_eq!(
                answer.error_code, code,
                "{endpoint_type} in version {version}"
            );
        }
    }
}
