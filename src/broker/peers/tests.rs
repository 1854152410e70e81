//! Tests frames and links in a simulation, and frames over real sockets.

use std::cell::Cell;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::Versions;
use streambus_metadata::derived::{Golden, assert_golden};
use streambus_security::{NodeProof, NodeSecurity};
use streambus_settings::Config;
use streambus_settings::cluster::ClusterConfig;
use streambus_shards::sim::{Kill, Simulation, run};
use streambus_shards::{BufMut, Listener, Stream, now, run_alone, sleep, spawn};
use streambus_telemetry::{BreakerMetrics, Registry};

use super::handshake::Greeting;
use super::testing::{network, on_a_host, peer};
use super::*;

/// The address of [`listen`].
const ADDRESS: &str = "10.0.0.1:33145";

fn listen() -> Listener {
    Listener::bind(ADDRESS.parse().unwrap(), false).unwrap()
}

#[test]
fn a_node_that_does_not_greet_opens_the_breaker() {
    // Proves the settings of connections and breakers, and their metrics.
    on_a_host(async {
        let config = ClusterConfig {
            connect_timeout_ms: 2_000,
            breaker_failures: 2,
            breaker_successes: 2,
            breaker_open_ms: 9_000,
            ..ClusterConfig::default()
        };
        let registry = Registry::new();
        let own = Network::new(
            Versions::OWN,
            &config,
            None,
            BreakerMetrics::new(&registry, 0),
        );
        let shows = |line: &str| assert!(registry.render().contains(line), "{line}");
        // Refusals do not count.
        for _ in 0..3 {
            let error = own.connect(ADDRESS).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        }
        let listener = listen();
        for seconds in [2, 2, 0] {
            let began = now();
            assert_eq!(
                own.connect(ADDRESS).await.unwrap_err().kind(),
                ErrorKind::TimedOut
            );
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
        shows("breakers_open{core=\"0\"} 1");
        let _serving = spawn(network().accept(listener, async |_| {}));
        for is_reached in [false, true] {
            sleep(Duration::from_secs(5)).await;
            assert_eq!(own.connect(ADDRESS).await.is_ok(), is_reached);
        }
        shows("breakers_open{core=\"0\"} 0");
        shows("breakers_half_open{core=\"0\"} 1");
        own.connect(ADDRESS).await.unwrap();
        shows("breakers_half_open{core=\"0\"} 0");
        for (result, count) in [("succeeded", 2), ("failed", 5), ("rejected", 2)] {
            shows(&format!(
                "breaker_calls_total{{core=\"0\",result=\"{result}\"}} {count}"
            ));
        }
        shows("breaker_changes_total{core=\"0\"} 3");
    });
}

#[test]
fn a_timeout_changes_for_open_connections() {
    on_a_host(async {
        let silent = async |_stream| std::future::pending().await;
        let _serving = spawn(network().accept(listen(), silent));
        let own = network();
        let mut reader = FrameReader::new(own.connect(ADDRESS).await.unwrap());
        own.configure(&ClusterConfig {
            silence_timeout_ms: 7_000,
            ..ClusterConfig::default()
        });
        let began = now();
        assert_eq!(
            reader.next_of_living().await.unwrap_err().kind(),
            ErrorKind::TimedOut
        );
        assert_eq!(began.elapsed().as_secs(), 7);
    });
}

#[test]
fn a_connection_goes_to_the_core_that_was_called() {
    // Proves that a core which does not serve yet refuses without opening the breaker, and that the
    // control thread keeps its own connections.
    on_a_host(async {
        let own = network();
        let control = network();
        let core = network();
        let say = async |stream: PeerStream, kind: u8| {
            FrameReader::new(stream.clone()).first().await.unwrap();
            send_frame(&stream, kind, &[]).await.unwrap();
        };
        let _serving = spawn(Rc::clone(&control).accept(listen(), move |stream| say(stream, 1)));
        let called = CalledCore::sample();
        for _ in 0..20 {
            let error = own.connect_core(ADDRESS, called).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        }
        control.pass_to_cores(move |connection| {
            assert_eq!(connection.called(), called);
            core.adopt(connection, move |stream| say(stream, 2));
            std::future::ready(())
        });
        for (stream, kind) in [
            (own.connect(ADDRESS).await.unwrap(), 1),
            (own.connect_core(ADDRESS, called).await.unwrap(), 2),
        ] {
            send_frame(&stream, 0, &[]).await.unwrap();
            assert_eq!(FrameReader::new(stream).next().await.unwrap().kind, kind);
        }
    });
}

#[test]
fn golden_greetings_and_frames() {
    on_a_host(async {
        let listener = listen();
        let stream = peer(
            Stream::connect(listener.local_addr().unwrap())
                .await
                .unwrap(),
        );
        let mut alive = Frames::default();
        alive.push_alive();
        alive.send(&stream).await.unwrap();
        let versions = Versions::default();
        handshake::answer(&stream, versions, versions)
            .await
            .unwrap();
        drop(stream);
        let other = listener.accept().await.unwrap();
        let mut buf = BufMut::with_capacity(99);
        loop {
            let (count, more) = other.read(buf).await;
            buf = more;
            if count.unwrap() == 0 {
                break;
            }
        }
        assert_golden(
            "frames",
            buf.as_slice(),
            b"\0\0\0\0\xfd\xbc\x79\x2e\x05\x02\0\0\0\xfc\x01\x01\x34\x45\x31\xd8",
        );
    });
    let call = Greeting {
        versions: Versions {
            oldest: 1,
            newest: 2,
        },
        core: Some(CalledCore::sample()),
    };
    let golden = [b"\x01\x02", CalledCore::BYTES].concat();
    assert_golden("a call of a core", &call.encode(), &golden);
    assert_eq!(Greeting::take(&golden), Some(call));
    streambus_shards::sim::mutated(&[golden], |bytes| {
        let _ = Greeting::take(bytes);
    });
}

/// Sends frames of all sizes, and compares what arrives.
async fn all_sizes() {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into(), false).unwrap();
    let address = listener.local_addr().unwrap();
    let sizes = [0, 1, 5, 65_531, 65_536, 70_000, 3_000_000, 2];
    let sending = spawn(async move {
        let stream = peer(Stream::connect(address).await.unwrap());
        for (kind, size) in (0_u8..).zip(sizes) {
            let half = Buf::from(vec![kind; size / 2]);
            let rest = Buf::from(vec![kind; size - size / 2]);
            send_frame(&stream, kind, &[half, rest]).await.unwrap();
        }
    });
    let mut reader = FrameReader::new(peer(listener.accept().await.unwrap()));
    for (kind, size) in (0_u8..).zip(sizes) {
        let frame = reader.next().await.unwrap();
        assert_eq!((frame.kind, frame.body.len()), (kind, size));
        assert!(frame.body.iter().all(|byte| *byte == kind), "{size} bytes");
    }
    sending.await;
    let end = reader.next().await.unwrap_err();
    assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
}

