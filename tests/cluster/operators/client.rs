//! The client beside a broker that dies or hangs.

use std::io::Read;
use std::net::TcpListener;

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
