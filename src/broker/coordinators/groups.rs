//! The group coordinator. A core has the groups whose partitions of `__consumer_offsets` it leads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_shard::asks::{Coordinate, CoordinatorRequest};
use streambus_broker_shard::remote_asks::{AboutMember, CutFindings, CutStep, SessionAdvice};
use streambus_broker_shard::{AnswerFuture, DeletedName, LeaderLog, LeadershipObserver, Shard};
use streambus_metadata::tables::{GroupConfigs, ViewDefinition};
use streambus_metadata::{Change, Delta, NodeView};
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::messages::{ListGroupsRequest, Message, TxnOffsetCommitRequest};
use streambus_proto::wire::{DecodeError, Reader, Writer};
use streambus_rules::groups::{
    Answer, Answers, Caller, Context, CoreMemory, Groups, Listing, Outcome, Ticket,
};
use streambus_rules::partition::producers::{ProducerBatch, TransactionEnd};
use streambus_rules::partition::{Admission, BatchFacts};
use streambus_rules::transactions::{Asker, Refusal};
use streambus_shards::{CoreId, Task, now, rng_u64, spawn, yield_if_needed};
use streambus_storage::PartitionKey;

use super::LISTED_BYTES_MAX;
use super::census::GroupCensus;
use super::cut_offsets;
use super::dead_letters::LetterReminder;
use super::long_heartbeats;
use super::requests::{self, Event, GroupRequest};
use super::runtime::{CoordinatorRuntime, Effects, Place, Rules};
use super::settings::{group_settings, own_settings};
use super::share_members::AdvisedMembers;
use super::topics::{ImageTopics, OFFSETS_TOPIC, partition_of};

/// The sender of a request, according to its connection.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// The version of the request.
    pub version: i16,
    /// The client's `client.id`.
    pub id: &'a str,
    /// Its address, in Kafka's format: `/10.0.0.1`.
    pub host: &'a str,
    /// The name of its library, from `ApiVersions`. Empty if the client did not send it.
    pub software: &'a str,
}

impl<'a> Client<'a> {
    /// Wraps a message of this client for another core.
    pub(super) fn sends(
        &self,
        subject: &str,
        api: ApiKey,
        message_version: i16,
        message: &[u8],
    ) -> CoordinatorRequest {
        CoordinatorRequest {
            topic: OFFSETS_TOPIC,
            subject: subject.into(),
            version: self.version,
            client_id: self.id.into(),
            client_host: self.host.into(),
            software: self.software.into(),
            api,
            message_version,
            message: message.into(),
        }
    }

    /// The client that sent a message which another core has wrapped.
    pub(super) fn who_sent(request: &'a CoordinatorRequest) -> Client<'a> {
        Client {
            version: request.version,
            id: &request.client_id,
            host: &request.client_host,
            software: &request.software,
        }
    }
}

/// The group coordinator of one core.
pub struct GroupCoordinator {
    pub(super) shard: Rc<Shard>,
    runtimes: RefCell<FxHashMap<PartitionKey, LedGroupPartition>>,
    /// The number of members that use the consumer protocol, in all groups of this core.
    members: Rc<Cell<usize>>,
    memory: CoreMemory,
    census: RefCell<GroupCensus>,
    reminder: LetterReminder,
    pub(super) advised: AdvisedMembers,
}

/// A partition that this core leads, with the task that serves it.
struct LedGroupPartition {
    runtime: Rc<CoordinatorRuntime<GroupRules>>,
    _serving: Task<()>,
}

impl GroupCoordinator {
    /// Creates the coordinator, which serves the groups of this core from now on.
    pub fn start(shard: &Rc<Shard>) -> Rc<GroupCoordinator> {
        let coordinator = Rc::new(GroupCoordinator {
            shard: Rc::clone(shard),
            runtimes: RefCell::default(),
            members: Rc::default(),
            memory: CoreMemory::default(),
            census: RefCell::default(),
            reminder: LetterReminder::default(),
            advised: AdvisedMembers::default(),
        });
        let observer: Rc<dyn LeadershipObserver> = Rc::clone(&coordinator) as _;
        shard
            .coordinators
            .observers
            .observe_leadership(OFFSETS_TOPIC, &observer);
        coordinator
    }

