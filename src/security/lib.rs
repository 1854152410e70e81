//! Who a client is: certificates, passwords and tokens, and the files that they come from.
//!
//! [`NodeSecurity`] holds what a node's settings say. A thread of its own reads the files again and
//! swaps in what has changed, so cores read it without a lock. Nothing else here waits.
//!
//! | To find out | Look in |
//! |---|---|
//! | how a SASL exchange goes | [`login`] |
//! | which user a certificate names | `subject`, `principal_rules`, `java_regex` |
//! | which tickets are accepted, and which user they name | `kerberos` |
//! | which tokens are accepted | `tokens`, and `signing_keys` for where their keys come from |
//! | what the secret of a delegation token is | [`delegation`] |
//! | how certificates are loaded and replaced | `certificates`, `watched` |
//! | how nodes prove who they are | `node_proof`, `node_secret` |
//! | which settings are refused, and which are unsafe | [`advice`] |
//! | how a new cluster gets its certificates | [`authority`] |

#![forbid(unsafe_code)]

mod admin;
pub mod advice;
pub mod authority;
mod certificates;
pub mod delegation;
mod error;
pub mod http;
mod java_regex;
mod kerberos;
pub mod login;
mod node_proof;
mod node_secret;
mod principal_rules;
mod signing_keys;
mod subject;
#[cfg(test)]
mod tests;
mod tokens;
mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use streambus_auth::SaslMechanism;
use streambus_auth::tls::Ciphers;
use streambus_settings::Config;
use streambus_settings::node::ListenerConfig;
use streambus_settings::protection::Protection;
use streambus_telemetry::Registry;

use admin::FirstAdmin;
use certificates::TlsFiles;
pub use certificates::{NodeTls, ServerTls};
use delegation::DelegationKey;
pub use error::{SecurityError, SubjectError};
use kerberos::Kerberos;
pub use node_proof::NodeProof;
pub use node_secret::{NodeSecret, SecretId, SecretKey};
use principal_rules::PrincipalRules;
use tokens::Tokens;
use watched::Watched;

/// How often the log repeats that a certificate expires soon.
const WARN_EVERY: Duration = Duration::from_hours(24);

/// What a node's settings say about security. The default asks nothing of anybody.
#[derive(Debug, Default)]
pub struct NodeSecurity {
    listeners: BTreeMap<String, Arc<ListenerSecurity>>,
    /// How nodes prove who they are.
    pub cluster: Option<Arc<NodeProof>>,
    /// TLS of the admin port.
    pub http: Option<Arc<ServerTls>>,
    admin: Option<FirstAdmin>,
    tokens: Option<Arc<Tokens>>,
    delegation_key: Option<Watched<DelegationKey>>,
    kerberos: Option<Arc<Kerberos>>,
    principal_rules: PrincipalRules,
    super_users: BTreeSet<String>,
    risks: Vec<advice::Risk>,
    protection: Protection,
}

/// What a listener asks of its clients.
#[derive(Debug)]
pub struct ListenerSecurity {
    /// Its TLS.
    pub tls: Option<Arc<ServerTls>>,
    /// Its SASL mechanisms. With any, clients must log in.
    pub mechanisms: Vec<SaslMechanism>,
}

impl ListenerSecurity {
    /// Whether it offers Kerberos.
    pub fn takes_tickets(&self) -> bool {
        self.mechanisms.contains(&SaslMechanism::Gssapi)
    }

    fn load(name: &str, config: &ListenerConfig, ciphers: &Ciphers) -> Result<Self, SecurityError> {
        let files = TlsFiles::of_listener(name, config);
        let mechanisms = SaslMechanism::all();
        Ok(ListenerSecurity {
            tls: ServerTls::load(&files, config.tls_client_auth, ciphers)?,
            mechanisms: mechanisms
                .filter(|one| config.sasl.contains(one.name()))
                .collect(),
        })
    }
}