#[test]
fn frames_arrive_whole() {
    // Proves that frames of all sizes arrive unchanged and in order, over real sockets.
    run_alone(all_sizes()).unwrap();
}

#[test]
fn a_stranger_is_not_waited_for() {
    // Proves that the first frame of a connection must be small and whole, and must arrive soon.
    on_a_host(async {
        let listener = listen();
        let large = u32::try_from(FRAME_BYTES_MAX).unwrap().to_le_bytes();
        for (sent, expected) in [
            (vec![], ErrorKind::TimedOut),
            (vec![1, 0, 0, 0, 7, 7, 0, 0, 0, 0], ErrorKind::InvalidData),
            (large.to_vec(), ErrorKind::TimedOut),
            ([&large[..], &[0]].concat(), ErrorKind::InvalidData),
        ] {
            let stranger = Stream::connect(listener.local_addr().unwrap()).await;
            let stranger = stranger.unwrap();
            if !sent.is_empty() {
                stranger.write_all(&[sent.into()]).await.unwrap();
            }
            let mut reader = FrameReader::new(peer(listener.accept().await.unwrap()));
            assert_eq!(reader.first().await.unwrap_err().kind(), expected);
        }
    });
}

#[test]
fn a_link_recovers_and_sends_nothing_old() {
    // Proves that a node is reached again after it was down, and that it does not get the messages
    // of that time.
    let report = run(Simulation::new(3), |world| async move {
        let address = IpAddr::from([10, 0, 0, 1]);
        let host = world.add_host(address);
        let peers = Peers::new(network(), vec![7]);
        let to = SocketAddr::new(address, 33_145);
        let name = to.to_string();
        for life in 1..3_u8 {
            world.boot(host);
            let first = Rc::new(Cell::new(0));
            let seen = Rc::clone(&first);
            let serving = async move {
                let listener = Listener::bind(to, false).unwrap();
                let stream = peer(listener.accept().await.unwrap());
                let other = handshake::greeting(&stream, None).await.unwrap().versions;
                handshake::answer(&stream, Versions::OWN, other)
                    .await
                    .unwrap();
                let mut reader = FrameReader::new(stream);
                let hello = reader.next().await.unwrap();
                assert_eq!((hello.kind, &*hello.body), (link::HELLO, &[7_u8][..]));
                seen.set(reader.next().await.unwrap().kind);
            };
            world.spawn_on(host, serving).detach();
            while first.get() == 0 {
                peers.send(&name, life, Vec::new());
                sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(first.get(), life);
            world.kill(host, Kill::Process);
            while !peers.is_down(&name) {
                peers.send(&name, 99, Vec::new());
                sleep(Duration::from_millis(10)).await;
            }
        }
    });
    if let Err(failure) = report.result {
        panic!("{failure}\n{:#?}", report.notes);
    }
}

fn proof_by_secret() -> Arc<NodeProof> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut &file, b"0123456789abcdef").unwrap();
    let mut config = Config::default();
    config.cluster.secret_file = Some(file.path().display().to_string());
    NodeSecurity::load(&config).unwrap().cluster.unwrap()
}