    /// The partition that has the state of a group.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the topic `__consumer_offsets` does not exist yet.
    pub fn partition_of(&self, group: &str) -> Result<PartitionKey, ErrorCode> {
        self.shard.image(|image| {
            let topic = image.topic(OFFSETS_TOPIC);
            let topic = topic.ok_or(ErrorCode::CoordinatorNotAvailable)?;
            Ok(PartitionKey {
                topic: topic.id,
                index: partition_of(group, topic.partition_count()),
            })
        })
    }

    /// Passes a request to its group, and waits for the answer.
    ///
    /// # Errors
    /// The error for the client, which then looks for the coordinator or tries again.
    pub async fn call(
        &self,
        group: &str,
        client: &Client<'_>,
        request: GroupRequest<'_>,
    ) -> Result<Answer, ErrorCode> {
        let core = self.shard.messenger.owner(self.partition_of(group)?);
        if core == self.shard.core() {
            return self.call_here(group, client, request).await;
        }
        let written = match request {
            GroupRequest::ConsumerGroupHeartbeat(beat) if long_heartbeats::is_long(beat) => {
                let api = ApiKey::ConsumerGroupHeartbeat;
                let version = client.version;
                let bytes = Box::pin(long_heartbeats::encode(beat, version)).await;
                bytes.map(|bytes| client.sends(group, api, version, &bytes))
            }
            _ => request.write(group, client),
        };
        let written = written.map_err(|_| ErrorCode::InvalidRequest)?;
        self.call_on(core, written).await
    }

    /// Passes a request to another core, and waits for the answer.
    async fn call_on(
        &self,
        core: CoreId,
        request: CoordinatorRequest,
    ) -> Result<Answer, ErrorCode> {
        let asked = self
            .shard
            .messenger
            .ask(core, Coordinate(Box::new(request)))
            .await;
        // A core ends only when the node stops.
        let answer = asked.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        answer.map(|answer| *answer)
    }

    /// Passes a request to a group of this core.
    pub(super) async fn call_here(
        &self,
        group: &str,
        client: &Client<'_>,
        request: GroupRequest<'_>,
    ) -> Result<Answer, ErrorCode> {
        if group.starts_with(streambus_proto::tenant::MARK)
            && let Err(refused) = Box::pin(self.admit(group, request)).await
        {
            return refused;
        }
        if let GroupRequest::TxnOffsetCommit(offsets) = request {
            self.verify(group, client, offsets).await?;
        }
        let event = |groups: &mut Groups, caller: &Caller<'_>, context: &Context<'_>| {
            request.handle(Event {
                groups,
                group,
                caller,
                context,
            })
        };
        let answer = handle(&self.runtime_of(group)?, group, client, event).await?;
        if matches!(&answer, Answer::ShareHeartbeat(response) if response.assignment.is_some()) {
            Box::pin(self.fix_share_starts(group)).await?;
        }
        Ok(answer)
    }

    /// Lists the groups of these cores that match the request.
    ///
    /// # Errors
    /// The error for the client if a core is still reading its groups. The client tries again.
    pub async fn list(
        &self,
        cores: impl Iterator<Item = CoreId>,
        client: &Client<'_>,
        request: &ListGroupsRequest<'_>,
    ) -> Result<Vec<ListedGroup<'static>>, ErrorCode> {
        let mut groups = Vec::new();
        for core in cores {
            if core == self.shard.core() {
                groups.append(&mut self.list_here(client, request).await?);
                continue;
            }
            let mut writer = Writer::new();
            let written = request.write(&mut writer, client.version);
            written.map_err(|_| ErrorCode::InvalidRequest)?;
            let version = client.version;
            let written = client.sends("", ApiKey::ListGroups, version, writer.as_slice());
            if let Answer::Listed(mut part) = self.call_on(core, written).await? {
                groups.append(&mut part.groups);
            }
        }
        Ok(groups)
    }