impl NodeSecurity {
    /// Reads all files that the settings name. Starts nothing, and calls no address.
    ///
    /// # Errors
    /// The setting that is wrong, and what to do.
    pub fn load(config: &Config) -> Result<NodeSecurity, SecurityError> {
        advice::check(config)?;
        let security = &config.security;
        let ciphers = Ciphers::named(&security.tls_versions.0, &security.tls_cipher_suites.0)
            .map_err(|reason| SecurityError::of("security.tls_cipher_suites", reason))?;
        let mut listeners = BTreeMap::new();
        for (name, listener) in &config.listeners {
            let loaded = ListenerSecurity::load(name, listener, &ciphers)?;
            if loaded.tls.is_some() || !loaded.mechanisms.is_empty() {
                listeners.insert(name.clone(), Arc::new(loaded));
            }
        }
        let http = TlsFiles::of_admin(&config.admin);
        let risks = advice::risks(config);
        let mut loaded = NodeSecurity {
            listeners,
            cluster: NodeProof::load(config, &ciphers)?,
            http: ServerTls::load(&http, config.admin.tls_client_auth, &ciphers)?,
            admin: FirstAdmin::load(security)?,
            tokens: Tokens::load(security)?,
            delegation_key: DelegationKey::load(security)?,
            kerberos: Kerberos::load(config)?,
            principal_rules: PrincipalRules::parse(&security.tls_principal_rules)
                .map_err(|reason| SecurityError::of("security.tls_principal_rules", reason))?,
            super_users: security.super_user_names().map(str::to_owned).collect(),
            protection: advice::protection(config, &risks),
            risks,
        };
        if let Some(kerberos) = &loaded.kerberos {
            loaded.risks.extend(kerberos.risks(config));
        }
        if let Some(cluster) = loaded.node_certificates() {
            loaded
                .servers()
                .try_for_each(|server| cluster.check_apart_from(server))?;
        }
        Ok(loaded)
    }

    /// Loads the settings, and keeps their files and keys current until the result is dropped.
    ///
    /// # Errors
    /// As for [`NodeSecurity::load`].
    pub fn start(config: &Config, registry: &Registry) -> Result<Arc<NodeSecurity>, SecurityError> {
        let security = Arc::new(NodeSecurity::load(config)?);
        registry.count_reload_failures(0);
        if let Some(tokens) = &security.tokens {
            tokens.keys.keep_fetching(registry)?;
        }
        let has_tls = security.cluster.is_some() || security.http.is_some();
        let has_logins = security.admin.is_some() || security.tokens.is_some();
        if !security.listeners.is_empty() || has_tls || has_logins {
            let mut upkeep = Upkeep {
                registry: registry.clone(),
                warns_within: Duration::from_millis(config.security.tls_expiry_warning_ms),
                warned: BTreeMap::new(),
            };
            upkeep.report(&security);
            let every = Duration::from_millis(config.security.reload_interval_ms);
            let watched = Arc::downgrade(&security);
            let builder = thread::Builder::new().name("certificates".to_owned());
            let started = builder.spawn(move || upkeep.run(&watched, every));
            started.map_err(|error| SecurityError::Thread("certificates", error))?;
        }
        Ok(security)
    }

    /// The [`advice::risks`] of the settings, and those that only their files show.
    pub fn risks(&self) -> &[advice::Risk] {
        &self.risks
    }

    /// What the settings protect, for other nodes to compare.
    pub fn protection(&self) -> Protection {
        self.protection
    }

    /// Whether the node has the keys of an OAuth issuer.
    pub fn takes_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Whether only a user with a password can have a name of the form `ID/NAME`. The subject of a
    /// certificate has that form only through a rule.
    pub fn names_only_by_passwords(&self) -> bool {
        self.tokens.is_none()
            && self.kerberos.is_none()
            && self.delegation_key.is_none()
            && self.principal_rules.keep_subjects()
            && self.admin_user().is_none_or(|name| !name.contains('/'))
    }

    fn node_certificates(&self) -> Option<&NodeTls> {
        self.cluster.as_ref()?.certificates.as_ref()
    }

