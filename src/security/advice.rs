//! Settings that exclude or need each other, and combinations that work but are unsafe.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use streambus_auth::Mechanism;
use streambus_settings::Config;
use streambus_settings::node::{AnonymousAccess, ListenerConfig};
use streambus_settings::protection::Protection;
use streambus_settings::security::{AuditOutput, ClientAuth};

use crate::certificates::TlsFiles;
use crate::error::SecurityError;

/// Refuses settings that would leave open what they seem to protect.
///
/// # Errors
/// The setting that is missing.
pub fn check(config: &Config) -> Result<(), SecurityError> {
    for (name, listener) in &config.listeners {
        check_files(
            &TlsFiles::of_listener(name, listener),
            listener.tls_client_auth,
        )?;
    }
    check_files(
        &TlsFiles::of_admin(&config.admin),
        config.admin.tls_client_auth,
    )?;
    let cluster = &config.cluster;
    let security = &config.security;
    let has_tls = cluster.tls_cert_file.is_some();
    needs(
        ("cluster.tls_cert_file", has_tls),
        ("cluster.tls_ca_file", cluster.tls_ca_file.is_some()),
    )?;
    needs(
        (
            "cluster.tls_node_subjects",
            cluster.tls_node_subjects.is_some(),
        ),
        ("cluster.tls_cert_file", has_tls),
    )?;
    let nodes = if has_tls {
        ClientAuth::Required
    } else {
        ClientAuth::None
    };
    needs(
        ("cluster.tls_ca_file", cluster.tls_ca_file.is_some()),
        ("cluster.tls_cert_file", has_tls),
    )?;
    check_files(&TlsFiles::of_cluster(cluster), nodes)?;
    let admin = ("security.admin_user", security.admin_user.is_some());
    let password = (
        "security.admin_password_file",
        security.admin_password_file.is_some(),
    );
    needs(admin, password).and(needs(password, admin))?;
    check_tokens(config)?;
    let is_logged = ("audit.output", config.audit.output != AuditOutput::Off);
    needs(("audit.grants", config.audit.grants), is_logged)?;
    let is_file = config.audit.output == AuditOutput::File;
    needs(
        ("audit.file", config.audit.file.is_some()),
        ("audit.output = \"file\"", is_file),
    )
}

fn check_tokens(config: &Config) -> Result<(), SecurityError> {
    let security = &config.security;
    let url = security.oauth_jwks_url.is_some();
    let file = security.oauth_jwks_file.is_some();
    if url && file {
        return Err(SecurityError::Refused(
            "security.oauth_jwks_url and security.oauth_jwks_file exclude each other; remove one"
                .to_owned(),
        ));
    }
    let mut listeners = config.listeners.values();
    let bearer = (
        "OAUTHBEARER",
        listeners.any(|one| one.sasl.contains(Mechanism::OAuthBearer.name())),
    );
    needs(
        bearer,
        (
            "security.oauth_jwks_url or security.oauth_jwks_file",
            url || file,
        ),
    )?;
    needs(
        bearer,
        ("security.oauth_issuer", security.oauth_issuer.is_some()),
    )?;
    needs(
        bearer,
        (
            "security.oauth_audience",
            !security.oauth_audience.0.is_empty(),
        ),
    )
}

/// Each is a setting, and whether it has a value.
fn needs(
    (one, is_set): (&str, bool),
    (other, is_there): (&str, bool),
) -> Result<(), SecurityError> {
    if is_set && !is_there {
        return Err(SecurityError::Missing {
            setting: one.to_owned(),
            needed: other.to_owned(),
        });
    }
    Ok(())
}

fn check_files(files: &TlsFiles<'_>, clients: ClientAuth) -> Result<(), SecurityError> {
    let names = ["cert_file", "key_file", "ca_file", "client_auth"];
    let names = names.map(|name| format!("{}.tls_{name}", files.section));
    let certificate = (&*names[0], files.certificate.is_some());
    let key = (&*names[1], files.key.is_some());
    let authorities = (&*names[2], files.authorities.is_some());
    let asks = (&*names[3], clients != ClientAuth::None);
    needs(certificate, key).and(needs(key, certificate))?;
    let [key_password, ca_password] = files.passwords.unwrap_or_default();
    for (part, password, store) in [("key", key_password, key), ("ca", ca_password, authorities)] {
        let setting = format!("{}.tls_{part}_password_file", files.section);
        needs((&setting, password.is_some()), store)?;
    }
    needs(asks, certificate).and(needs(asks, authorities))?;
    needs(
        authorities,
        (
            &format!("{} = \"required\" or \"optional\"", asks.0),
            asks.1,
        ),
    )
}

