//! Delegation tokens. A connection reaches only those of its own tenant.

use std::ops::Bound;
use std::sync::Arc;

use serde_json::{Value, json};
use streambus_auth::random_text;
use streambus_broker_control::Submit;
use streambus_metadata::Command;
use streambus_metadata::commands::{CreateToken, SetTokenExpiry};
use streambus_metadata::tables::DelegationToken;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::joined;
use streambus_security::delegation::{DelegationKey, fingerprint};
use streambus_security::login::Source;

use super::Call;
use super::audit::short;
use crate::access::{Operation, ResourceName};
use crate::host::Host;

/// As long as Kafka's ids.
const ID_BYTES: usize = 22;
/// The size of a secret, HMAC-SHA512.
const HMAC_BYTES: usize = 64;

/// The time that a client asks for, up to a setting. It gets the setting if it asks for none.
fn granted_ms(wanted_ms: i64, ms_max: u64) -> i64 {
    let wanted_ms = if wanted_ms > 0 { wanted_ms } else { i64::MAX };
    wanted_ms.min(ms_max.cast_signed())
}

/// The delegation tokens that one connection may use.
#[derive(Clone, Copy)]
pub struct Tokens<'c> {
    call: &'c Call,
}

impl Call {
    /// The delegation tokens of the connection's tenant.
    pub fn tokens(&self) -> Tokens<'_> {
        Tokens { call: self }
    }
}