fn network_with(proof: Arc<NodeProof>) -> Rc<Network> {
    let metrics = BreakerMetrics::new(&Registry::new(), 0);
    let config = ClusterConfig::default();
    Network::new(Versions::OWN, &config, Some(proof), metrics)
}

#[test]
fn an_open_connection_without_proof_ends_once_the_secret_is_demanded() {
    let proof = proof_by_secret();
    on_a_host(async move {
        proof.await_secret(true);
        let echo = async |stream: PeerStream| {
            let mut reader = FrameReader::new(stream.clone());
            while let Ok(frame) = reader.next().await {
                send_frame(&stream, frame.kind, &[]).await.unwrap();
            }
        };
        let _serving = spawn(network_with(Arc::clone(&proof)).accept(listen(), echo));
        let is_served = async |stream: &PeerStream| {
            send_frame(stream, 1, &[]).await.unwrap();
            FrameReader::new(stream.clone()).next().await.is_ok()
        };
        let stranger = network().connect(ADDRESS).await.unwrap();
        let member = network_with(Arc::clone(&proof));
        let member = member.connect(ADDRESS).await.unwrap();
        assert!(is_served(&stranger).await && is_served(&member).await);
        proof.await_secret(false);
        assert!(!is_served(&stranger).await && is_served(&member).await);
    });
}

#[test]
fn golden_offer_of_a_secret() {
    let proof = proof_by_secret();
    on_a_host(async move {
        let id = proof.secret.as_ref().unwrap().keys()[0].id;
        let listener = listen();
        let calling = spawn(async move { network_with(proof).connect(ADDRESS).await });
        let stream = listener.accept().await.unwrap();
        let mut offer = BufMut::with_capacity(99);
        while offer.len() < 36 {
            let count;
            (count, offer) = stream.read(offer).await;
            assert!(count.unwrap() > 0);
        }
        assert_eq!(offer.as_slice(), [&b"SBS\x01"[..], &id, &id].concat());
        stream.write_all(&[vec![255].into()]).await.unwrap();
        let error = calling.await.unwrap_err();
        assert!(error.to_string().contains("different secrets"), "{error}");
    });
}
