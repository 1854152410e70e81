//! A core's index of the ACLs. Also wakes the connections that must check their rights again,
//! because an ACL, a credential, a delegation token or a tenant has changed.

use std::cell::{Ref, RefCell};

use rustc_hash::FxHashMap;
use streambus_metadata::tables::{AclExists, DelegationToken, Tenant, User};
use streambus_metadata::{Delta, Image};
use streambus_proto::acl::Acl;
use streambus_proto::tenant::{marked_prefix, split_marked};
use streambus_rules::access::AclIndex;
use streambus_shards::sync::Notify;

/// The ACLs of a core's image, indexed for authorization, and the connection counts of tenants.
#[derive(Default)]
pub struct Rights {
    /// The ACLs of the default tenant.
    acls: RefCell<AclIndex>,
    /// The ACLs of tenants, by the prefix of their stored names.
    tenant_acls: RefCell<FxHashMap<Box<str>, AclIndex>>,
    /// The connections of clients to this core, for each tenant that has any.
    connections: RefCell<FxHashMap<Box<str>, u64>>,
    acls_changed: Notify,
    credential_left: Notify,
    tenant_left: Notify,
    token_shortened: Notify,
}

impl std::fmt::Debug for Rights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Rights")
    }
}

impl Rights {
    /// The rights that the ACLs of an image give.
    pub fn of(image: &Image) -> Rights {
        let rights = Rights::default();
        for acl in image.table::<AclExists>().keys() {
            rights.edit_index(acl, AclIndex::insert);
        }
        rights
    }

    /// Applies a delta. `image` must still be the state before the delta. The tasks that this wakes
    /// run only after the image has absorbed the delta too.
    pub(super) fn absorb(&self, image: &Image, delta: &Delta) {
        let mut has_changed = false;
        // A delta names each ACL at most once, so `image` has the state before each edit.
        for edit in delta.edits::<AclExists>() {
            has_changed = true;
            match (
                image.table::<AclExists>().contains_key(&edit.key),
                &edit.record,
            ) {
                (false, Some(AclExists)) => self.edit_index(&edit.key, AclIndex::insert),
                (true, None) => self.edit_index(&edit.key, AclIndex::remove),
                _ => {}
            }
        }
        for edit in delta.edits::<Tenant>() {
            let Some(before) = image.tenant(&edit.key) else {
                continue;
            };
            let after = edit.record.as_ref();
            // A tenant that was created again under the same name counts as deleted.
            let after = after.filter(|after| after.created == before.created);
            if after.is_none() {
                let prefix = marked_prefix(&edit.key, before.created);
                self.tenant_acls.borrow_mut().remove(prefix.as_str());
            }
            if after.is_none_or(|after| after.status != before.status) {
                self.tenant_left.notify_all();
            }
            has_changed |= after.is_some_and(|after| after.admins != before.admins);
        }
        if has_changed {
            self.acls_changed.notify_all();
        }
        let has_lost_credential = delta.edits::<User>().any(|edit| {
            let before = image.table::<User>().get(&edit.key);
            let now = edit.record.iter().flat_map(|user| &user.credentials);
            let mut before = before.into_iter().flat_map(|user| &user.credentials);
            before.any(|old| now.clone().all(|new| new.mechanism != old.mechanism))
        });
        if has_lost_credential {
            self.credential_left.notify_all();
        }
        let has_shortened_token = delta.edits::<DelegationToken>().any(|edit| {
            let before = image.table::<DelegationToken>().get(&edit.key);
            edit.record.as_ref().map(|it| it.expiry_ms) < before.map(|it| it.expiry_ms)
        });
        if has_shortened_token {
            self.token_shortened.notify_all();
        }
    }

    /// Applies `edit` to the index of the ACL's tenant. A stored principal begins with its tenant's
    /// prefix, and the tenant's index has the principal without that prefix.
    fn edit_index(&self, stored: &Acl, edit: fn(&mut AclIndex, &Acl)) {
        let Some((_, principal)) = split_marked(&stored.principal) else {
            return edit(&mut self.acls.borrow_mut(), stored);
        };
        let prefix = &stored.principal[..stored.principal.len() - principal.len()];
        let unprefixed = Acl {
            principal: principal.to_owned(),
            ..stored.clone()
        };
        let mut indexes = self.tenant_acls.borrow_mut();
        edit(indexes.entry(prefix.into()).or_default(), &unprefixed);
    }

    /// The ACLs of the tenant with this prefix. Do not hold the result across an `.await`.
    pub fn acls_of(&self, prefix: &str) -> Option<Ref<'_, AclIndex>> {
        Ref::filter_map(self.tenant_acls.borrow(), |all| all.get(prefix)).ok()
    }

    /// Counts a connection of a tenant that opens (1) or closes (-1).
    pub fn count_connection(&self, tenant: &str, change: i64) {
        let mut all = self.connections.borrow_mut();
        let (id, count) = all.remove_entry(tenant).unwrap_or((tenant.into(), 0));
        let count = count.saturating_add_signed(change);
        if count > 0 {
            all.insert(id, count);
        }
    }

    /// The connections of a tenant's clients to this core.
    pub fn connections_of(&self, tenant: &str) -> u64 {
        self.connections.borrow().get(tenant).copied().unwrap_or(0)
    }

    /// Waits until a tenant is deleted or changes its status after this call.
    pub fn tenant_left(&self) -> impl Future<Output = ()> {
        self.tenant_left.notified()
    }

    /// The ACLs of the default tenant. Do not hold the result across an `.await`.
    pub fn acls(&self) -> Ref<'_, AclIndex> {
        self.acls.borrow()
    }

    /// Waits until an ACL is created or deleted, or a tenant's admins change, after this call.
    pub fn acls_changed(&self) -> impl Future<Output = ()> {
        self.acls_changed.notified()
    }

    /// Waits until a delegation token is removed or gets an earlier expiry after this call.
    pub fn token_shortened(&self) -> impl Future<Output = ()> {
        self.token_shortened.notified()
    }

    /// Waits until a credential is deleted after this call.
    pub fn credential_left(&self) -> impl Future<Output = ()> {
        self.credential_left.notified()
    }
}
