//! Sends asks to the cores of this node and of other nodes.

use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};

use streambus_metadata::derived::{Derived, Numbered};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{CoreId, CoreStopped, Mesh, Reply, Traffic, spawn};

use super::owners::{
    AboutPartition, ByOwner, CORE_ENDED, CoreItems, Question, let_others_run, place_results,
};
use super::{AnyAnswer, AnyAsk, Ask, MeshAsk};
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::remote::{NodeConnections, PartitionResults, RemoteCore, Request, answer_remote};
use crate::remote_asks::{AnyRemoteAsk, RemoteAsk};
use crate::{LongWork, Shard};

/// Finds the core that owns a partition, and sends it asks. A function that has only the messenger
/// changes no part of a shard, except through an ask.
#[derive(Clone)]
pub struct Messenger {
    mesh: Mesh<AnyAsk, AnyAnswer>,
    /// The metadata, which say where to ask.
    pub image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    /// The connections to the cores of other nodes.
    pub nodes: Rc<NodeConnections>,
    /// Runs the asks that this core sends to itself.
    shard: Weak<Shard>,
}

impl Messenger {
    pub(crate) fn new(
        base: &BaseParts,
        mesh: Mesh<AnyAsk, AnyAnswer>,
        shard: &Weak<Shard>,
    ) -> Messenger {
        Messenger {
            mesh,
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            nodes: Rc::default(),
            shard: Weak::clone(shard),
        }
    }

    /// The number of this core.
    pub fn core(&self) -> CoreId {
        self.mesh.core()
    }

    /// How many messages to other cores have waited for room.
    pub fn mesh_waits(&self) -> u64 {
        self.mesh.full()
    }

    /// Runs an ask on this core. It goes through the same boxed future as an ask from the mesh, so
    /// that the crates of callers do not compile the ask's work again.
    pub(super) async fn run_here<A: MeshAsk>(&self, ask: A) -> Result<A::Answer, CoreStopped> {
        let shard = self.shard.upgrade().ok_or(CoreStopped(self.core()))?;
        Ok(A::unwrap(ask.wrap().run(shard).await))
    }

    /// The number of cores of the node.
    pub fn cores(&self) -> usize {
        self.mesh.cores()
    }

    /// The core that drives a lane.
    pub fn core_of(&self, lane: u16) -> CoreId {
        let cores = u16::try_from(self.cores()).expect("at most 256 cores");
        CoreId(lane % cores)
    }

    /// Asks a core, which may be this one.
    ///
    /// # Errors
    /// [`CoreStopped`] if the core has stopped. It may have done the work before.
    pub async fn ask<A: MeshAsk>(&self, core: CoreId, ask: A) -> Result<A::Answer, CoreStopped> {
        if core == self.core() {
            return self.run_here(ask).await;
        }
        self.send(core, ask).await.await
    }

    /// Sends the same ask to every core at once. The answers are in the order of the cores.
    pub async fn ask_all<A: MeshAsk + Clone>(
        &self,
        ask: &A,
    ) -> Vec<Result<A::Answer, CoreStopped>> {
        let own = self.core();
        let mut others = Vec::new();
        for core in self.all_cores().filter(|core| *core != own) {
            others.push(self.send(core, ask.clone()).await);
        }
        let here = self.run_here(ask.clone()).await;
        let mut answers = Vec::with_capacity(self.cores());
        for answer in others {
            answers.push(answer.await);
        }
        answers.insert(usize::from(own.0), here);
        answers
    }

    /// Sends the same ask to every core and does not wait for the answers.
    pub(crate) fn tell_all<A: MeshAsk + Clone>(&self, ask: A) {
        let messenger = self.clone();
        spawn(async move {
            messenger.ask_all(&ask).await;
        })
        .detach();
    }

    /// Sends an ask to another core. When this returns, the ask is on its way, after all earlier
    /// ones.
    pub(crate) async fn send<A: MeshAsk>(&self, core: CoreId, ask: A) -> RemoteAnswer<A> {
        let mut traffic = A::TRAFFIC;
        if planted::on("control-waits-in-line") {
            traffic = Traffic::Wait;
        }
        let sent = self.mesh.request(core, traffic, ask.wrap());
        RemoteAnswer {
            reply: sent.await,
            ask: PhantomData,
        }
    }

    /// The cores of this node.
    pub fn all_cores(&self) -> impl Iterator<Item = CoreId> + use<> {
        let cores = u16::try_from(self.cores()).expect("at most 256 cores");
        (0..cores).map(CoreId)
    }

    /// The core of this node that hosts a partition. If none does, returns this core, where the
    /// request then fails with the proper error.
    pub fn owner(&self, key: PartitionKey) -> CoreId {
        if self.partitions.led(key).is_some() {
            return self.core();
        }
        self.image.with(|image| {
            let topic = image.topic_by_id(key.topic);
            let place = topic.and_then(|topic| topic.partition(key.index));
            let lane = place.and_then(|place| place.lane_on(image.node()));
            lane.map_or(self.core(), |lane| self.core_of(lane))
        })
    }