/// A combination of settings that is unsafe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Risk {
    /// What is wrong.
    pub found: String,
    /// What to do.
    pub remedy: &'static str,
    /// Whether the node starts with it.
    pub severity: Severity,
}

/// What a [`Risk`] does to the start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// The user has asked for exactly this, or it opens nothing.
    Warning,
    /// It is a step in securing a running cluster, so only a member of one starts with it.
    RefusedInNewNode,
    /// The node does not start, except during an upgrade that is not finalized.
    Refused,
}

/// The risks that were found so far.
#[derive(Default)]
struct Risks(Vec<Risk>);

impl Risks {
    fn add(&mut self, severity: Severity, found: String, remedy: &'static str) {
        self.0.push(Risk {
            found,
            remedy,
            severity,
        });
    }

    fn warn(&mut self, is_there: bool, found: impl Into<String>, remedy: &'static str) {
        if is_there {
            self.add(Severity::Warning, found.into(), remedy);
        }
    }

    /// Adds a risk that is only a warning if it is allowed. The refusal also offers the setting
    /// that allows it.
    fn refuse_unless(&mut self, is_allowed: bool, found: String, remedy: Remedy) {
        if is_allowed {
            self.add(Severity::Warning, found, remedy.fix);
        } else {
            self.add(Severity::Refused, found, remedy.fix_or_allow);
        }
    }
}

/// What to do about a risk that a setting can allow.
#[derive(Clone, Copy)]
struct Remedy {
    fix: &'static str,
    fix_or_allow: &'static str,
}

/// A [`Remedy`] from the fix, and the words about the setting that allows the risk.
macro_rules! remedy {
    ($fix:literal, $allow:literal) => {
        Remedy {
            fix: $fix,
            fix_or_allow: concat!($fix, "; ", $allow),
        }
    };
}

fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn identifies(listener: &ListenerConfig) -> bool {
    !listener.sasl.0.is_empty() || listener.tls_client_auth == ClientAuth::Required
}

fn is_anonymous_super(config: &Config) -> bool {
    let mut names = config.security.super_user_names();
    names.any(|name| name == "ANONYMOUS")
}

/// Whether ACLs keep a client without a login from what nobody has granted to it.
fn limits_strangers(config: &Config) -> bool {
    let security = &config.security;
    security.authorize && !is_anonymous_super(config) && !security.allow_everyone_if_no_acl_found
}

fn is_public_address(address: &str) -> bool {
    let address = address.parse::<SocketAddr>();
    address.is_ok_and(|it| !it.ip().to_canonical().is_loopback())
}

/// Whether `admin.anonymous` lets other machines in without a login.
fn has_open_admin_port(config: &Config) -> bool {
    use AnonymousAccess::{Change, Read};
    let admin = &config.admin;
    admin.enabled
        && matches!(admin.anonymous, Read | Change)
        && admin.tls_client_auth != ClientAuth::Required
        && is_public_address(&admin.address)
}

/// Whether other machines can reach the port for nodes, directly or through a proxy.
fn has_public_node_port(config: &Config) -> bool {
    let cluster = &config.cluster;
    let addresses = cluster.address.iter().chain(&cluster.listen_address);
    let mut hosts = addresses.filter_map(|address| Some(address.rsplit_once(':')?.0));
    cluster.address.is_some() && hosts.any(|host| !is_local(host))
}

/// Whether other nodes must prove who they are.
fn needs_proof(config: &Config) -> bool {
    let is_secured = config.security.authorize || config.listeners.values().any(identifies);
    is_secured && has_public_node_port(config) && !config.cluster.trust_network
}

fn has_proof(config: &Config) -> bool {
    config.cluster.tls_cert_file.is_some() || config.cluster.secret_file.is_some()
}

