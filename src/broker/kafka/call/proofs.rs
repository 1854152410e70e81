//! Checks who the caller of a service is. The users, the delay and the audit log are those of SASL.

use streambus_auth::Mechanism;
use streambus_auth::scram::Hash;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::ProofType;
use streambus_proto::messages::CheckLoginResponse;
use streambus_security::login::{Exchange, Failure, Source, Success, Users};
use streambus_shards::now;

use super::Call;
use super::logins::KnownUsers;
use crate::host::Host;
use crate::tenancy::TenantScope;

/// The longest password, token or certificate.
const PROOF_BYTES_MAX: usize = 64 << 10;

impl Call {
    /// Finds the user of a proof.
    ///
    /// # Errors
    /// The code for the service. The reason is only in the logs.
    pub async fn check_proof(
        &self,
        kind: ProofType,
        user: &str,
        proof: &[u8],
    ) -> Result<CheckLoginResponse<'static>, ErrorCode> {
        let began = now();
        let (name, checked) = match kind {
            _ if proof.len() > PROOF_BYTES_MAX => return Err(ErrorCode::SaslAuthenticationFailed),
            ProofType::Salt => {
                return self.within_tenant(user, self.check_salt(user, proof)?);
            }
            ProofType::Password => {
                let message = [b"\0", user.as_bytes(), b"\0", proof].concat();
                (
                    "HTTP Basic",
                    self.exchange(Exchange::new(Mechanism::Plain), &message)
                        .await,
                )
            }
            ProofType::Token => ("HTTP Bearer", self.check_token(proof).await),
            ProofType::KerberosPass => (
                "HTTP Kerberos",
                self.exchange(Exchange::of_pass(), proof).await,
            ),
            ProofType::Certificate => ("HTTP TLS", self.check_certificate(proof)),
        };
        let checked = checked.and_then(|response| {
            let is_by_token = matches!(kind, ProofType::Token | ProofType::KerberosPass);
            match self.proven_principal(&response.user, is_by_token) {
                Ok(user) => Ok((response, user)),
                Err(reason) => Err(Failure {
                    user: Some(response.user.into_owned()),
                    reason,
                }),
            }
        });
        let proven = checked.as_ref().ok().map(|(_, user)| user);
        if !self.may_answer_login(proven) {
            self.wait_after_failure(began).await;
            return Err(ErrorCode::BrokerNotAvailable);
        }
        let suspension = proven.and_then(|user| self.suspension_of(user));
        self.metrics()
            .security
            .logins
            .count(checked.is_ok() && suspension.is_none());
        match checked {
            Ok((response, _)) => {
                self.log_login(name, Some(&response.user), suspension.as_deref());
                self.within_tenant(&response.user.clone(), response)
            }
            Err(Failure { user, reason }) => {
                let user = user.as_deref();
                self.log_login(name, user, Some(&reason));
                tracing::warn!(client = %self.conn, mechanism = name, user, reason, "a login failed");
                self.wait_after_failure(began).await;
                Err(ErrorCode::SaslAuthenticationFailed)
            }
        }
    }

    /// A scrape with a wrong token gets here too, so the reason names `metrics.token_file`.
    async fn check_token(&self, token: &[u8]) -> Result<CheckLoginResponse<'static>, Failure> {
        let has_three_parts = token.split(|byte| *byte == b'.').count() == 3;
        let found = if !self.broker.guard.security.takes_tokens() {
            "a token, but the node has no keys of an OAuth issuer"
        } else if has_three_parts {
            let message = [b"n,,\x01auth=Bearer ", token, b"\x01\x01"].concat();
            let exchange = Exchange::new(Mechanism::OAuthBearer);
            return self.exchange(exchange, &message).await;
        } else {
            "a token that is no JSON Web Token"
        };
        let of_scrapes = match self.config().metrics.token_file {
            Some(_) => "a scrape of /metrics needs exactly the token in metrics.token_file",
            None => "for a scrape with a token, set metrics.token_file",
        };
        Err(Failure {
            user: None,
            reason: format!("{found}; {of_scrapes}"),
        })
    }

    fn check_certificate(&self, der: &[u8]) -> Result<CheckLoginResponse<'static>, Failure> {
        let user = self
            .broker
            .guard
            .security
            .user_of(der)
            .map_err(|error| Failure {
                user: None,
                reason: error.to_string(),
            })?;
        Ok(CheckLoginResponse {
            user: user.into(),
            ..CheckLoginResponse::default()
        })
    }

    /// Adds the tenant of a login, or refuses one that is not served.
    fn within_tenant(
        &self,
        login: &str,
        mut response: CheckLoginResponse<'static>,
    ) -> Result<CheckLoginResponse<'static>, ErrorCode> {
        self.broker.image(|image| {
            if let Some((id, _)) = image.split_user(login) {
                let served = TenantScope::of(image, id).check(image);
                served.map_err(|_| ErrorCode::PolicyViolation)?;
                response.tenant = Some(id.to_owned().into());
            }
            Ok(response)
        })
    }

    /// Each password has a new salt, so an equal salt means that an earlier login still holds.
    fn check_salt(
        &self,
        user: &str,
        salt: &[u8],
    ) -> Result<CheckLoginResponse<'static>, ErrorCode> {
        let mut salts = Hash::ALL.iter().filter_map(|hash| self.salt(user, *hash));
        let holds = salts.any(|stored| stored == salt);
        let response = holds.then(CheckLoginResponse::default);
        response.ok_or(ErrorCode::SaslAuthenticationFailed)
    }

    fn salt(&self, user: &str, hash: Hash) -> Option<Vec<u8>> {
        if let Some(stamp) = self.broker.guard.security.password_stamp(user) {
            return Some(stamp);
        }
        self.broker
            .image(|image| Some(KnownUsers(image, None).credential(user, hash)?.salt))
    }

    async fn exchange(
        &self,
        exchange: Exchange,
        message: &[u8],
    ) -> Result<CheckLoginResponse<'static>, Failure> {
        // Before the slow check, because the password may change meanwhile.
        let claimed = message.split(|byte| *byte == 0).nth(1).unwrap_or_default();
        let claimed = str::from_utf8(claimed).unwrap_or_default();
        let salt = Hash::ALL.iter().find_map(|hash| self.salt(claimed, *hash));
        let mut stepped = self.step(exchange, message).await;
        // A refused token takes one more message.
        if let Ok((refused, _)) = stepped {
            stepped = self.step(refused, &[]).await;
        }
        let Success { user, source, .. } = stepped.expect_err("these have two steps at most")?;
        let mut response = CheckLoginResponse {
            user: user.into(),
            ..CheckLoginResponse::default()
        };
        match source {
            Source::Stored(_) | Source::AdminFile | Source::Decoy => {
                response.salt = salt.unwrap_or_default().into();
            }
            Source::Kerberos => {}
            Source::Delegation => unreachable!("HTTP has no such proof"),
            Source::Token(expires_ms) => {
                response.lifetime_ms = expires_ms
                    .saturating_sub(self.broker.shard.clock.late_ms())
                    .max(0);
            }
        }
        Ok(response)
    }
}
