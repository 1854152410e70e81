//! A streams group as an operator sees it. `tests/clients` runs Kafka Streams itself.

use streambus_harness::metrics::scrape;
use streambus_harness::site::Site;
use streambus_proto::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use streambus_proto::messages::{FindCoordinatorRequest, StreamsGroupHeartbeatRequest};

use crate::PROGRAM;
use crate::process::eventually;
use crate::wire::Wire;

#[test]
fn a_group_without_its_source_is_listed_and_counted_as_not_ready() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "node.cores=1");
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["absent".into()].into(),
        ..Subtopology::default()
    };
    let none = || Some(Vec::new().into());
    let join = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "m".into(),
        process_id: Some("p".into()),
        rebalance_timeout_ms: 60_000,
        active_tasks: none(),
        standby_tasks: none(),
        warmup_tasks: none(),
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology].into(),
        }),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let find = FindCoordinatorRequest {
        key: "app".into(),
        ..FindCoordinatorRequest::default()
    };
    let mut wire = Wire::connect(broker.core);
    eventually("the member has joined", || {
        wire.ask(&find, 3, |_| ());
        wire.ask(&join, 1, |it| it.error_code == 0)
    });
    let listed = site.good(&format!("group list -b {}", broker.core)).out;
    assert!(listed.contains("NotReady"), "{listed}");
    eventually("the metric has the group", || {
        scrape(broker.admin).contains(r#"streambus_groups{core="0",state="NotReady"} 1"#)
    });
}
