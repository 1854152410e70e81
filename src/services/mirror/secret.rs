//! How a link secures its connections to the source.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use streambus_auth::SaslMechanism;
use streambus_auth::rustls::ClientConfig;
use streambus_auth::tls::{NamedPem, client_from_pem};
use streambus_client::security::{Hash, Kerberos, KerberosCredentials, Login, Mechanism, Security};
use streambus_gssapi::Keytab;
use utoipa::ToSchema;

use crate::error::{MirrorError, Result};

/// The TLS settings and the credentials for a source. They are never shown, hence no `Debug`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SourceSecurity {
    /// Whether to use TLS. Any of the PEM fields turns it on.
    pub tls: bool,
    /// The authorities to trust. The default is those of each node's system.
    pub ca_pem: Option<String>,
    /// The link's own certificate.
    pub certificate_pem: Option<String>,
    /// The private key of the link's certificate.
    #[schema(format = Password)]
    pub key_pem: Option<String>,
    /// `SCRAM-SHA-256` (the default with a user), `SCRAM-SHA-512`, `PLAIN`, `OAUTHBEARER`, or
    /// `GSSAPI` (the default with a keytab).
    pub mechanism: Option<String>,
    /// The user at the source.
    pub user: Option<String>,
    /// The password, or the token.
    #[schema(format = Password)]
    pub password: Option<String>,
    /// The keytab for GSSAPI. `user` chooses one of its principals.
    // Nodes before cluster version 4 refuse a secret with these two fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = Password)]
    pub keytab_base64: Option<String>,
    /// The service in the principals of the source's brokers. The default is `kafka`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_name: Option<String>,
}

/// The secret of a link in the metadata. The secret includes the source's address, so that nobody
/// can send it to another host by changing the link's settings.
#[derive(Serialize, Deserialize)]
pub(crate) struct LinkSecret {
    pub(crate) source: String,
    pub(crate) security: SourceSecurity,
}

impl SourceSecurity {
    fn has_tls(&self) -> bool {
        self.tls
            || self.ca_pem.is_some()
            || self.certificate_pem.is_some()
            || self.key_pem.is_some()
    }

    /// Checks the fields, and converts them for a client.
    pub(crate) fn client_security(&self) -> Result<Security> {
        let mut security = Security::default();
        security.login = self.login().map_err(MirrorError::Invalid)?;
        if self.has_tls() {
            security.tls = Some(self.tls_config().map_err(MirrorError::Invalid)?);
        }
        Ok(security)
    }

    fn tls_config(&self) -> Result<Arc<ClientConfig>, String> {
        let identity = match (&self.certificate_pem, &self.key_pem) {
            (None, None) => None,
            (Some(chain), Some(key)) => Some((
                NamedPem::new("certificate_pem", chain),
                NamedPem::new("key_pem", key),
            )),
            _ => return Err("certificate_pem and key_pem need each other".to_owned()),
        };
        client_from_pem(
            self.ca_pem.as_ref().map(|pem| NamedPem::new("ca_pem", pem)),
            identity,
        )
        .map_err(|error| error.to_string())
    }

    /// A link has its own keytab, and never uses the tickets or the files of a node.
    fn kerberos_login(&self) -> Result<Login, String> {
        let text = self
            .keytab_base64
            .as_ref()
            .ok_or("GSSAPI needs keytab_base64")?;
        let bytes = STANDARD.decode(text.split_whitespace().collect::<String>());
        let bytes = bytes.map_err(|_| "keytab_base64 is not Base64")?;
        let own = Keytab::parse(&bytes).and_then(|all| all.of_client(self.user.as_deref()));
        let own = own.map_err(|reason| format!("keytab_base64 {reason}"))?;
        let mut settings = Kerberos::default();
        settings.credentials = KerberosCredentials::Keytab(own.to_bytes());
        settings.service_name.clone_from(&self.service_name);
        Ok(Login::kerberos(settings))
    }

    fn login(&self) -> Result<Option<Login>, String> {
        let unknown = || format!("the mechanism is not one of {}", SaslMechanism::names());
        let named = self
            .mechanism
            .as_deref()
            .map(|it| SaslMechanism::from_name(it).ok_or_else(unknown));
        let implied = self.keytab_base64.as_ref().map(|_| SaslMechanism::Gssapi);
        let mechanism = match named.transpose()?.or(implied) {
            Some(SaslMechanism::Gssapi) => return self.kerberos_login().map(Some),
            _ if implied.is_some() || self.service_name.is_some() => {
                return Err("keytab_base64 and service_name are only for GSSAPI".to_owned());
            }
            Some(SaslMechanism::BuiltIn(mechanism)) => mechanism,
            None if self.user.is_none() && self.password.is_none() => return Ok(None),
            None => Mechanism::Scram(Hash::Sha256),
        };
        let lacks = |what: &str| format!("{} needs a {what}", mechanism.name());
        let password = self.password.clone().ok_or_else(|| lacks("password"))?;
        let user = || self.user.as_deref().ok_or_else(|| lacks("user"));
        Ok(Some(match mechanism {
            Mechanism::OAuthBearer => Login::token(move || Ok(password.trim().to_owned())),
            Mechanism::Scram(hash) => Login::scram(hash, user()?, &password),
            Mechanism::Plain => Login::plain(user()?, &password),
        }))
    }

    /// A description without any secret. `None` if there is neither TLS nor a login.
    pub(crate) fn summary(&self) -> Option<String> {
        let tls = self.has_tls().then(|| match self.certificate_pem {
            Some(_) => "TLS with a certificate".to_owned(),
            None => "TLS".to_owned(),
        });
        let login = self.login().ok().flatten().map(|login| match &self.user {
            Some(user) => format!("{} as {}", login.mechanism_name(), user.escape_debug()),
            None => login.mechanism_name().to_owned(),
        });
        let parts: Vec<String> = tls.into_iter().chain(login).collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_summary_nor_an_error_shows_the_secret() {
        for (json, expected) in [
            (r#"{"user":"a","password":"hush"}"#, "SCRAM-SHA-256 as a"),
            (
                r#"{"mechanism":"OAUTHBEARER","password":"hush"}"#,
                "OAUTHBEARER",
            ),
            (r#"{"password":"hush"}"#, "needs a user"),
            (r#"{"mechanism":"hush"}"#, "not one of"),
            (r#"{"mechanism":"GSSAPI"}"#, "needs keytab_base64"),
            (r#"{"keytab_base64":"hush"}"#, "is no keytab"),
            (r#"{"service_name":"hush"}"#, "only for GSSAPI"),
            (r#"{"key_pem":"hush"}"#, "need each other"),
            (r#"{"ca_pem":"hush"}"#, "it must be PEM"),
        ] {
            let security: SourceSecurity = serde_json::from_str(json).unwrap();
            let shown = match security.client_security() {
                Ok(_) => security.summary().unwrap(),
                Err(error) => error.to_string(),
            };
            assert!(
                shown.contains(expected) && !shown.contains("hush"),
                "{shown}"
            );
        }
    }
}
