//! Cuts that no transaction crosses.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_broker_shard::cut::{Cut, CutObstacle, take_cut};
use streambus_metadata::{Refusal, SIXTH_VERSION, Topic, TopicOrView};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::split_marked;
use streambus_settings::tiering;

use super::Call;
use crate::access::ResourceName;

/// Takes cuts for one connection.
#[derive(Clone, Copy)]
pub struct Cuts<'c> {
    call: &'c Call,
}

impl Call {
    /// The cuts that no transaction crosses.
    pub fn cuts(&self) -> Cuts<'_> {
        Cuts { call: self }
    }
}

impl Cuts<'_> {
    /// Takes a cut of topics that were resolved for reading, with the offsets of groups in these
    /// views of them. Views and groups have their stored names: see [`Cuts::shown_group`].
    ///
    /// # Errors
    /// The refusal for the client.
    pub async fn take(self, topics: &[Rc<Topic>], views: &[Rc<str>]) -> Result<Cut, Refusal> {
        let shard = &self.call.broker.shard;
        shard.image(|image| image.require_version(SIXTH_VERSION))?;
        let cut = take_cut(&shard.messenger, topics, views).await;
        cut.map_err(|obstacle| {
            let code = match obstacle {
                CutObstacle::Leader(_) => ErrorCode::LeaderNotAvailable,
                CutObstacle::Groups | CutObstacle::Transactions => {
                    ErrorCode::CoordinatorNotAvailable
                }
            };
            Refusal::new(code, obstacle.to_string())
        })
    }

    /// The views of resolved topics that the connection may see: their stored names, and the names
    /// that it knows. Their owners do not matter, because offsets outlast a revoked right.
    pub fn views_of(self, topics: &[Rc<Topic>]) -> BTreeMap<Rc<str>, String> {
        let mut names = BTreeMap::new();
        self.call.broker.shard.image(|image| {
            for base in topics {
                for view in image.views_of(base.id) {
                    let name = self.call.known_name(TopicOrView {
                        base,
                        view: Some(view),
                    });
                    if self.call.may_see(ResourceName::Topic(name)) {
                        names.insert(Rc::clone(&view.name), name.to_owned());
                    }
                }
            }
        });
        names
    }

    /// The name of a stored group, if the connection may see it. A client that sees all tenants
    /// also gets the group's tenant.
    pub fn shown_group(self, stored: &str) -> Option<(Option<&str>, &str)> {
        if let Some(own) = self.call.own_id(stored) {
            return self
                .call
                .may_see(ResourceName::Group(own))
                .then_some((None, own));
        }
        let (tenant, group) = split_marked(stored).filter(|_| self.call.sees_all_tenants())?;
        Some((Some(tenant), group))
    }

    /// Whether a resolved topic is compacted or tiered. Only then does its floor limit anything.
    pub fn needs_floor(self, topic: &Topic) -> bool {
        self.call.is_compacted(topic) || tiering::is_on(&topic.configs, tiering::ENABLE)
    }
}