impl Tokens<'_> {
    /// The key, for a connection that may use the four APIs.
    ///
    /// # Errors
    /// If it has not logged in, or with a token, which must not outlive itself. If tokens are off.
    pub fn key(self) -> Result<Arc<DelegationKey>, ErrorCode> {
        let source = self.call.conn.session.as_ref().and_then(|it| it.source());
        let user = &self.call.conn.principal;
        if source == Some(Source::Delegation)
            || user.is_service()
            || user.name() == Principal::anonymous().name()
        {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        let key = self.call.broker.guard.security.delegation_key();
        key.ok_or(ErrorCode::DelegationTokenAuthDisabled)
    }

    fn authorize_owner(self, owner: &str) -> Result<(), ErrorCode> {
        // The first admin cannot be deleted, so its token would outlive a leaked password.
        let is_reserved = self.call.admin_user() == Some(owner)
            || ["*", Principal::anonymous().name()].contains(&owner);
        if owner == self.call.conn.principal.name() && !is_reserved {
            return Ok(());
        }
        let name = format!("User:{owner}");
        let operation = Operation::CreateTokens;
        let resource = ResourceName::User(&name);
        // No ACL makes somebody a user of another tenant.
        let is_foreign = self.call.conn.tenant.is_none()
            && self
                .call
                .broker
                .image(|image| image.split_user(owner).is_some());
        if is_foreign || is_reserved {
            self.call.log_decision(false, operation, resource)?;
            self.call.broker.count_denial();
            return Err(resource.denied());
        }
        self.call.authorize(operation, resource)
    }

    /// Creates a token.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn create(
        self,
        key: &DelegationKey,
        owner: &str,
        renewers: Vec<String>,
        lifetime_ms: i64,
    ) -> Result<CreateToken, ErrorCode> {
        self.authorize_owner(owner)?;
        let user = &self.call.conn.principal;
        let settings = &self.call.config().security;
        let id = random_text()[..ID_BYTES].to_owned();
        let now_ms = self.call.broker.now_ms();
        let lifetime_ms = granted_ms(lifetime_ms, settings.delegation_token_lifetime_ms);
        let token = DelegationToken {
            tenant: user.tenant().map(str::to_owned),
            owner: owner.to_owned(),
            requester: user.name().to_owned(),
            renewers,
            fingerprint: fingerprint(&key.hmac(&id)),
            issued_ms: now_ms,
            expiry_ms: now_ms + granted_ms(lifetime_ms, settings.delegation_token_expiry_ms),
            expiry_ms_max: now_ms + lifetime_ms,
        };
        let renewers: Vec<_> = token.renewers.iter().map(|it| short(it)).collect();
        let details =
            json!({"owner": short(owner), "renewers": renewers, "expiry_ms": token.expiry_ms});
        let created = CreateToken { id, token };
        self.submit_change("create_token", &created.id, details, created.clone().into())
            .await?;
        Ok(created)
    }

    /// Renews a token, and returns its expiry.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn renew(self, hmac: &[u8], period_ms: i64) -> Result<i64, ErrorCode> {
        let period_ms = granted_ms(
            period_ms,
            self.call.config().security.delegation_token_expiry_ms,
        );
        self.set_expiry("renew_token", hmac, period_ms).await
    }

    /// Submits [`SetTokenExpiry`], and returns the expiry. `action` is for the audit log.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn set_expiry(
        self,
        action: &'static str,
        hmac: &[u8],
        period_ms: i64,
    ) -> Result<i64, ErrorCode> {
        self.key()?;
        let mut found = self.find_by_secret(hmac);
        if found.is_none() {
            self.call.catch_up().await?;
            found = self.find_by_secret(hmac);
        }
        let (id, token) = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
        let user = self.call.conn.principal.name().to_owned();
        let now_ms = self.call.broker.now_ms();
        let expiry_ms = token.expiry_after(now_ms, period_ms.max(0));
        let details = json!({"owner": short(&token.owner), "expiry_ms": expiry_ms});
        let command = SetTokenExpiry {
            id: id.clone(),
            user,
            now_ms,
            period_ms,
        };
        self.submit_change(action, &id, details, command.into())
            .await?;
        Ok(expiry_ms)
    }

    /// The responses have no place for a message, so the log gets it.
    async fn submit_change(
        self,
        action: &'static str,
        id: &str,
        details: Value,
        command: Command,
    ) -> Result<(), ErrorCode> {
        let change = self
            .call
            .begin_change(action, ResourceName::DelegationToken(id), || details);
        let change = change.map_err(|refusal| refusal.code)?;
        let outcome = self.call.broker.submit(command).await.map(drop).map_err(|refusal| {
            tracing::warn!(client = %self.call.conn, action, reason = refusal.message, "a delegation token was refused");
            refusal.code
        });
        change.end(outcome.err().unwrap_or(ErrorCode::None));
        outcome
    }

    fn is_of_own_tenant(self, token: &DelegationToken) -> bool {
        token.tenant.as_deref() == self.call.conn.principal.tenant()
    }

    fn find_by_secret(self, hmac: &[u8]) -> Option<(String, DelegationToken)> {
        let wanted = (hmac.len() == HMAC_BYTES).then(|| fingerprint(hmac))?;
        self.call.broker.image(|image| {
            let mut all = image.table::<DelegationToken>().iter();
            let (id, token) =
                all.find(|(_, it)| it.fingerprint == wanted && self.is_of_own_tenant(it))?;
            Some((id.clone(), token.clone()))
        })
    }

    /// The next id, and its token if that is live and the connection may read its secret.
    pub fn next_after(self, id: &str) -> Option<(String, Option<DelegationToken>)> {
        let (id, token) = self.call.broker.image(|image| {
            let rest = (Bound::Excluded(id), Bound::Unbounded);
            let (id, token) = image
                .table::<DelegationToken>()
                .range::<str, _>(rest)
                .next()?;
            let is_listed =
                self.is_of_own_tenant(token) && !token.has_expired(self.call.broker.now_ms());
            Some((id.clone(), is_listed.then(|| token.clone())))
        })?;
        let is_granted = |operation, resource: ResourceName<'_>| {
            self.call.may(operation, resource) && self.call.authorize(operation, resource).is_ok()
        };
        let token = token.filter(|token| {
            token
                .holders()
                .any(|it| it == self.call.conn.principal.name())
                || is_granted(Operation::Describe, ResourceName::DelegationToken(&id))
                || is_granted(
                    Operation::DescribeTokens,
                    ResourceName::User(&format!("User:{}", token.owner)),
                )
        });
        Some((id, token))
    }

    /// How long a token lasts. 0 if it has expired, is gone, or has another key.
    pub(crate) fn time_left_ms(self, id: &str) -> u64 {
        let key = self.call.broker.guard.security.delegation_key();
        let expiry_ms = self.call.broker.image(|image| {
            let token = image.table::<DelegationToken>().get(id)?;
            (fingerprint(&key.as_ref()?.hmac(id)) == token.fingerprint).then_some(token.expiry_ms)
        });
        let left_ms = expiry_ms.map_or(0, |ms| ms.saturating_sub(self.call.broker.now_ms()));
        left_ms.max(0).unsigned_abs()
    }

    /// Who logs in with a token, or why nobody does.
    pub(super) fn owner(self, id: &str) -> Result<Principal, String> {
        let token = self
            .call
            .broker
            .image(|image| image.table::<DelegationToken>().get(id).cloned());
        let token = token.filter(|it| !it.has_expired(self.call.broker.now_ms()));
        let token = token.ok_or("a delegation token that has expired; create another")?;
        let tenant = token.tenant.as_deref();
        if tenant.is_none() && self.call.broker.guard.security.admin_user() == Some(&*token.owner) {
            return Err("a delegation token whose owner has the first admin's name".to_owned());
        }
        let stored = tenant.map(|tenant| joined(tenant, &token.owner));
        let owner = self
            .call
            .principal_of(stored.as_ref().unwrap_or(&token.owner))?;
        if owner.tenant() != tenant {
            return Err("a delegation token of another tenant".to_owned());
        }
        Ok(owner)
    }
}
