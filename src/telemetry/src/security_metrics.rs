//! The metrics of logins, denials and certificates.

use metrics::Counter;

use crate::families::{self, Family};
use crate::registry::Registry;

/// Logins and denials of one core.
pub struct SecurityMetrics {
    /// SASL logins.
    pub logins: Outcomes,
    /// TLS handshakes of clients.
    pub handshakes: Outcomes,
    /// Operations that were denied.
    pub denials: Counter,
}

/// Counts successes and failures.
pub struct Outcomes([Counter; 2]);

impl Outcomes {
    /// Counts one.
    pub fn count(&self, is_success: bool) {
        self.0[usize::from(is_success)].increment(1);
    }
}

impl SecurityMetrics {
    pub(crate) fn new(registry: &Registry, core: usize) -> SecurityMetrics {
        let core = ("core", &*core.to_string());
        let outcomes = |family: Family| {
            let counter = |result| registry.counter(family, &[core, ("result", result)]);
            Outcomes(["failure", "success"].map(counter))
        };
        SecurityMetrics {
            logins: outcomes(families::LOGINS),
            handshakes: outcomes(families::TLS_HANDSHAKES),
            denials: registry.counter(families::DENIALS, &[core]),
        }
    }
}

impl Registry {
    /// Records when the certificate of a setting expires. Not for cores.
    pub fn set_certificate_expiry(&self, setting: &str, unix_seconds: u64) {
        #[expect(clippy::cast_precision_loss, reason = "exact until the year 9999")]
        let seconds = unix_seconds as f64;
        self.gauge(families::CERTIFICATE_EXPIRY, &[("setting", setting)])
            .set(seconds);
    }

    /// Counts files or keys that could not be used. Not for cores.
    pub fn count_reload_failures(&self, count: u64) {
        self.counter(families::RELOAD_FAILURES, &[])
            .increment(count);
    }
}
