//! The ACLs as a core looks them up, and who waits for them or for users to change.

use std::cell::{Ref, RefCell};

use streambus_metadata::tables::{AclExists, User};
use streambus_metadata::{Delta, Image};
use streambus_rules::access::AclIndex;
use streambus_shards::sync::Notify;

/// Follows the ACLs and the users in a core's image.
#[derive(Default)]
pub struct Rights {
    acls: RefCell<AclIndex>,
    acls_changed: Notify,
    credential_left: Notify,
}

impl std::fmt::Debug for Rights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Rights")
    }
}

impl Rights {
    /// Those of an image.
    pub fn of(image: &Image) -> Rights {
        let mut rights = Rights::default();
        for acl in image.table::<AclExists>().keys() {
            rights.acls.get_mut().insert(acl);
        }
        rights
    }

    /// Follows a delta that `image` has not absorbed yet. The tasks that this wakes run after that.
    pub(super) fn absorb(&self, image: &Image, delta: &Delta) {
        let mut has_changed = false;
        // A delta names an ACL once.
        for edit in delta.edits::<AclExists>() {
            has_changed = true;
            match (
                image.table::<AclExists>().contains_key(&edit.key),
                &edit.record,
            ) {
                (false, Some(AclExists)) => self.acls.borrow_mut().insert(&edit.key),
                (true, None) => self.acls.borrow_mut().remove(&edit.key),
                _ => {}
            }
        }
        if has_changed {
            self.acls_changed.notify_all();
        }
        let has_lost_one = delta.edits::<User>().any(|edit| {
            let before = image.table::<User>().get(&edit.key);
            let now = edit.record.iter().flat_map(|user| &user.credentials);
            let mut before = before.into_iter().flat_map(|user| &user.credentials);
            before.any(|old| now.clone().all(|new| new.mechanism != old.mechanism))
        });
        if has_lost_one {
            self.credential_left.notify_all();
        }
    }

    /// The ACLs. They must not be held across an `.await`.
    pub fn acls(&self) -> Ref<'_, AclIndex> {
        self.acls.borrow()
    }

    /// Waits until an ACL is created or deleted after this call.
    pub fn acls_changed(&self) -> impl Future<Output = ()> {
        self.acls_changed.notified()
    }

    /// Waits until a credential is deleted after this call.
    pub fn credential_left(&self) -> impl Future<Output = ()> {
        self.credential_left.notified()
    }
}

impl super::Shard {
    /// The ACLs and users of this core's image.
    pub fn rights(&self) -> &std::rc::Rc<Rights> {
        &self.rights
    }
}
