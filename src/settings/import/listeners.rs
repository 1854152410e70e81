//! The addresses and the TLS of Kafka's listeners.

use core::net::IpAddr;

use super::{Fate, Importer, OF_LISTENER};
use crate::value::list_items;

const PROTOCOLS: &str = "listener.security.protocol.map";

/// One of Kafka's listeners, by its name in lower case.
pub(super) struct KafkaListener(pub(super) String);

impl KafkaListener {
    /// The keys that can give it a setting. The first one wins.
    pub(super) fn keys(&self, name: &str) -> [String; 2] {
        [format!("{OF_LISTENER}{}.{name}", self.0), name.to_owned()]
    }

    /// The path of one of our settings of it.
    pub(super) fn path(&self, key: &str) -> String {
        format!("listeners.{}.{key}", self.0)
    }
}

/// The name, the host and the port in `NAME://HOST:PORT`.
fn endpoint(text: &str) -> Option<(String, &str, &str)> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let is_name = name
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
    is_name.then(|| (name.to_lowercase(), host.trim_matches(['[', ']']), port))
}

/// Whether a suite has forward secrecy and authenticated encryption, as all of ours have.
fn is_offered(suite: &str) -> bool {
    let mut exchanges = ["TLS_ECDHE_ECDSA_WITH_", "TLS_ECDHE_RSA_WITH_", "TLS_"].iter();
    let cipher = exchanges.find_map(|start| suite.strip_prefix(start));
    let ciphers = [
        "AES_128_GCM_SHA256",
        "AES_256_GCM_SHA384",
        "CHACHA20_POLY1305_SHA256",
    ];
    cipher.is_some_and(|it| ciphers.contains(&it))
}

impl Importer {
    pub(super) fn listeners(&mut self) {
        let mut list = |key: &str| self.take([key]).map(|(_, value)| value);
        let all = list("listeners");
        let advertised = list("advertised.listeners");
        let protocols = list(PROTOCOLS).unwrap_or_default().to_lowercase();
        let all = all.unwrap_or_else(|| self.old_listener(&["host.name"], &["port"]));
        let advertised = advertised.unwrap_or_else(|| self.old_advertised_listener());
        let controllers = ["controller.listener.names", "control.plane.listener.name"]
            .map(|key| self.given.get(key).map_or("", String::as_str))
            .join(",")
            .to_lowercase();
        for entry in list_items(&all) {
            let Some((name, host, port)) = endpoint(entry) else {
                self.refuse("listeners", "each listener must be NAME://HOST:PORT, with letters, digits, - and _ in its name");
                continue;
            };
            if list_items(&controllers).contains(&&*name) {
                continue;
            }
            let pairs = list_items(&protocols)
                .into_iter()
                .filter_map(|it| it.split_once(':'));
            let mapped = { pairs }.find(|(one, _)| one.trim() == name);
            let (has_tls, has_login) = match mapped.map_or(&*name, |(_, it)| it.trim()) {
                "plaintext" => (false, false),
                "ssl" => (true, false),
                "sasl_plaintext" => (false, true),
                "sasl_ssl" => (true, true),
                _ => {
                    let reason = format!("it gives the listener {name} no protocol; add one");
                    self.refuse(PROTOCOLS, reason);
                    continue;
                }
            };
            let own = list_items(&advertised)
                .into_iter()
                .filter_map(endpoint)
                .find(|it| it.0 == name);
            let listener = KafkaListener(name);
            self.addresses(
                &listener,
                (host, port),
                own.map(|(_, host, port)| (host, port)),
            );
            if has_tls {
                self.tls(&listener, has_login);
            }
            if has_login {
                self.logins(&listener);
            }
        }
        let is_refused = |key: &&str| matches!(self.fates.get(*key), Some(Fate::Refused(_)));
        let is_explained = ["listeners", PROTOCOLS].iter().any(is_refused);
        if !is_explained && !self.done.settings.keys().any(|(_, key)| *key == "port") {
            self.refuse(
                "listeners",
                "it has no listener for clients; give the file of a broker",
            );
        }
    }

    /// The listener that Kafka 2 makes of a host and a port. The first key with a value wins.
    fn old_listener(&mut self, host_keys: &[&str], port_keys: &[&str]) -> String {
        let mut first = |keys: &[&str]| keys.iter().find_map(|key| self.take([key]));
        let host = first(host_keys).map_or_default(|(_, it)| it);
        let port = first(port_keys).map_or_else(|| "9092".to_owned(), |(_, it)| it);
        format!("PLAINTEXT://{host}:{port}")
    }

    /// Kafka 2 obeys these keys also beside `listeners`.
    fn old_advertised_listener(&mut self) -> String {
        let host = "advertised.host.name";
        let port = "advertised.port";
        if self.given.contains_key(host) || self.given.contains_key(port) {
            self.old_listener(&[host, "host.name"], &[port, "port"])
        } else {
            String::new()
        }
    }

