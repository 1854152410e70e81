//! Deletes a tenant in steps, so that each step fits into the metadata log.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{TenantStatus, split, split_marked};

use super::{FormerTenant, TENANTS_MAX, Tenant, unknown_tenant};
use crate::apply::delete_topic;
use crate::tables::client_quotas::{ClientEntity, ClientQuota, EntityName};
use crate::tables::delegation_tokens::revoke;
use crate::tables::{AclExists, GroupConfigs, User};
use crate::{Change, Decide, Image, NodeFile, Refusal};

/// The most topics, users, ACLs and other records that one step removes. Even with the longest
/// ACLs, such a step fits into the smallest metadata log.
const REMOVED_AT_ONCE: usize = 64;

/// One step of a deletion: removes some of what a tenant owns. The last step removes the tenant.
/// Until then the tenant is [`TenantStatus::Deleting`], and gets nothing new.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeleteTenant {
    /// The tenant's id.
    pub id: String,
    /// The tenant's [`Tenant::created`], so that a late step spares a new tenant with the same id.
    pub created: u64,
    /// Whether to delete the tenant's topics too. If not, the tenant must have none.
    pub force: bool,
}

impl Decide for DeleteTenant {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, file: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let id = &self.id;
        let tenant = image.tenant(id).filter(|one| one.created == self.created);
        let tenant = tenant.ok_or_else(|| unknown_tenant(id))?;
        if !self.force && image.topics_of(id).next().is_some() {
            let count = image.topics_of(id).count();
            let message = format!(
                "tenant {id} has {count} topic(s); delete them first, or force the deletion, which deletes their records"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let topics = image.topics_of(id);
        let topics = topics.map(|topic| delete_topic(image, topic.id, file));
        let users = image.users_of(id).cloned().map(Change::remove::<User>);
        let users = users.chain(revoke(image, |token| token.tenant.as_ref() == Some(id)));
        let acls = image.acls_of(id).cloned().map(Change::remove::<AclExists>);
        let groups = image.table::<GroupConfigs>().keys();
        let groups = groups.filter(|group| split_marked(group).is_some_and(|(of, _)| of == id));
        let groups = groups.cloned().map(Change::remove::<GroupConfigs>);
        let quotas = image.table::<ClientQuota>().keys();
        let quotas = quotas.filter(|entity| names_a_user_of(entity, id));
        let quotas = quotas.cloned().map(Change::remove::<ClientQuota>);
        let all = topics.chain(users.chain(acls).chain(groups).chain(quotas).map(Ok));
        let mut changes = all.take(REMOVED_AT_ONCE).collect::<Result<Vec<_>, _>>()?;
        if changes.len() == REMOVED_AT_ONCE {
            if tenant.status != TenantStatus::Deleting {
                let mut deleting = tenant.clone();
                deleting.status = TenantStatus::Deleting;
                changes.push(Change::put(id.clone(), deleting));
            }
            return Ok(changes);
        }
        let former = image.table::<FormerTenant>();
        if former.len() >= TENANTS_MAX {
            let oldest = former.iter().min_by_key(|(_, one)| one.deleted);
            changes.extend(oldest.map(|(id, _)| Change::remove::<FormerTenant>(id.clone())));
        }
        let deleted = image.index().next().0;
        changes.push(Change::remove::<Tenant>(id.clone()));
        changes.push(Change::put(id.clone(), FormerTenant { deleted }));
        Ok(changes)
    }
}

fn names_a_user_of(entity: &ClientEntity, id: &str) -> bool {
    matches!(&entity.user, EntityName::Exact(user) if split(user).is_some_and(|(of, _)| of == id))
}
