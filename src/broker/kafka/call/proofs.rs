//! Checks who the caller of a service is. The users, the delay and the audit log are those of SASL.

use std::time::Duration;

use streambus_auth::Mechanism;
use streambus_auth::scram::Hash;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::ProofType;
use streambus_proto::messages::CheckLoginResponse;
use streambus_security::login::{Exchange, Failure, Source, Success, Users};
use streambus_shards::{now, sleep};

use super::Call;
use super::logins::KnownUsers;
use crate::kafka::host::Host;
use crate::kafka::tenancy::TenantScope;

/// The longest password, token or certificate.
const PROOF_BYTES_MAX: usize = 64 << 10;

impl Call {
    /// Finds the user of a proof.
    ///
    /// # Errors
    /// The code for the service. The reason is only in the logs.
    pub(crate) async fn check_proof(
        &self,
        kind: ProofType,
        user: &str,
        proof: &[u8],
    ) -> Result<CheckLoginResponse<'static>, ErrorCode> {
        let (began, audit) = (now(), self.conn.audit.as_ref());
        let (name, checked) = match kind {
            _ if proof.len() > PROOF_BYTES_MAX => return Err(ErrorCode::SaslAuthenticationFailed),
            ProofType::Salt => {
                return self.within_tenant(user, self.check_salt(user, proof)?);
            }
            _ if audit.is_some_and(|audit| !audit.queue.admits()) => {
                return Err(ErrorCode::BrokerNotAvailable);
            }
            ProofType::Password => {
                let message = [b"\0", user.as_bytes(), b"\0", proof].concat();
                (
                    "HTTP Basic",
                    self.exchange(Mechanism::Plain, &message).await,
                )
            }
            ProofType::Token => {
                let message = [b"n,,\x01auth=Bearer ", proof, b"\x01\x01"].concat();
                let checked = self.exchange(Mechanism::OAuthBearer, &message).await;
                ("HTTP Bearer", checked)
            }
            ProofType::Certificate => {
                let user = self.broker.guard.security.user_of(proof);
                let checked = user.map(|user| CheckLoginResponse {
                    user: user.into(),
                    ..CheckLoginResponse::default()
                });
                let failure = |reason| Failure { user: None, reason };
                ("HTTP TLS", checked.map_err(failure))
            }
        };
        let checked = checked.and_then(|response| match self.principal_of(&response.user) {
            Ok(_) => Ok(response),
            Err(reason) => Err(Failure {
                user: Some(response.user.into_owned()),
                reason,
            }),
        });
        self.metrics().security.logins.count(checked.is_ok());
        match checked {
            Ok(response) => {
                self.log_login(name, Some(&response.user), None);
                self.within_tenant(&response.user.clone(), response)
            }
            Err(Failure { user, reason }) => {
                let user = user.as_deref();
                self.log_login(name, user, Some(&reason));
                tracing::warn!(client = %self.conn, mechanism = name, user, reason, "a login failed");
                let delay_ms = self.config().security.failed_login_delay_ms;
                sleep(Duration::from_millis(delay_ms.into()).saturating_sub(began.elapsed())).await;
                Err(ErrorCode::SaslAuthenticationFailed)
            }
        }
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
        self.broker
            .image(|image| Some(KnownUsers(image, None).credential(user, hash)?.salt))
    }

    async fn exchange(
        &self,
        mechanism: Mechanism,
        message: &[u8],
    ) -> Result<CheckLoginResponse<'static>, Failure> {
        // Before the slow check, because the password may change meanwhile.
        let claimed = message.split(|byte| *byte == 0).nth(1).unwrap_or_default();
        let claimed = str::from_utf8(claimed).unwrap_or_default();
        let salt = Hash::ALL.iter().find_map(|hash| self.salt(claimed, *hash));
        let mut stepped = self.step(Exchange::new(mechanism), message).await;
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
            Source::Stored(_) => response.salt = salt.unwrap_or_default().into(),
            Source::Token(expires_ms) => {
                response.lifetime_ms = expires_ms.saturating_sub(self.broker.now_ms()).max(0);
            }
            // Its file is read again after this time.
            Source::AdminFile | Source::Decoy => {
                response.lifetime_ms = self.config().security.reload_interval_ms.cast_signed();
            }
        }
        Ok(response)
    }
}
