//! A simulated host and network, for the tests of this crate and of those above it.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use streambus_metadata::{
    Change, Delta, Identity, Image, Limits, NodeFile, NodeId, NodeView, Registration, Versions,
};
use streambus_settings::cluster::ClusterConfig;
use streambus_shards::sim::{Simulation, run};
use streambus_shards::{Listener, Stream, run_alone, spawn};
use streambus_telemetry::{BreakerMetrics, Registry};

use crate::{Frame, FrameReader, Frames, Network, PeerStream};

/// A network with the default settings.
pub fn network() -> Rc<Network> {
    let metrics = BreakerMetrics::new(&Registry::new(), 0);
    Network::new(Versions::OWN, &ClusterConfig::default(), None, metrics)
}

/// A connection without its handshake.
pub fn peer(stream: Stream) -> PeerStream {
    let network = network();
    network.peer(stream, network.permit(0).expect("a new network has room"))
}

/// The frames as they arrive over a socket.
pub fn arrived(frames: Frames, count: usize) -> Vec<Frame> {
    let (sender, came) = std::sync::mpsc::channel();
    let sent = async move {
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), false);
        let listener = listener.expect("loopback works");
        let address = listener.local_addr().expect("loopback works");
        let sending = spawn(async move {
            let stream = Stream::connect(address).await.expect("loopback works");
            frames.send(&peer(stream)).await.expect("loopback works");
        });
        let mut reader = FrameReader::new(peer(listener.accept().await.expect("loopback works")));
        for _ in 0..count {
            sender
                .send(reader.next().await.expect("loopback works"))
                .expect("loopback works");
        }
        sending.await;
    };
    run_alone(sent).expect("loopback works");
    came.iter().collect()
}

/// Runs `body` on a simulated host.
pub fn on_a_host(body: impl Future<Output = ()> + 'static) {
    let report = run(Simulation::new(1), |world| async move {
        let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
        world.boot(host);
        world.spawn_on(host, body).await;
    });
    if let Err(failure) = report.result {
        panic!("{failure}\n{:#?}", report.notes);
    }
}

/// The metadata of node 0 in a cluster of three nodes with one lane each.
pub fn view() -> NodeView {
    let identity = Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    };
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: Limits::default(),
    };
    let mut view = NodeView::new(Image::of_version(Versions::OWN.oldest), identity, file);
    for node in 0..3 {
        let registration = Registration {
            lanes: 1,
            ..Registration::default()
        };
        view.absorb(&Delta {
            after: view.index(),
            index: view.index().next(),
            changes: vec![Change::NodeRegistered {
                node: NodeId(node),
                registration,
            }],
        });
    }
    view
}

/// Fails unless `test` passes, and fails with this planted bug.
pub fn catches(bug: &'static str, test: fn()) {
    test();
    streambus_planted::plant(Some(bug));
    let ended = std::panic::catch_unwind(test);
    streambus_planted::plant(None);
    assert!(ended.is_err(), "{bug} is not caught");
}
