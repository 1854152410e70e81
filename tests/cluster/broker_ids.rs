//! Broker ids change when the first node of a cluster advertises its cores.

use streambus_harness::site::Site;
use streambus_harness::wire::Wire;
use streambus_proto::messages::ApiVersionsRequest;

use crate::process::eventually;

#[test]
fn a_connection_ends_when_its_broker_id_goes_to_a_core_of_another_node() {
    let site = Site::new(crate::PROGRAM);
    let mut nodes = site.cluster("node.cores=1 listeners.core.advertise=node");
    let is_served = |wire: &mut Wire| {
        wire.send(&ApiVersionsRequest::default(), 0).is_ok() && wire.receive().is_some()
    };
    let [mut changed, mut other] = [nodes[1].core, nodes[1].node].map(Wire::connect);
    assert!(is_served(&mut changed) && is_served(&mut other));
    nodes.remove(0).stop();
    let _with_cores = site.member(0, "");
    eventually("the connection ends", || !is_served(&mut changed));
    assert!(is_served(&mut other) && is_served(&mut Wire::connect(nodes[0].core)));
}