/// What the settings protect. `risks` are their [`risks`].
pub(crate) fn protection(config: &Config, risks: &[Risk]) -> Protection {
    let security = &config.security;
    let identifies_all = config.listeners.values().all(identifies) && !has_open_admin_port(config);
    let limits_anonymous = identifies_all || (security.authorize && !is_anonymous_super(config));
    let denies_by_default = security.authorize && !security.allow_everyone_if_no_acl_found;
    let demands_proof = has_proof(config) && config.cluster.tls_required;
    let is_unsafe = risks.iter().any(|risk| risk.severity == Severity::Refused);
    Protection::default()
        .with(Protection::ACLS, security.authorize)
        .with(Protection::LIMITS_ANONYMOUS, limits_anonymous)
        .with(Protection::DENIES_BY_DEFAULT, denies_by_default)
        .with(Protection::MAY_BE_WEAKER, security.allow_weaker_node)
        .with(Protection::NEEDS_PROOF, needs_proof(config))
        .with(Protection::DEMANDS_PROOF, demands_proof)
        .with(Protection::SECRET, config.cluster.secret_file.is_some())
        .with(Protection::UNSAFE, is_unsafe)
}

/// All unsafe combinations in the settings.
pub(crate) fn risks(config: &Config) -> Vec<Risk> {
    let mut risks = Risks::default();
    let security = &config.security;
    for (name, listener) in &config.listeners {
        add_listener_risks(name, listener, config, &mut risks);
    }
    risks.warn(
        config.listeners.values().any(identifies) && !security.authorize,
        "clients log in, but every user may do everything",
        "set security.authorize = true, and create ACLs",
    );
    risks.warn(
        security.authorize && security.super_user_names().next().is_none(),
        "ACLs are in force, and no user is a super user",
        "set security.admin_user and security.admin_password_file, or security.super_users",
    );
    risks.warn(
        security.authorize && is_anonymous_super(config),
        "User:ANONYMOUS is a super user, so clients that do not log in may do everything",
        "remove it from security.super_users once all clients log in",
    );
    risks.warn(
        security.authorize && security.allow_everyone_if_no_acl_found,
        "what has no ACL is open: while the cluster has none, every user can grant any right",
        "give the cluster an ACL; unset security.allow_everyone_if_no_acl_found once all users have theirs",
    );
    risks.warn(
        security.allow_weaker_node,
        "this node may lack ACLs or logins that the other nodes have",
        "unset security.allow_weaker_node once all nodes have the same settings",
    );
    add_node_port_risk(config, &mut risks);
    let mut offered = config.listeners.values().flat_map(|one| &one.sasl.0);
    risks.warn(
        security.delegation_token_key_file.is_some()
            && !offered.any(|name| name.starts_with("SCRAM")),
        "delegation tokens log in with SCRAM, which no listener offers",
        "add SCRAM-SHA-512 to the sasl of a listener",
    );
    add_http_risks(config, &mut risks);
    for path in secret_files(config) {
        if is_readable_by_all(Path::new(path)) {
            risks.refuse_unless(
                security.allow_readable_secrets,
                format!("every user of this machine can read {path}"),
                remedy!(
                    "chmod o-r it",
                    "security.allow_readable_secrets = true accepts the risk"
                ),
            );
        }
    }
    risks.0
}

fn add_node_port_risk(config: &Config, risks: &mut Risks) {
    let cluster = &config.cluster;
    let Some(address) = &cluster.address else {
        return;
    };
    let matters = has_public_node_port(config) || config.security.authorize;
    if !matters || (has_proof(config) && cluster.tls_required) {
        return;
    }
    let listened = cluster.listen_address.as_ref();
    let listened = listened.map(|other| format!(" or cluster.listen_address {other}"));
    let found = format!(
        "whoever reaches cluster.address {address}{} can act as a node",
        listened.unwrap_or_default()
    );
    if !has_proof(config) {
        let remedy = remedy!(
            "give all nodes the same cluster.secret_file, or certificates in cluster.tls_cert_file",
            "cluster.trust_network = true says that only nodes can reach it"
        );
        return risks.refuse_unless(!needs_proof(config), found, remedy);
    }
    let severity = if needs_proof(config) {
        Severity::RefusedInNewNode
    } else {
        Severity::Warning
    };
    let remedy =
        "remove cluster.tls_required = false, which is only for the restarts of a running cluster";
    risks.add(severity, found, remedy);
}

