//! The settings file of the nodes, and the profile for the command line in their Pods.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::{Map, Value, json};

use super::spec::Spec;
use super::{ADMIN_PORT, CLUSTER_PORT, REGISTRY_PORT};
use crate::error::Error;

/// Values by their dotted paths.
pub(super) type Settings = BTreeMap<String, Value>;

pub(super) const TLS_FOLDER: &str = "/run/streambus/tls";
pub(super) const ADMIN_FOLDER: &str = "/run/streambus/admin";
pub(super) const KERBEROS_FOLDER: &str = "/run/streambus/kerberos";
pub(super) const TOKENS_FOLDER: &str = "/run/streambus/tokens";
/// The Pods rely on the defaults of these settings.
const RESERVED: [&str; 2] = ["admin.enabled", "listeners.main.core_port_first"];

/// The settings of the file. `variables` are those that each Pod gets from its environment.
pub(super) fn of(spec: &Spec, variables: &[&str]) -> Result<Settings, Error> {
    let mut settings = own(spec)?;
    for (path, value) in given(spec)? {
        let name = path.as_str();
        if settings.contains_key(name) || RESERVED.contains(&name) || variables.contains(&name) {
            return Err(Error::Invalid(format!(
                "settings has {path}, which follows from other fields; remove it"
            )));
        }
        settings.insert(path, value);
    }
    Ok(settings)
}

/// What `spec.settings` sets.
pub(super) fn given(spec: &Spec) -> Result<Settings, Error> {
    let mut settings = Settings::new();
    flatten("", &spec.settings, &mut settings)?;
    Ok(settings)
}

fn own(spec: &Spec) -> Result<Settings, Error> {
    let mut settings = Settings::new();
    let mut set = |section: &str, key: &str, value: Value| {
        settings.insert(format!("{section}.{key}"), value);
    };
    set("data", "dir", json!("/var/lib/streambus/data"));
    let any = if spec.listeners.ipv6 {
        "[::]"
    } else {
        "0.0.0.0"
    };
    set("admin", "address", json!(format!("{any}:{ADMIN_PORT}")));
    let client = &spec.listeners.client;
    let mut listeners = vec![("listeners.main", client.port, client.advertise.as_str())];
    listeners.extend(spec.external.enabled.then_some((
        "listeners.external",
        spec.external.port,
        "node",
    )));
    let mut ports = vec![ADMIN_PORT, CLUSTER_PORT];
    if spec.listeners.registry.enabled && !given(spec)?.contains_key("registry.address") {
        set(
            "registry",
            "address",
            json!(format!("{any}:{REGISTRY_PORT}")),
        );
        ports.push(REGISTRY_PORT);
    }
    for &(section, port, advertise) in &listeners {
        if ports.contains(&port) {
            return Err(Error::Invalid(format!(
                "the port {port} of {section} has another use; choose a free one"
            )));
        }
        ports.push(port);
        set(section, "host", json!(any.trim_matches(['[', ']'])));
        set(section, "port", json!(port));
        set(section, "advertise", json!(advertise));
        if spec.auth.enabled {
            set(section, "sasl", mechanisms(spec));
        }
    }
    if spec.tls.enabled {
        for section in listeners
            .iter()
            .map(|listener| listener.0)
            .chain(["cluster", "admin"])
        {
            for (key, file) in [("tls_cert_file", "tls.crt"), ("tls_key_file", "tls.key")] {
                set(section, key, json!(format!("{TLS_FOLDER}/{file}")));
            }
        }
        set(
            "cluster",
            "tls_ca_file",
            json!(format!("{TLS_FOLDER}/ca.crt")),
        );
        set(
            "cluster",
            "tls_node_subjects",
            json!(spec.tls.node_subjects),
        );
    }
    set_logins(spec, set);
    Ok(settings)
}

