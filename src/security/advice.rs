//! Settings that exclude or need each other, and combinations that work but are unsafe.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use streambus_auth::Mechanism;
use streambus_settings::Config;
use streambus_settings::node::ListenerConfig;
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
    let (cluster, security) = (&config.cluster, &config.security);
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
    let (url, file) = (
        security.oauth_jwks_url.is_some(),
        security.oauth_jwks_file.is_some(),
    );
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
}

fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn identifies(listener: &ListenerConfig) -> bool {
    !listener.sasl.0.is_empty() || listener.tls_client_auth == ClientAuth::Required
}

/// All unsafe combinations in the settings.
pub fn risks(config: &Config) -> Vec<Risk> {
    let mut risks = Vec::new();
    let mut risk = |is_there: bool, found: String, remedy| {
        risks.extend(is_there.then_some(Risk { found, remedy }));
    };
    let security = &config.security;
    let anonymous_is_super = security.super_user_names().any(|name| name == "ANONYMOUS");
    for (name, listener) in &config.listeners {
        listener_risks(
            name,
            listener,
            security.authorize && !anonymous_is_super && !security.allow_everyone_if_no_acl_found,
            &mut risk,
        );
    }
    let any_identifies = config.listeners.values().any(identifies);
    risk(
        any_identifies && !security.authorize,
        "clients log in, but every user may do everything".to_owned(),
        "set security.authorize = true, and create ACLs",
    );
    risk(
        security.authorize && security.super_user_names().next().is_none(),
        "ACLs are in force, and no user is a super user".to_owned(),
        "set security.admin_user and security.admin_password_file, or security.super_users",
    );
    risk(
        security.authorize && anonymous_is_super,
        "User:ANONYMOUS is a super user, so clients that do not log in may do everything"
            .to_owned(),
        "remove it from security.super_users once all clients log in",
    );
    risk(
        security.authorize && security.allow_everyone_if_no_acl_found,
        "what has no ACL is open: while the cluster has none, every user can grant any right"
            .to_owned(),
        "give the cluster an ACL; unset security.allow_everyone_if_no_acl_found once all users have theirs",
    );
    let cluster = &config.cluster;
    let host = cluster
        .address
        .as_deref()
        .and_then(|address| address.rsplit_once(':'));
    let has_tls = cluster.tls_cert_file.is_some();
    risk(
        host.is_some_and(|(host, _)| !is_local(host) || security.authorize)
            && !(has_tls && cluster.tls_required),
        "cluster.address takes connections without TLS: whoever reaches it can act as a node"
            .to_owned(),
        "set cluster.tls_cert_file, tls_key_file and tls_ca_file, and leave cluster.tls_required on",
    );
    delegation_risks(config, &mut risk);
    http_risks(config, &mut risk);
    for path in secret_files(config) {
        let is_open =
            std::fs::metadata(path).is_ok_and(|file| file.permissions().mode() & 0o004 != 0);
        risk(
            is_open,
            format!("every user of this machine can read {path}"),
            "chmod o-r it",
        );
    }
    risks
}

fn delegation_risks(config: &Config, risk: &mut impl FnMut(bool, String, &'static str)) {
    let mut offered = config.listeners.values().flat_map(|one| &one.sasl.0);
    risk(
        config.security.delegation_token_key_file.is_some()
            && !offered.any(|name| name.starts_with("SCRAM")),
        "delegation tokens log in with SCRAM, which no listener offers".to_owned(),
        "add SCRAM-SHA-512 to the sasl of a listener",
    );
}

fn http_risks(config: &Config, risk: &mut impl FnMut(bool, String, &'static str)) {
    let (admin, security) = (&config.admin, &config.security);
    let is_public = |address: &&String| {
        address
            .parse::<SocketAddr>()
            .is_ok_and(|it| !it.ip().to_canonical().is_loopback())
    };
    let of_admin = Some(&admin.address).filter(|it| admin.enabled && is_public(it));
    risk(
        of_admin.is_some() && security.authorize && admin.tls_client_auth != ClientAuth::Required,
        format!(
            "the metrics at {} show names of topics and groups to everybody",
            admin.address
        ),
        "let a firewall or a NetworkPolicy guard the port; admin.tls_client_auth = \"required\" also does, but fails probes that have no certificate, as on Kubernetes",
    );
    let has_passwords = security.admin_user.is_some()
        || config.listeners.values().any(|one| !one.sasl.0.is_empty());
    let of_registry = config.registry.address.as_ref().filter(is_public);
    for (server, address) in [("admin server", of_admin), ("schema registry", of_registry)] {
        let Some(address) = address else { continue };
        risk(
            has_passwords && admin.tls_cert_file.is_none(),
            format!("the {server} at {address} takes passwords or tokens in clear text"),
            "set admin.tls_cert_file and admin.tls_key_file",
        );
    }
}

fn listener_risks(
    name: &str,
    listener: &ListenerConfig,
    limits_strangers: bool,
    risk: &mut impl FnMut(bool, String, &'static str),
) {
    let (is_public, has_tls) = (!is_local(&listener.host), listener.tls_cert_file.is_some());
    let at = format!("listener {name} at {}", listener.host);
    risk(
        is_public && !identifies(listener) && !limits_strangers,
        format!("{at} is open: whoever reaches it may do everything"),
        "set its sasl and security.authorize; `streambus security init` writes such settings",
    );
    let is_clear = ["PLAIN", "OAUTHBEARER"]
        .iter()
        .any(|one| listener.sasl.contains(one));
    risk(
        is_clear && !has_tls,
        format!("{at} takes passwords or tokens in clear text: PLAIN or OAUTHBEARER without TLS"),
        "set its tls_cert_file and tls_key_file",
    );
    risk(
        is_public && !is_clear && identifies(listener) && !has_tls,
        format!("{at} has no TLS: others on the network can read and take over connections"),
        "set its tls_cert_file and tls_key_file",
    );
}

fn secret_files(config: &Config) -> std::collections::BTreeSet<&String> {
    let keys = config
        .listeners
        .values()
        .flat_map(|one| [&one.tls_key_file, &one.tls_key_password_file]);
    let others = [
        &config.cluster.tls_key_file,
        &config.admin.tls_key_file,
        &config.security.admin_password_file,
        &config.security.kerberos_keytab_file,
        &config.security.delegation_token_key_file,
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
