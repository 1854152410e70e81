//! The logins of Kafka's listeners.

use super::listeners::KafkaListener;
use super::{Importer, OF_LISTENER};
use crate::java::{JaasLogin, jaas_logins};
use crate::value::list_items;

const JAAS: &str = "sasl.jaas.config";

impl Importer {
    /// A node refuses to start with such a listener beyond loopback.
    pub(super) fn name_clear_text_logins(&mut self) {
        let settings = &self.done.settings;
        let is_clear = settings.iter().any(|((section, key), (_, value))| {
            let sends_secret = |it: &&str| ["PLAIN", "OAUTHBEARER"].contains(it);
            *key == "sasl"
                && list_items(value).iter().any(sends_secret)
                && !settings.contains_key(&(section.clone(), "tls_cert_file"))
        });
        if is_clear {
            self.chore("Give each listener with PLAIN or OAUTHBEARER a certificate, or accept secrets in clear text with security.allow_clear_text_sasl = true.".to_owned());
        }
    }

    pub(super) fn logins(&mut self, listener: &KafkaListener) {
        let name = "sasl.enabled.mechanisms";
        let default = (name.to_owned(), "GSSAPI".to_owned());
        let (key, mechanisms) = self.take(listener.keys(name)).unwrap_or(default);
        let mechanisms = list_items(&mechanisms);
        self.set(&key, &listener.path("sasl"), &mechanisms.join(","));
        if mechanisms.is_empty() {
            self.refuse(
                &key,
                "it names no mechanism, and a listener without one has no login",
            );
        }
        for mechanism in mechanisms {
            let own = |name| {
                format!(
                    "{OF_LISTENER}{}.{}.{name}",
                    listener.0,
                    mechanism.to_lowercase()
                )
            };
            let reauth = "connections.max.reauth.ms";
            if let Some(given) = self.take([own(reauth)].into_iter().chain(listener.keys(reauth))) {
                self.set_time(&given, "security.reauthenticate_ms", 1);
            }
            match mechanism {
                "GSSAPI" => self.kerberos(listener, &own(JAAS)),
                "OAUTHBEARER" => self.tokens(listener, &|name| {
                    [format!("{OF_LISTENER}{}.oauthbearer.{name}", listener.0)].into_iter().chain(listener.keys(name)).collect()
                }),
                "PLAIN" => self.passwords(&own(JAAS)),
                _ => self.chore("Create each SCRAM user with `streambus user create`. The dry run of a link lists them.".to_owned()),
            }
        }
        if let Some((key, _)) =
            self.take(["delegation.token.secret.key", "delegation.token.master.key"])
        {
            self.set(&key, "security.delegation_token_key_file", "token.key");
            self.chore("Write one new key for all nodes into token.key: `openssl rand -hex 32`. Kafka's delegation tokens do not move.".to_owned());
            for (theirs, ours) in [("expiry.time", "expiry"), ("max.lifetime", "lifetime")] {
                if let Some(given) = self.take([format!("delegation.token.{theirs}.ms")]) {
                    self.set_time(&given, &format!("security.delegation_token_{ours}_ms"), 1);
                }
            }
        }
    }

    /// Users with passwords do not move. Without another way in, nobody could create them.
    pub(super) fn first_admin(&mut self) {
        let value = |section: &str, key| {
            let found = self.done.settings.get(&(section.to_owned(), key));
            found.map(|(_, value)| value.as_str())
        };
        let super_users = value("security", "super_users").unwrap_or_default();
        let has_acls = value("security", "authorize").is_some();
        let admits_anybody = !has_acls || super_users.split(';').any(|it| it == "User:ANONYMOUS");
        let admits_a_name = !has_acls || !super_users.is_empty();
        let listeners = self.done.settings.keys().filter(|(_, key)| *key == "port");
        let mut has_passwords = false;
        let mut has_other_way = false;
        for (listener, _) in listeners {
            let mechanisms = list_items(value(listener, "sasl").unwrap_or_default());
            for mechanism in &mechanisms {
                let has_password = !["GSSAPI", "OAUTHBEARER"].contains(mechanism);
                has_passwords |= has_password;
                has_other_way |= !has_password && admits_a_name;
            }
            let has_certificates = value(listener, "tls_client_auth").is_some();
            has_other_way |=
                mechanisms.is_empty() && (admits_anybody || (has_certificates && admits_a_name));
        }
        if has_passwords && !has_other_way {
            let key = "sasl.enabled.mechanisms";
            self.set(key, "security.admin_user", "streambus-admin");
            self.set(key, "security.admin_password_file", "admin.password");
            self.chore("Write a new password into admin.password beside these settings, for its owner only. Log in with it as streambus-admin to create the users.".to_owned());
        }
    }