    async fn list_here(
        &self,
        client: &Client<'_>,
        request: &ListGroupsRequest<'_>,
    ) -> Result<Vec<ListedGroup<'static>>, ErrorCode> {
        let mut groups = Vec::new();
        let mut bytes = 0;
        for runtime in self.runtimes_in_order() {
            let mut after = None;
            loop {
                let list = |rules: &mut Groups, caller: &Caller<'_>, _: &Context<'_>| {
                    rules.list(caller, request, after.as_deref())
                };
                let Answer::Listed(mut part) = handle(&runtime, "", client, list).await? else {
                    unreachable!("the rules answer a request with its response");
                };
                for group in &part.groups {
                    bytes += size_of_val(group) + group.group_id.len() + group.protocol_type.len();
                }
                if bytes > LISTED_BYTES_MAX {
                    return Err(ErrorCode::PolicyViolation);
                }
                groups.append(&mut part.groups);
                after = part.next;
                if after.is_none() {
                    break;
                }
                yield_if_needed().await;
            }
        }
        Ok(groups)
    }

    /// Checks that offsets may be committed in a transaction: its coordinator knows that the
    /// group's partition is part of it, and the partition accepts a batch of the producer. The
    /// result is valid until the caller's next `.await`.
    async fn verify(
        &self,
        group: &str,
        client: &Client<'_>,
        request: &TxnOffsetCommitRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let runtime = self.runtime_of(group)?;
        let log = runtime.log();
        // A node that is cut off can't reach the transaction's coordinator either. The error for
        // that would make the client try again here, for as long as the node is cut off.
        if !log.is_current() {
            return Err(ErrorCode::NotCoordinator);
        }
        let batch = BatchFacts {
            size_bytes: 0,
            record_count: 1,
            producer: Some(ProducerBatch {
                producer_id: ProducerId(request.producer_id),
                producer_epoch: ProducerEpoch(request.producer_epoch),
                // Coordinators do not number their batches.
                base_sequence: None,
                record_count: 1,
                max_timestamp_ms: -1,
                transactional: true,
            }),
        };
        let asker = Asker::TxnOffsetCommit(client.version);
        let id = &request.transactional_id;
        let verifier = &self.shard.writers.verifier;
        let verification = verifier.verify(log.key(), &batch, id, asker).await?;
        // Clients know no other code for a coordinator that has moved. Java's stop at any other.
        let admission = log.admit(&batch, verification);
        match admission.map_err(|_| ErrorCode::NotCoordinator)? {
            // A marker that waits would end the transaction before these offsets are in the log.
            Admission::Append { .. } if !log.has_queue() => Ok(()),
            Admission::FencedProducer => Err(Refusal::Fenced.code(asker)),
            _ => Err(Refusal::StillCompleting.code(asker)),
        }
    }

    /// All runtimes, in the order of their partitions.
    pub(super) fn runtimes_in_order(&self) -> Vec<Rc<CoordinatorRuntime<GroupRules>>> {
        let led = self.runtimes.borrow();
        let mut runtimes: Vec<_> = led.values().map(|led| Rc::clone(&led.runtime)).collect();
        runtimes.sort_unstable_by_key(|runtime| runtime.log().key());
        runtimes
    }

    pub(super) fn runtime_of(
        &self,
        group: &str,
    ) -> Result<Rc<CoordinatorRuntime<GroupRules>>, ErrorCode> {
        let key = self.partition_of(group)?;
        let runtimes = self.runtimes.borrow();
        let led = runtimes.get(&key).ok_or(ErrorCode::NotCoordinator)?;
        Ok(Rc::clone(&led.runtime))
    }
}

/// Passes a request to the groups of a partition, and waits for the answer.
async fn handle(
    runtime: &Rc<CoordinatorRuntime<GroupRules>>,
    group: &str,
    client: &Client<'_>,
    event: impl FnOnce(&mut Groups, &Caller<'_>, &Context<'_>) -> Outcome,
) -> Result<Answer, ErrorCode> {
    let random = u128::from(rng_u64()) << 64 | u128::from(rng_u64());
    let handled = runtime.call(group, |rules, ticket| {
        let caller = Caller {
            ticket,
            version: client.version,
            client_id: client.id,
            client_host: client.host,
            software: client.software,
            random,
        };
        rules.turn(group, |groups, context| event(groups, &caller, context))
    });
    handled.await
}

