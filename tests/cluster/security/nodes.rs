//! TLS between nodes.

use std::io::{Read, Write};
use std::net::TcpStream;

use streambus_auth::rustls::StreamOwned;
use streambus_auth::tls;

use super::*;
use crate::nodes::free_ports;

#[test]
fn a_running_cluster_is_secured_node_by_node() {
    // The steps of the manual. After each restart, a record needs all three nodes.
    let site = Site::with_certificates(PROGRAM);
    let mut nodes = site.cluster("node.cores=1");
    let old_client = |node: &Broker| crate::cli::client(node.node);
    crate::cli::good(
        nodes[0].node,
        &[
            "topic",
            "create",
            "t",
            "-r3",
            "--config=min.insync.replicas=3",
        ],
        b"",
    );
    let both = format!("node.cores=1 {SECURED} listeners.node.sasl= {NODE_TLS}");
    let mut written = Vec::new();
    let mut restart_all =
        |nodes: &mut Vec<Broker>, settings: &str, client: &dyn Fn(&Broker) -> Client| {
            for node in 0..3 {
                nodes.remove(node).stop();
                nodes.insert(node, site.member(node, settings));
                written.push(written.len().to_string().into_bytes());
                produce(&mut client(&nodes[node]), "t", written.last().unwrap()).unwrap();
            }
        };
    restart_all(
        &mut nodes,
        &format!("{both} cluster.tls_required=false security.super_users=User:ANONYMOUS"),
        &old_client,
    );
    site.admin(&nodes[0], &["app"])
        .create_acls(&[acl("allow app all topic t")])
        .unwrap();
    restart_all(&mut nodes, &both, &|node| site.client(node, "app"));
    assert_eq!(consume(&mut site.client(&nodes[1], "app"), "t"), written);
    assert!(topics(&mut old_client(&nodes[0])).is_empty());
}

#[test]
fn only_a_node_reaches_the_port_of_nodes() {
    let site = Site::with_certificates(PROGRAM);
    let [port, ..] = free_ports();
    let _node = site.start(0, &format!("{NODE_TLS} cluster.address=localhost:{port}"));
    site.good("security certificate localhost --dir .");
    // The greeting of a node that knows the versions 1 and 2.
    let greeting = [2, 0, 0, 0, 252, 1, 2];
    let greeting = [&greeting[..], &crc32fast::hash(&greeting).to_le_bytes()].concat();
    let socket = || {
        let socket = TcpStream::connect(("localhost", port)).unwrap();
        socket
            .set_read_timeout(Some(crate::wire::PATIENCE))
            .unwrap();
        socket
    };
    for (own, is_greeted) in [
        (Some("node-localhost"), true),
        (Some("client-localhost"), false),
        (None, false),
    ] {
        let files = own.map(|own| ["pem", "key"].map(|end| site.path(&format!("{own}.{end}"))));
        let own = files
            .as_ref()
            .map(|[certificate, key]| (&**certificate, &**key));
        let config = tls::client_from_files(Some(&site.path("ca.pem")), own).unwrap();
        let mut stream =
            StreamOwned::new(tls::connection_to(config, "localhost").unwrap(), socket());
        let answer = stream
            .write_all(&greeting)
            .and_then(|()| stream.read_exact(&mut [0; 11]));
        assert_eq!(answer.is_ok(), is_greeted, "{own:?}");
    }
    let mut clear = socket();
    assert!(
        clear
            .write_all(&greeting)
            .and_then(|()| clear.read_exact(&mut [0]))
            .is_err()
    );
    for reason in ["tls_node_subjects does not match", "it has no TLS"] {
        eventually(reason, || site.logs().contains(reason));
    }
}
