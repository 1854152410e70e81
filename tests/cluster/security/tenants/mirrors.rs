//! Mirrored topics belong to the operator, and respect the names of tenants.

use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorChange, MirrorQuery, MirrorSource};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;

use super::*;

#[test]
fn only_an_operator_who_asks_for_all_tenants_reaches_their_mirrors() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, BOUND);
    Http::to("http", &broker).expect(201, "POST /tenants", &json!({"id": "a"}));
    let create = MirrorChange::Create {
        source: MirrorSource {
            link: "restore:1".to_owned(),
            ..MirrorSource::default()
        },
        partitions: 1,
        replication_factor: None,
        configs: Vec::new(),
    };
    let code = |client: &mut Client, topic| match client.alter_mirror(topic, &create, false) {
        Ok(()) => ErrorCode::None,
        Err(ClientError::Refused { refusal, .. }) => refusal.code,
        Err(other) => panic!("{other}"),
    };
    let config = streambus_client::blocking::ClientConfig {
        client_id: ALL_TENANTS_CLIENT.to_owned(),
        ..Default::default()
    };
    let mut operator = Client::connect(&broker.node.to_string(), config).unwrap();
    let mut a = client(broker.core);
    let mut default = client(broker.node);
    assert_eq!(code(&mut a, "t"), ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(code(&mut default, "a/t"), ErrorCode::InvalidTopicException);
    assert_eq!(code(&mut operator, "a/t"), ErrorCode::None);
    assert_eq!(topics(&mut a), ["t"]);
    let all = MirrorQuery::default();
    assert_eq!(operator.describe_mirrors(&all).unwrap().topics.len(), 1);
    assert_eq!(default.describe_mirrors(&all).unwrap().topics, []);
}
