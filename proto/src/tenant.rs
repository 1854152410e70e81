//! Tenants: their ids, statuses and quotas, and how their names are stored.
//!
//! A name of the default tenant is stored as it is. A name of another tenant is stored with a
//! prefix that no client of the default tenant can use:
//!
//! | Name | Stored as | Why that cannot collide |
//! |---|---|---|
//! | topic | `ID/NAME` | a topic's name has no `/` |
//! | user | `ID/NAME` | such a login belongs to the tenant `ID`, if there is or was one |
//! | group, transactional id, ACL's principal | [`MARK`]`ID.CREATED/NAME` | brokers refuse it |
//!
//! An id has neither `.` nor `/`, so each stored name has one reading. `CREATED` keeps a tenant
//! from inheriting the groups of a deleted one with the same id.

use std::ops::{Index, IndexMut};

/// What logs and listings call the tenant of all that belongs to no other. No tenant has this id.
pub const DEFAULT_TENANT: &str = "default";
/// The longest id.
pub const ID_BYTES_MAX: usize = 63;
/// Begins the stored name of a tenant's group, transactional id or ACL: the unit separator.
pub const MARK: char = '\u{1f}';
/// The header of a record that names its tenant.
pub const TENANT_HEADER: &str = "tenant-id";
/// An operator's client whose id begins like this sees the topics and users of all tenants, by
/// their stored names.
pub const ALL_TENANTS_CLIENT: &str = "__all_tenants";
/// The value of a quota that limits nothing.
pub const UNLIMITED: i64 = -1;

/// Whether a tenant can have this id.
pub fn is_id(id: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    id.len() <= ID_BYTES_MAX
        && id.starts_with(|first: char| first.is_ascii_alphanumeric())
        && id.bytes().all(is_legal)
        && id != DEFAULT_TENANT
}

/// A text that can't be the id of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{shown}\" cannot be a tenant's id: use 1 to {ID_BYTES_MAX} ASCII letters, digits, '-' and '_', begin with a letter or digit, and do not use \"{DEFAULT_TENANT}\""
)]
pub struct InvalidTenantId {
    /// The start of the text, escaped.
    shown: String,
}

/// Checks the id of a new tenant.
///
/// # Errors
/// What is wrong, and what is right.
pub fn check_id(id: &str) -> Result<(), InvalidTenantId> {
    if is_id(id) {
        return Ok(());
    }
    let shown: String = id.escape_default().take(2 * ID_BYTES_MAX).collect();
    Err(InvalidTenantId { shown })
}

/// The stored name of a tenant's topic or user.
pub fn joined(tenant: &str, name: &str) -> String {
    [tenant, "/", name].concat()
}

/// The tenant's id and its own name in the stored name of a topic. `None` for the default tenant.
/// For a user, the tenant must also exist.
pub fn split(stored: &str) -> Option<(&str, &str)> {
    stored.split_once('/').filter(|(id, _)| is_id(id))
}

/// What the stored names of a tenant's groups, transactional ids and ACLs begin with.
pub fn marked_prefix(tenant: &str, created: u64) -> String {
    format!("{MARK}{tenant}.{created}/")
}

/// The tenant's id and its own name in the stored name of a group, a transactional id or the
/// principal of an ACL. `None` for the default tenant.
pub fn split_marked(stored: &str) -> Option<(&str, &str)> {
    let (prefix, name) = stored.strip_prefix(MARK)?.split_once('/')?;
    let (id, created) = prefix.split_once('.')?;
    (is_id(id) && created.parse::<u64>().is_ok()).then_some((id, name))
}

/// Whether a tenant is served.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TenantStatus {
    /// Its clients are served.
    #[default]
    Active = 0,
    /// Its clients cannot connect. Its data stays.
    Suspended = 1,
    /// Its topics, users and ACLs are being removed.
    Deleting = 2,
}

impl TenantStatus {
    /// The status with this number.
    pub fn from_code(code: i8) -> Option<TenantStatus> {
        let all = [Self::Active, Self::Suspended, Self::Deleting];
        all.into_iter().find(|one| *one as i8 == code)
    }

    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            TenantStatus::Active => "active",
            TenantStatus::Suspended => "suspended",
            TenantStatus::Deleting => "deleting",
        }
    }
}

