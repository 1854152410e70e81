//! Messages between core 0 and the control thread.

use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::{Command, Decision, Delta, MetadataIndex};
use streambus_rules::lease::Lease;
use streambus_shards::{CoreId, Mesh, MeshSeed, Traffic, mesh_seeds, spawn, timeout};

use streambus_broker_control::usage::ClusterUsage;
use streambus_broker_control::{Leaseholder, Publish, QuorumState, Submit, node_stopped};
use streambus_broker_peers::CoreConnection;
use streambus_broker_shard::Messenger;
use streambus_broker_shard::asks;
use streambus_broker_shard::remote_asks::cluster_usage;

/// What core 0 asks the control thread.
pub(super) enum ControlAsk {
    Submit(Box<Command>),
    /// The node has no data of topics that were deleted before this index.
    HasDropped(MetadataIndex),
    /// Let other nodes take over.
    HandOver,
    /// Close the metadata log, and write nothing more.
    End,
}

/// What the control thread asks all cores.
enum CoresAsk {
    Publish(Vec<Arc<Delta>>),
    Renew(Lease, Option<Arc<QuorumState>>),
    /// Only the core that another node has called.
    Serve(Box<CoreConnection>),
    /// Core 0 asks all nodes.
    Weigh,
}

/// What the cores answer. Each ask fills only its own part.
#[derive(Default)]
struct CoresAnswer {
    commit_time: Duration,
    usage: ClusterUsage,
}

/// How long a stop waits for the control thread. Longer than all steps of a hand-over.
pub(super) const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The two ends of each mesh here.
const CORE: CoreId = CoreId(0);
const THREAD: CoreId = CoreId(1);

/// Creates one end of the link, on its own thread.
pub(super) struct LinkSeed(
    MeshSeed<ControlAsk, Option<Decision>>,
    MeshSeed<CoresAsk, CoresAnswer>,
);

/// The seeds for core 0 and for the control thread.
pub(super) fn link_seeds() -> [LinkSeed; 2] {
    let mut up = mesh_seeds(2);
    let mut down = mesh_seeds(2);
    [CORE, THREAD].map(|_| LinkSeed(up.remove(0), down.remove(0)))
}

impl LinkSeed {
    /// Core 0's end. It passes what the control thread asks to all cores.
    pub(super) fn on_core(self, messenger: Messenger) -> ControlLink {
        serve(self.1, move |asked| {
            let messenger = messenger.clone();
            async move {
                let mut answer = CoresAnswer::default();
                match asked {
                    CoresAsk::Renew(lease, quorum) => {
                        answer.commit_time = messenger.renew(lease, quorum).await;
                    }
                    CoresAsk::Serve(connection) => {
                        asks::pass_connection(&messenger, connection).await;
                    }
                    CoresAsk::Publish(deltas) => messenger.publish(&deltas).await,
                    CoresAsk::Weigh => answer.usage = Box::pin(cluster_usage(&messenger)).await,
                }
                answer
            }
        });
        ControlLink(serve(self.0, async |_| unreachable!("only core 0 asks")))
    }

    /// The control thread's end. `answer` returns the decision of a command.
    pub(super) fn on_thread<F: Future<Output = Option<Decision>> + 'static>(
        self,
        answer: impl Fn(CoresLink, ControlAsk) -> F + 'static,
    ) -> CoresLink {
        let cores = CoresLink(serve(self.1, async |_| {
            unreachable!("only the thread asks")
        }));
        let link = cores.clone();
        serve(self.0, move |asked| answer(link.clone(), asked));
        cores
    }
}

/// Takes requests and answers out of a mesh, for as long as this thread runs.
fn serve<Q: Send + 'static, R: Send + 'static, F: Future<Output = R> + 'static>(
    seed: MeshSeed<Q, R>,
    answer: impl Fn(Q) -> F + 'static,
) -> Mesh<Q, R> {
    let mesh = seed.grow();
    let serving = mesh.clone();
    spawn(async move { serving.serve(move |_, asked| Box::pin(answer(asked))).await }).detach();
    mesh
}

