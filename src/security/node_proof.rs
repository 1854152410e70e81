//! How nodes prove to each other who they are.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use streambus_auth::tls::Ciphers;
use streambus_settings::Config;

use crate::certificates::NodeTls;
use crate::error::SecurityError;
use crate::node_secret::NodeSecret;

/// A node's certificate, the shared secret, or both. Each gives mutual TLS.
#[derive(Debug)]
pub struct NodeProof {
    /// The certificate, and the authorities of the other nodes.
    pub certificates: Option<NodeTls>,
    /// The shared secret.
    pub secret: Option<NodeSecret>,
    /// `cluster.tls_required`.
    is_wanted: bool,
    /// See [`NodeProof::await_secret`].
    awaits_secret: AtomicBool,
}

impl NodeProof {
    pub(crate) fn load(
        config: &Config,
        ciphers: &Ciphers,
    ) -> Result<Option<Arc<NodeProof>>, SecurityError> {
        let proof = NodeProof {
            certificates: NodeTls::load(&config.cluster, ciphers)?,
            secret: NodeSecret::load(config)?,
            is_wanted: config.cluster.tls_required,
            awaits_secret: AtomicBool::new(false),
        };
        Ok((proof.certificates.is_some() || proof.secret.is_some()).then(|| Arc::new(proof)))
    }

    /// Whether nodes without proof are refused.
    pub fn is_required(&self) -> bool {
        self.is_wanted && !self.awaits_secret.load(Ordering::Relaxed)
    }

    /// Says whether other nodes may still lack the shared secret. While they do, a node that has
    /// only the secret also talks to nodes without proof. Returns whether it does so now.
    pub fn await_secret(&self, is_lacking: bool) -> bool {
        let awaits = is_lacking && self.certificates.is_none();
        self.awaits_secret.store(awaits, Ordering::Relaxed);
        awaits
    }
}
