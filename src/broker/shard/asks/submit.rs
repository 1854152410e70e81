//! Submits a command to the controller.

use std::rc::Rc;

use streambus_broker_control::{Submit, node_stopped};
use streambus_metadata::{Command, Decision, NodeFile};
use streambus_shards::{CoreId, Traffic};

use super::Ask;
use crate::{Messenger, Shard};

/// The core that the controller runs on.
pub const CONTROLLER_CORE: CoreId = CoreId(0);

/// A command for the controller, with the settings of this node's file. Boxed to fit a ring's slot.
#[derive(Debug)]
pub struct SubmitCommand(Box<(Command, NodeFile)>);

impl Ask for SubmitCommand {
    type Answer = Decision;

    /// Produce requests may wait for commands that shrink ISRs or delete topics. So
    /// commands must not wait behind them.
    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Decision {
        let controller = shard.controller.clone();
        let controller = controller.expect("commands go to the controller's core");
        let (command, file) = *self.0;
        controller.submit(command, file).await
    }
}

impl Submit for Messenger {
    async fn submit(&self, command: Command) -> Decision {
        let file = self.image.with(|image| image.file().clone());
        let submitted = SubmitCommand(Box::new((command, file)));
        self.ask(CONTROLLER_CORE, submitted)
            .await
            .unwrap_or_else(|_| Err(node_stopped()))
    }
}
