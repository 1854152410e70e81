//! Delegation tokens (KIP-48), without their secrets. Each command includes the current time,
//! because the rules have no clock.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;

use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of tokens. Each core holds all of them, and a command scans them all. One
/// delta may remove them all, with 50 bytes each.
const TOKENS_MAX: usize = 10_000;
/// The maximum number of tokens of a tenant.
const TENANT_TOKENS_MAX: usize = 2_000;
/// The maximum number of tokens of an owner.
const OWNER_TOKENS_MAX: usize = 1_000;
/// The maximum number of expired tokens that the creation of a token removes.
const PURGED_AT_ONCE: usize = 64;
/// The maximum number of renewers of a token.
pub const RENEWERS_MAX: usize = 16;
/// The maximum size of all names in a token.
const NAME_BYTES_MAX: usize = 3_000;

/// A token, by its id. User names have no tenant prefix. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DelegationToken {
    /// `None` for the default tenant.
    pub tenant: Option<String>,
    /// The user that the token logs in as.
    pub owner: String,
    /// The user who created the token.
    pub requester: String,
    /// The other users who may renew and expire the token.
    pub renewers: Vec<String>,
    /// The SHA-256 of the token's secret. Requests name a token only by that secret.
    pub fingerprint: [u8; 32],
    /// When the token was created.
    pub issued_ms: i64,
    /// When the token expires, unless it is renewed.
    pub expiry_ms: i64,
    /// When the token expires at the latest.
    pub expiry_ms_max: i64,
}

impl Record for DelegationToken {
    type Key = String;
}

impl DelegationToken {
    /// The users who may renew, expire and describe the token.
    pub fn holders(&self) -> impl Iterator<Item = &str> {
        [&self.owner, &self.requester]
            .into_iter()
            .chain(&self.renewers)
            .map(String::as_str)
    }

    /// Whether the token has expired.
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms <= now_ms
    }

    /// The expiry after a renewal for `period_ms`.
    pub fn expiry_after(&self, now_ms: i64, period_ms: i64) -> i64 {
        now_ms.saturating_add(period_ms).min(self.expiry_ms_max)
    }
}

/// Removes the selected tokens.
pub(super) fn revoke(
    image: &Image,
    is_selected: impl Fn(&DelegationToken) -> bool,
) -> impl Iterator<Item = Change> {
    let tokens = image.table::<DelegationToken>().iter();
    let selected = tokens.filter(move |(_, token)| is_selected(token));
    selected.map(|(id, _)| Change::remove::<DelegationToken>(id.clone()))
}

/// Removes the tokens that the user with this stored name holds. That user could read their
/// secrets, and so could a later user of the same name.
pub(super) fn revoke_of_user(image: &Image, stored: &str) -> impl Iterator<Item = Change> {
    let (tenant, name) = match image.split_user(stored) {
        Some((tenant, name)) => (Some(tenant), name),
        None => (None, stored),
    };
    revoke(image, move |token| {
        token.tenant.as_deref() == tenant && token.holders().any(|holder| holder == name)
    })
}

/// Adds a token, and removes some that have expired.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CreateToken {
    /// A random id.
    pub id: String,
    /// The token.
    pub token: DelegationToken,
}

impl Decide for CreateToken {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let new = &self.token;
        if new.renewers.len() > RENEWERS_MAX
            || new.holders().map(str::len).sum::<usize>() > NAME_BYTES_MAX
        {
            let message = format!(
                "a token has at most {RENEWERS_MAX} renewers and {NAME_BYTES_MAX} bytes of names; name fewer"
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let tenant_max = match &new.tenant {
            Some(id) => {
                image.lasting_tenant(id)?;
                TENANT_TOKENS_MAX
            }
            None => TOKENS_MAX,
        };
        let scopes = [
            ("owner", OWNER_TOKENS_MAX),
            ("tenant", tenant_max),
            ("cluster", TOKENS_MAX),
        ];
        // The position in `scopes` of the smallest scope that has both `token` and the new token.
        let scope_of = |token: &DelegationToken| {
            let is_same_tenant = token.tenant == new.tenant;
            let is_same_owner = token.owner == new.owner;
            match (is_same_tenant, is_same_owner) {
                (true, true) => 0,
                (true, false) => 1,
                (false, _) => 2,
            }
        };
        let mut live = [0; 3];
        let mut expired = [const { Vec::new() }; 3];
        for (id, token) in image.table::<DelegationToken>() {
            if token.has_expired(new.issued_ms) {
                expired[scope_of(token)].push(id);
            } else {
                live[scope_of(token)] += 1;
            }
        }
        for (scope, (name, max)) in scopes.into_iter().enumerate() {
            if live[..=scope].iter().sum::<usize>() >= max {
                let message = format!(
                    "the {name} has {max} delegation tokens, which is its limit; expire some, or ask for shorter lifetimes"
                );
                return Err(Refusal::new(ErrorCode::PolicyViolation, message));
            }
        }
        // The owner's expired tokens are removed first, then the tenant's. So each limit also holds
        // for live and expired tokens together.
        let purged = expired.into_iter().flatten().take(PURGED_AT_ONCE);
        let purged = purged.cloned().map(Change::remove::<DelegationToken>);
        Ok(purged
            .chain([Change::put(self.id.clone(), new.clone())])
            .collect())
    }
}

/// Renews, shortens or removes a token.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SetTokenExpiry {
    /// The token's id.
    pub id: String,
    /// The user who asks, without the tenant's prefix.
    pub user: String,
    /// The time of the request.
    pub now_ms: i64,
    /// How long the token lasts from `now_ms` on. A negative period removes the token.
    pub period_ms: i64,
}

impl Decide for SetTokenExpiry {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let id = self.id.clone();
        let refuse = |code, message: &str| Err(Refusal::new(code, message));
        match image.table::<DelegationToken>().get(&id) {
            None => refuse(
                ErrorCode::DelegationTokenNotFound,
                "the token is gone; create another",
            ),
            Some(token) if token.holders().all(|it| it != self.user) => refuse(
                ErrorCode::DelegationTokenOwnerMismatch,
                "only its owner, requester and renewers may change a token",
            ),
            Some(_) if self.period_ms < 0 => Ok(vec![Change::remove::<DelegationToken>(id)]),
            Some(token) if token.has_expired(self.now_ms) => refuse(
                ErrorCode::DelegationTokenExpired,
                "the token has expired; create another",
            ),
            Some(token) => {
                let mut token = token.clone();
                token.expiry_ms = token.expiry_after(self.now_ms, self.period_ms);
                Ok(vec![Change::put(id, token)])
            }
        }
    }
}

#[cfg(test)]
mod tests;