    /// What a listener asks of its clients. `None` if it is open.
    pub fn listener(&self, name: &str) -> Option<&Arc<ListenerSecurity>> {
        self.listeners.get(name)
    }

    /// The key of delegation tokens. `None` if they are off.
    pub fn delegation_key(&self) -> Option<Arc<DelegationKey>> {
        self.delegation_key.as_ref().map(Watched::get)
    }

    /// Whether this user needs no ACL.
    pub fn is_super_user(&self, user: &str) -> bool {
        self.super_users.contains(user)
    }

    /// The name of the first admin.
    pub fn admin_user(&self) -> Option<&str> {
        self.admin.as_ref().map(|admin| admin.name.as_str())
    }

    /// For the first admin: bytes that change with its password, and tell nothing about it.
    pub fn password_stamp(&self, user: &str) -> Option<Vec<u8>> {
        let admin = self.admin.as_ref().filter(|admin| admin.name == user)?;
        Some(admin.password.get().stamp.to_vec())
    }

    /// The user that a verified certificate in DER names.
    ///
    /// # Errors
    /// Why it names nobody.
    pub fn user_of(&self, certificate: &[u8]) -> Result<String, SubjectError> {
        let subject = subject::of(certificate).ok_or(SubjectError::Unreadable)?;
        let user = self.principal_rules.apply(&subject);
        user.filter(|user| !user.is_empty())
            .ok_or(SubjectError::NoRule(subject))
    }

    fn servers(&self) -> impl Iterator<Item = &ServerTls> {
        let listeners = self.listeners.values().filter_map(|one| one.tls.as_ref());
        listeners.chain(&self.http).map(|server| &**server)
    }

    /// Reads all files again. Returns how many have changed and cannot be used.
    pub fn reload(&self) -> u64 {
        let mut all: Vec<bool> = self.servers().map(|one| one.loaded.reload()).collect();
        all.extend(self.node_certificates().map(|one| one.loaded.reload()));
        let secret = self.cluster.as_ref().and_then(|it| it.secret.as_ref());
        all.extend(secret.map(|one| one.reload(Instant::now())));
        all.extend(self.admin.iter().map(|one| one.password.reload()));
        all.extend(self.tokens.iter().map(|one| one.keys.reload()));
        all.extend(self.kerberos.iter().map(|one| one.keytab.reload()));
        all.extend(self.delegation_key.iter().map(Watched::reload));
        all.into_iter().map(|is_sound| u64::from(!is_sound)).sum()
    }
}

/// The work of the thread that reads the files again.
struct Upkeep {
    registry: Registry,
    warns_within: Duration,
    /// By setting: the end of its certificate at the last warning, and the time of that warning.
    warned: BTreeMap<String, (u64, Instant)>,
}

impl Upkeep {
    fn run(&mut self, security: &Weak<NodeSecurity>, every: Duration) {
        loop {
            thread::sleep(every);
            let Some(security) = security.upgrade() else {
                return;
            };
            self.registry.count_reload_failures(security.reload());
            self.report(&security);
        }
    }

    fn report(&mut self, security: &NodeSecurity) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        for (setting, end) in security.expiries() {
            self.registry.set_certificate_expiry(&setting, end);
            let left = Duration::from_secs(end).saturating_sub(now);
            let has_warned = |(of, at): &(u64, Instant)| *of == end && at.elapsed() < WARN_EVERY;
            if left <= self.warns_within && !self.warned.get(&setting).is_some_and(has_warned) {
                let what = advice::expiry_in_words(end, now);
                tracing::warn!(
                    setting,
                    "a certificate {what}; replace the file, which needs no restart"
                );
                self.warned.insert(setting, (end, Instant::now()));
            }
        }
    }
}

impl NodeSecurity {
    /// The settings that name certificates, and when these expire, in seconds since 1970.
    pub fn expiries(&self) -> Vec<(String, u64)> {
        let servers = self.servers().map(|one| one.loaded.get());
        let all = servers.chain(self.node_certificates().map(|one| one.loaded.get()));
        all.flat_map(|loaded| loaded.expiries.clone()).collect()
    }
}