fn mechanisms(spec: &Spec) -> Value {
    let kerberos = (!spec.auth.kerberos_secret.is_empty()).then_some("GSSAPI");
    let given = spec.auth.mechanisms.iter().map(String::as_str);
    given.chain(kerberos).collect()
}

fn set_logins(spec: &Spec, mut set: impl FnMut(&str, &str, Value)) {
    if !spec.auth.kerberos_secret.is_empty() {
        let file = format!("{KERBEROS_FOLDER}/keytab");
        set("security", "kerberos_keytab_file", json!(file));
    }
    if !spec.auth.delegation_token_secret.is_empty() {
        let file = format!("{TOKENS_FOLDER}/key");
        set("security", "delegation_token_key_file", json!(file));
    }
    if spec.auth.enabled {
        set("security", "authorize", json!(spec.auth.authorize));
        set("security", "admin_user", json!(spec.auth.admin_user));
        set(
            "security",
            "admin_password_file",
            json!(format!("{ADMIN_FOLDER}/password")),
        );
    } else {
        // The operator has no login then. The client port lets anybody make the same changes.
        set("admin", "anonymous", json!("change"));
    }
}

fn flatten(prefix: &str, table: &Map<String, Value>, into: &mut Settings) -> Result<(), Error> {
    let is_plain = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '_' | '-');
    for (key, value) in table {
        let path = format!("{prefix}{key}");
        if !key
            .split('.')
            .all(|part| !part.is_empty() && part.chars().all(is_plain))
        {
            return Err(Error::Invalid(format!(
                "settings has {path:?}, which is no name of a setting; `streambus config show` lists them"
            )));
        }
        match value {
            Value::Object(inner) => flatten(&format!("{path}."), inner, into)?,
            Value::Null => {}
            _ => drop(into.insert(path, value.clone())),
        }
    }
    Ok(())
}

/// The profile of the first admin. `bootstrap` is the client Service.
pub(super) fn profile(spec: &Spec, bootstrap: &str) -> Settings {
    let mut lines = vec![("bootstrap", json!(bootstrap))];
    if spec.tls.enabled {
        lines.push(("ca_file", json!(format!("{TLS_FOLDER}/ca.crt"))));
    }
    if spec.auth.enabled {
        let mut mechanisms = spec.auth.mechanisms.iter().map(String::as_str);
        let mechanism = mechanisms.find(|name| *name != "OAUTHBEARER");
        lines.push(("user", json!(spec.auth.admin_user)));
        lines.push(("mechanism", json!(mechanism.unwrap_or("SCRAM-SHA-256"))));
        lines.push(("password_file", json!(format!("{ADMIN_FOLDER}/password"))));
    }
    if spec.auth.enabled && !spec.tls.enabled {
        // Commands would guess the Service, and send no password there in clear text.
        let own = format!("http://127.0.0.1:{ADMIN_PORT}/registry");
        lines.push(("registry", json!(own)));
    }
    lines
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

/// Texts, numbers, booleans and lists are written in TOML as in JSON.
pub(super) fn to_toml(settings: &Settings) -> String {
    let mut text = String::new();
    for (path, value) in settings {
        writeln!(text, "{path} = {value}").expect("a string takes any text");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(table: &Value) -> Result<String, Error> {
        let mut settings = Settings::new();
        flatten("", table.as_object().unwrap(), &mut settings)?;
        Ok(to_toml(&settings))
    }

    #[test]
    fn sections_and_dotted_keys_give_the_same_lines() {
        let table = json!({"a": {"b": 604_800_000, "c": ["x"], "d": null}, "e.f": "g\"\nh = 1"});
        let expected = "a.b = 604800000\na.c = [\"x\"]\ne.f = \"g\\\"\\nh = 1\"\n";
        assert_eq!(file(&table).unwrap(), expected);
    }

    #[test]
    fn a_key_cannot_write_other_lines() {
        for key in ["", "a..b", "a = 1\nb", "A", "a]"] {
            assert!(file(&json!({"topics": {key: 1}})).is_err(), "{key}");
        }
    }
}