    /// The login in this key. `None` if the broker has it in a file of JAAS.
    fn jaas(&mut self, key: &str) -> Option<JaasLogin> {
        let (key, text) = self.take([key])?;
        let logins = jaas_logins(&text).map_err(|error| self.refuse(&key, error.to_string()));
        logins.ok()?.into_iter().next()
    }

    fn passwords(&mut self, key: &str) {
        let options = self.jaas(key).unwrap_or_default().options;
        let users = options.keys().filter_map(|name| name.strip_prefix("user_"));
        let users: Vec<_> = users.map(|name| format!("{name:?}")).collect();
        let users = if users.is_empty() {
            "those in the broker's file of JAAS".to_owned()
        } else {
            users.join(", ")
        };
        self.chore(format!("Create the users of PLAIN with `streambus user create`: {users}. A user can log in at each listener with PLAIN or SCRAM."));
    }

    fn kerberos(&mut self, listener: &KafkaListener, key: &str) {
        let mut options = self.jaas(key).unwrap_or_default().options;
        let keytab = options
            .remove("keyTab")
            .unwrap_or_else(|| "kafka.keytab".to_owned());
        self.set(
            key,
            "security.kerberos_keytab_file",
            keytab.trim_start_matches("file:"),
        );
        self.chore(format!(
            "Put the keys of each advertised host into {keytab:?}."
        ));
        // The broker serves the service of its principal.
        let principal = options.remove("principal");
        let service = principal.and_then(|it| Some(it.split_once('/')?.0.to_owned()));
        let named = self
            .take(listener.keys("sasl.kerberos.service.name"))
            .map(|(_, it)| it);
        let service = service.or(named).or(options.remove("serviceName"));
        self.set(
            key,
            "security.kerberos_service_name",
            service.as_deref().unwrap_or("kafka"),
        );
        let keys = listener.keys("sasl.kerberos.principal.to.local.rules");
        self.set_shared(keys, "security.kerberos_principal_rules", "DEFAULT");
    }

    fn tokens(&mut self, listener: &KafkaListener, keys: &dyn Fn(&str) -> Vec<String>) {
        let name = |end: &str| format!("sasl.oauthbearer.{end}");
        for (theirs, ours) in [
            ("jwks.endpoint.url", "jwks_url"),
            ("expected.issuer", "issuer"),
            ("expected.audience", "audience"),
        ] {
            let Some((key, value)) = self.take(keys(&name(theirs))) else {
                let reason = format!(
                    "the listener {} has OAUTHBEARER, and only signed tokens for a known issuer and audience are accepted; add it",
                    listener.0
                );
                self.refuse(&name(theirs), reason);
                continue;
            };
            match value.strip_prefix("file:").filter(|_| ours == "jwks_url") {
                Some(path) => self.set(
                    &key,
                    "security.oauth_jwks_file",
                    path.trim_start_matches("//"),
                ),
                None if ours == "jwks_url"
                    && (!value.starts_with("https://") || value.contains(['@', '?'])) =>
                {
                    self.refuse(
                        &key,
                        "it must be a file, or an https address without a login or a query",
                    );
                }
                None => self.set(&key, &format!("security.oauth_{ours}"), &value),
            }
        }
        let claim = name("sub.claim.name");
        let (key, claim) = self.take(keys(&claim)).unwrap_or((claim, "sub".to_owned()));
        self.set(&key, "security.oauth_user_claim", &claim);
        for (theirs, ours, unit_ms) in [
            ("clock.skew.seconds", "security.oauth_clock_skew_ms", 1_000),
            ("jwks.endpoint.refresh.ms", "security.oauth_refresh_ms", 1),
        ] {
            if let Some(given) = self.take(keys(&name(theirs))) {
                self.set_time(&given, ours, unit_ms);
            }
        }
    }
}
