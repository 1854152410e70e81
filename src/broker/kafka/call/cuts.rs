//! Cuts that no transaction crosses.

use std::rc::Rc;

use streambus_broker_shard::cut::{Cut, CutObstacle, take_cut};
use streambus_metadata::{Refusal, SIXTH_VERSION, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::split_marked;
use streambus_settings::tiering;

use super::Call;
use crate::access::ResourceName;

impl Call {
    /// Takes a cut of topics that were resolved for reading. Its groups have their stored names:
    /// see [`Call::shown_group`].
    ///
    /// # Errors
    /// The refusal for the client.
    pub async fn take_cut(&self, topics: &[Rc<Topic>]) -> Result<Cut, Refusal> {
        let shard = &self.broker.shard;
        shard.image(|image| image.require_version(SIXTH_VERSION))?;
        let cut = take_cut(&shard.messenger, topics).await;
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

    /// The name of a stored group, if the connection may see it. A client that sees all tenants
    /// also gets the group's tenant.
    pub fn shown_group<'a>(&self, stored: &'a str) -> Option<(Option<&'a str>, &'a str)> {
        if let Some(own) = self.own_id(stored) {
            return self
                .may_see(ResourceName::Group(own))
                .then_some((None, own));
        }
        let (tenant, group) = split_marked(stored).filter(|_| self.sees_all_tenants())?;
        Some((Some(tenant), group))
    }

    /// Whether a resolved topic is compacted or tiered. Only then does its floor limit anything.
    pub fn needs_floor(&self, topic: &Topic) -> bool {
        self.is_compacted(topic) || tiering::is_on(&topic.configs, tiering::ENABLE)
    }
}
