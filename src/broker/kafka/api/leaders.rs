//! Names the leaders of partitions that a request expected elsewhere. So clients need not ask for
//! metadata before they continue (KIP-951).

use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;

use crate::kafka::broker::Broker;
use crate::kafka::call::Call;
use crate::kafka::call::topics::TopicName;
use crate::kafka::conn::Conn;
use crate::kafka::host::Host;
use crate::kafka::routing::{BrokerAddress, NO_BROKER, Routing};

/// The leaders that one response names.
pub(super) struct Leaders<H = Broker> {
    host: Rc<H>,
    conn: Rc<Conn>,
    named: BTreeSet<BrokerId>,
}

/// A partition's leader and its leader epoch, as responses contain them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) id: i32,
    pub(super) epoch: i32,
}

impl<H: Host> Leaders<H> {
    /// The response to this request. It names nobody yet.
    pub(super) fn new(call: &Call<H>) -> Leaders<H> {
        Leaders {
            host: Rc::clone(&call.broker),
            conn: Rc::clone(&call.conn),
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
        let (id, epoch) = self.host.image(|image| {
            let topic = match topic {
                TopicName::Name(name) => image.topic(name),
                TopicName::Id(id) => image.topic_by_id(id),
            };
            let place = topic?.partition(index)?;
            let leader = self.conn.view.of(image).leader_of(place);
            (leader != NO_BROKER).then_some((leader, place.leader_epoch))
        })?;
        self.named.insert(id);
        Some(Leader {
            id: id.0,
            epoch: epoch.0,
        })
    }

    /// The addresses of the named leaders.
    pub(super) fn addresses(&self) -> Vec<BrokerAddress> {
        if self.named.is_empty() {
            return Vec::new();
        }
        let brokers = self
            .host
            .image(|image| self.conn.view.of(image).brokers().into_iter());
        brokers
            .filter(|broker| self.named.contains(&broker.id))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::api::test_host::TestHost;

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
