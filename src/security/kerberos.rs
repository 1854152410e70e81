//! SASL `GSSAPI`: the node's keytab, and the steps of a login. All calls of the library are slow
//! steps, because it reads files and takes locks.

pub(crate) mod name_rules;

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use streambus_auth::SaslMechanism;
use streambus_gssapi::{Acceptance, Acceptor, Cause, GssError, Keytab, default_realm};
use streambus_settings::Config;
use streambus_settings::node::ListenerConfig;

use crate::advice::{Risk, Severity};
use crate::error::SecurityError;
use crate::login::{Exchange, Source, Stage, Step, Success, failure};
use crate::watched::{Content, NamedFile, Watched};
use name_rules::NameRules;

const KEYTAB: &str = "security.kerberos_keytab_file";

#[derive(Debug)]
pub(crate) struct Kerberos {
    pub(crate) keytab: Watched<Keytab>,
    acceptor: Acceptor,
    rules: NameRules,
    /// The realm whose users the rule `DEFAULT` accepts.
    realm: String,
}

/// A login whose ticket is valid.
#[derive(Debug)]
pub(crate) struct KerberosLogin {
    acceptance: Acceptance,
    user: String,
}

fn offers_it(listener: &ListenerConfig) -> bool {
    listener.sasl.contains(SaslMechanism::Gssapi.name())
}

fn realms_of(keytab: &Keytab) -> BTreeSet<String> {
    let principals = keytab.principals().into_iter();
    principals
        .filter_map(|name| Some(name.rsplit_once('@')?.1.to_owned()))
        .collect()
}

impl Kerberos {
    /// Loads the library only if a listener offers `GSSAPI`.
    pub(crate) fn load(config: &Config) -> Result<Option<Arc<Kerberos>>, SecurityError> {
        if !config.listeners.values().any(offers_it) {
            return Ok(None);
        }
        let security = &config.security;
        let rules = NameRules::parse(&security.kerberos_principal_rules)
            .map_err(|reason| SecurityError::of("security.kerberos_principal_rules", reason))?;
        let Some(path) = &security.kerberos_keytab_file else {
            let setting = "GSSAPI".to_owned();
            let needed = KEYTAB.to_owned();
            return Err(SecurityError::Missing { setting, needed });
        };
        let file = NamedFile {
            setting: KEYTAB.to_owned(),
            path: path.into(),
        };
        let service = security.kerberos_service_name.clone();
        let keytab = Watched::load(vec![file], move |contents: &[Content<'_>]| {
            contents[0].parse(|bytes| Keytab::parse(bytes)?.of_service(&service))
        })?;
        let refused = |error: GssError| SecurityError::Refused(error.to_string());
        let mut own = realms_of(&keytab.get());
        let only = own.pop_first().filter(|_| own.is_empty());
        let several = "it has keys of several realms; set default_realm in krb5.conf";
        let realm = default_realm().map_err(refused)?.or(only);
        Ok(Some(Arc::new(Kerberos {
            realm: realm.ok_or_else(|| SecurityError::of(KEYTAB, several))?,
            acceptor: Acceptor::new().map_err(refused)?,
            keytab,
            rules,
        })))
    }

    /// Why logins will probably fail. DNS and aliases at the KDC can still make them work.
    pub(crate) fn risks(&self, config: &Config) -> Vec<Risk> {
        let keytab = self.keytab.get();
        let mut risks = Vec::new();
        for (name, listener) in config.listeners.iter().filter(|(_, it)| offers_it(it)) {
            let host = listener.advertised_host.as_ref().unwrap_or(&listener.host);
            let has_host = |principal: &String| {
                let instance = principal.split(['/', '@']).nth(1);
                instance.is_some_and(|it| it.eq_ignore_ascii_case(host))
            };
            if !keytab.principals().iter().any(has_host) {
                risks.push(Risk {
                    found: format!("clients of listener {name} ask for a ticket for the host {host}, but the keytab has only {keytab:?}"),
                    remedy: "set the listener's advertised_host to a host in the keytab",
                    severity: Severity::Warning,
                });
            }
        }
        if self.rules.is_default() && !realms_of(&keytab).contains(&self.realm) {
            risks.push(Risk {
                found: format!(
                    "only users of the realm {:?} may log in, but the keytab has {keytab:?}",
                    self.realm
                ),
                remedy: "set default_realm in krb5.conf, or security.kerberos_principal_rules",
                severity: Severity::Warning,
            });
        }
        risks
    }

    /// Checks a whole login in one message.
    pub(crate) fn check_pass(self: Arc<Self>, message: &[u8]) -> Step {
        let pass = message.to_vec();
        Step::Slow(Box::new(move || {
            let principal = match self.acceptor.accept_pass(&self.keytab.get(), &pass) {
                Ok(principal) => principal,
                Err(error) => return refusal(None, &error),
            };
            Step::Done(match self.rules.apply(&principal, &self.realm) {
                Ok(user) => Ok(success(user, principal)),
                Err(reason) => Err(failure(Some(&principal), &reason)),
            })
        }))
    }

    /// Takes the client's first message.
    pub(crate) fn begin(self: Arc<Self>, message: &[u8]) -> Step {
        let token = message.to_vec();
        Step::Slow(Box::new(move || {
            let acceptance = match self.acceptor.accept(&self.keytab.get(), &token) {
                Ok(acceptance) => acceptance,
                Err(error) => return refusal(None, &error),
            };
            match self.rules.apply(&acceptance.principal, &self.realm) {
                Ok(user) => KerberosLogin { acceptance, user }.step(&[]),
                Err(reason) => Step::Done(Err(failure(Some(&acceptance.principal), &reason))),
            }
        }))
    }
}

impl KerberosLogin {
    /// Sends the proof, if there is one, and the offer. Then checks the client's answer.
    pub(crate) fn step(mut self, message: &[u8]) -> Step {
        let unsent = [&mut self.acceptance.proof, &mut self.acceptance.offer];
        let next = unsent.into_iter().find(|it| !it.is_empty()).map(take);
        if let Some(reply) = next {
            return Step::Reply(Exchange(Stage::Kerberos(Box::new(self))), reply);
        }
        let token = message.to_vec();
        Step::Slow(Box::new(move || match self.acceptance.finish(&token) {
            Ok(()) => Step::Done(Ok(success(self.user, self.acceptance.principal))),
            Err(error) => refusal(Some(&self.acceptance.principal), &error),
        }))
    }
}

fn success(user: String, principal: String) -> Success {
    Success {
        user,
        source: Source::Kerberos,
        origin: Some(principal),
        reply: Vec::new(),
    }
}

fn refusal(principal: Option<&str>, error: &GssError) -> Step {
    let remedy = match error.cause {
        Cause::WrongKey => {
            "put the KDC's current key into security.kerberos_keytab_file; a client with an older ticket must run kinit"
        }
        Cause::UnknownService => {
            "add that principal to security.kerberos_keytab_file, or correct the listener's advertised_host or the client's sasl.kerberos.service.name"
        }
        Cause::Expired => "the client must run kinit or use a keytab; also compare the clocks",
        Cause::ClockSkew => "synchronize the clocks of the client, the KDC and this node",
        Cause::Replay => "somebody has sent a recorded login again; use TLS on this listener",
        _ => "check the client's settings for GSSAPI; KRB5_TRACE=/dev/stderr shows each step",
    };
    Step::Done(Err(failure(principal, &format!("{error}; {remedy}"))))
}