    fn addresses(
        &mut self,
        listener: &KafkaListener,
        (host, port): (&str, &str),
        advertised: Option<(&str, &str)>,
    ) {
        let address = match host {
            "" => "0.0.0.0",
            _ if host == "localhost" || host.parse::<IpAddr>().is_ok() => host,
            _ => {
                let path = listener.path("host");
                self.chore(format!(
                    "Set {path} to the IP address of {host:?} on this machine."
                ));
                "127.0.0.1"
            }
        };
        self.set("listeners", &listener.path("host"), address);
        self.set("listeners", &listener.path("port"), port);
        // A port for each core would be more than the firewall and the neighbours expect.
        self.set("listeners", &listener.path("advertise"), "node");
        let (shown_host, shown_port) = advertised.unwrap_or((host, port));
        if !["", "0.0.0.0", "::"].contains(&shown_host) {
            self.set(
                "advertised.listeners",
                &listener.path("advertised_host"),
                shown_host,
            );
            self.chore(
                "Change each advertised_host if this node runs on another machine than the broker."
                    .to_owned(),
            );
        }
        if shown_port != port {
            self.set(
                "advertised.listeners",
                &listener.path("advertised_port"),
                shown_port,
            );
        }
    }

    /// Names a new file for the value of a key, which the operator must put there.
    pub(super) fn set_secret(&mut self, key: &str, path: &str) {
        self.set(key, path, key);
        self.chore(format!("Write the value of {key} into a file of that name beside these settings, for its owner only."));
    }

    /// Carries a store, or the PEM in the file itself. Returns whether there is one.
    fn store(
        &mut self,
        listener: &KafkaListener,
        (kind, inline): (&str, &str),
        ours: &str,
    ) -> bool {
        if let Some((key, _)) = self.take(listener.keys(&format!("ssl.{kind}.{inline}"))) {
            self.set_secret(&key, &listener.path(ours));
            return true;
        }
        let Some((key, mut path)) = self.take(listener.keys(&format!("ssl.{kind}.location")))
        else {
            return false;
        };
        if let Some(stem) = path.strip_suffix(".jks") {
            self.chore(format!("Convert {path:?} with `keytool -importkeystore -deststoretype PKCS12` to \"{}.p12\".", stem.escape_debug()));
            path = format!("{stem}.p12");
        }
        self.set(&key, &listener.path(ours), &path);
        true
    }

    fn tls(&mut self, listener: &KafkaListener, has_login: bool) {
        let has_chain = self.store(listener, ("keystore", "certificate.chain"), "tls_cert_file");
        if !(self.store(listener, ("keystore", "key"), "tls_key_file") && has_chain) {
            self.refuse(
                "ssl.keystore.location",
                format!(
                    "the listener {} has TLS and no key store; add it",
                    listener.0
                ),
            );
        }
        let password = self.take(listener.keys("ssl.keystore.password"));
        if let Some((key, _)) = password.or_else(|| self.take(listener.keys("ssl.key.password"))) {
            self.set_secret(&key, &listener.path("tls_key_password_file"));
        }
        // With SASL, only the listener's own key counts (KIP-684).
        let keys = listener
            .keys("ssl.client.auth")
            .into_iter()
            .take(if has_login { 1 } else { 2 });
        if let Some((key, asks)) = self
            .take(keys)
            .filter(|(_, it)| !it.eq_ignore_ascii_case("none"))
        {
            let asks = asks.to_lowercase().replace("requested", "optional");
            self.set(&key, &listener.path("tls_client_auth"), &asks);
            if !self.store(listener, ("truststore", "certificates"), "tls_ca_file") {
                self.refuse(&key, "the listener has no trust store, and Java's own can't be used; add ssl.truststore.location");
            }
            if let Some((key, _)) = self.take(listener.keys("ssl.truststore.password")) {
                self.set_secret(&key, &listener.path("tls_ca_password_file"));
            }
            if !has_login {
                let keys = listener.keys("ssl.principal.mapping.rules");
                self.set_shared(keys, "security.tls_principal_rules", "DEFAULT");
            }
        }
        let is_recent: fn(&str) -> bool = |version| ["TLSv1.2", "TLSv1.3"].contains(&version);
        for (name, path, is_kept) in [
            ("ssl.enabled.protocols", "security.tls_versions", is_recent),
            (
                "ssl.cipher.suites",
                "security.tls_cipher_suites",
                is_offered,
            ),
        ] {
            if let Some((key, all)) = self.take(listener.keys(name)) {
                let kept: Vec<_> = list_items(&all)
                    .into_iter()
                    .filter(|it| is_kept(it))
                    .collect();
                self.set(&key, path, &kept.join(","));
                if kept.is_empty() {
                    self.refuse(
                        &key,
                        "it has only what is too old to be offered; see the manual's tls.md",
                    );
                }
            }
        }
    }

    /// Carries what a node has once. A listener without a value has Kafka's default, which must
    /// agree with the other listeners too.
    pub(super) fn set_shared(&mut self, keys: [String; 2], path: &str, default: &str) {
        let unset = (keys[1].clone(), default.to_owned());
        let (key, value) = self.take(keys).unwrap_or(unset);
        self.set(&key, path, &value);
    }
}