/// A limit that holds for a tenant in the whole cluster. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quota {
    /// Bytes a second.
    BytesPerSecond = 0,
    /// Records a second.
    RecordsPerSecond = 1,
    /// Requests a second.
    RequestsPerSecond = 2,
    /// Bytes on disk.
    StoredBytes = 3,
    /// Open connections.
    Connections = 4,
    /// Topics.
    Topics = 5,
    /// Partitions of all topics.
    Partitions = 6,
    /// Producers.
    Producers = 7,
    /// Consumers.
    Consumers = 8,
    /// Groups.
    Groups = 9,
    /// The longest retention of a topic.
    RetentionMs = 10,
}

impl Quota {
    /// All quotas, in the order of their numbers.
    pub const ALL: [Quota; 11] = [
        Quota::BytesPerSecond,
        Quota::RecordsPerSecond,
        Quota::RequestsPerSecond,
        Quota::StoredBytes,
        Quota::Connections,
        Quota::Topics,
        Quota::Partitions,
        Quota::Producers,
        Quota::Consumers,
        Quota::Groups,
        Quota::RetentionMs,
    ];

    /// Its name in JSON, in errors and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Quota::BytesPerSecond => "bytes_per_second",
            Quota::RecordsPerSecond => "records_per_second",
            Quota::RequestsPerSecond => "requests_per_second",
            Quota::StoredBytes => "stored_bytes",
            Quota::Connections => "connections",
            Quota::Topics => "topics",
            Quota::Partitions => "partitions",
            Quota::Producers => "producers",
            Quota::Consumers => "consumers",
            Quota::Groups => "groups",
            Quota::RetentionMs => "retention_ms",
        }
    }

    /// The message for a client whose tenant has reached this quota.
    pub fn refusal(self, tenant: &str, limit: u64, used: u64, remedy: &str) -> String {
        format!(
            "the quota {} of tenant {tenant} has a limit of {limit}, and {used} are in use; {remedy}, or ask an operator to raise the quota",
            self.name()
        )
    }

    /// The quota with this name.
    pub fn named(name: &str) -> Option<Quota> {
        Quota::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// The value of each [`Quota`]: [`UNLIMITED`], or not negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quotas(pub [i64; Quota::ALL.len()]);

impl Quotas {
    /// The limit. `None` if there is none.
    pub fn limit(&self, quota: Quota) -> Option<u64> {
        u64::try_from(self[quota]).ok()
    }
}

impl Default for Quotas {
    fn default() -> Quotas {
        Quotas([UNLIMITED; Quota::ALL.len()])
    }
}

impl Index<Quota> for Quotas {
    type Output = i64;

    fn index(&self, quota: Quota) -> &i64 {
        &self.0[quota as usize]
    }
}

impl IndexMut<Quota> for Quotas {
    fn index_mut(&mut self, quota: Quota) -> &mut i64 {
        &mut self.0[quota as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_name_has_one_reading() {
        // Proves it for all names of up to four characters that could confuse a reader.
        let mut names = vec![String::new()];
        for at in 0..1 + 6 + 36 + 216 {
            let longer = ['a', '-', '.', '/', '1', MARK].map(|one| format!("{}{one}", names[at]));
            names.extend(longer);
        }
        for id in names.iter().filter(|id| is_id(id)) {
            for name in &names {
                let expected = Some((id.as_str(), name.as_str()));
                assert_eq!(split(&joined(id, name)), expected);
                assert_eq!(split_marked(&(marked_prefix(id, 1) + name)), expected);
            }
        }
        for name in ["a", "a.1/b", "\u{1f}", "\u{1f}a/b", "\u{1f}a.b/c"] {
            assert_eq!(split_marked(name), None, "{name:?}");
        }
    }

    #[test]
    fn ids_are_plain() {
        for good in ["a", "Team-7_b", &"x".repeat(ID_BYTES_MAX)] {
            assert_eq!(check_id(good), Ok(()));
        }
        let long = "x".repeat(ID_BYTES_MAX + 1);
        for bad in ["", "default", "-a", "a.b", "a/b", "a b", "ü", &long] {
            assert!(check_id(bad).is_err(), "{bad}");
        }
    }
}
