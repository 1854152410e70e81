//! Tenants. [`streambus_proto::tenant`] says how their names are stored.

pub mod deletion;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::acl::Acl;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{self, Quota, Quotas, TenantStatus, UNLIMITED};

use super::{AclExists, User};
use crate::derived::{AsPlain, Plain};
use crate::{Change, Decide, Image, NodeFile, Record, Refusal, Topic};

/// The maximum number of tenants. Each core holds all of them.
pub const TENANTS_MAX: usize = 50_000;
/// The maximum number of users of one tenant, so that no tenant uses up the cluster's limit.
pub const TENANT_USERS_MAX: usize = 1_000;
/// The maximum number of ACLs of one tenant, for the same reason.
pub const TENANT_ACLS_MAX: usize = 10_000;
/// The longest name of a tenant or of one of its admins.
const NAME_BYTES_MAX: usize = 255;
/// The maximum number of admins of a tenant.
const ADMINS_MAX: usize = 32;
/// The maximum number of entries in a tenant's metadata.
const METADATA_ENTRIES_MAX: usize = 64;
/// The maximum size of all keys and values in a tenant's metadata.
const METADATA_BYTES_MAX: usize = 8 << 10;

/// A tenant, by its id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Tenant {
    /// The display name.
    pub name: String,
    /// Whether the tenant is active, suspended or being deleted.
    #[rkyv(with = AsPlain)]
    pub status: TenantStatus,
    /// The operator's notes. The broker does not read them.
    #[rkyv(with = AsPlain)]
    pub metadata: BTreeMap<String, String>,
    /// The users who need no ACLs within the tenant.
    pub admins: Vec<String>,
    /// The tenant's limits.
    #[rkyv(with = AsPlain)]
    pub quotas: Quotas,
    /// The metadata index of the creation. It tells this tenant from an earlier one with this id.
    pub created: u64,
}

impl Record for Tenant {
    type Key = String;
}

/// A deleted tenant, by its id. The tenant's tokens and certificates may still be valid, and must
/// not become logins of the default tenant.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FormerTenant {
    /// The metadata index of the deletion.
    pub deleted: u64,
}

impl Record for FormerTenant {
    type Key = String;
}

impl Plain for TenantStatus {
    type Form = i8;

    fn to_form(&self) -> i8 {
        *self as i8
    }

    fn from_form(form: i8) -> TenantStatus {
        TenantStatus::from_code(form).unwrap_or(TenantStatus::Suspended)
    }
}

impl Plain for Quotas {
    type Form = [i64; Quota::ALL.len()];

    fn to_form(&self) -> Self::Form {
        self.0
    }

    fn from_form(form: Self::Form) -> Quotas {
        Quotas(form)
    }
}

impl Image {
    /// A tenant by its id.
    pub fn tenant(&self, id: &str) -> Option<&Tenant> {
        self.table::<Tenant>().get(id)
    }

    /// The topics of a tenant, by name.
    pub fn topics_of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Rc<Topic>> {
        let from = self.topics_from(&tenant::joined(id, ""));
        from.take_while(move |topic| topic.tenant() == Some(id))
    }

    /// The stored names of a tenant's users, in order.
    pub fn users_of(&self, id: &str) -> impl Iterator<Item = &String> + use<'_> {
        let prefix = tenant::joined(id, "");
        let names = self.table::<User>().range(prefix.clone()..);
        let names = names.map(|(name, _)| name);
        names.take_while(move |name| name.starts_with(&prefix))
    }

    /// The stored ACLs of a tenant. This reads all ACLs.
    pub fn acls_of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Acl> {
        let all = self.table::<AclExists>().keys();
        all.filter(move |acl| tenant::split_marked(&acl.principal).is_some_and(|(of, _)| of == id))
    }

    /// Splits a login, or the stored name of a user, into the tenant's id and the name within the
    /// tenant. `None` for the default tenant. The tenant may have been deleted.
    pub fn split_user<'a>(&self, login: &'a str) -> Option<(&'a str, &'a str)> {
        tenant::split(login).filter(|(id, _)| {
            self.tenant(id).is_some() || self.table::<FormerTenant>().contains_key(*id)
        })
    }

    /// A tenant that may get more topics, users or ACLs.
    ///
    /// # Errors
    /// If the tenant does not exist, or is being deleted.
    pub fn lasting_tenant(&self, id: &str) -> Result<&Tenant, Refusal> {
        match self.tenant(id) {
            None => Err(unknown_tenant(id)),
            Some(tenant) if tenant.status == TenantStatus::Deleting => {
                let message =
                    format!("tenant {id} is being deleted; delete it again to finish that");
                Err(Refusal::of_tenant(message))
            }
            Some(tenant) => Ok(tenant),
        }
    }
}

/// The refusal for an id that no tenant has.
pub fn unknown_tenant(id: &str) -> Refusal {
    let shown: String = id.escape_default().take(2 * tenant::ID_BYTES_MAX).collect();
    let message = format!("there is no tenant \"{shown}\"; `streambus tenant list` shows all");
    Refusal::new(ErrorCode::ResourceNotFound, message)
}

/// Checks that a tenant with `count` of something may get `added` more.
fn check_room(id: &str, what: &str, count: usize, added: usize, max: usize) -> Result<(), Refusal> {
    if count + added <= max {
        return Ok(());
    }
    let message = format!("tenant {id} has {count} {what}, and may have {max}; delete some");
    Err(Refusal::of_tenant(message))
}

