//! The settings of a login with Kerberos.

#[cfg(unix)]
mod refused_keys;
#[cfg(unix)]
pub(crate) mod tickets;

use std::path::PathBuf;

/// The settings of a login with Kerberos. The default uses the tickets of `kinit`.
#[derive(Default)]
#[non_exhaustive]
pub struct Kerberos {
    /// Where its tickets come from.
    pub credentials: KerberosCredentials,
    /// The client, if not the first principal of the keytab or that of the cache.
    pub principal: Option<String>,
    /// The service in the principals of the brokers, if not `kafka`.
    pub service_name: Option<String>,
}

/// What proves the client. With a keytab, it renews its tickets by itself.
#[derive(Default)]
#[non_exhaustive]
pub enum KerberosCredentials {
    /// The cache that `KRB5CCNAME` or `krb5.conf` names.
    #[default]
    DefaultCache,
    /// The cache with this name or path.
    Cache(String),
    /// A keytab that is read at each login.
    KeytabFile(PathBuf),
    /// The content of a keytab.
    Keytab(Vec<u8>),
}