impl LeadershipObserver for GroupCoordinator {
    fn handle(self: Rc<Self>, request: Box<CoordinatorRequest>) -> AnswerFuture {
        Box::pin(async move {
            if request.api != ApiKey::ListGroups {
                return requests::answer(&self, &request).await;
            }
            let mut reader = Reader::new(&request.message);
            let asked = ListGroupsRequest::read(&mut reader, request.message_version);
            let asked = asked.map_err(|_| ErrorCode::InvalidRequest)?;
            let groups = self.list_here(&Client::who_sent(&request), &asked).await?;
            Ok(Answer::Listed(Listing { groups, next: None }))
        })
    }

    fn partition_of_group(&self, group: &str) -> Option<PartitionKey> {
        self.partition_of(group).ok()
    }

    fn advise(self: Rc<Self>, about: AboutMember) -> Pin<Box<dyn Future<Output = SessionAdvice>>> {
        Box::pin(async move { self.advise_session(about).await })
    }

    fn take_cut_step(self: Rc<Self>, step: CutStep) -> Pin<Box<dyn Future<Output = CutFindings>>> {
        Box::pin(async move {
            match step {
                CutStep::ReadGroups(topics) => cut_offsets::read(&self, &topics.names()).await,
                _ => CutFindings::default(),
            }
        })
    }

    fn became_leader(&self, log: LeaderLog) {
        let key = log.key();
        let runtime = CoordinatorRuntime::new(log);
        let shard = Rc::clone(&self.shard);
        let members = Rc::clone(&self.members);
        let memory = self.memory.clone();
        let begin = move || GroupRules {
            groups: Groups::default().sharing(&memory),
            shard: Rc::clone(&shard),
            core_members: Rc::clone(&members),
        };
        let serving = spawn(Rc::clone(&runtime).run(begin));
        let led = LedGroupPartition {
            runtime,
            _serving: serving,
        };
        self.runtimes.borrow_mut().insert(key, led);
    }

    fn resigned(&self, key: PartitionKey) {
        let led = self.runtimes.borrow_mut().remove(&key);
        if let Some(led) = led {
            led.runtime.give_up();
        }
    }

    fn transaction_ended(&self, key: PartitionKey, end: &TransactionEnd, log_end: Offset) {
        if let Some(led) = self.runtimes.borrow().get(&key) {
            led.runtime.transaction_ended(end, log_end);
        }
    }

    fn report(&self) {
        self.reminder.step(self);
        self.sweep_advised();
        let metrics = &self.shard.metrics().coordinators;
        self.census
            .borrow_mut()
            .step(&self.runtimes_in_order(), metrics);
    }

    fn absorbed(&self, delta: &Delta, deleted: &[DeletedName]) {
        let concerns = |change: &Change| {
            matches!(
                change,
                Change::TopicCreated { .. }
                    | Change::TopicDeleted { .. }
                    | Change::PartitionsAdded { .. }
                    | Change::BrokerConfigsSet { .. }
            ) || GroupConfigs::changed_by(change).is_some()
                || change.edit::<ViewDefinition>().is_some()
        };
        let has_moved = self.shard.image(|image| image.racks_have_changed());
        if !has_moved && !delta.changes.iter().any(concerns) {
            return;
        }
        let changed = self.shard.image(|image| changed_topics(image, delta));
        let concerns_all = delta.changes.iter().any(|change| match change {
            Change::BrokerConfigsSet { .. } => true,
            Change::NodeRegistered { .. } | Change::NodeRemoved { .. } => has_moved,
            _ => false,
        });
        for led in self.runtimes.borrow().values() {
            led.runtime.tell(|rules| {
                rules.learn(&delta.changes);
                rules.turn("", |groups, _| {
                    for topic in deleted {
                        groups.topic_deleted(&topic.name, topic.id);
                    }
                    for name in &changed {
                        groups.topic_changed(name);
                    }
                    if concerns_all {
                        groups.topics_changed();
                    }
                    Outcome::default()
                })
            });
        }
    }
}

