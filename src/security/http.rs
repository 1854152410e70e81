//! The HTTP client for the servers that a node's settings name.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use streambus_auth::tls::Ciphers;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// A client that trusts only these authorities, and ends each call after `timeout`. It follows no
/// redirect, so that its headers reach no other server.
pub fn agent(authorities: &[CertificateDer<'_>], timeout: Duration) -> Agent {
    let roots = authorities
        .iter()
        .map(|one| Certificate::from_der(one).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::Specific(Arc::new(roots.collect())))
        .unversioned_rustls_crypto_provider(Ciphers::default().provider());
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .max_redirects(0)
        .timeout_global(Some(timeout));
    config.build().into()
}