/// The control thread, as core 0 sees it.
#[derive(Clone)]
pub(super) struct ControlLink(Mesh<ControlAsk, Option<Decision>>);

impl ControlLink {
    /// Returns when the thread has done it.
    pub(super) async fn ask(&self, asked: ControlAsk) {
        // A thread that has ended has nothing to do.
        let _ = self.0.call(THREAD, Traffic::Control, asked).await;
    }

    /// Asks for a step of a stop. A thread that is stuck must not keep the node running.
    pub(super) async fn ask_to_stop(&self, asked: ControlAsk) {
        if timeout(STOP_WITHIN, self.ask(asked)).await.is_err() {
            tracing::warn!("the control thread does not answer; stopping without it");
        }
    }
}

impl Submit for ControlLink {
    async fn submit(&self, command: Command) -> Decision {
        let asked = ControlAsk::Submit(Box::new(command));
        let decided = self.0.call(THREAD, Traffic::Work, asked).await;
        decided
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(node_stopped()))
    }
}

/// The cores, as the control thread sees them.
#[derive(Clone)]
pub(super) struct CoresLink(Mesh<CoresAsk, CoresAnswer>);

impl CoresLink {
    /// Passes a connection to its core. Many connections must not take the tickets of the lease.
    pub(super) async fn pass(self, connection: CoreConnection) {
        let asked = CoresAsk::Serve(Box::new(connection));
        // Cores that have stopped close it.
        let _ = self.0.call(CORE, Traffic::Work, asked).await;
    }

    /// The usage of the nodes that answer.
    pub(super) async fn usage(&self) -> ClusterUsage {
        let answer = self.0.call(CORE, Traffic::Work, CoresAsk::Weigh).await;
        answer.unwrap_or_default().usage
    }

    async fn ask(&self, asked: CoresAsk) -> CoresAnswer {
        // Cores that have stopped need nothing.
        self.0
            .call(CORE, Traffic::Control, asked)
            .await
            .unwrap_or_default()
    }
}

impl Publish for CoresLink {
    async fn publish(&self, deltas: &[Arc<Delta>]) {
        self.ask(CoresAsk::Publish(deltas.to_vec())).await;
    }
}

impl Leaseholder for CoresLink {
    async fn renew(&self, lease: Lease, quorum: Option<Arc<QuorumState>>) -> Duration {
        self.ask(CoresAsk::Renew(lease, quorum)).await.commit_time
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use streambus_shards::now;

    use super::*;
    use streambus_broker_control::Controller;
    use streambus_broker_peers::testing::on_a_host;
    use streambus_broker_shard::testing::view;

    #[test]
    fn commands_for_a_thread_that_never_starts_are_bounded() {
        on_a_host(async {
            let [core, _thread] = link_seeds();
            let commands = Rc::new(Controller::default());
            let passing = Rc::clone(&commands);
            let _task =
                spawn(async move { passing.forward_commands(ControlLink(core.0.grow())).await });
            let file = view().file().clone();
            let mut refused = 0;
            for _ in 0..4_100 {
                let submitted = commands.submit(Command::BalanceLeaders, file.clone());
                let answer = timeout(Duration::from_millis(10), submitted).await;
                refused += usize::from(matches!(answer, Ok(Err(_))));
            }
            assert_eq!(refused, 4);
        });
    }

    #[test]
    fn a_stop_does_not_wait_for_a_thread_that_never_starts() {
        on_a_host(async {
            let [core, _thread] = link_seeds();
            let began = now();
            ControlLink(core.0.grow())
                .ask_to_stop(ControlAsk::HandOver)
                .await;
            assert_eq!(began.elapsed().as_secs(), STOP_WITHIN.as_secs());
        });
    }
}
