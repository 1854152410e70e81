//! Names the leaders of partitions that a request expected elsewhere. So clients need not ask for
//! metadata before they continue (KIP-951).

use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;

use crate::access::Operation;
use crate::call::Call;
use crate::call::topics::TopicName;
use crate::host::Host;
use crate::routing::{BrokerAddress, NO_BROKER, Routing};

/// The leaders that one response names.
pub(super) struct Leaders<'a, H> {
    call: &'a Call<H>,
    named: BTreeSet<BrokerId>,
}

/// A partition's leader and its leader epoch, as responses contain them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) id: i32,
    pub(super) epoch: i32,
}

impl<'a, H: Host> Leaders<'a, H> {
    /// The response to this request. It names nobody yet.
    pub(super) fn new(call: &'a Call<H>) -> Leaders<'a, H> {
        Leaders {
            call,
            named: BTreeSet::new(),
        }
    }

    /// The leader of a partition whose request was refused with this code. `None` if the client has
    /// no other leader to ask.
    pub(super) fn after(
        &mut self,
        code: ErrorCode,
        topic: TopicName<'_>,
        index: i32,
    ) -> Option<Leader> {
        use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower};
        if !matches!(code, NotLeaderOrFollower | FencedLeaderEpoch) {
            return None;
        }
        let topic = self
            .call
            .resolve_with_views(Operation::Describe, topic)
            .ok()?;
        let place = topic.base().partition(index)?;
        let id = self.call.routing(|routing| routing.leader_of(place));
        if id == NO_BROKER {
            return None;
        }
        self.named.insert(id);
        Some(Leader {
            id: id.0,
            epoch: place.leader_epoch.0,
        })
    }

    /// The addresses of the named leaders.
    pub(super) fn addresses(&self) -> Vec<BrokerAddress> {
        if self.named.is_empty() {
            return Vec::new();
        }
        let brokers = self.call.routing(|routing| routing.brokers());
        brokers
            .into_iter()
            .filter(|broker| self.named.contains(&broker.id))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestHost;

    #[test]
    fn a_refusal_names_the_leader() {
        // Proves which refusals name a leader, and that each leader's address is there once.
        let call = TestHost::new(&[("a", 4)]).call(13);
        let mut leaders = Leaders::new(&call);
        let codes = [
            (ErrorCode::NotLeaderOrFollower, 1, Some(1)),
            (ErrorCode::FencedLeaderEpoch, 3, Some(1)),
            (ErrorCode::NotEnoughReplicas, 0, None),
            (ErrorCode::NotLeaderOrFollower, 9, None),
        ];
        for (code, index, expected) in codes {
            let leader = leaders.after(code, "a".into(), index);
            assert_eq!(leader.map(|leader| leader.id), expected, "{code:?} {index}");
        }
        let ports: Vec<u16> = leaders.addresses().iter().map(|one| one.port).collect();
        assert_eq!(ports, [10_093]);
    }
}
