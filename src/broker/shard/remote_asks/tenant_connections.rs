//! Counts the connections of a tenant's clients in the whole cluster.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};

use super::RemoteAsk;
use crate::Messenger;
use crate::Shard;
use crate::asks::CountConnections;

/// Asks a node for the connections of the tenant with this id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CountNodeConnections(pub String);

/// The answer to [`CountNodeConnections`].
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TenantConnections(pub u64);

impl RemoteAsk for CountNodeConnections {
    type Answer = TenantConnections;

    async fn answer(self, shard: Rc<Shard>) -> TenantConnections {
        let mut count = 0;
        for core in shard.messenger.all_cores() {
            // A core that has stopped does not answer, and has no connections.
            let own = shard
                .messenger
                .ask(core, CountConnections(self.0.clone()))
                .await;
            count += own.unwrap_or(0);
        }
        TenantConnections(count)
    }
}

/// Counts a tenant's connections to all nodes in service. `None` if a node does not answer.
pub async fn tenant_connections(messenger: &Messenger, id: &str) -> Option<u64> {
    let ask = CountNodeConnections(id.to_owned());
    let others = messenger.image.other_serving_nodes();
    let mut count = messenger.ask_at(None, ask.clone()).await?.0;
    for node in others {
        count = count.saturating_add(messenger.ask_core((node, 0), ask.clone()).await?.0);
    }
    Some(count)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for CountNodeConnections {
        const BYTES: &'static [u8] = b"\x32\x00\x08\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff";

        fn sample() -> CountNodeConnections {
            CountNodeConnections("a".to_owned())
        }
    }

    impl Golden for TenantConnections {
        const BYTES: &'static [u8] = b"\x07\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> TenantConnections {
            TenantConnections(7)
        }
    }
}