fn add_http_risks(config: &Config, risks: &mut Risks) {
    let admin = &config.admin;
    risks.warn(
        has_open_admin_port(config) && !limits_strangers(config),
        format!(
            "admin.anonymous opens the records to whoever reaches the admin server at {}",
            admin.address
        ),
        if config.security.authorize {
            "remove admin.anonymous"
        } else {
            "remove admin.anonymous, or set security.authorize = true"
        },
    );
    let has_passwords = config.security.admin_user.is_some()
        || config.listeners.values().any(|one| !one.sasl.0.is_empty());
    if !has_passwords || admin.tls_cert_file.is_some() {
        return;
    }
    let is_public = |address: &&String| is_public_address(address);
    let of_admin = Some(&admin.address).filter(|it| admin.enabled && is_public(it));
    let of_registry = config.registry.address.as_ref().filter(is_public);
    for (server, address) in [("admin server", of_admin), ("schema registry", of_registry)] {
        let Some(address) = address else { continue };
        risks.refuse_unless(
            config.security.allow_clear_text_http,
            format!("the {server} at {address} takes passwords or tokens in clear text"),
            remedy!(
                "set admin.tls_cert_file and admin.tls_key_file",
                "security.allow_clear_text_http = true accepts the risk"
            ),
        );
    }
}

fn add_listener_risks(name: &str, listener: &ListenerConfig, config: &Config, risks: &mut Risks) {
    let security = &config.security;
    let is_public = !is_local(&listener.host);
    let at = format!("listener {name} at {}", listener.host);
    risks.warn(
        is_public && !identifies(listener) && !limits_strangers(config),
        format!("{at} is open: whoever reaches it may do everything"),
        if security.authorize {
            "set its sasl, or remove it once no client uses it"
        } else {
            "set its sasl and security.authorize; `streambus security init` writes such settings"
        },
    );
    if listener.tls_cert_file.is_some() {
        return;
    }
    let is_clear = ["PLAIN", "OAUTHBEARER"]
        .iter()
        .any(|one| listener.sasl.contains(one));
    if is_clear {
        risks.refuse_unless(
            !is_public || security.allow_clear_text_sasl,
            format!(
                "{at} takes passwords or tokens in clear text: PLAIN or OAUTHBEARER without TLS"
            ),
            remedy!(
                "set its tls_cert_file and tls_key_file",
                "security.allow_clear_text_sasl = true accepts the risk"
            ),
        );
    }
    risks.warn(
        is_public && !is_clear && identifies(listener),
        format!("{at} has no TLS: others on the network can read and take over connections"),
        "set its tls_cert_file and tls_key_file",
    );
}

/// Whether all users may read a file, and may enter each directory above it.
fn is_readable_by_all(path: &Path) -> bool {
    let allows = |path: &Path, bit: u32| {
        std::fs::metadata(path).is_ok_and(|it| it.permissions().mode() & bit != 0)
    };
    path.canonicalize().is_ok_and(|path| {
        allows(&path, 0o004) && path.ancestors().skip(1).all(|above| allows(above, 0o001))
    })
}

fn secret_files(config: &Config) -> std::collections::BTreeSet<&String> {
    let keys = config
        .listeners
        .values()
        .flat_map(|one| [&one.tls_key_file, &one.tls_key_password_file]);
    let others = [
        &config.cluster.tls_key_file,
        &config.cluster.secret_file,
        &config.admin.tls_key_file,
        &config.security.admin_password_file,
        &config.security.kerberos_keytab_file,
        &config.security.delegation_token_key_file,
        &config.metrics.token_file,
        &config.tiering.key_file,
        &config.tracing.headers_file,
    ];
    keys.chain(others).flatten().collect()
}

/// Such as "expires in 3 days". Both times are since 1970.
pub fn expiry_in_words(end_seconds: u64, now: Duration) -> String {
    match end_seconds
        .checked_sub(now.as_secs())
        .map(|left| left / 86_400)
    {
        None => "has expired".to_owned(),
        Some(0) => "expires within a day".to_owned(),
        Some(1) => "expires within two days".to_owned(),
        Some(days) => format!("expires in {days} days"),
    }
}