/// The topics and views that the delta which was just absorbed has created, or given partitions or
/// other racks.
fn changed_topics(image: &NodeView, delta: &Delta) -> BTreeSet<Rc<str>> {
    let ids = delta.changes.iter().filter_map(|change| match change {
        Change::TopicCreated { id, .. } | Change::PartitionsAdded { id, .. } => Some(*id),
        Change::PartitionChanged { id, .. } if image.racks_have_changed() => Some(*id),
        _ => None,
    });
    let topics: BTreeSet<_> = ids.collect();
    let of_topics = topics.iter().flat_map(|id| image.views_of(*id));
    let edited = delta.edits::<ViewDefinition>().map(|edit| edit.key.1);
    let views = of_topics.map(|view| view.id).chain(edited);
    let ids = topics.iter().copied().chain(views);
    let found = ids.filter_map(|id| image.topic_or_view_by_id(id));
    found.map(|one| Rc::clone(one.name())).collect()
}

/// The groups of one partition, with what they need to know from the rest of the core.
pub(super) struct GroupRules {
    pub(super) groups: Groups,
    shard: Rc<Shard>,
    /// The number of members that use the consumer protocol, in all partitions of this core.
    core_members: Rc<Cell<usize>>,
}

impl GroupRules {
    /// Applies the settings in these changes.
    fn learn(&mut self, changes: &[Change]) {
        for change in changes {
            if let Change::BrokerConfigsSet { .. } = change {
                // They limit the settings of single groups, so those change too.
                self.learn_all();
            } else if let Some(group) = GroupConfigs::changed_by(change) {
                let settings = self.shard.image(|image| own_settings(image, group));
                self.groups.configure(group, settings);
            }
        }
    }

    /// Applies all current settings.
    fn learn_all(&mut self) {
        self.shard.image(|image| {
            self.groups.set_settings(group_settings(image));
            for (group, _) in image.groups_with_configs() {
                self.groups.configure(group, own_settings(image, group));
            }
        });
    }

    /// The members in the other partitions of this core, if this one has `own`.
    fn others_than(&self, own: usize) -> usize {
        let others = self.core_members.get().checked_sub(own);
        others.expect("the core counts the members of all its partitions")
    }

    /// Passes on an event. `group` is empty if it is not about one group.
    pub(super) fn turn(
        &mut self,
        group: &str,
        event: impl FnOnce(&mut Groups, &Context<'_>) -> Outcome,
    ) -> Effects<Answers> {
        let members_before = self.groups.consumer_members();
        let outcome = self.shard.image(|image| {
            let context = Context {
                now: now().since_start(),
                now_ms: self.shard.clock.late_ms(),
                expiry_ms: self.shard.clock.early_ms(),
                topics: &ImageTopics::new(image, group),
                core_members: self.core_members.get(),
            };
            event(&mut self.groups, &context)
        });
        let members = self.others_than(members_before) + self.groups.consumer_members();
        self.core_members.set(members);
        if outcome.has_rebalanced {
            self.shard.metrics().coordinators.rebalances.increment(1);
        }
        assert!(
            outcome.transaction.is_none() || !outcome.records.is_empty(),
            "only records belong to a transaction"
        );
        Effects {
            records: outcome.records,
            transaction: outcome.transaction,
            answers: outcome.answers,
            after: outcome.after,
            then: None,
        }
    }
}

impl Rules for GroupRules {
    type Answer = Answer;
    type Answers = Answers;

    fn replay(
        &mut self,
        place: Place,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        self.groups.replay(place.producer, key, value)
    }

    fn replay_marker(&mut self, producer: ProducerId, is_committed: bool) {
        // While the log is read, no request waits for these groups.
        let _groups = self.groups.replay_marker(producer, is_committed);
    }

    fn loaded(&mut self, _: Offset) {
        // Not earlier, because changes do not reach the rules while the log is read.
        self.learn_all();
    }

    fn end_transaction(&mut self, producer: ProducerId, is_committed: bool) {
        self.groups.end_transaction(producer, is_committed);
    }

    fn next_deadline(&self) -> Duration {
        self.groups.next_deadline()
    }

    fn elapsed(&mut self) -> Effects<Answers> {
        self.turn("", Groups::elapsed)
    }

    fn forget(&mut self, group: &str, ticket: Ticket) {
        self.groups.forget(group, ticket);
    }

    fn resign(self) -> Answers {
        let members = self.others_than(self.groups.consumer_members());
        self.core_members.set(members);
        self.groups.resign()
    }
}
