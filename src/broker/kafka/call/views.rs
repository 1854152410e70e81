//! Finds views for the APIs that know them.
//!
//! [`Call::resolve`] refuses a view, so a handler that does not know views can neither read nor
//! write a base through one. [`Call::resolve_with_views`] returns a view only as far as the API's
//! row in the table allows.

use std::rc::Rc;
use std::sync::Arc;

use streambus_metadata::tables::DeletedOwner;
use streambus_metadata::{Topic, TopicOrView, TopicView};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_rules::views::Filter;

use super::Call;
use super::topics::TopicName;
use crate::access::{Operation, ResourceName};
use crate::host::Host;

/// The code for a request that names a view, and cannot be carried out on one.
pub const IS_A_VIEW: ErrorCode = ErrorCode::InvalidTopicException;

/// A topic or a view that a connection may use.
#[derive(Clone, Debug)]
pub struct Resolved {
    base: Rc<Topic>,
    view: Option<Rc<TopicView>>,
}

impl Resolved {
    /// The id that the client knows.
    pub fn id(&self) -> TopicId {
        self.borrowed().id()
    }

    /// The stored name. [`Call::resolved_name`] returns the one that the client knows.
    pub fn stored_name(&self) -> &Rc<str> {
        self.borrowed().name()
    }

    /// The topic that has the partitions: the topic itself, or the base of the view. Whoever
    /// returns its records must apply [`Resolved::filter`].
    pub fn base(&self) -> &Rc<Topic> {
        &self.base
    }

    /// The view, if it is one.
    pub fn view(&self) -> Option<&Rc<TopicView>> {
        self.view.as_ref()
    }

    /// The records that the client may see. `None` stands for all.
    pub fn filter(&self) -> Option<&Arc<Filter>> {
        self.view.as_ref().map(|view| &view.filter)
    }

    fn borrowed(&self) -> TopicOrView<'_> {
        TopicOrView {
            base: &self.base,
            view: self.view.as_ref(),
        }
    }
}

impl From<TopicOrView<'_>> for Resolved {
    fn from(found: TopicOrView<'_>) -> Resolved {
        Resolved {
            base: Rc::clone(found.base),
            view: found.view.cloned(),
        }
    }
}

impl<H: Host> Call<H> {
    /// As [`Call::resolve`], but also finds a view. Its records and offsets are served only while
    /// its owner may read the base.
    ///
    /// # Errors
    /// The error code for the request or its entry of this topic.
    pub fn resolve_with_views<'a>(
        &self,
        operation: Operation,
        topic: impl Into<TopicName<'a>>,
    ) -> Result<Resolved, ErrorCode> {
        let topic = topic.into();
        let found = match self.resolve(operation, topic) {
            Ok(base) => return Ok(Resolved { base, view: None }),
            // `resolve` has checked the right on the view's name by then.
            Err(IS_A_VIEW) if self.on_views.allows(operation) => self.find_view(topic),
            Err(code) => return Err(code),
        };
        let found = found.ok_or(IS_A_VIEW)?;
        let shows_the_log = matches!(operation, Operation::Read | Operation::FindOffsets);
        if shows_the_log && !self.owner_may_read(&found) {
            let resource = ResourceName::Topic(self.resolved_name(&found));
            self.log_decision(false, operation, resource)?;
            self.broker.count_denial();
            return Err(resource.denied());
        }
        Ok(found)
    }

    /// The name of a resolved topic or view for this connection.
    pub fn resolved_name<'a>(&self, resolved: &'a Resolved) -> &'a str {
        self.known_name(resolved.borrowed())
    }

    /// Whether the owner of a resolved view may read its base now. A deleted owner may not. `true`
    /// for a topic.
    pub fn owner_may_read(&self, resolved: &Resolved) -> bool {
        resolved.view().is_none_or(|view| {
            self.deleted_owner(view).is_none()
                && self.broker.owner_may_read(&view.owner, &resolved.base)
        })
    }

    /// The mark of a view whose owner was deleted.
    pub fn deleted_owner(&self, view: &TopicView) -> Option<DeletedOwner> {
        self.broker.image(|image| image.deleted_owner(view))
    }

    /// Whether a view that the connection may see has this name.
    pub fn is_view(&self, name: &str) -> bool {
        self.find_view(name.into()).is_some() && self.may_see(ResourceName::Topic(name))
    }

    /// The view that exists for this connection under a name or an id. No right is checked.
    pub(super) fn find_view(&self, topic: TopicName<'_>) -> Option<Resolved> {
        self.broker.image(|image| {
            let found = match topic {
                TopicName::Name(name) => image.topic_or_view(&self.stored_name(name)),
                TopicName::Id(id) => image.topic_or_view_by_id(id),
            };
            let found = found.filter(|found| found.view.is_some() && self.reaches(found.base));
            found.map(Resolved::from)
        })
    }
}

#[cfg(test)]
mod tests;
