//! Counts the connections of a tenant's clients to a core.

use std::rc::Rc;

use super::Ask;
use crate::Shard;

/// Asks for the connections of the tenant with this id.
#[derive(Debug, Clone)]
pub struct CountConnections(pub String);

impl Ask for CountConnections {
    type Answer = u64;

    async fn run(self, shard: Rc<Shard>) -> u64 {
        shard.rights.connections_of(&self.0)
    }
}
