//! The views whose owner was deleted. They serve nothing, although the owner's ACLs stay.
//!
//! An owner who logs in by certificate, token or Kerberos is in no table. So a missing user proves
//! nothing, and the deletion itself marks the user's views. The marks have a table of their own,
//! because one user's definitions may be too large for one delta.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::tenant::split;

use super::ViewDefinition;
use crate::{Change, Image, Record, TopicView};

/// The mark of a view, by the key of its [`ViewDefinition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeletedOwner {
    /// Whether this cluster has deleted the user. Otherwise a client has set the mark, as a link or
    /// a restore does that copies it.
    pub is_local: bool,
}

impl Record for DeletedOwner {
    type Key = (TopicId, TopicId);

    fn of_topic(base: TopicId) -> Option<RangeInclusive<Self::Key>> {
        ViewDefinition::of_topic(base)
    }
}

impl Image {
    /// The mark of a view whose owner was deleted.
    pub fn deleted_owner(&self, view: &TopicView) -> Option<DeletedOwner> {
        let marks = self.table::<DeletedOwner>();
        marks.get(&(view.base, view.id)).copied()
    }
}

/// Stops the views of a user that is deleted.
pub(super) fn mark_views_of(image: &Image, login: &str) -> Vec<Change> {
    let mark = |key| Change::put(key, DeletedOwner { is_local: true });
    views_of(image, login).into_iter().map(mark).collect()
}

/// Lets the views of a user that is created again serve. The user gets its old ACLs back too.
pub(super) fn unmark_views_of(image: &Image, login: &str) -> Vec<Change> {
    if image.table::<DeletedOwner>().is_empty() {
        return Vec::new();
    }
    let keys = views_of(image, login).into_iter();
    keys.filter_map(|key| unmark(image, key)).collect()
}

/// Removes the mark of a view, if it has one.
pub(crate) fn unmark(image: &Image, key: (TopicId, TopicId)) -> Option<Change> {
    let is_marked = image.table::<DeletedOwner>().contains_key(&key);
    is_marked.then(|| Change::remove::<DeletedOwner>(key))
}

/// The keys of the views that a user owns. A tenant's user logs in as `TENANT/NAME`.
fn views_of(image: &Image, login: &str) -> Vec<(TopicId, TopicId)> {
    let is_owned = |view: &ViewDefinition| match split(&view.name) {
        Some((tenant, _)) => split(login) == Some((tenant, view.owner.user.as_str())),
        None => login == view.owner.user,
    };
    let views = image.table::<ViewDefinition>().iter();
    let owned = views.filter(|(_, view)| is_owned(view));
    owned.map(|(key, _)| *key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for Edit<DeletedOwner> {
        const BYTES: &'static [u8] =
            b"\x05\x01\x22\x00\x00\x00fedcba98765432100123456789abcdef\x01\x01";

        fn sample() -> Self {
            let key = Edit::<ViewDefinition>::sample().key;
            let record = Some(DeletedOwner { is_local: true });
            Edit { key, record }
        }
    }
}