    /// Whether this core is the [owner](Messenger::owner) of all these partitions.
    pub fn owns_all(&self, mut keys: impl Iterator<Item = PartitionKey>) -> bool {
        let own = self.core();
        keys.all(|key| self.owner(key) == own)
    }

    /// Groups the items of a request by the core that owns their partitions.
    pub(crate) async fn by_owner<T: AboutPartition>(&self, items: Vec<T>) -> ByOwner<T> {
        let mut by_owner = ByOwner::new();
        let mut work = LongWork::default();
        for (index, item) in items.into_iter().enumerate() {
            let_others_run(&mut work, index).await;
            let of_core = by_owner.entry(self.owner(item.partition())).or_default();
            of_core.indexes.push(index);
            of_core.items.push(item);
        }
        by_owner
    }

    /// Sends each core an ask with its items, all at once. Returns the results in the order of the
    /// request. `stopped_outcome` gives the result for each item of a core that has stopped.
    pub(crate) async fn ask_owners<T, A, O>(
        &self,
        by_owner: ByOwner<T>,
        make_ask: impl Fn(Vec<T>) -> A,
        stopped_outcome: impl Fn() -> O,
    ) -> Vec<O>
    where
        A: MeshAsk + Ask<Answer = Vec<O>>,
    {
        let count = by_owner.values().map(|of_core| of_core.items.len()).sum();
        let mut outcomes: Vec<O> = (0..count).map(|_| stopped_outcome()).collect();
        let mut local = None;
        let mut remote = Vec::new();
        for (core, CoreItems { indexes, items }) in by_owner {
            if core == self.core() {
                local = Some((indexes, make_ask(items)));
            } else {
                remote.push((indexes, self.send(core, make_ask(items)).await));
            }
        }
        // This core works last, so that the others work meanwhile.
        if let Some((indexes, ask)) = local {
            let results = self.run_here(ask).await.unwrap_or_default();
            place_results(&mut outcomes, &indexes, results);
        }
        for (indexes, answer) in remote {
            let results = answer.await.unwrap_or_default();
            place_results(&mut outcomes, &indexes, results);
        }
        outcomes
    }

    /// Asks a question about each partition, on any core. The answers are in the order of the
    /// questions.
    pub async fn ask_each<Q: Question>(
        &self,
        questions: Vec<Q>,
    ) -> Vec<Result<Q::Answer, ErrorCode>>
    where
        Vec<Q>: MeshAsk + Ask<Answer = Vec<Result<Q::Answer, ErrorCode>>>,
    {
        let by_owner = self.by_owner(questions).await;
        self.ask_owners(by_owner, |questions| questions, || Err(CORE_ENDED))
            .await
    }

    /// Asks a core of another node, or this core if `core` is `None`. Returns `None` in the same
    /// cases as [`Messenger::ask_core`].
    pub async fn ask_at<A: RemoteAsk>(
        &self,
        core: Option<RemoteCore>,
        ask: A,
    ) -> Option<A::Answer> {
        match core {
            Some(core) => self.ask_core(core, ask).await,
            None => Some(ask.answer(self.shard.upgrade()?).await),
        }
    }

    /// Sends a request about partitions to a core of another node, or to this core if `core` is
    /// `None`. The result is empty if that core did not answer.
    pub(crate) async fn request_at(
        &self,
        core: Option<RemoteCore>,
        request: Request,
    ) -> PartitionResults {
        match (core, self.shard.upgrade()) {
            (Some(core), _) => self.nodes.ask(core, request).await,
            (None, Some(shard)) => {
                answer_remote(&shard.coordinators.transactions, self, request).await
            }
            (None, None) => PartitionResults::new(),
        }
    }

    /// Asks a core of another node. `None` if it does not answer in time, or if the cluster's
    /// version does not have this ask yet.
    pub async fn ask_core<A: RemoteAsk>(&self, core: RemoteCore, ask: A) -> Option<A::Answer> {
        let ask: AnyRemoteAsk = ask.into();
        if self.image.with(|image| image.version()) < ask.version() {
            return None;
        }
        let answer = self.nodes.get()?.ask_derived(core, &ask).await?;
        A::Answer::from_archive(&answer)
    }
}

/// The pending answer of another core. Dropping it cancels the work there.
#[must_use = "a dropped ask is cancelled"]
pub struct RemoteAnswer<A> {
    reply: Reply<AnyAsk, AnyAnswer>,
    ask: PhantomData<fn() -> A>,
}

impl<A: MeshAsk> Future for RemoteAnswer<A> {
    type Output = Result<A::Answer, CoreStopped>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = Pin::new(&mut self.reply).poll(cx);
        reply.map(|reply| reply.map(A::unwrap))
    }
}
