//! The client beside a broker that dies or hangs.

use std::io::Read;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ClientConfig};
use streambus_harness::site::Site;

use crate::PROGRAM;

#[test]
fn a_connection_that_ends_in_the_handshake_of_tls_is_tried_again() {
    let site = Site::with_certificates(PROGRAM);
    let dying = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = dying.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in dying.incoming().take(2) {
            stream.unwrap().read_exact(&mut [0; 5]).unwrap();
        }
    });
    let error =
        Client::connect_securely(&address, ClientConfig::default(), site.tls()).unwrap_err();
    assert!(
        error.may_pass() && error.to_string().contains("it has stopped"),
        "{error}"
    );
}

#[test]
fn a_new_timeout_holds_on_an_open_connection() {
    let site = Site::without_services();
    let broker = site.start(0, "node.cores=1");
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    let usual = Duration::from_mins(1);
    client.set_request_timeout(usual);
    crate::process::signal(broker.id(), "STOP");
    let began = Instant::now();
    crate::process::eventually("a call times out", || {
        client
            .with_timeout(Duration::from_millis(50), |it| it.metadata(None))
            .is_err()
    });
    assert!(began.elapsed() < Duration::from_secs(10));
    assert_eq!(client.set_request_timeout(usual), usual);
}