/// Checks that the tenant of a new user, if there is one, may get another user.
pub(super) fn check_new_user(image: &Image, stored: &str) -> Result<(), Refusal> {
    let Some((id, _)) = image.split_user(stored) else {
        return Ok(());
    };
    image.lasting_tenant(id)?;
    check_room(id, "users", image.users_of(id).count(), 1, TENANT_USERS_MAX)
}

/// Checks that the tenants of new ACLs may get them.
pub(super) fn check_new_acls<'a>(
    image: &Image,
    acls: impl Iterator<Item = &'a Acl>,
) -> Result<(), Refusal> {
    let mut added: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, _) in acls.filter_map(|acl| tenant::split_marked(&acl.principal)) {
        *added.entry(id).or_default() += 1;
    }
    added.into_iter().try_for_each(|(id, added)| {
        image.lasting_tenant(id)?;
        let count = image.acls_of(id).count();
        check_room(id, "ACLs", count, added, TENANT_ACLS_MAX)
    })
}

/// Creates or changes a tenant. A field that is `None`, or a quota that is not listed, stays as it
/// is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterTenant {
    /// The tenant's id.
    pub id: String,
    /// Whether to create the tenant. If not, the tenant must exist.
    pub is_new: bool,
    /// The display name. A new tenant without one is named by its id.
    pub name: Option<String>,
    /// Active or suspended.
    #[rkyv(with = AsPlain)]
    pub status: Option<TenantStatus>,
    /// Replaces all metadata.
    #[rkyv(with = AsPlain)]
    pub metadata: Option<BTreeMap<String, String>>,
    /// Replaces all admins.
    pub admins: Option<Vec<String>>,
    /// Values by [`Quota::name`].
    pub quotas: Vec<(String, i64)>,
}

impl AlterTenant {
    /// Checks that the tenant can be created, and returns its record before the requested changes.
    fn new_tenant(&self, image: &Image) -> Result<Tenant, Refusal> {
        let id = &self.id;
        tenant::check_id(id).map_err(|why| invalid(why.to_string()))?;
        if image.tenant(id).is_some() {
            let message = format!("tenant {id} exists already; update it, or choose another id");
            return Err(Refusal::new(ErrorCode::DuplicateResource, message));
        }
        let message = if image.table::<Tenant>().len() >= TENANTS_MAX {
            format!("the cluster has {TENANTS_MAX} tenants, which is its limit; delete some")
        } else if let Some(user) = image.users_of(id).next() {
            format!(
                "the user {user:?} would become a user of tenant {id}; delete the user, or choose another id"
            )
        } else {
            return Ok(Tenant {
                name: id.clone(),
                created: image.index().next().0,
                ..Tenant::default()
            });
        };
        Err(Refusal::new(ErrorCode::PolicyViolation, message))
    }

    fn applied_to(&self, before: Tenant) -> Result<Tenant, String> {
        let mut after = Tenant {
            name: self.name.clone().unwrap_or(before.name),
            status: self.status.unwrap_or(before.status),
            metadata: self.metadata.clone().unwrap_or(before.metadata),
            admins: self.admins.clone().unwrap_or(before.admins),
            ..before
        };
        for (name, value) in &self.quotas {
            let Some(quota) = Quota::named(name) else {
                let shown: String = name.escape_default().take(NAME_BYTES_MAX).collect();
                let all = Quota::ALL.map(Quota::name).join(", ");
                return Err(format!("there is no quota \"{shown}\"; use one of {all}"));
            };
            if *value < UNLIMITED {
                return Err(format!(
                    "the quota {name} cannot be {value}; use 0 or more, or {UNLIMITED} for unlimited"
                ));
            }
            after.quotas[quota] = *value;
        }
        after.check()?;
        Ok(after)
    }
}

impl Tenant {
    fn check(&self) -> Result<(), String> {
        let is_name = |name: &String| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let rule = format!("1 to {NAME_BYTES_MAX} bytes, and no control character");
        let sizes = self
            .metadata
            .iter()
            .map(|(key, value)| key.len() + value.len());
        let entries = self.metadata.len();
        let bytes = sizes.sum::<usize>();
        Err(if !is_name(&self.name) {
            format!("a tenant's name must have {rule}")
        } else if self.admins.len() > ADMINS_MAX || !self.admins.iter().all(is_name) {
            format!("a tenant may have {ADMINS_MAX} admins, each a user's name of {rule}")
        } else if entries > METADATA_ENTRIES_MAX || bytes > METADATA_BYTES_MAX {
            format!(
                "the metadata has {entries} entries and {bytes} bytes; a tenant may have {METADATA_ENTRIES_MAX} and {METADATA_BYTES_MAX}"
            )
        } else if !self.metadata.keys().all(is_name) {
            format!("a key of the metadata must have {rule}")
        } else if self.status == TenantStatus::Deleting {
            "a tenant's status can be set to active or suspended".to_owned()
        } else {
            return Ok(());
        })
    }
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

impl Decide for AlterTenant {
    // A late repeat could undo a later change.
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let before = if self.is_new {
            self.new_tenant(image)?
        } else {
            image.lasting_tenant(&self.id)?.clone()
        };
        let after = self.applied_to(before).map_err(invalid)?;
        let mut changes = vec![Change::put(self.id.clone(), after)];
        if image.table::<FormerTenant>().contains_key(&self.id) {
            changes.push(Change::remove::<FormerTenant>(self.id.clone()));
        }
        Ok(changes)
    }
}
